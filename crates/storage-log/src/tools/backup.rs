//! Backup: copies a log, also while a server has it open.
//!
//! Compacted segments never change, so the copy contains hard links to them if the file system
//! allows it. The journal is copied up to the last complete record. The backup contains everything
//! that was acknowledged before it began.

mod held;

use std::fs;
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use streamkeeper_storage::durable::{self, PRIVATE};

pub use self::held::{HeldFile, HeldFiled, HeldJournal, HeldLog, hold, read_keys};
use crate::OpenError;
use crate::env::{Env, RealEnv};
use crate::files::compacted::Cover;
use crate::files::format::{FORMAT, Format};
use crate::files::history::History;
use crate::files::inventory::write_inventory;
use crate::files::journal;
use crate::files::manifest::Manifest;
use crate::files::workspace::Workspace;

/// Maximum number of attempts. Compaction can interrupt each one, but files segments only about
/// once a second.
const MAX_TRIES: usize = 100;
/// Number of bytes that are copied at a time.
const CHUNK: u64 = 1 << 20;

/// Directories of a log, and the directory of the webhook keys beside them.
const JOURNAL: &str = "journal";
/// The folder of compacted segments. On disk, `filed` means compacted.
const COMPACTED: &str = "filed";
const KEYS: &str = "keys";
/// The beginning of the name of the empty file that describes the server's clock.
const CLOCK: &str = "CLOCK-";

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
    /// The source is itself a backup, and lacks a file or a part of one.
    #[error(
        "{}: this backup is incomplete, so nothing was copied: {what}. Transfer it again. If you \
         cannot, `streamkeeper log check DIR --repair --truncate-damaged` makes the rest usable",
        path.display()
    )]
    Incomplete {
        /// The directory.
        path: PathBuf,
        /// The files, and what is wrong with each.
        what: String,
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
    backup_with_progress(log, target, &mut |_, _| {})
}

/// Runs [`backup`], and reports the bytes that are copied or linked, and their total.
#[doc(hidden)]
pub fn backup_with_progress(
    log: &Path,
    target: &Path,
    progress: &mut dyn FnMut(u64, u64),
) -> Result<BackupReport, BackupError> {
    let held = hold(log)?;
    if fs::symlink_metadata(target).is_ok() {
        return Err(BackupError::Exists(target.to_owned()));
    }
    let compacted = held.filed.iter().map(|segment| &segment.file);
    let files = compacted.chain(held.journal.iter().map(|segment| &segment.file));
    let total = files.map(HeldFile::length).sum();
    let mut done = 0;
    let mut advance = |bytes| {
        done += bytes;
        progress(done, total);
    };
    let written = Workspace::create(target).and_then(|draft| {
        let report = copy(held, log, &draft.path(), &mut advance)?;
        draft.finish().map(|()| report)
    });
    written.map_err(BackupError::on(target))
}

fn copy(
    held: HeldLog,
    log: &Path,
    target: &Path,
    advance: &mut dyn FnMut(u64),
) -> io::Result<BackupReport> {
    let journal = target.join(JOURNAL);
    let compacted = target.join(COMPACTED);
    let keys = target.join(KEYS);
    RealEnv.create_dir_all(&journal)?;
    RealEnv.create_dir_all(&compacted)?;
    let mut report = BackupReport::default();
    let mut manifest = Manifest::default();
    for HeldFiled { first, last, generation, salt, file } in held.filed {
        let cover = Cover { first, last, generation };
        manifest.compacted.insert(cover);
        let path = cover.path(&compacted);
        // The target may be on another file system, and the log may have merged the segment, or
        // replaced it by a stub.
        let link = fs::hard_link(cover.path(&log.join(COMPACTED)), &path);
        let link = link.and_then(|()| held::open_compacted(&compacted, cover));
        if link.is_ok_and(|link| (link.salt, link.file.length()) == (salt, file.length())) {
            report.linked_bytes += file.length();
            advance(file.length());
        } else {
            // If a wrong link stays, creating the file fails.
            drop(fs::remove_file(&path));
            report.copied_bytes += write(&file, &path, advance)?;
        }
    }
    for HeldJournal { number, file, .. } in held.journal {
        manifest.journals.insert(number, Some(file.length()));
        report.copied_bytes += write(&file, &journal::path(&journal, number), advance)?;
    }
    // The manifest reveals a missing segment to servers and older releases, which do not check the
    // inventory.
    manifest.write(&RealEnv, target)?;
    for (name, key) in held.keys {
        RealEnv.create_dir_all(&keys)?;
        durable::replace(&keys.join(name), &key, PRIVATE)?;
        report.copied_bytes += key.len() as u64;
    }
    // With it, a server on the copy can distinguish a step of the clock from the age of the copy.
    // The file is optional, so a directory that cannot be listed is no error.
    let names = fs::read_dir(log).into_iter().flatten().flatten().map(|file| file.file_name());
    let mut clocks = names.filter(|name| name.to_string_lossy().starts_with(CLOCK));
    if let Some(name) = clocks.next() {
        durable::replace(&target.join(name), &[], PRIVATE)?;
    }
    let mut history = held.history.unwrap_or_else(|| History::first(&RealEnv));
    history.is_backup = true;
    history.write(&RealEnv, target)?;
    fs::write(target.join(FORMAT), Format::Known(held.format).text())?;
    write_inventory(target)?;
    Ok(report)
}

/// Copies a file. Returns its length.
fn write(file: &HeldFile, path: &Path, advance: &mut dyn FnMut(u64)) -> io::Result<u64> {
    let mut copy = fs::File::create_new(path)?;
    for at in (0..file.length()).step_by(CHUNK as usize) {
        let length = CHUNK.min(file.length() - at);
        copy.write_all(&file.read(at, length as usize)?)?;
        advance(length);
    }
    Ok(file.length())
}

#[cfg(test)]
mod tests;
