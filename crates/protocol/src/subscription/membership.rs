//! The linked streams and their tails (PROTOCOL.md sections 6.1, 6.2 and 6.4).

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::{LinkType, MAX_LINKED_STREAMS, Removal, SubscriptionEvent, Tail, Tracker};
use crate::stream::{Epochs, StreamId};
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

impl Tail {
    /// Whether the stream no longer has all the data of an earlier observation.
    fn has_lost(&self, earlier: &Self) -> bool {
        let both = self.epochs.as_ref().zip(earlier.epochs.as_ref());
        both.is_some_and(|(now, then)| !now.has(then.offset(earlier.position)))
    }
}

/// The streams that wait for room in a full subscription.
#[derive(Debug, Clone, Default)]
pub(super) struct Waiting {
    /// At most [`MAX_LINKED_STREAMS`] of them.
    names: BTreeSet<StreamName>,
    /// Number of times that a further one was observed.
    others: usize,
}

impl Waiting {
    pub(super) fn count(&self) -> usize {
        self.names.len().saturating_add(self.others)
    }

    fn add(&mut self, stream: &StreamName) {
        if self.names.len() < MAX_LINKED_STREAMS {
            self.names.insert(stream.clone());
        } else if !self.names.contains(stream) {
            self.others = self.others.saturating_add(1);
        }
    }
}

impl Tracker {
    /// Processes an observation of a stream. A new stream that matches the pattern is linked at its
    /// start, because none of it has been processed. If [`MAX_LINKED_STREAMS`] have pending work,
    /// it is not linked until it is observed again: see [`can_catch_up`](Self::can_catch_up).
    pub fn see(&mut self, stream: &StreamName, seen: Seen) {
        match seen {
            Seen::At(tail) => self.see_tail(stream, tail),
            Seen::Gone(incarnation)
                if self.tails.get(stream).is_some_and(|tail| tail.life != incarnation) => {}
            Seen::Gone(_) | Seen::Absent => self.see_end(stream),
        }
        self.former_tails.remove(stream);
        self.compare(stream);
    }

    /// Whether a report says that the linked incarnation has ended, without naming it. A lookup may
    /// have overtaken such a report, so only another lookup can tell whether it is true.
    pub fn is_doubtful(&self, stream: &StreamName, seen: &Seen) -> bool {
        let reported = match seen {
            Seen::At(Tail { life, .. }) | Seen::Gone(life) => Some(*life),
            Seen::Absent => None,
        };
        let linked = self.state.links.get(stream).and_then(|link| link.life);
        linked.is_some() && linked != reported
    }

    /// Whether the tail of a stream is known.
    pub fn has_seen(&self, stream: &StreamName) -> bool {
        self.tails.contains_key(stream)
    }

    /// Returns the number of streams that were not linked because of the limit since the last call.
    pub fn take_unlinked(&mut self) -> u64 {
        std::mem::take(&mut self.unlinked)
    }

    /// Whether there is room for streams that were not linked because of the limit. The caller then
    /// [forgets the tails](Self::forget_tails), and observes all streams that match the pattern.
    pub fn can_catch_up(&self) -> bool {
        let waiting = self.waiting.count();
        waiting > 0 && self.room() >= waiting.min(ROOM_TO_CATCH_UP)
    }

    /// Takes as many waiting streams as there is room for. The caller must observe them again,
    /// which costs less than to [catch up](Self::can_catch_up).
    #[doc(hidden)]
    pub fn take_waiting(&mut self) -> BTreeSet<StreamName> {
        (0..self.room()).map_while(|_| self.waiting.names.pop_first()).collect()
    }

    /// Number of further streams with pending work that the pattern may link.
    fn room(&self) -> usize {
        MAX_LINKED_STREAMS.saturating_sub(self.ahead.len())
    }

    fn see_tail(&mut self, stream: &StreamName, tail: Tail) {
        let linked = self.state.links.get(stream).and_then(|link| link.life);
        if linked.is_some_and(|life| life != tail.life) && self.removal(stream).is_some() {
            self.see_end(stream);
            self.compare(stream);
        }
        let links = &self.state.links;
        let is_new = self.state.config.matches(stream) && !links.contains_key(stream);
        if is_new && tail.position > 0 && self.room() == 0 {
            self.unlinked += 1;
            self.waiting.add(stream);
            return;
        }
        if is_new && tail.position == 0 && self.events.len() >= MAX_LINKS_IN_RECORD {
            return;
        }
        let life = tail.life;
        let known = self.tails.get(stream).filter(|known| known.life == life);
        let is_lost = known.is_some_and(|known| tail.has_lost(known));
        if !is_lost && known.is_some_and(|known| known.position > tail.position) {
            // An observation has overtaken this one.
            self.follow(stream, life);
        } else {
            self.tails.insert(stream.clone(), tail);
            self.follow(stream, life);
            self.undo_lost_acks(stream, is_lost);
        }
    }

    /// Moves a cursor back to the end of what a loss has left. A cluster can lose the data of a
    /// stream without that of its subscriptions.
    fn undo_lost_acks(&mut self, stream: &StreamName, is_lost: bool) {
        let Some((link, tail)) = self.state.links.get(stream).zip(self.linked_tail(stream)) else {
            return;
        };
        let left = tail.epochs.as_ref().and_then(|epochs| epochs.run_starts().next_back());
        if let Some(position) = left.filter(|left| *left < link.acked)
            && (is_lost || link.acked > tail.position)
        {
            self.emit(SubscriptionEvent::Began { stream: stream.clone(), life: tail.life });
            self.emit(self.acked(stream, position, None));
        }
    }

    /// Links an incarnation in place of the previous one, or by the pattern.
    fn follow(&mut self, stream: &StreamName, life: StreamId) {
        match self.state.links.get(stream) {
            Some(link) if link.life == Some(life) => {}
            Some(_) => self.emit(SubscriptionEvent::Began { stream: stream.clone(), life }),
            None if self.state.config.matches(stream) => self.emit(SubscriptionEvent::Linked {
                stream: stream.clone(),
                link_type: LinkType::Glob,
                life: Some(life),
                acked: 0,
            }),
            // The stream is just being linked, and this observation arrived first.
            None => {}
        }
    }

    fn see_end(&mut self, stream: &StreamName) {
        let removed = self.removal(stream);
        self.tails.remove(stream);
        if let Some(link) = self.state.links.get(stream)
            && (link.life.is_some() || !link.explicit)
        {
            self.emit(SubscriptionEvent::Ended { stream: stream.clone(), removed });
        } else if self.waiting.names.remove(stream) {
            // It had data, for which there was no room.
            let removed = Some(Removal { offset: Offset::ZERO, end: None });
            self.emit(SubscriptionEvent::Ended { stream: stream.clone(), removed });
        }
    }

    /// The pending data that the end of the linked incarnation removes, or may remove.
    fn removal(&self, stream: &StreamName) -> Option<Removal> {
        let link = self.state.links.get(stream)?;
        let life = link.life?;
        let Some(tail) = self.last_tail(stream) else {
            return Some(Removal { offset: self.offset(stream, link.acked), end: None });
        };
        let epochs = tail.epochs.clone().unwrap_or_else(|| Epochs::of(life));
        let end = Some(epochs.offset(tail.position));
        (link.acked < tail.position).then(|| Removal { offset: epochs.offset(link.acked), end })
    }

    /// Links a stream explicitly. If it was not linked before, its cursor starts at the tail
    /// (section 6.4).
    pub fn add_stream(&mut self, stream: &StreamName, tail: Option<Tail>) {
        if self.state.links.get(stream).is_none_or(|link| !link.explicit) {
            self.link(stream, LinkType::Explicit, tail);
        }
    }

    /// Removes an explicit link. A stream that matches the pattern stays linked and keeps its
    /// cursor.
    pub fn remove_stream(&mut self, stream: &StreamName) {
        let Some(link) = self.state.links.get(stream).filter(|link| link.explicit) else { return };
        let incarnation = link.life;
        let acked = link.acked;
        let glob = link.glob;
        if !glob && incarnation.is_some() && self.state.config.matches(stream) {
            let link_type = LinkType::Glob;
            self.emit(SubscriptionEvent::Linked {
                stream: stream.clone(),
                link_type,
                life: incarnation,
                acked,
            });
        }
        self.emit(SubscriptionEvent::Unlinked {
            stream: stream.clone(),
            link_type: LinkType::Explicit,
        });
        if !self.state.links.contains_key(stream) {
            self.tails.remove(stream);
        }
        self.compare(stream);
    }
}
