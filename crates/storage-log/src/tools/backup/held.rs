//! A log whose files are held open, so that they can be copied to another place than a directory.

use std::io::{self, ErrorKind};
use std::path::Path;
use std::sync::Arc;

use super::{BackupError, FILED, JOURNAL, KEYS, format_of, snapshot};
use crate::env::{Env, File, RealEnv};
use crate::files::filed::Cover;
use crate::files::format::{Format, filed_salt};
use crate::files::history::History;
use crate::files::journal;

/// The files of a log at one moment. Together they contain everything that was acknowledged before
/// that, and they stay readable while a server writes to the log. As long as they are held, the
/// server cannot reuse their space.
#[derive(Debug)]
#[non_exhaustive]
pub struct HeldLog {
    /// The version of the log's format.
    pub format: u64,
    /// The filed segments, ascending.
    pub filed: Vec<HeldFiled>,
    /// The journal segments that are not filed, ascending.
    pub journal: Vec<HeldJournal>,
    /// Names and contents of the files with webhook keys.
    pub keys: Vec<(String, Vec<u8>)>,
    /// The history; `None` if only earlier versions have opened the log.
    pub history: Option<History>,
}

/// A filed segment.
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
    format_of(log)?;
    let snapshot = snapshot::take(log, None)?;
    let mut filed = Vec::new();
    for (name, file) in &snapshot.filed {
        let path = log.join(FILED).join(name);
        let (Some(cover), Some(file)) = (Cover::parse(name), file) else { continue };
        filed.push(held_filed(cover, file).map_err(BackupError::on(&path))?);
    }
    let mut journal = Vec::new();
    for (number, file) in &snapshot.journal {
        let path = journal::path(&log.join(JOURNAL), *number);
        let end = snapshot.end(*number, file).map_err(BackupError::on(&path))?;
        let Some(length) = end else { continue };
        let header = journal::read_header(&**file).map_err(BackupError::on(&path))?;
        let salt = header.map_or(0, |(_, salt)| salt.0);
        let file = HeldFile { file: file.clone(), length };
        journal.push(HeldJournal { number: *number, salt, file });
    }
    let keys = read_keys(&log.join(KEYS))?;
    let history = History::read(&RealEnv, log).map_err(BackupError::on(log))?;
    // This is read last, because a server that has started since may have written a newer version.
    let Format::Known(format) = format_of(log)? else {
        return Err(BackupError::NoLog(log.to_owned()));
    };
    Ok(HeldLog { format, filed, journal, keys, history })
}

fn held_filed(cover: Cover, file: &Arc<dyn File>) -> io::Result<HeldFiled> {
    let (length, salt) = (file.len()?, filed_salt(&**file)?);
    let Cover { first, last, generation } = cover;
    let file = HeldFile { file: file.clone(), length };
    Ok(HeldFiled { first, last, generation, salt, file })
}

fn read_keys(dir: &Path) -> Result<Vec<(String, Vec<u8>)>, BackupError> {
    let names = match RealEnv.list(dir) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
        names => names.map_err(BackupError::on(dir))?,
    };
    let read = |name: String| {
        let path = dir.join(&name);
        let content = std::fs::read(&path).map_err(BackupError::on(&path))?;
        Ok((name, content))
    };
    names.into_iter().map(read).collect()
}
