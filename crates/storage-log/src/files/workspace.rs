//! Temporary folders for copies of a log, which a later run removes if their process is killed.
//!
//! The copy for `TARGET` is built in `TARGET.partial/streamkeeper-draft`, and the outer folder is
//! locked meanwhile. The inner name distinguishes the folder from those of users, and the lock
//! distinguishes it from abandoned ones. So a backup can also clean up after one with another name.

use std::borrow::Cow;
use std::fs::{self, File, TryLockError};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use streamkeeper_storage::durable;

use super::staging::SNAPSHOT;
use crate::env::{Env, RealEnv};

const DRAFT: &str = "streamkeeper-draft";

/// The names in an unfinished copy of a log, without their extensions. Releases up to 0.1.9 built
/// backups directly in `TARGET.partial`, and restores still use that folder.
const OF_COPIES: [&str; 10] =
    [DRAFT, "copy", "filed", "journal", "keys", "BACKUP", "FORMAT", "HISTORY", "LOCK", "MANIFEST"];

/// A private temporary folder. Dropping it removes it.
#[doc(hidden)]
#[derive(Debug)]
pub struct Workspace {
    outer: PathBuf,
    target: PathBuf,
    _lock: Option<File>,
}

impl Workspace {
    /// Creates the workspace of a target, and removes the abandoned ones beside it.
    ///
    /// # Errors
    ///
    /// `TARGET.partial` is in use or contains foreign files, or the disk fails.
    pub fn create(target: &Path) -> io::Result<Self> {
        let outer = durable::partial(target);
        remove_abandoned(durable::folder_of(&outer));
        remove_leftover(&outer)?;
        RealEnv.create_dir_all(&outer)?;
        let lock = lock(&outer)?;
        let workspace = Self { outer, target: target.to_owned(), _lock: lock };
        RealEnv.create_dir_all(&workspace.path())?;
        Ok(workspace)
    }

    /// Creates a workspace in TMPDIR, and removes the abandoned ones there.
    ///
    /// # Errors
    ///
    /// TMPDIR does not exist, or the disk fails.
    pub fn temporary(purpose: &str) -> io::Result<Self> {
        let name = format!("streamkeeper-{purpose}-{:016x}", RealEnv.draw());
        Self::create(&fs::canonicalize(std::env::temp_dir())?.join(name))
    }

    /// The folder to fill, which is empty at first.
    pub fn path(&self) -> PathBuf {
        self.outer.join(DRAFT)
    }

    /// Makes the content durable, and renames it to the target.
    ///
    /// # Errors
    ///
    /// The disk fails.
    pub fn finish(self) -> io::Result<()> {
        durable::rename(&self.path(), &self.target)
    }
}

impl Drop for Workspace {
    fn drop(&mut self) {
        if let Err(error) = fs::remove_dir_all(&self.outer) {
            let dir = self.outer.display();
            tracing::warn!(%dir, %error, "cannot remove a temporary folder; the next run retries");
        }
    }
}

/// Removes the workspaces in a folder that no process uses. Those of other users may be
/// inaccessible, so failures are ignored.
fn remove_abandoned(folder: &Path) {
    for entry in fs::read_dir(folder).into_iter().flatten().flatten() {
        let outer = entry.path();
        if outer.extension().is_some_and(|extension| extension == "partial")
            && !outer.is_symlink()
            && outer.join(DRAFT).is_dir()
            && let Ok(Some(_lock)) = lock(&outer)
        {
            drop(fs::remove_dir_all(outer.join(DRAFT)).and_then(|()| fs::remove_dir(&outer)));
        }
    }
}

/// Removes an unfinished copy of a log, if it exists. Fails as [`expect_leftover`] does.
pub(super) fn remove_leftover(dir: &Path) -> io::Result<()> {
    match claim(dir).and_then(|_lock| fs::remove_dir_all(dir)) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        removed => removed,
    }
}

/// Checks that a folder may be emptied: it is missing, or an interrupted command has left it.
///
/// # Errors
///
/// The folder is in use or contains foreign files, or the disk fails.
#[doc(hidden)]
pub fn expect_leftover(dir: &Path) -> io::Result<()> {
    if dir.exists() { claim(dir).map(drop) } else { Ok(()) }
}

fn claim(dir: &Path) -> io::Result<Option<File>> {
    let lock = lock(dir)?;
    // A complete backup with a temporary name is a user's, unless it is the server's snapshot.
    let inventory = dir.join("BACKUP");
    let is_backup = inventory.exists() && !name_of(dir).starts_with(SNAPSHOT);
    let foreign = if is_backup { Some(inventory) } else { find_foreign(dir)? };
    let Some(foreign) = foreign else { return Ok(lock) };
    Err(io::Error::other(format!(
        "{} is needed as a temporary folder, but contains {foreign:?}. Move that folder away",
        dir.display()
    )))
}

/// Finds a file that no copy of a log contains.
fn find_foreign(dir: &Path) -> io::Result<Option<PathBuf>> {
    let has_segments = matches!(&*name_of(dir), "filed" | "journal");
    for entry in fs::read_dir(dir)? {
        let path = entry?.path();
        let name = name_of(&path);
        let is_ours = if has_segments { is_segment(&name) } else { is_of_copy(&name) };
        if !is_ours && name != ".DS_Store" {
            return Ok(Some(path));
        }
        if matches!(&*name, "copy" | "filed" | "journal")
            && let Some(foreign) = find_foreign(&path)?
        {
            return Ok(Some(foreign));
        }
    }
    Ok(None)
}

fn name_of(path: &Path) -> Cow<'_, str> {
    path.file_name().unwrap_or_default().to_string_lossy()
}

fn is_of_copy(name: &str) -> bool {
    let stem = [".tmp", ".partial", ".copy"].iter().find_map(|end| name.strip_suffix(end));
    OF_COPIES.contains(&stem.unwrap_or(name)) || name.starts_with("CLOCK-")
}

fn is_segment(name: &str) -> bool {
    let has_number = name.bytes().take_while(u8::is_ascii_hexdigit).count() == 16;
    has_number || name.ends_with(".tmp")
}

/// Locks a folder. Returns `None` if its file system cannot lock folders.
fn lock(dir: &Path) -> io::Result<Option<File>> {
    let folder = File::open(dir)?;
    match folder.try_lock() {
        Ok(()) => Ok(Some(folder)),
        Err(TryLockError::Error(_)) => Ok(None),
        Err(TryLockError::WouldBlock) => Err(io::Error::other(format!(
            "another process is using {}. Wait until it has finished",
            dir.display()
        ))),
    }
}
