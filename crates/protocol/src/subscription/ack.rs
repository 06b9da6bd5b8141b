//! Acknowledgements, by which workers advance cursors (PROTOCOL.md sections 7.1 to 7.3).

use super::Ack;
use super::ledger::Ledger;
use crate::{Offset, StreamName};

/// Reason why an ack, a callback or a release is rejected.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum AckRejection {
    /// The wake has ended: its lease has expired, it was released, or a later wake has replaced it.
    #[error("the wake has ended, and its token is fenced")]
    Fenced,
    /// An offset is invalid. No cursor was changed.
    #[error("`{stream}`: {reason}")]
    InvalidOffset {
        /// The stream.
        stream: StreamName,
        /// The reason.
        reason: InvalidAck,
    },
}

/// Reason why a cursor cannot be set to an offset.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum InvalidAck {
    /// The stream does not belong to this subscription.
    #[error("the stream is not linked")]
    NotLinked,
    /// The cursor is already past this offset.
    #[error("the offset lies behind the cursor")]
    BehindCursor,
    /// The stream ends before this offset.
    #[error("the offset lies beyond the stream's tail")]
    BeyondTail,
    /// The offset is of another stream, or of data that this one has lost.
    #[error("{}", crate::stream::Stale)]
    Stale,
}

/// Checks all acks of a request, before any of them moves a cursor.
pub(super) fn check_all(ledger: &Ledger, acks: &[Ack]) -> Result<(), AckRejection> {
    for Ack { stream, offset } in acks {
        if !is_foreign(ledger, stream) {
            check_offset(ledger, stream, *offset)
                .map_err(|reason| AckRejection::InvalidOffset { stream: stream.clone(), reason })?;
        }
    }
    Ok(())
}

/// Checks that the cursor of a stream can move to an offset.
pub(super) fn check_offset(
    ledger: &Ledger,
    stream: &StreamName,
    offset: Offset,
) -> Result<(), InvalidAck> {
    let link = ledger.state().links.get(stream).ok_or(InvalidAck::NotLinked)?;
    let tail = ledger.linked_tail(stream);
    let position = offset.position();
    if tail.and_then(|tail| tail.epochs.as_ref()).is_some_and(|epochs| !epochs.has(offset)) {
        Err(InvalidAck::Stale)
    } else if position < link.acked {
        Err(InvalidAck::BehindCursor)
    } else if position > tail.map_or(0, |tail| tail.position) {
        Err(InvalidAck::BeyondTail)
    } else {
        Ok(())
    }
}

/// Whether a checked ack belongs to the linked incarnation. Other acks are ignored.
pub(super) fn applies(ledger: &Ledger, ack: &Ack) -> bool {
    !is_foreign(ledger, &ack.stream) || names_current_incarnation(ledger, ack)
}

/// Whether the worker may have been woken for an incarnation of the stream that no longer exists.
/// Its acks are then never rejected.
fn is_foreign(ledger: &Ledger, stream: &StreamName) -> bool {
    let state = ledger.state();
    match state.links.get(stream) {
        Some(link) if link.life.is_some() => link.untold == Some(state.generation),
        _ => state.may_have_ended(stream),
    }
}

/// Whether an offset has the epoch of the linked incarnation, and lies within it. A repeated call
/// of a webhook names the incarnations that have started since the first call.
fn names_current_incarnation(ledger: &Ledger, ack: &Ack) -> bool {
    let Some(tail) = ledger.linked_tail(&ack.stream) else { return false };
    let position = ack.offset.position();
    let is_current = ack.offset.names(ledger.offset(&ack.stream, position));
    ack.offset.epoch().is_some() && is_current && position <= tail.position
}
