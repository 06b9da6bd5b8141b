//! The files of a log at one moment, while a server may write to it. Every backup copies these.
//!
//! The states in a compacted segment may include records from any journal segment of that time. So
//! the compacted segments are opened first and then the journal, and both are opened again if
//! compaction has changed the compacted segments in between.

use std::io::{self, ErrorKind};
use std::path::Path;
use std::sync::Arc;

use super::{BackupError, COMPACTED, JOURNAL, KEYS, MAX_TRIES};
use crate::OpenError;
use crate::env::{Env, File, RealEnv};
use crate::files::compacted::Cover;
use crate::files::format::{Format, compacted_salt, expect_whole};
use crate::files::history::History;
use crate::files::inventory::{Shortfall, shortfalls};
use crate::files::journal::{self, Opened};
use crate::files::manifest::{Manifest, StoredManifest};

/// Maximum number of scans. A frame that is written during a scan can look damaged.
const MAX_SCANS: usize = 5;
/// Maximum number of files that an error names.
const MAX_NAMED: usize = 5;

/// The files of a log at one moment. Together they contain everything that was acknowledged before
/// that, and they stay readable while a server writes to the log. As long as they are held, the
/// server cannot reuse their space.
#[derive(Debug)]
#[non_exhaustive]
pub struct HeldLog {
    /// The version of the log's format.
    pub format: u64,
    /// The compacted segments, ascending.
    pub filed: Vec<HeldFiled>,
    /// The journal segments that are not compacted, ascending.
    pub journal: Vec<HeldJournal>,
    /// Names and contents of the files with webhook keys.
    pub keys: Vec<(String, Vec<u8>)>,
    /// The history; `None` if only earlier versions have opened the log.
    pub history: Option<History>,
}

/// A compacted segment.
#[derive(Debug)]
#[non_exhaustive]
pub struct HeldFiled {
    /// The first journal segment that it covers.
    pub first: u64,
    /// The last one.
    pub last: u64,
    /// Its generation.
    pub generation: u64,
    /// A number that distinguishes it from other segments of the same name.
    pub salt: u64,
    /// The file.
    pub file: HeldFile,
}

/// A journal segment.
#[derive(Debug)]
#[non_exhaustive]
pub struct HeldJournal {
    /// Its number.
    pub number: u64,
    /// Its salt; 0 if its header is damaged.
    pub salt: u64,
    /// The file, up to its last complete record.
    pub file: HeldFile,
}

/// An open file whose content does not change.
#[derive(Clone)]
pub struct HeldFile {
    file: Arc<dyn File>,
    length: u64,
}

impl HeldFile {
    /// The length in bytes.
    pub fn length(&self) -> u64 {
        self.length
    }

    /// Reads exactly `length` bytes. Blocks on the disk.
    ///
    /// # Errors
    ///
    /// [`ErrorKind::UnexpectedEof`] if the file has become shorter.
    pub fn read(&self, offset: u64, length: usize) -> io::Result<Vec<u8>> {
        let bytes = self.file.read(offset, length)?;
        if bytes.len() == length { Ok(bytes) } else { Err(ErrorKind::UnexpectedEof.into()) }
    }
}

impl std::fmt::Debug for HeldFile {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("HeldFile").field("length", &self.length).finish_non_exhaustive()
    }
}

/// Opens the files of a log at one moment, also while a server uses it. Blocks on the disk.
///
/// # Errors
///
/// See [`BackupError`].
pub fn hold(log: &Path) -> Result<HeldLog, BackupError> {
    expect_complete(log)?;
    format_of(log)?;
    expect_folders(log)?;
    let failed = BackupError::on(log);
    for _ in 0..MAX_TRIES {
        let covers = covers(log).map_err(&failed)?;
        let (compacted, journal) = match open_segments(log, &covers) {
            Ok(Some(segments)) => segments,
            Err(error) if !matches!(error.kind(), ErrorKind::NotFound | ErrorKind::WouldBlock) => {
                return Err(failed(error));
            }
            // Compaction has changed the files.
            _ => continue,
        };
        let keys = read_keys(log).map_err(BackupError::on(&log.join(KEYS)))?;
        let history = History::read(&RealEnv, log).map_err(&failed)?;
        // This is read last, because a server that has started since may have written a newer
        // version.
        return Ok(HeldLog { format: format_of(log)?, filed: compacted, journal, keys, history });
    }
    Err(BackupError::Restless(log.to_owned()))
}

/// The version of a log that can be copied.
fn format_of(log: &Path) -> Result<u64, BackupError> {
    match Format::read(&RealEnv, log).and_then(Format::intact) {
        Ok(Format::Known(version)) => Ok(version),
        Ok(_) => Err(BackupError::NoLog(log.to_owned())),
        Err(error) => Err(unreadable(log, error)),
    }
}

/// Refuses a backup that lacks files, because a copy of it would seem complete.
fn expect_complete(log: &Path) -> Result<(), BackupError> {
    let found = shortfalls(log).map_err(|error| unreadable(log, error))?;
    if found.is_empty() {
        return Ok(());
    }
    let describe = |Shortfall { file, what }: &Shortfall| format!("{file}: {what}");
    let mut named: Vec<String> = found.iter().take(MAX_NAMED).map(describe).collect();
    if found.len() > MAX_NAMED {
        named.push(format!("and {} more", found.len() - MAX_NAMED));
    }
    Err(BackupError::Incomplete { path: log.to_owned(), what: named.join("; ") })
}

/// Refuses a backup that lacks a folder of segments, unless that folder was empty. Some ways to
/// copy a directory omit empty folders.
fn expect_folders(log: &Path) -> Result<(), BackupError> {
    let failed = BackupError::on(log);
    for folder in [JOURNAL, COMPACTED] {
        if log.join(folder).try_exists().map_err(&failed)? {
            continue;
        }
        let was_empty = match Manifest::read(&RealEnv, log).map_err(&failed)? {
            StoredManifest::Intact(listed) if folder == JOURNAL => listed.journals.is_empty(),
            StoredManifest::Intact(listed) => listed.compacted.is_empty(),
            // Compaction would have removed the first journal segment.
            _ => journal::path(&log.join(JOURNAL), 0).exists(),
        };
        if !was_empty {
            let what = format!("{folder}/: the folder is missing");
            return Err(BackupError::Incomplete { path: log.to_owned(), what });
        }
    }
    Ok(())
}

/// Takes a missing folder for an empty one.
fn or_empty<T>(listed: io::Result<Vec<T>>) -> io::Result<Vec<T>> {
    match listed {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(Vec::new()),
        listed => listed,
    }
}

fn unreadable(log: &Path, error: OpenError) -> BackupError {
    match error {
        OpenError::Io(error) => BackupError::on(log)(error),
        source => BackupError::Unreadable { path: log.to_owned(), source },
    }
}

fn covers(log: &Path) -> io::Result<Vec<Cover>> {
    let names = or_empty(RealEnv.list(&log.join(COMPACTED)))?;
    Ok(names.iter().filter_map(|name| Cover::parse(name)).collect())
}

/// Opens the compacted segments, and the journal so that no segment is overwritten. Returns `None`
/// if the log has other compacted segments afterwards.
fn open_segments(
    log: &Path,
    listed: &[Cover],
) -> io::Result<Option<(Vec<HeldFiled>, Vec<HeldJournal>)>> {
    let compacted = listed.iter().map(|cover| open_compacted(&log.join(COMPACTED), *cover));
    let compacted = compacted.collect::<io::Result<_>>()?;
    let dir = log.join(JOURNAL);
    let mut files = Vec::new();
    let numbers = or_empty(journal::list(&RealEnv, &dir))?;
    for number in &numbers {
        let file = RealEnv.open_to_read(&journal::path(&dir, *number))?;
        file.hold()?;
        files.push((*number, file));
    }
    if covers(log)? != listed {
        return Ok(None);
    }
    let mut journal = Vec::new();
    for (number, file) in files {
        let is_last = numbers.last() == Some(&number);
        let end = if is_last { written_end(number, &file)? } else { Some(file.len()?) };
        let Some(length) = end else { continue };
        let salt = journal::read_header(&*file)?.map_or(0, |(_, salt)| salt.0);
        journal.push(HeldJournal { number, salt, file: HeldFile { file, length } });
    }
    Ok(Some((compacted, journal)))
}

/// Opens a compacted segment. Fails if the server has replaced it by a stub.
pub(super) fn open_compacted(dir: &Path, cover: Cover) -> io::Result<HeldFiled> {
    let Cover { first, last, generation } = cover;
    let path = cover.path(dir);
    let file = RealEnv.open_to_read(&path)?;
    expect_whole(&*file, &path).map_err(io::Error::other)?;
    let length = file.len()?;
    let salt = compacted_salt(&*file)?;
    Ok(HeldFiled { first, last, generation, salt, file: HeldFile { file, length } })
}

/// The end of a journal segment that may be written at the same time; `None` if it has not begun.
fn written_end(number: u64, file: &Arc<dyn File>) -> io::Result<Option<u64>> {
    let segment = match journal::recognize(file.clone(), number)? {
        Opened::Segment(segment) => segment,
        Opened::Unfinished => return Ok(None),
        // Copied unchanged: a check of the backup reports the damage.
        Opened::Damaged => return file.len().map(Some),
    };
    let mut scan = journal::scan_with(&segment, false, drop)?;
    for _ in 1..MAX_SCANS {
        // A frame may have been read before it was written, and a later mark after that.
        if scan.corrupt.is_empty() {
            break;
        }
        scan = journal::scan_with(&segment, false, drop)?;
    }
    Ok(Some(scan.end))
}

/// Reads the names and contents of the files with webhook keys in the directory of a log.
pub fn read_keys(log: &Path) -> io::Result<Vec<(String, Vec<u8>)>> {
    let dir = log.join(KEYS);
    let names = or_empty(RealEnv.list(&dir))?;
    names.into_iter().map(|name| std::fs::read(dir.join(&name)).map(|key| (name, key))).collect()
}
