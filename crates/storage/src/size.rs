//! The amount of data that a backend keeps for a stream.

use streamkeeper_protocol::StreamName;
use streamkeeper_protocol::stream::StreamState;

use crate::{Storage, StorageError};

/// The messages that a backend keeps for one stream. The messages that a fork inherits belong to
/// its source, even if the source was trimmed or deleted since.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct StreamSize {
    /// Number of the stream's own messages that were not trimmed.
    pub messages: u64,
    /// Size in bytes of its own messages that readers or forks still need, in stored form.
    pub bytes: u64,
}

impl StreamSize {
    /// Computes the size of a stream from its state.
    pub fn of(state: &StreamState) -> Self {
        let start = state.origin.as_ref().map_or(0, |origin| origin.point());
        Self {
            messages: state.messages.saturating_sub(state.dropped),
            bytes: state.tail.saturating_sub(state.kept().max(start)),
        }
    }

    /// Loads the size of a stream. It is zero if the stream is missing or its state is corrupt.
    ///
    /// # Errors
    ///
    /// The other errors of [`Storage::load_without_producers`].
    pub async fn load<S: Storage + ?Sized>(
        storage: &S,
        name: &StreamName,
    ) -> Result<Self, StorageError> {
        match storage.load_without_producers(name).await {
            Ok(Some(state)) => Ok(Self::of(&state)),
            Ok(None) | Err(StorageError::Corrupt(_)) => Ok(Self::default()),
            Err(error) => Err(error),
        }
    }
}
