//! The order in which streams take turns: by the time since which they wait.

use std::collections::{BTreeMap, HashMap};

use crate::subscription::SubscriptionState;
use crate::subscription::ledger::Ledger;
use crate::{StreamName, Timestamp};

/// What a stream with work waits for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Lane {
    /// For a worker.
    Ready,
    /// For a worker that holds no other suspect.
    Suspects,
    /// For a worker that reports its removed data. It has no other work.
    Notices,
    /// For the time of its turn.
    Paused,
    /// For the end of its hold.
    Held,
}

/// A position in the queue. The ticket orders the streams of one millisecond.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Turn {
    since: Timestamp,
    ticket: u64,
}

/// The streams that have work.
#[derive(Debug, Clone, Default)]
pub(super) struct Queue {
    places: HashMap<StreamName, (Lane, Turn)>,
    /// The streams of each [`Lane`].
    lanes: [BTreeMap<Turn, StreamName>; 5],
    tickets: u64,
}

impl Queue {
    /// Queues the stored notices. Other streams enter when their tails are observed.
    pub(super) fn load(state: &SubscriptionState) -> Self {
        let mut queue = Self::default();
        for stream in state.removed.streams().filter(|it| !state.holds.contains_key(*it)) {
            queue.enter(stream, Lane::Notices, state.created_at);
        }
        queue
    }

    /// Moves a stream to the lane that its state requires.
    pub(super) fn update(&mut self, ledger: &Ledger, stream: &StreamName) {
        let state = ledger.state();
        let since = ledger.tail(stream).map_or(state.created_at, |tail| tail.appended_at);
        if state.holds.contains_key(stream) {
            self.enter(stream, Lane::Held, since);
        } else if ledger.pending().contains(stream) {
            match state.failing.get(stream) {
                Some(failures) => self.pause(stream, failures.retry_at),
                None => self.enter(stream, Lane::Ready, since),
            }
        } else if state.removed.first(stream).is_some() {
            self.enter(stream, Lane::Notices, since);
        } else {
            self.leave(stream);
        }
    }

    /// Keeps a stream from workers until a time, which is also its new turn.
    pub(super) fn pause(&mut self, stream: &StreamName, until: Timestamp) {
        self.enter_at(stream, Lane::Paused, until);
    }

    /// Makes the streams whose pauses have ended wait for a worker.
    pub(super) fn end_due_pauses(&mut self, state: &SubscriptionState, now: Timestamp) {
        while let Some(stream) = self.next_due(now) {
            let lane = if state.is_suspect(&stream) { Lane::Suspects } else { Lane::Ready };
            self.enter(&stream, lane, now);
        }
    }

    /// Moves a held stream behind those that wait now, because it has had its turn.
    pub(super) fn end_turn(&mut self, stream: &StreamName, now: Timestamp) {
        self.enter_at(stream, Lane::Held, now);
    }

    /// Moves a stream to a lane. It keeps its turn, or else waits since the given time.
    fn enter(&mut self, stream: &StreamName, lane: Lane, since: Timestamp) {
        match self.places.get(stream) {
            Some((current, _)) if *current == lane => {}
            Some(&(_, turn)) => self.place(stream, lane, turn),
            None => self.enter_at(stream, lane, since),
        }
    }

    /// Moves a stream to a lane, with a new turn.
    fn enter_at(&mut self, stream: &StreamName, lane: Lane, since: Timestamp) {
        self.tickets += 1;
        self.place(stream, lane, Turn { since, ticket: self.tickets });
    }

    fn place(&mut self, stream: &StreamName, lane: Lane, turn: Turn) {
        if let Some((lane, turn)) = self.places.insert(stream.clone(), (lane, turn)) {
            self.lanes[lane as usize].remove(&turn);
        }
        self.lanes[lane as usize].insert(turn, stream.clone());
    }

    pub(super) fn leave(&mut self, stream: &StreamName) {
        if let Some((lane, turn)) = self.places.remove(stream) {
            self.lanes[lane as usize].remove(&turn);
        }
    }

    /// The stream that has waited longest for a worker.
    pub(super) fn next(&self, admits_suspect: bool) -> Option<&StreamName> {
        let suspect = self.first(Lane::Suspects).filter(|_| admits_suspect);
        let firsts = [self.first(Lane::Ready), self.first(Lane::Notices), suspect];
        firsts.into_iter().flatten().min_by_key(|(turn, _)| **turn).map(|(_, stream)| stream)
    }

    /// A stream whose pause has ended.
    fn next_due(&self, now: Timestamp) -> Option<StreamName> {
        let (turn, stream) = self.first(Lane::Paused)?;
        (turn.since <= now).then(|| stream.clone())
    }

    /// The end of the first pause.
    pub(super) fn deadline(&self) -> Option<Timestamp> {
        self.first(Lane::Paused).map(|(turn, _)| turn.since)
    }

    /// Whether a stream with pending data waits for a worker.
    pub(super) fn has_ready_data(&self) -> bool {
        self.first(Lane::Ready).or(self.first(Lane::Suspects)).is_some()
    }

    fn first(&self, lane: Lane) -> Option<(&Turn, &StreamName)> {
        self.lanes[lane as usize].first_key_value()
    }
}
