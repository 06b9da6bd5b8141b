//! What each stream with work waits for, and since when. The [groups](super::groups) choose among
//! those that wait for a worker.

use std::collections::{BTreeMap, HashMap};

use super::groups::{GroupId, Groups, Member, Turn};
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

#[derive(Debug, Clone)]
struct Place {
    lane: Lane,
    turn: Turn,
    group: GroupId,
}

/// The streams that have work.
#[derive(Debug, Clone, Default)]
pub(super) struct Queue {
    places: HashMap<StreamName, Place>,
    /// The number of streams in each [`Lane`].
    counts: [usize; 5],
    paused: BTreeMap<Turn, StreamName>,
    groups: Groups,
    tickets: u64,
}

impl Queue {
    /// Queues the stored holds and notices. Other streams enter when their tails are observed.
    pub(super) fn load(state: &SubscriptionState) -> Self {
        let mut queue = Self::default();
        for stream in state.removed.streams() {
            queue.enter(state, stream, Lane::Notices, state.created_at);
        }
        for stream in state.holds.keys() {
            queue.enter(state, stream, Lane::Held, state.created_at);
        }
        queue
    }

    /// Moves a stream to the lane that its state requires.
    pub(super) fn update(&mut self, ledger: &Ledger, stream: &StreamName) {
        let state = ledger.state();
        let since = ledger.tail(stream).map_or(state.created_at, |tail| tail.appended_at);
        if state.holds.contains_key(stream) {
            self.enter(state, stream, Lane::Held, since);
        } else if ledger.pending().contains(stream) {
            match state.pause_end(stream).filter(|end| !self.has_waited_until(stream, *end)) {
                Some(end) => self.pause(state, stream, end),
                None => self.enter(state, stream, Lane::of_data(state, stream), since),
            }
        } else if state.removed.first(stream).is_some() {
            self.enter(state, stream, Lane::Notices, since);
        } else {
            self.leave(stream);
        }
    }

    /// Whether a pause is over. Its end remains stored until the stream's cursor moves.
    fn has_waited_until(&self, stream: &StreamName, end: Timestamp) -> bool {
        self.places.get(stream).is_some_and(|it| it.lane != Lane::Paused && end <= it.turn.since)
    }

    /// Keeps a stream from workers until a time, which is also its new turn.
    pub(super) fn pause(
        &mut self,
        state: &SubscriptionState,
        stream: &StreamName,
        until: Timestamp,
    ) {
        let turn = self.new_turn(until);
        self.place(state, stream, Lane::Paused, turn);
    }

    /// Makes the streams whose pauses have ended wait for a worker.
    pub(super) fn end_due_pauses(&mut self, ledger: &Ledger, now: Timestamp) {
        let state = ledger.state();
        while let Some((turn, stream)) = self.next_due(now) {
            let has_data = ledger.waits().get(&stream).is_some();
            let lane = if has_data { Lane::of_data(state, &stream) } else { Lane::Notices };
            self.place(state, &stream, lane, turn);
        }
    }

    /// Moves a held stream behind those that wait now, because it has had its turn.
    pub(super) fn end_turn(&mut self, stream: &StreamName, now: Timestamp) {
        let turn = self.new_turn(now);
        if let Some(place) = self.places.get_mut(stream).filter(|it| it.lane == Lane::Held) {
            place.turn = turn;
        }
    }

    /// Moves the group of a held stream behind those that wait now.
    pub(super) fn end_group_turn(&mut self, stream: &StreamName, now: Timestamp) {
        let turn = self.new_turn(now);
        if let Some(place) = self.places.get(stream) {
            self.groups.send_back(&place.group, turn);
        }
    }

    /// Moves a stream to a lane. It keeps its turn, or else waits since the given time.
    fn enter(
        &mut self,
        state: &SubscriptionState,
        stream: &StreamName,
        lane: Lane,
        since: Timestamp,
    ) {
        let turn = match self.places.get(stream) {
            Some(place) if place.lane == lane && place.group.has(state, stream) => return,
            // The turn of a pause that ends early is in the future, and would delay the whole group.
            Some(place) if place.lane != Lane::Paused => place.turn,
            _ => self.new_turn(since),
        };
        self.place(state, stream, lane, turn);
    }

    fn new_turn(&mut self, since: Timestamp) -> Turn {
        self.tickets += 1;
        Turn { since, ticket: self.tickets }
    }

    fn place(&mut self, state: &SubscriptionState, stream: &StreamName, lane: Lane, turn: Turn) {
        if self.places.get(stream).is_some_and(|place| !place.group.has(state, stream)) {
            self.leave(stream);
        }
        let old = self.take_place(stream);
        let member = old.as_ref().and_then(Place::member);
        let group = old.map_or_else(|| GroupId::of(state, stream), |place| place.group);
        let new = Place { lane, turn, group };
        self.groups.change(&new.group, stream, member, new.member());
        self.counts[lane as usize] += 1;
        if lane == Lane::Paused {
            self.paused.insert(turn, stream.clone());
        }
        self.places.insert(stream.clone(), new);
    }

    pub(super) fn leave(&mut self, stream: &StreamName) {
        if let Some(place) = self.take_place(stream) {
            self.groups.change(&place.group, stream, place.member(), None);
        }
    }

    /// Removes a stream from its lane. The caller must update its group.
    fn take_place(&mut self, stream: &StreamName) -> Option<Place> {
        let place = self.places.remove(stream)?;
        self.counts[place.lane as usize] -= 1;
        if place.lane == Lane::Paused {
            self.paused.remove(&place.turn);
        }
        Some(place)
    }

    /// The stream that receives the next free slot.
    pub(super) fn next(&self, admits_suspect: bool) -> Option<&StreamName> {
        self.groups.next(admits_suspect)
    }

    /// A stream whose pause has ended.
    fn next_due(&self, now: Timestamp) -> Option<(Turn, StreamName)> {
        let (turn, stream) = self.paused.first_key_value()?;
        (turn.since <= now).then(|| (*turn, stream.clone()))
    }

    /// The end of the first pause.
    pub(super) fn deadline(&self) -> Option<Timestamp> {
        self.paused.first_key_value().map(|(turn, _)| turn.since)
    }

    /// The number of streams whose pending data waits for a worker. Notices do not count, because
    /// workers of the protocol never take them.
    pub(super) fn ready(&self) -> usize {
        self.counts[Lane::Ready as usize] + self.counts[Lane::Suspects as usize]
    }

    /// Whether all streams pause.
    pub(super) fn is_idle(&self) -> bool {
        self.places.len() == self.paused.len()
    }
}

impl Lane {
    /// The lane in which the pending data of a stream waits for a worker.
    fn of_data(state: &SubscriptionState, stream: &StreamName) -> Self {
        if state.is_suspect(stream) { Self::Suspects } else { Self::Ready }
    }
}

impl Place {
    fn member(&self) -> Option<Member> {
        match self.lane {
            Lane::Ready | Lane::Notices => Some(Member::Waiting(self.turn)),
            Lane::Suspects => Some(Member::Suspect(self.turn)),
            Lane::Held => Some(Member::Held(self.turn)),
            Lane::Paused => None,
        }
    }
}
