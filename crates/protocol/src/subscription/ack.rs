//! Acknowledgements, by which workers advance cursors (PROTOCOL.md sections 7.1 to 7.3).

use super::{Ack, AckRequest, Phase, RandomBits, Release, SubscriptionEvent, Tracker};
use crate::{Offset, StreamName, Timestamp};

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

impl Tracker {
    /// Processes the progress report of a worker. `token` is the generation for which its token was
    /// issued. Returns whether another wake follows.
    pub fn ack(
        &mut self,
        token: u64,
        request: &AckRequest,
        now: Timestamp,
        random: RandomBits,
    ) -> Result<bool, AckRejection> {
        // End an expired lease first, even if its timer has not fired yet.
        self.settle(now, random);
        self.fence(token, request.generation, &request.wake_id)?;
        for ack in &request.acks {
            self.check(ack).map_err(|reason| AckRejection::InvalidOffset {
                stream: ack.stream.clone(),
                reason,
            })?;
        }
        for ack in &request.acks {
            if !self.is_foreign(&ack.stream) || self.names_current_incarnation(ack) {
                self.advance(&ack.stream, ack.offset.position(), now);
            }
        }
        if request.done {
            self.emit(SubscriptionEvent::Released { reason: Release::Done });
            self.settle(now, next(random));
        } else {
            let expires_at = self.lease_end(now);
            self.emit(SubscriptionEvent::Extended { expires_at });
        }
        Ok(request.done && self.state.phase != Phase::Idle)
    }

    fn check(&self, Ack { stream, offset }: &Ack) -> Result<(), InvalidAck> {
        if self.is_foreign(stream) {
            return Ok(());
        }
        self.check_offset(stream, *offset)
    }

    /// Checks that the cursor of a stream can move to an offset.
    pub(super) fn check_offset(
        &self,
        stream: &StreamName,
        offset: Offset,
    ) -> Result<(), InvalidAck> {
        let link = self.state.links.get(stream).ok_or(InvalidAck::NotLinked)?;
        let tail = self.linked_tail(stream);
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

    /// Advances a cursor. Never moves it backwards.
    pub(super) fn advance(&mut self, stream: &StreamName, position: u64, now: Timestamp) {
        let link = self.state.links.get(stream);
        if link.is_some_and(|link| link.acked < position) {
            self.emit(self.acked(stream, position, Some(now)));
            self.compare(stream);
        }
    }

    /// The event that sets a cursor. It keeps its time only if pending data remains.
    pub(super) fn acked(
        &self,
        stream: &StreamName,
        position: u64,
        at: Option<Timestamp>,
    ) -> SubscriptionEvent {
        let leaves_data = self.linked_tail(stream).is_some_and(|tail| position < tail.position);
        let at = at.filter(|_| leaves_data);
        SubscriptionEvent::Acked { stream: stream.clone(), position, at }
    }

    /// Whether the worker may have been woken for an incarnation of the stream that no longer
    /// exists. Its acks are then never rejected.
    fn is_foreign(&self, stream: &StreamName) -> bool {
        match self.state.links.get(stream) {
            Some(link) if link.life.is_some() => link.untold == Some(self.state.generation),
            _ => self.state.may_have_ended(stream),
        }
    }

    /// Whether an offset has the epoch of the linked incarnation, and lies within it. A repeated
    /// call of a webhook names the incarnations that have started since the first call.
    fn names_current_incarnation(&self, ack: &Ack) -> bool {
        let Some(tail) = self.linked_tail(&ack.stream) else { return false };
        let position = ack.offset.position();
        let is_current = ack.offset.names(self.offset(&ack.stream, position));
        ack.offset.epoch().is_some() && is_current && position <= tail.position
    }
}

/// Derives other random bits, for a second wake within the same decision.
pub(super) fn next(RandomBits(bits): RandomBits) -> RandomBits {
    RandomBits(bits.rotate_left(64) ^ 0x9e37_79b9_7f4a_7c15_f39c_c060_5ced_c834)
}
