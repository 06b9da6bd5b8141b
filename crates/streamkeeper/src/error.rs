//! Errors: one enum for each operation.

use std::sync::Arc;

use streamkeeper_protocol::json::InvalidJson;
use streamkeeper_protocol::stream::{
    AppendRejection, CreateRejection, DeleteRejection, ForkRejection, Misplaced, Stale,
    SubOffsetRejection, Trimmed,
};
use streamkeeper_protocol::{InvalidName, InvalidPrefix, StreamName};
use streamkeeper_storage::StorageError;

/// The reason why a stream is unavailable, for all operations.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Unavailable {
    /// Too many bytes of requests are pending; nothing was done.
    #[error("too many requests are waiting")]
    Overloaded,
    /// The stream or the system is being restarted; nothing was done.
    #[error("the stream is being restarted")]
    Restarting,
    /// The stream crashed too often and is quarantined. Durable data can still be read.
    #[error("the stream crashed too often and is quarantined; the last cause: {reason}")]
    Quarantined {
        /// The last crash.
        reason: Arc<str>,
    },
    /// The stream or its node failed during the request, which may or may not have been done. A
    /// producer can retry safely.
    #[error("the stream or its node failed while it processed the request; the outcome is unknown")]
    OutcomeUnknown,
    /// The system is shutting down; nothing was done.
    #[error("the server is shutting down")]
    ShuttingDown,
    /// The supervision tree has ended without a shutdown; nothing was done. The system must be
    /// restarted. [`Streamkeeper::stopped`](crate::Streamkeeper::stopped) returns the cause.
    #[error(
        "the supervision tree has ended: too many crashes were escalated, or its parent or its runtime ended"
    )]
    Stopped,
    /// The storage failed, or the request is [too large](crate::Streamkeeper::append) for the
    /// storage or for the limits of pending requests.
    #[error(transparent)]
    Storage(StorageError),
}

/// The reason why a stream was not created.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum CreateError {
    /// The given text is not a valid stream name.
    #[error(transparent)]
    InvalidName(#[from] InvalidName),
    /// The protocol rejects the request.
    #[error(transparent)]
    Rejected(#[from] CreateRejection),
    /// The source of the fork rejects it.
    #[error(transparent)]
    Fork(#[from] ForkRejection),
    /// The sub-offset of the fork is not a valid position.
    #[error(transparent)]
    SubOffset(#[from] SubOffsetRejection),
    /// The body of a JSON stream is not JSON.
    #[error(transparent)]
    InvalidJson(#[from] InvalidJson),
    /// The stream, or the source of the fork, is unavailable.
    #[error(transparent)]
    Unavailable(#[from] Unavailable),
}

/// The reason why an append failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum AppendError {
    /// The given text is not a valid stream name.
    #[error(transparent)]
    InvalidName(#[from] InvalidName),
    /// The protocol rejects the request.
    #[error(transparent)]
    Rejected(#[from] AppendRejection),
    /// The body for a JSON stream is not JSON.
    #[error(transparent)]
    InvalidJson(#[from] InvalidJson),
    /// The body for a JSON stream is an empty array (section 9.1.3).
    #[error("an empty JSON array appends nothing")]
    EmptyArray,
    /// The append would exceed [`SystemConfig::stream_bytes`](crate::SystemConfig::stream_bytes).
    #[error("the stream would hold more than {limit} bytes, the most that a stream may hold")]
    OverLimit {
        /// The limit in bytes.
        limit: u64,
    },
    /// The stream is unavailable.
    #[error(transparent)]
    Unavailable(#[from] Unavailable),
}

/// The reason why a stream was not deleted.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum DeleteError {
    /// The given text is not a valid stream name.
    #[error(transparent)]
    InvalidName(#[from] InvalidName),
    /// The protocol rejects the request.
    #[error(transparent)]
    Rejected(#[from] DeleteRejection),
    /// The stream is unavailable.
    #[error(transparent)]
    Unavailable(#[from] Unavailable),
}

/// The reason why a read failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ReadError {
    /// The given text is not a valid stream name.
    #[error(transparent)]
    InvalidName(#[from] InvalidName),
    /// There is no such stream.
    #[error("the stream does not exist")]
    NotFound,
    /// The stream was deleted and is kept for its forks.
    #[error("the stream was deleted")]
    Gone,
    /// Retention has dropped the requested messages.
    #[error(transparent)]
    Trimmed(#[from] Trimmed),
    /// The offset belongs to an earlier stream with this name, or to another stream.
    #[error(transparent)]
    Stale(#[from] Stale),
    /// The stream is unavailable.
    #[error(transparent)]
    Unavailable(#[from] Unavailable),
}

/// The reason why streams could not be listed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ListError {
    /// Storage is unavailable.
    #[error(transparent)]
    Unavailable(#[from] Unavailable),
}

impl Unavailable {
    /// Whether the whole system ends.
    pub(crate) fn is_end(&self) -> bool {
        matches!(self, Self::ShuttingDown | Self::Stopped)
    }

    /// Whether the same request may succeed later. If the [outcome is
    /// unknown](Self::outcome_unknown) too, retry only idempotent requests.
    pub fn is_retryable(&self) -> bool {
        match self {
            Self::Overloaded | Self::Restarting | Self::OutcomeUnknown => true,
            Self::Quarantined { .. } | Self::ShuttingDown | Self::Stopped => false,
            Self::Storage(error) => error.is_retryable(),
        }
    }

    /// Whether the request may have been done despite the error. Otherwise nothing was done. The
    /// retry of an idempotent producer is safe in either case.
    pub fn outcome_unknown(&self) -> bool {
        match self {
            Self::OutcomeUnknown => true,
            Self::Storage(error) => error.outcome_unknown(),
            Self::Overloaded
            | Self::Restarting
            | Self::Quarantined { .. }
            | Self::ShuttingDown
            | Self::Stopped => false,
        }
    }
}

/// Implements the retry methods of the operations' errors. Only `Unavailable`, which all operations
/// share, can be temporary.
macro_rules! tells_of_retries {
    ($($error:ty: $changes:literal),* $(,)?) => {$(
        impl $error {
            /// Whether the same request may succeed later, see
            /// [`Unavailable::is_retryable`](crate::Unavailable::is_retryable).
            pub fn is_retryable(&self) -> bool {
                matches!(self, Self::Unavailable(why) if why.is_retryable())
            }

            /// Whether the request may have been done despite the error, see
            /// [`Unavailable::outcome_unknown`](crate::Unavailable::outcome_unknown). Always
            /// `false` for operations that change nothing.
            pub fn outcome_unknown(&self) -> bool {
                $changes && matches!(self, Self::Unavailable(why) if why.outcome_unknown())
            }
        }
    )*};
}

tells_of_retries! {
    CreateError: true,
    AppendError: true,
    DeleteError: true,
    ReadError: false,
    ListError: false,
}

pub(crate) use tells_of_retries;

impl From<StorageError> for Unavailable {
    fn from(error: StorageError) -> Self {
        Self::Storage(error)
    }
}

/// The reason why a system was not started.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum StartError {
    /// The log in a directory could not be opened ([`Builder::log`](crate::Builder::log)).
    #[cfg(feature = "log")]
    #[error("cannot open the log in {}: {error}", dir.display())]
    Log {
        /// The directory.
        dir: std::path::PathBuf,
        /// The cause.
        #[source]
        error: streamkeeper_storage_log::OpenError,
    },
    /// A prefix that was given to the builder does not end with `/` or `*`.
    #[error(transparent)]
    Prefix(#[from] InvalidPrefix),
    /// A process of the system could not be started.
    #[error(transparent)]
    Tree(#[from] streamkeeper_supervisor::ChildStartError),
    /// Streams are stored in another storage than the one that the prefixes of
    /// [`Builder::storage_for`](crate::Builder::storage_for) select for their names.
    #[error(
        "the prefixes of `storage_for` would hide streams that are stored in another storage: {}{}. \
         Nothing was changed. Start with the earlier prefixes, and delete these streams first. \
         A stream that is already deleted remains until you also delete its forks",
        quoted(streams),
        if *has_more { " and more" } else { "" }
    )]
    #[non_exhaustive]
    HiddenStreams {
        /// Up to 20 of these streams, sorted.
        streams: Vec<StreamName>,
        /// Whether there are more.
        has_more: bool,
    },
    /// A storage could not list its streams for the check of
    /// [`HiddenStreams`](Self::HiddenStreams).
    #[error("cannot check whether the prefixes of `storage_for` would hide streams: {0}")]
    Storage(#[source] StorageError),
}

fn quoted(names: &[StreamName]) -> String {
    let names: Vec<_> = names.iter().map(|name| format!("{:?}", name.as_str())).collect();
    names.join(", ")
}

impl From<Misplaced> for ReadError {
    fn from(error: Misplaced) -> Self {
        match error {
            Misplaced::Trimmed(trimmed) => trimmed.into(),
            Misplaced::Stale(stale) => stale.into(),
        }
    }
}

impl From<StorageError> for ReadError {
    fn from(error: StorageError) -> Self {
        match error {
            StorageError::NotFound => Self::NotFound,
            other => Self::Unavailable(other.into()),
        }
    }
}
