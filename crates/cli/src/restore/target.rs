//! The directory that a restore creates or fills.
//!
//! The log is built in a staging directory: beside a new target, or inside an existing one, which
//! may be a mount point. Servers refuse the target until the log has moved into place.

use std::fs;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use streamkeeper_archive::replicate::{has_log, move_log};
use streamkeeper_storage::durable;
use streamkeeper_storage_log::env::{Env, LockGuard, RealEnv};
use streamkeeper_storage_log::{LOST_AND_FOUND, RESTORING, expect_leftover};

use crate::terminal::exit::Failure;

const LOCK: &str = "LOCK";

/// A directory without data, which may not exist yet.
pub(super) struct Target<'a> {
    pub(super) dir: &'a Path,
    exists: bool,
    lock: Option<Box<dyn LockGuard>>,
}

impl<'a> Target<'a> {
    /// Checks that a directory has no data. Changes nothing.
    pub(super) fn of(dir: &'a Path) -> Result<Self, Failure> {
        let target = Self { dir, exists: fs::symlink_metadata(dir).is_ok(), lock: None };
        target.expect_free()?;
        Ok(target)
    }

    /// Locks an existing directory, and marks it as unfinished. Returns the path of the staging
    /// directory. If the target does not exist yet, the caller must create the staging directory.
    pub(super) fn begin(&mut self) -> Result<PathBuf, Failure> {
        if self.exists {
            let lock = RealEnv.lock(&self.dir.join(LOCK));
            self.lock = Some(lock.map_err(|error| self.failure(&error))?);
            // A server may have used it since the first check.
            self.expect_free()?;
            RealEnv.create_dir_all(&self.stage()).map_err(|error| self.failure(&error))?;
        } else {
            expect_leftover(&self.stage()).map_err(|error| self.failure(&error))?;
        }
        Ok(self.stage())
    }

    /// Moves a complete log into place. `log` is the staging directory, or a folder inside it.
    pub(super) fn finish(&self, log: &Path) -> Result<(), Failure> {
        let moved =
            if self.exists { move_log(log, self.dir) } else { durable::rename(log, self.dir) };
        moved.and_then(|()| remove(&self.stage())).map_err(|error| self.failure(&error))
    }

    fn stage(&self) -> PathBuf {
        if self.exists { self.dir.join(RESTORING) } else { durable::partial(self.dir) }
    }

    fn expect_free(&self) -> Result<(), Failure> {
        if !self.exists || is_free(self.dir).map_err(|error| self.failure(&error))? {
            return Ok(());
        }
        Err(Failure::general(format!(
            "{}: already exists and has data; a restore needs a new or empty directory",
            self.dir.display()
        )))
    }

    pub(super) fn failure(&self, error: &io::Error) -> Failure {
        failure_at(self.dir, error)
    }
}

/// Explains an error in the source or the target of a restore.
pub(super) fn failure_at(dir: &Path, error: &io::Error) -> Failure {
    let dir = dir.display();
    Failure::general(match error.kind() {
        ErrorKind::WouldBlock => format!("{dir}: a server or another restore is using it"),
        ErrorKind::PermissionDenied => {
            let user = rustix::process::geteuid().as_raw();
            format!("{dir}: {error}. If another user owns it, change that with `chown -R {user}`")
        }
        _ => format!("{dir}: {error}"),
    })
}

/// Whether a directory is empty, or has only the files of an interrupted restore.
fn is_free(dir: &Path) -> io::Result<bool> {
    if dir.join(RESTORING).is_dir() {
        return Ok(!has_log(dir)?);
    }
    for entry in fs::read_dir(dir)? {
        let name = entry?.file_name();
        if name != LOCK && name != LOST_AND_FOUND {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Removes a directory, if it exists.
pub(super) fn remove(dir: &Path) -> io::Result<()> {
    if fs::exists(dir)? { fs::remove_dir_all(dir) } else { Ok(()) }
}
