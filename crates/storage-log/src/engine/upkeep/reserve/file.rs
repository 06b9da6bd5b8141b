//! A file of allocated blocks that contain no data.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use streamkeeper_storage::IoFailure;

use crate::env::{Env, File};

/// Number of allocation steps, so that a nearly full disk still gives a part of the space.
const STEPS: u64 = 16;

/// A file that keeps space back.
pub(super) struct ReservedFile {
    env: Arc<dyn Env>,
    dir: PathBuf,
    name: &'static str,
    /// `None` until it is created, and after it was handed over.
    file: Option<Arc<dyn File>>,
    size: u64,
}

impl ReservedFile {
    /// Opens the file if it exists.
    pub(super) fn open(env: &Arc<dyn Env>, dir: &Path, name: &'static str) -> io::Result<Self> {
        let exists = env.list(dir)?.iter().any(|found| found == name);
        let file = exists.then(|| env.open(&dir.join(name))).transpose()?;
        let size = file.as_ref().map_or(Ok(0), |file| file.len())?;
        Ok(Self { env: env.clone(), dir: dir.to_owned(), name, file, size })
    }

    pub(super) fn size(&self) -> u64 {
        self.size
    }

    /// Creates the file if it does not exist.
    pub(super) fn create(&mut self) -> io::Result<Arc<dyn File>> {
        let file = match self.file.take() {
            Some(file) => file,
            None => self.env.create(&self.dir.join(self.name))?,
        };
        Ok(self.file.insert(file).clone())
    }

    /// Allocates space up to a size. After an error, the file may be longer than its size.
    pub(super) fn allocate(&mut self, size: u64) -> io::Result<()> {
        self.create()?.allocate(size)?;
        self.size = size;
        Ok(())
    }

    /// Allocates space up to `target`. If the disk has too little, the file keeps the space that it
    /// has received, up to `most_kept`.
    pub(super) fn fill_to(&mut self, target: u64, most_kept: u64) -> bool {
        let step = (target / STEPS).max(1);
        while self.size < target {
            if let Err(error) = self.allocate((self.size + step).min(target)) {
                if IoFailure::of(&error) != IoFailure::Full {
                    tracing::warn!(%error, "cannot fill the reserve");
                }
                self.shrink(self.size.min(most_kept));
                return false;
            }
        }
        true
    }

    /// Truncates the file. Syncs it, because some file systems free blocks only then.
    pub(super) fn shrink(&mut self, size: u64) -> bool {
        let Some(file) = &self.file else { return false };
        match file.set_len(size).and_then(|()| file.sync()) {
            Ok(()) => {
                self.size = size;
                true
            }
            Err(error) => {
                tracing::warn!(%error, "cannot release space of the reserve");
                false
            }
        }
    }

    /// Gives the file another name, so that the caller can overwrite its blocks. They are never
    /// free in between, so no other process can take them.
    pub(super) fn hand_over(&mut self, path: &Path) -> io::Result<Arc<dyn File>> {
        let file = self.file.clone().ok_or(io::ErrorKind::NotFound)?;
        self.env.rename(&self.dir.join(self.name), path)?;
        self.file = None;
        self.size = 0;
        // Otherwise a crash could restore the old name with the new data.
        self.env.sync_dir(&self.dir).inspect_err(|_| drop(self.env.remove(path)))?;
        Ok(file)
    }

    /// Deletes the file if it exists.
    pub(super) fn remove(self) -> io::Result<()> {
        self.file.map_or(Ok(()), |_| self.env.remove(&self.dir.join(self.name)))
    }
}
