//! The error of live appends.

use streamkeeper_protocol::MessageTooLarge;

use crate::AppendError;

/// The reason why a live append ended. Messages that were stored before stay.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum LiveAppendError {
    /// A message could not be stored.
    #[error(transparent)]
    Append(#[from] AppendError),
    /// A message is larger than allowed.
    #[error(transparent)]
    MessageTooLarge(#[from] MessageTooLarge),
    /// The append was [finished](crate::LiveAppend::finish) before; nothing was stored.
    #[error("the live append is finished; start another one")]
    Finished,
}

impl LiveAppendError {
    /// Whether another live append from the stream's tail may succeed later.
    pub fn is_retryable(&self) -> bool {
        matches!(self, Self::Append(error) if error.is_retryable())
    }

    /// Whether the last message may have been stored despite the error. Compare the stream's tail.
    pub fn outcome_unknown(&self) -> bool {
        matches!(self, Self::Append(error) if error.outcome_unknown())
    }
}
