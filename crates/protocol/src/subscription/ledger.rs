//! The facts on which all decisions rest: the durable state, the tails, and the pending work.

use std::collections::BTreeSet;

use super::backlog::Waits;
use super::holds::WITH_HOLDS;
use super::tails::{TailChange, Tails};
use super::{LinkType, Removal, SubscriptionConfig, SubscriptionEvent, SubscriptionState, Tail};
use crate::stream::{Epochs, StreamId};
use crate::{Offset, StreamName, Timestamp};

/// The durable state of a subscription, and how far its cursors are behind their streams.
///
/// The state changes only through [`emit`](Self::emit), so the events always reproduce it. After a
/// change to the cursor or the tail of a stream, the caller must [`compare`](Self::compare) them.
#[derive(Debug, Clone)]
pub(super) struct Ledger {
    state: SubscriptionState,
    /// The events that are applied to `state`, but not durable yet.
    events: Vec<SubscriptionEvent>,
    tails: Tails,
    /// The linked streams with pending work: their tail is past the cursor.
    pending: BTreeSet<StreamName>,
    /// The backlog. Unlike `pending`, it remains while the tails are looked up again.
    waits: Waits,
}

impl Ledger {
    /// Begins a new subscription without links.
    pub(super) fn create(
        config: SubscriptionConfig,
        callback_url: Option<String>,
        at: Timestamp,
    ) -> Self {
        let mut ledger =
            Self::load(SubscriptionState::new(config.clone(), callback_url.clone(), at));
        ledger.emit(SubscriptionEvent::Created { config, callback_url, at });
        if ledger.state.config.lacks_wake_stream() {
            ledger.raise_format();
        }
        ledger
    }

    pub(super) fn load(state: SubscriptionState) -> Self {
        Self {
            state,
            events: Vec::new(),
            tails: Tails::default(),
            pending: BTreeSet::new(),
            waits: Waits::default(),
        }
    }

    pub(super) fn state(&self) -> &SubscriptionState {
        &self.state
    }

    /// Applies an event, and keeps it until it is taken.
    pub(super) fn emit(&mut self, event: SubscriptionEvent) {
        self.state.apply(&event);
        self.events.push(event);
    }

    /// Keeps out the releases that know no holds.
    pub(super) fn raise_format(&mut self) {
        if self.state.version < WITH_HOLDS {
            self.emit(SubscriptionEvent::Format { version: WITH_HOLDS });
        }
    }

    /// The number of events that are not taken yet.
    pub(super) fn event_count(&self) -> usize {
        self.events.len()
    }

    pub(super) fn take_events(&mut self) -> Vec<SubscriptionEvent> {
        std::mem::take(&mut self.events)
    }

    /// The streams with pending work, according to the current tails.
    pub(super) fn pending(&self) -> &BTreeSet<StreamName> {
        &self.pending
    }

    pub(super) fn waits(&self) -> &Waits {
        &self.waits
    }

    /// The incarnation to which the cursor of a stream belongs.
    pub(super) fn linked_life(&self, stream: &StreamName) -> Option<StreamId> {
        self.state.links.get(stream)?.life
    }

    /// The known tail of a stream, whether or not its incarnation is linked.
    pub(super) fn tail(&self, stream: &StreamName) -> Option<&Tail> {
        self.tails.get(stream)
    }

    /// The known tail of the incarnation that is linked.
    pub(super) fn linked_tail(&self, stream: &StreamName) -> Option<&Tail> {
        self.tails.of(stream, self.linked_life(stream)?)
    }

    /// The offset that reads return for a position in a linked stream.
    pub(super) fn offset(&self, stream: &StreamName, position: u64) -> Offset {
        let epochs = self.linked_tail(stream).and_then(|tail| tail.epochs.clone());
        let epochs = epochs.or_else(|| self.linked_life(stream).map(Epochs::of));
        epochs.map_or(Offset::new(position), |epochs| epochs.offset(position))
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

    /// The pending data that the end of the linked incarnation removes, or may remove.
    pub(super) fn removal(&self, stream: &StreamName) -> Option<Removal> {
        let link = self.state.links.get(stream)?;
        let life = link.life?;
        // A former tail proves nothing, because the report of a later append may be lost.
        let Some(tail) = self.linked_tail(stream) else {
            return Some(Removal { offset: self.offset(stream, link.acked), end: None });
        };
        let epochs = tail.epochs.clone().unwrap_or_else(|| Epochs::of(life));
        let end = Some(epochs.offset(tail.position));
        (link.acked < tail.position).then(|| Removal { offset: epochs.offset(link.acked), end })
    }

    /// Updates the pending work and the backlog for a stream whose cursor or tail has changed.
    pub(super) fn compare(&mut self, stream: &StreamName) {
        let link = self.state.links.get(stream);
        let current = link.zip(self.linked_tail(stream));
        if current.is_some_and(|(link, tail)| tail.position > link.acked) {
            self.pending.insert(stream.clone());
        } else {
            self.pending.remove(stream);
        }
        let last_tail = link.and_then(|link| self.tails.last_of(stream, link.life?));
        match link.zip(last_tail) {
            Some((link, tail)) if tail.position > link.acked => {
                self.waits.update(stream, link, tail, self.state.created_at);
            }
            _ => self.waits.remove(stream),
        }
    }

    /// Forgets all tails. The backlog still uses the former ones.
    pub(super) fn forget_tails(&mut self) {
        self.tails.outdate();
        self.pending.clear();
    }

    /// Drops the former tail of a stream that was observed again.
    pub(super) fn forget_former_tail(&mut self, stream: &StreamName) {
        self.tails.remove_former(stream);
    }

    /// Records the tail of a stream, and moves the link to its incarnation.
    pub(super) fn observe_tail(&mut self, stream: &StreamName, tail: Tail) {
        let life = tail.life;
        let change = self.tails.observe(stream, tail);
        self.follow(stream, life);
        if change != TailChange::Overtaken {
            self.undo_lost_acks(stream, change);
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

    /// Moves a cursor back to the end of what a loss has left. A cluster can lose the data of a
    /// stream without that of its subscriptions.
    fn undo_lost_acks(&mut self, stream: &StreamName, change: TailChange) {
        let Some((link, tail)) = self.state.links.get(stream).zip(self.linked_tail(stream)) else {
            return;
        };
        let left = tail.epochs.as_ref().and_then(|epochs| epochs.run_starts().next_back());
        if let Some(position) = left.filter(|left| *left < link.acked)
            && (change == TailChange::DataLost || link.acked > tail.position)
        {
            self.emit(SubscriptionEvent::Began { stream: stream.clone(), life: tail.life });
            self.emit(self.acked(stream, position, None));
        }
    }

    /// Records that a stream does not exist. Returns whether that has changed its link.
    pub(super) fn observe_end(&mut self, stream: &StreamName) -> bool {
        let removed = self.removal(stream);
        self.tails.remove(stream);
        let link = self.state.links.get(stream);
        let changes_link = link.is_some_and(|link| link.life.is_some() || !link.explicit);
        if changes_link {
            self.emit(SubscriptionEvent::Ended { stream: stream.clone(), removed });
        }
        changes_link
    }

    /// Links a stream at a tail. Returns the latest known tail, which the caller must observe.
    pub(super) fn link(
        &mut self,
        stream: &StreamName,
        link_type: LinkType,
        tail: Option<Tail>,
    ) -> Option<Tail> {
        let life = tail.as_ref().map(|tail| tail.life);
        let acked = tail.as_ref().map_or(0, |tail| tail.position);
        self.emit(SubscriptionEvent::Linked { stream: stream.clone(), link_type, life, acked });
        let is_newer = |known: &&Tail| Some(known.life) != life || known.position > acked;
        self.tails.get(stream).filter(is_newer).cloned().or(tail)
    }

    /// Removes an explicit link, and returns whether there was one. A stream that matches the
    /// pattern remains linked and keeps its cursor.
    pub(super) fn unlink(&mut self, stream: &StreamName) -> bool {
        let Some(link) = self.state.links.get(stream).filter(|link| link.explicit) else {
            return false;
        };
        if !link.glob && link.life.is_some() && self.state.config.matches(stream) {
            self.emit(SubscriptionEvent::Linked {
                stream: stream.clone(),
                link_type: LinkType::Glob,
                life: link.life,
                acked: link.acked,
            });
        }
        self.emit(SubscriptionEvent::Unlinked {
            stream: stream.clone(),
            link_type: LinkType::Explicit,
        });
        if !self.state.links.contains_key(stream) {
            self.tails.remove(stream);
        }
        true
    }
}
