//! The order in which streams take turns: by the time since which they wait.

use std::collections::{BTreeMap, HashMap};

use crate::{StreamName, Timestamp};

/// What a stream with work waits for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Lane {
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
    /// Moves a stream to a lane. It keeps its turn, or else waits since the given time.
    pub(super) fn enter(&mut self, stream: &StreamName, lane: Lane, since: Timestamp) {
        match self.places.get(stream) {
            Some((current, _)) if *current == lane => {}
            Some(&(_, turn)) => self.place(stream, lane, turn),
            None => self.enter_at(stream, lane, since),
        }
    }

    /// Moves a stream to a lane, with a new turn.
    pub(super) fn enter_at(&mut self, stream: &StreamName, lane: Lane, since: Timestamp) {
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
    pub(super) fn next_due(&self, now: Timestamp) -> Option<StreamName> {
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
