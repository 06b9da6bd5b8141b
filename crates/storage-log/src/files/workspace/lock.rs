//! The lock of a temporary folder, and what it proves on a network share.
//!
//! The lock of a folder never reaches another machine. That of a file does on most shares, but a
//! share without locks may still report success. So the lock file records the
//! [scope](platform::lock_scope) of its writer, and a free lock is proof only in the same scope.

use std::fs::{self, File, TryLockError};
use std::io::{self, Read, Write};
use std::path::Path;

use super::LOCK;
use crate::platform;

/// The scope of a writer that has received no lock. No process has this scope.
const UNLOCKED: &str = "unlocked";

/// Maximum number of bytes that are read of a lock file.
const MAX_SCOPE_BYTES: u64 = 256;

/// The locks of a folder and of its lock file. Each is `None` if the file system has refused it.
#[derive(Debug)]
pub(super) struct FolderLock {
    /// Release 0.1.10 takes and respects only this lock.
    folder: Option<File>,
    file: Option<File>,
}

impl FolderLock {
    /// Locks a new folder, and creates its lock file.
    pub(super) fn create(dir: &Path) -> io::Result<Self> {
        let folder = try_lock(File::open(dir)?, dir)?;
        let mut file = File::create_new(dir.join(LOCK))?;
        let locked = try_lock(file.try_clone()?, dir)?;
        let scope = if locked.is_some() { platform::lock_scope(&file)? } else { UNLOCKED.into() };
        file.write_all(scope.as_bytes())?;
        file.sync_all()?;
        Ok(Self { folder, file: locked })
    }

    /// Locks an existing folder, without changing it.
    ///
    /// # Errors
    ///
    /// [`io::ErrorKind::ResourceBusy`] if another process has the lock.
    pub(super) fn take(dir: &Path) -> io::Result<Self> {
        let folder = try_lock(File::open(dir)?, dir)?;
        let path = dir.join(LOCK);
        if !fs::symlink_metadata(&path).is_ok_and(|found| found.is_file()) {
            return Ok(Self { folder, file: None });
        }
        // NFS grants an exclusive lock only on a file that is open for writing.
        let file = File::options().read(true).write(true).open(path)?;
        Ok(Self { folder, file: try_lock(file, dir)? })
    }

    /// Whether the folder's writer would have prevented this lock if it were still running.
    pub(super) fn proves_abandoned(&self) -> io::Result<bool> {
        let Some(locked) = self.file.as_ref().or(self.folder.as_ref()) else { return Ok(false) };
        // Without a lock file this remains empty, which is the scope of a local disk.
        let mut recorded = Vec::new();
        if let Some(file) = &self.file {
            file.take(MAX_SCOPE_BYTES).read_to_end(&mut recorded)?;
        }
        Ok(recorded == platform::lock_scope(locked)?.as_bytes())
    }

    /// Closes the lock file. A share only renames an open file instead of deleting it, so its folder
    /// could not be removed.
    pub(super) fn close_file(&mut self) {
        self.file = None;
    }
}

/// Returns the locked file, or `None` if its file system cannot lock it.
fn try_lock(file: File, dir: &Path) -> io::Result<Option<File>> {
    match file.try_lock() {
        Ok(()) => Ok(Some(file)),
        Err(TryLockError::Error(_)) => Ok(None),
        Err(TryLockError::WouldBlock) => Err(io::Error::new(
            io::ErrorKind::ResourceBusy,
            format!("another process is using {}. Wait until it has finished", dir.display()),
        )),
    }
}
