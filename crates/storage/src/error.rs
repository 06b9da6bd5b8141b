//! Storage errors, in the classes that callers distinguish.

/// An error of a storage backend.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum StorageError {
    /// The stream does not exist, or no longer exists.
    #[error("the stream is not in storage")]
    NotFound,
    /// Another record was written since the version that the commit was conditional on.
    #[error("the stream has changed since")]
    Conflict,
    /// This node no longer owns the stream.
    #[error("this node no longer owns the stream")]
    Fenced,
    /// No space is left. Reads succeed, and writes do once there is space again. Nothing was
    /// written.
    #[error("the storage is full")]
    Full,
    /// The record is larger than the backend can store, or its request alone exceeds a system's
    /// limit of pending bytes. Nothing was written.
    #[error(
        "the write takes {size} bytes, but the limit is {limit}; split it, or raise \
         `pending_bytes_per_stream` or `pending_bytes` in `SystemConfig` if one of them is that limit"
    )]
    TooLarge {
        /// The size of the record or the request, in bytes.
        size: u64,
        /// The limit that it exceeds, in bytes.
        limit: u64,
    },
    /// The stored data fails its checks; none of it is served.
    #[error("the stored data is corrupt: {0}")]
    Corrupt(String),
    /// The storage cannot write now because of a temporary shortage (descriptors, memory, a
    /// connection) or an earlier failure. Nothing was written.
    #[error("the storage is not ready: {0}")]
    NotReady(String),
    /// The storage failed. The record of a failed commit may have been written or not.
    #[error("the storage is unavailable: {0}")]
    Unavailable(String),
}

impl StorageError {
    /// Whether the same request may succeed later without intervention.
    pub fn is_retryable(&self) -> bool {
        match self {
            Self::Conflict | Self::Full | Self::NotReady(_) | Self::Unavailable(_) => true,
            Self::NotFound | Self::Fenced | Self::TooLarge { .. } | Self::Corrupt(_) => false,
        }
    }

    /// Converts the error for a commit that was never started, so nothing was written.
    #[must_use]
    pub fn before_it_began(self) -> Self {
        match self {
            Self::Unavailable(reason) => Self::NotReady(reason),
            other => other,
        }
    }

    /// Whether the record of a failed commit may have been written nevertheless.
    ///
    /// Only the next load of the stream shows it. After every other error, nothing was written.
    pub fn outcome_unknown(&self) -> bool {
        matches!(self, Self::Unavailable(_))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_failure_leaves_the_outcome_open() {
        let text = || "why".to_owned();
        let cases = [
            (StorageError::NotFound, false, false),
            (StorageError::Conflict, true, false),
            (StorageError::Fenced, false, false),
            (StorageError::Full, true, false),
            (StorageError::TooLarge { size: 2, limit: 1 }, false, false),
            (StorageError::Corrupt(text()), false, false),
            (StorageError::NotReady(text()), true, false),
            (StorageError::Unavailable(text()), true, true),
        ];
        for (error, is_retryable, outcome_unknown) in cases {
            assert_eq!(
                (error.is_retryable(), error.outcome_unknown()),
                (is_retryable, outcome_unknown),
                "{error}"
            );
            assert!(!error.before_it_began().outcome_unknown());
        }
    }
}
