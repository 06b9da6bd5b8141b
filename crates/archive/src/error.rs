//! Errors of backups to an archive, and of restoring one.

use std::io;
use std::path::{Path, PathBuf};

use streamkeeper_protocol::Timestamp;

use crate::bucket::{Bucket, Cause, StoreError};
use crate::format::{Name, Unreadable};

/// Reason why an archive was not written or not restored.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ArchiveError {
    /// A request to the store failed.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// An object has other content than expected.
    #[error("{location}: {reason}")]
    Object {
        /// URL of the object.
        location: String,
        /// The reason.
        reason: Unreadable,
    },
    /// There is no archive at the URL.
    #[error(
        "{0}: there is no archive. `streamkeeper backup DIR {0}` creates one. If there should be \
         one, check the prefix, and whether its objects were deleted"
    )]
    None(String),
    /// No backup to the archive has ever been completed.
    #[error("{0}: the archive has no complete backup yet, or its manifests (cuts/) are lost")]
    Incomplete(String),
    /// All states are younger than the requested time.
    #[error("{url}: the oldest state in the archive is of {}, after the requested time", oldest.to_rfc3339())]
    TooEarly {
        /// URL of the archive.
        url: String,
        /// The time of the oldest state.
        oldest: Timestamp,
    },
    /// The requested state may need an object that is missing or damaged.
    #[error(
        "{source}. The last state before it is of {time}: `streamkeeper restore --at {time}` restores it",
        time = last.to_rfc3339()
    )]
    Blocked {
        /// The failure of the object.
        source: Box<ArchiveError>,
        /// The time of the newest state that does not need it.
        last: Timestamp,
    },
    /// The store ignores the condition that a name is free.
    #[error(
        "{0}: the store overwrites an object although the request forbids it (`If-None-Match: *`), \
         so two writers could destroy the archive. Use a store that supports conditional writes"
    )]
    Unconditional(String),
    /// A server writes to the archive.
    #[error(
        "{0}: a server writes its log to this archive all the time, so it needs no backup. For a \
         separate one, use another prefix"
    )]
    Followed(String),
    /// Another process writes to the archive.
    #[error("{0}: another backup to this archive is running. Try again when it has finished")]
    Busy(String),
    /// The archive belongs to another log.
    #[error(
        "{0}: the archive is of another log, or of a later state of this one. Nothing was changed. \
         Use another prefix for this log"
    )]
    OtherLog(String),
    /// The local disk failed.
    #[error("{}: {source}", path.display())]
    Disk {
        /// The path.
        path: PathBuf,
        /// The error of the system.
        source: io::Error,
    },
}

impl ArchiveError {
    /// Whether an object is missing or damaged, so that repeating the request does not help.
    pub(crate) fn is_damage(&self) -> bool {
        matches!(
            self,
            Self::Object { reason: Unreadable::Damaged(_), .. }
                | Self::Store(StoreError { cause: Cause::Missing, .. })
                | Self::Blocked { .. }
        )
    }

    /// Separates damage, the inner error, from the failures of a request.
    pub(crate) fn or_damage<T>(read: Result<T, Self>) -> Result<Result<T, Self>, Self> {
        match read {
            Err(error) if !error.is_damage() => Err(error),
            read => Ok(read),
        }
    }

    pub(crate) fn object(bucket: &Bucket, name: Name) -> impl Fn(Unreadable) -> Self + '_ {
        move |reason| Self::Object { location: format!("{}/{name}", bucket.url()), reason }
    }

    pub(crate) fn disk(path: &Path) -> impl Fn(io::Error) -> Self + '_ {
        move |source| Self::Disk { path: path.to_owned(), source }
    }
}
