//! Temporary folders for copies of a log, which a later run removes if their process is killed.
//!
//! The copy for `TARGET` is built in `TARGET.partial/streamkeeper-draft`, and the outer folder is
//! locked meanwhile. The inner name distinguishes the folder from those of users, and the lock
//! distinguishes it from abandoned ones. So a backup can also clean up after one with another name.
//!
//! On a network share, a free [lock] may prove nothing. Another target's workspace then remains,
//! with a warning, until it has not changed for [`ABANDONED_AFTER`].

mod lock;
mod names;

use std::fs;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::time::Duration;

use streamkeeper_storage::durable;

use self::lock::FolderLock;
use self::names::{find_foreign, name_of};
use super::staging::SNAPSHOT;
use crate::env::{Env, RealEnv};

const DRAFT: &str = "streamkeeper-draft";

/// The lock file. A staged log has one with the same name, so its lock counts too.
const LOCK: &str = "LOCK";

/// Time without a change after which an unlocked workspace counts as abandoned on any machine. It
/// allows for pauses and wrong clocks, and ends before the next daily backup.
const ABANDONED_AFTER: Duration = Duration::from_secs(12 * 3600);

/// A private temporary folder. Dropping it removes it.
#[doc(hidden)]
#[derive(Debug)]
pub struct Workspace {
    outer: PathBuf,
    target: PathBuf,
    lock: FolderLock,
}

impl Workspace {
    /// Creates the workspace of a target, and removes the abandoned ones beside it.
    ///
    /// # Errors
    ///
    /// `TARGET.partial` is in use or contains foreign files, or the disk fails.
    pub fn create(target: &Path) -> io::Result<Self> {
        let outer = durable::partial(target);
        let freed = remove_leftover(&outer);
        remove_abandoned(durable::folder_of(&outer));
        freed?;
        RealEnv.create_dir_all(&outer)?;
        let lock = FolderLock::create(&outer)?;
        let workspace = Self { outer, target: target.to_owned(), lock };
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
        if let Err(error) = remove(&self.outer, &mut self.lock) {
            let dir = self.outer.display();
            tracing::warn!(%dir, %error, "cannot remove a temporary folder; the next run retries");
        }
    }
}

/// Removes the workspaces in a folder that no process uses, and warns about doubtful ones.
fn remove_abandoned(folder: &Path) {
    for entry in fs::read_dir(folder).into_iter().flatten().flatten() {
        let outer = entry.path();
        let is_workspace = outer.extension().is_some_and(|extension| extension == "partial")
            && !outer.is_symlink()
            && outer.join(DRAFT).is_dir();
        if !is_workspace {
            continue;
        }
        match remove_if_abandoned(&outer) {
            Ok(()) => {}
            // Its process is running, or has just finished.
            Err(error) if matches!(error.kind(), ErrorKind::ResourceBusy | ErrorKind::NotFound) => {
            }
            Err(error) => {
                tracing::warn!(dir = ?outer, %error, "a temporary folder remains; it may keep erased messages");
            }
        }
    }
}

fn remove_if_abandoned(outer: &Path) -> io::Result<()> {
    let mut lock = FolderLock::take(outer)?;
    if !lock.proves_abandoned()? && has_changed_recently(outer)? {
        return Err(io::Error::other(
            "another machine may be writing to it. If no backup is running, remove it",
        ));
    }
    fs::remove_dir_all(outer.join(DRAFT))?;
    lock.close_file();
    // Any other file is a user's.
    allow_missing(fs::remove_file(outer.join(LOCK)))?;
    fs::remove_dir(outer)
}

/// Whether anything below a path has changed within [`ABANDONED_AFTER`], or in the future.
fn has_changed_recently(path: &Path) -> io::Result<bool> {
    let found = fs::symlink_metadata(path)?;
    if found.modified()?.elapsed().unwrap_or_default() < ABANDONED_AFTER {
        return Ok(true);
    }
    if found.is_dir() {
        for entry in fs::read_dir(path)? {
            if has_changed_recently(&entry?.path())? {
                return Ok(true);
            }
        }
    }
    Ok(false)
}

/// Removes an unfinished copy of a log, if it exists. Fails as [`expect_leftover`] does.
///
/// The caller needs this very name, so a free lock is enough, whichever machine has written the copy.
pub(super) fn remove_leftover(dir: &Path) -> io::Result<()> {
    allow_missing(claim(dir).and_then(|mut lock| remove(dir, &mut lock)))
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

fn claim(dir: &Path) -> io::Result<FolderLock> {
    let lock = FolderLock::take(dir)?;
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

/// Removes a folder with all its content. Other machines see its lock until the draft is gone.
fn remove(dir: &Path, lock: &mut FolderLock) -> io::Result<()> {
    allow_missing(fs::remove_dir_all(dir.join(DRAFT)))?;
    lock.close_file();
    fs::remove_dir_all(dir)
}

fn allow_missing(removed: io::Result<()>) -> io::Result<()> {
    match removed {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        removed => removed,
    }
}
