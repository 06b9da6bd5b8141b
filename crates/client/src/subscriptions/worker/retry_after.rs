//! The way in which a handler defers its batch.

use std::time::Duration;

/// The error with which a handler asks to receive its batch again after this time, at most
/// [a day](Self::MAX). Return it as it is, not as the source of another error.
///
/// The stream waits with all of its later messages, and occupies no handler. The call counts as
/// neither an attempt nor a failure. The worker first stores what the handler has appended to its
/// writers. A longer time is an ordinary failure, whose error names the limit.
///
/// It needs Streamkeeper 0.4 or later. An older server refuses it, which ends the worker.
///
/// ```
/// # use streamkeeper_client::{DataBatch, subscriptions::WorkItem, transport::BoxError};
/// # fn is_rate_limited() -> bool { true }
/// use std::time::Duration;
/// use streamkeeper_client::subscriptions::RetryAfter;
///
/// async fn handle(item: &WorkItem, batch: &DataBatch) -> Result<(), BoxError> {
///     if is_rate_limited() {
///         return Err(RetryAfter(Duration::from_mins(10)).into());
///     }
///     Ok(())
/// }
/// ```
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the handler asks for its batch again after {0:?}")]
pub struct RetryAfter(pub Duration);

impl RetryAfter {
    /// The longest time. To wait longer, ask again.
    pub const MAX: Duration = Duration::from_hours(24);
}
