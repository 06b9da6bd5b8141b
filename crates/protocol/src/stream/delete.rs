//! The end of a stream or of its oldest data: deletion (section 5.4), expiry (5.1) and retention
//! (4).

use super::{Cut, Record, StreamState};
use crate::Timestamp;

/// Reason why a deletion is rejected.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum DeleteRejection {
    /// The stream does not exist.
    #[error("the stream does not exist")]
    NotFound,
    /// The stream was deleted earlier, and its data is kept for its forks.
    #[error("the stream was deleted")]
    Gone,
}

/// Decides a deletion. A stream with forks is only soft-deleted.
pub fn decide_delete(
    state: Option<&StreamState>,
    now: Timestamp,
) -> Result<Record, DeleteRejection> {
    let state = state.filter(|s| s.soft_deleted || !s.is_expired(now));
    match state {
        None => Err(DeleteRejection::NotFound),
        Some(state) if state.soft_deleted => Err(DeleteRejection::Gone),
        Some(state) => Ok(end(state)),
    }
}

/// Decides whether a stream has expired; `None` if it has not.
pub fn decide_expire(state: Option<&StreamState>, now: Timestamp) -> Option<Record> {
    let state = state?;
    (!state.soft_deleted && state.is_expired(now)).then(|| end(state))
}

/// Decides whether to drop all messages before `cut`; `None` if this changes nothing.
pub fn decide_truncate(state: Option<&StreamState>, cut: Cut) -> Option<Record> {
    let state = state.filter(|state| !state.soft_deleted)?;
    let Cut { before, messages } = cut;
    (before > state.earliest && before <= state.tail)
        .then_some(Record::Truncated { before, messages })
}

fn end(state: &StreamState) -> Record {
    if state.forks.is_empty() { Record::Deleted } else { Record::SoftDeleted }
}
