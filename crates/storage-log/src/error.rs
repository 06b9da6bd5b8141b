//! The error of opening a log.

use std::io;

use streamkeeper_storage::StorageError;

/// The reason why a log was not opened.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// The log is open in another process, or in this one: a `LogStorage`, or a `Streamkeeper`
    /// that holds one, keeps the directory locked until its last handle is dropped.
    #[error(
        "the data directory is in use by another process, or by a log of this one that is still open; \
         stop that one, or use another directory"
    )]
    InUse,
    /// A newer version wrote it, the file `FORMAT` is damaged, or a part of the log is in object
    /// storage. The text says what was found and what to do.
    #[error("{0}")]
    Format(String),
    /// The stored data fails its checks.
    #[error(transparent)]
    Storage(StorageError),
    /// The file system failed.
    #[error("cannot open the data directory: {0}")]
    Io(#[from] io::Error),
}
