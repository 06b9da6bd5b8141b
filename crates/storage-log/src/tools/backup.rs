//! Backup: copies a log, also while a server has it open.
//!
//! Filed segments never change, so the copy contains hard links to them if the file system allows
//! it. The journal is copied up to the last complete record. The backup contains everything that
//! was acknowledged before it began.

mod held;
mod snapshot;

use std::fs;
use std::io::{self, ErrorKind, Write};
use std::path::{Path, PathBuf};

pub use self::held::{HeldFile, HeldFiled, HeldJournal, HeldLog, hold};
use self::snapshot::MAX_TRIES;
use crate::OpenError;
use crate::env::{Env, File, RealEnv};
use crate::files::format::{FORMAT, Format};
use crate::files::history::History;
use crate::files::journal;

/// Number of bytes that are copied at a time.
const CHUNK: u64 = 1 << 20;

/// Directories of a log, and the directory of the webhook keys beside them.
const JOURNAL: &str = "journal";
const FILED: &str = "filed";
const KEYS: &str = "keys";

/// The size of a backup.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct BackupReport {
    /// Bytes of files that were copied.
    pub copied_bytes: u64,
    /// Bytes of files that are shared with the log. They take no space until the log removes them.
    pub linked_bytes: u64,
}

/// The reason why there is no backup.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum BackupError {
    /// There is no log.
    #[error("{}: there is no log: it has no file {FORMAT}", .0.display())]
    NoLog(PathBuf),
    /// The log was not opened: a newer version wrote it, the file `FORMAT` is damaged, or a part of
    /// the log is in object storage.
    #[error("{}: {source}", path.display())]
    Unreadable {
        /// The directory.
        path: PathBuf,
        /// The reason.
        source: OpenError,
    },
    /// The target exists. A backup never changes an existing directory.
    #[error("{}: is there already; a backup makes a new directory", .0.display())]
    Exists(PathBuf),
    /// Compaction changed the files during each attempt.
    #[error(
        "{}: compaction changed the files during each of {MAX_TRIES} attempts; try again when the \
         server writes less", .0.display()
    )]
    Restless(PathBuf),
    /// The file system failed.
    #[error("{}: {source}", path.display())]
    Io {
        /// The path.
        path: PathBuf,
        /// The error of the system.
        source: io::Error,
    },
}

impl BackupError {
    fn on(path: &Path) -> impl Fn(io::Error) -> Self + '_ {
        move |source| Self::Io { path: path.to_owned(), source }
    }
}

/// Copies a log to a new directory. The directory gets its name only when the copy is complete.
/// Blocks on the disk.
///
/// # Errors
///
/// See [`BackupError`]. A partial copy is removed.
pub fn backup(log: &Path, target: &Path) -> Result<BackupReport, BackupError> {
    fs::metadata(log).map_err(BackupError::on(log))?;
    format_of(log)?;
    if fs::symlink_metadata(target).is_ok() {
        return Err(BackupError::Exists(target.to_owned()));
    }
    let mut partial = target.as_os_str().to_owned();
    partial.push(".partial");
    let partial = PathBuf::from(partial);
    // Only an interrupted backup leaves such a directory.
    remove(&partial)?;
    let done = copy(log, &partial).and_then(|report| {
        fs::rename(&partial, target).map_err(BackupError::on(target))?;
        let parent = target.parent().filter(|parent| !parent.as_os_str().is_empty());
        sync_dir(parent.unwrap_or(Path::new(".")))?;
        Ok(report)
    });
    if done.is_err() {
        // The first error is the one to report.
        let _ = remove(&partial);
    }
    done
}

/// The format of a log that can be copied.
fn format_of(log: &Path) -> Result<Format, BackupError> {
    match Format::read(&RealEnv, log).and_then(Format::intact) {
        Ok(Format::Missing) => Err(BackupError::NoLog(log.to_owned())),
        Ok(format) => Ok(format),
        Err(OpenError::Io(error)) => Err(BackupError::on(log)(error)),
        Err(source) => Err(BackupError::Unreadable { path: log.to_owned(), source }),
    }
}

fn copy(log: &Path, target: &Path) -> Result<BackupReport, BackupError> {
    let (journal, filed) = (target.join(JOURNAL), target.join(FILED));
    for dir in [&journal, &filed] {
        RealEnv.create_dir_all(dir).map_err(BackupError::on(dir))?;
    }
    let mut report = BackupReport::default();
    let snapshot = snapshot::take(log, Some(&filed))?;
    for (name, file) in &snapshot.filed {
        let path = filed.join(name);
        match file {
            None => report.linked_bytes += length(&path)?,
            Some(file) => report.copied_bytes += write(&**file, u64::MAX, &path)?,
        }
    }
    for (number, file) in &snapshot.journal {
        let path = journal::path(&journal, *number);
        let end = snapshot.end(*number, file).map_err(BackupError::on(&path))?;
        let Some(end) = end else { continue };
        report.copied_bytes += write(&**file, end, &path)?;
    }
    report.copied_bytes += copy_keys(&log.join(KEYS), &target.join(KEYS))?;
    if let Some(history) = History::read(&RealEnv, log).map_err(BackupError::on(log))? {
        history.write(&RealEnv, target).map_err(BackupError::on(target))?;
    }
    // This is read last, because a server that has started since may have written a newer version.
    let format = format_of(log)?;
    let path = target.join(FORMAT);
    let mut file = fs::File::create_new(&path).map_err(BackupError::on(&path))?;
    file.write_all(format.text().as_bytes())
        .and_then(|()| file.sync_all())
        .map_err(BackupError::on(&path))?;
    for dir in [&journal, &filed, &target.to_owned()] {
        sync_dir(dir)?;
    }
    Ok(report)
}

/// Writes the beginning of a file to a new one, durably.
fn write(file: &dyn File, end: u64, path: &Path) -> Result<u64, BackupError> {
    let copied = || {
        let end = end.min(file.len()?);
        let mut copy = fs::File::create_new(path)?;
        let mut at = 0;
        while at < end {
            let chunk =
                file.read(at, usize::try_from(CHUNK.min(end - at)).unwrap_or(usize::MAX))?;
            if chunk.is_empty() {
                return Err(ErrorKind::UnexpectedEof.into());
            }
            copy.write_all(&chunk)?;
            at += chunk.len() as u64;
        }
        copy.sync_all()?;
        Ok(end)
    };
    copied().map_err(BackupError::on(path))
}

/// Copies the keys of webhooks, if there are any.
fn copy_keys(keys: &Path, target: &Path) -> Result<u64, BackupError> {
    let names = match RealEnv.list(keys) {
        Ok(names) => names,
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(0),
        Err(error) => return Err(BackupError::on(keys)(error)),
    };
    RealEnv.create_dir_all(target).map_err(BackupError::on(target))?;
    let mut bytes = 0;
    for name in names {
        let path = keys.join(&name);
        let file = RealEnv.open_to_read(&path).map_err(BackupError::on(&path))?;
        let copy = target.join(&name);
        bytes += write(&*file, u64::MAX, &copy)?;
        // Only the owner may read them.
        let mode = fs::metadata(&path).map(|found| found.permissions());
        mode.and_then(|mode| fs::set_permissions(&copy, mode)).map_err(BackupError::on(&copy))?;
    }
    sync_dir(target)?;
    Ok(bytes)
}

fn length(path: &Path) -> Result<u64, BackupError> {
    fs::metadata(path).map(|found| found.len()).map_err(BackupError::on(path))
}

fn sync_dir(path: &Path) -> Result<(), BackupError> {
    RealEnv.sync_dir(path).map_err(BackupError::on(path))
}

fn remove(dir: &Path) -> Result<(), BackupError> {
    match fs::remove_dir_all(dir) {
        Err(error) if error.kind() != ErrorKind::NotFound => Err(BackupError::on(dir)(error)),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests;
