//! The error of opening a log.

use std::io;
use std::path::PathBuf;

use streamkeeper_storage::StorageError;

/// The reason why a log was not opened.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum OpenError {
    /// The log is open in another process, or in this one: a `LogStorage`, or a `Streamkeeper`
    /// that holds one, keeps the directory locked until its last handle is dropped.
    #[error(
        "the data directory is in use by another process, or by a log of this one that is still open; \
         stop that one, or use another directory"
    )]
    InUse,
    /// A newer version wrote it, the file `FORMAT` is damaged, a restore is unfinished, or a part
    /// of the log is in object storage. The text says what was found and what to do.
    #[error("{0}")]
    Format(String),
    /// The stored data fails its checks.
    #[error(transparent)]
    Storage(StorageError),
    /// The file system failed.
    #[error("cannot open the data directory: {0}")]
    Io(#[from] io::Error),
}

/// The reason why nothing was imported.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ImportError {
    /// The directory holds a log already.
    #[error("{0} holds a log already; --replace moves it out of the way")]
    Occupied(PathBuf),
    /// The directory holds something else.
    #[error("{0} is neither empty nor a log")]
    NotALog(PathBuf),
    /// The staging path holds something that is not left over from an earlier import.
    #[error("{0} is in the way")]
    InTheWay(PathBuf),
    /// The input is not a complete export of a known version.
    #[error("line {line}: {what}")]
    Line {
        /// Its number, starting at 1.
        line: u64,
        /// The reason.
        what: String,
    },
    /// The streams of the export do not fit together.
    #[error("the export does not make a sound log: {0}")]
    Unsound(String),
    /// The input cannot be read.
    #[error("cannot read: {0}")]
    Read(#[source] io::Error),
    /// The log cannot be written.
    #[error("cannot write: {0}")]
    Write(#[source] io::Error),
    /// The directory is in use, or the written log does not open.
    #[error(transparent)]
    Open(#[from] OpenError),
}
