//! Which observed streams a subscription links (PROTOCOL.md sections 6.1, 6.2 and 6.4).

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::ledger::Ledger;
use super::{MAX_LINKED_STREAMS, Removal, SubscriptionEvent, Tail};
use crate::stream::StreamId;
use crate::{Offset, StreamName};

/// Room for streams at which a subscription catches up, however many wait. Each time it must look
/// up all of its streams.
const ROOM_TO_CATCH_UP: usize = MAX_LINKED_STREAMS / 10;

/// Number of events in a decision after which it links no further empty streams. They lose nothing
/// if they are linked later, and their number has no other limit.
const MAX_LINKS_IN_RECORD: usize = 2 * MAX_LINKED_STREAMS;

/// An observation of a stream.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Seen {
    /// The stream exists and has this tail.
    At(Tail),
    /// This incarnation of the stream has ended.
    Gone(StreamId),
    /// The stream does not exist.
    Absent,
}

impl Seen {
    /// The incarnation that was observed.
    pub(super) fn life(&self) -> Option<StreamId> {
        match self {
            Self::At(Tail { life, .. }) | Self::Gone(life) => Some(*life),
            Self::Absent => None,
        }
    }
}

/// The limit on linked streams with pending work, and the streams that wait for room.
#[derive(Debug, Clone, Default)]
pub(super) struct Membership {
    /// The streams that were not linked since all streams were last looked up: at most
    /// [`MAX_LINKED_STREAMS`] of them.
    waiting: BTreeSet<StreamName>,
    /// Number of times that a further one was observed.
    others: usize,
    /// Number of refused links that the caller has not taken yet.
    unlinked: u64,
}

impl Membership {
    /// Passes an observation to the ledger, unless it would link a stream beyond the limit.
    pub(super) fn see(&mut self, ledger: &mut Ledger, stream: &StreamName, seen: Seen) {
        match seen {
            Seen::At(tail) => self.see_tail(ledger, stream, tail),
            Seen::Gone(life) if ledger.tail(stream).is_some_and(|tail| tail.life != life) => {}
            Seen::Gone(_) | Seen::Absent => self.see_end(ledger, stream),
        }
        ledger.forget_former_tail(stream);
    }

    fn see_tail(&mut self, ledger: &mut Ledger, stream: &StreamName, tail: Tail) {
        let state = ledger.state();
        let is_new = state.config.matches(stream) && !state.links.contains_key(stream);
        if is_new && tail.position > 0 && room(ledger) == 0 {
            self.add_waiting(stream);
            return;
        }
        if is_new && tail.position == 0 && ledger.event_count() >= MAX_LINKS_IN_RECORD {
            return;
        }
        ledger.observe_tail(stream, tail);
    }

    fn see_end(&mut self, ledger: &mut Ledger, stream: &StreamName) {
        if !ledger.observe_end(stream) && self.waiting.remove(stream) {
            // It had data, for which there was no room.
            let removed = Some(Removal { offset: Offset::ZERO, end: None });
            ledger.emit(SubscriptionEvent::Ended { stream: stream.clone(), removed });
        }
    }

    fn add_waiting(&mut self, stream: &StreamName) {
        self.unlinked += 1;
        if self.waiting.len() < MAX_LINKED_STREAMS {
            self.waiting.insert(stream.clone());
        } else if !self.waiting.contains(stream) {
            self.others = self.others.saturating_add(1);
        }
    }

    fn waiting_count(&self) -> usize {
        self.waiting.len().saturating_add(self.others)
    }

    /// Whether streams wait for room.
    pub(super) fn is_full(&self) -> bool {
        self.waiting_count() > 0
    }

    /// Whether there is enough room to look up all streams again.
    pub(super) fn can_catch_up(&self, ledger: &Ledger) -> bool {
        self.is_full() && room(ledger) >= self.waiting_count().min(ROOM_TO_CATCH_UP)
    }

    /// Takes as many waiting streams as there is room for.
    pub(super) fn take_waiting(&mut self, ledger: &Ledger) -> BTreeSet<StreamName> {
        (0..room(ledger)).map_while(|_| self.waiting.pop_first()).collect()
    }

    /// Forgets the waiting streams, because all streams will be observed again.
    pub(super) fn forget_waiting(&mut self) {
        self.waiting.clear();
        self.others = 0;
    }

    pub(super) fn take_unlinked(&mut self) -> u64 {
        std::mem::take(&mut self.unlinked)
    }
}

/// Number of further streams with pending work that the pattern may link.
fn room(ledger: &Ledger) -> usize {
    MAX_LINKED_STREAMS.saturating_sub(ledger.pending().len())
}
