//! The idempotent producers of a stream (section 5.2.1). A stream never forgets one.

use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::Ancestor;
use super::shared_map::SharedMap;
use crate::{Producer, ProducerId, Timestamp};

/// Maximum number of producers of a stream. Beyond it, an append of a new producer is rejected with
/// [`AppendRejection::Full`](super::AppendRejection::Full). Known producers can still append.
///
/// A producer takes about 55 bytes of memory plus its id, while the stream's task runs.
pub const MAX_PRODUCERS: usize = 500_000;

/// Time for which a stream remembers an idle producer: as long as the stream exists. The value is
/// a century, so that it can be added to a time.
#[deprecated(note = "a stream remembers its producers as long as it exists")]
pub const PRODUCER_LIFETIME: Duration = Duration::from_secs(100 * 365 * 24 * 60 * 60);

/// The state of one idempotent producer (section 5.2.1).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProducerState {
    /// The current epoch.
    pub epoch: u64,
    /// The highest accepted sequence number of that epoch.
    pub last_seq: u64,
}

/// The producers of one stream. They are kept as long as the stream, so a retry is recognized
/// however late it arrives. A clone takes constant time.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Producers {
    /// `None` until the first producer appends: most streams have none.
    known: Option<Box<SharedMap<ProducerId, (ProducerState, Timestamp)>>>,
    /// The [epochs](super::StreamState::epochs) of a stream that was restored. They are here
    /// because callers write all fields of a state, so it cannot get another one.
    pub(super) epochs: Option<Arc<[Ancestor]>>,
}

impl Producers {
    /// Returns the state of a producer, if it is known.
    pub fn get(&self, id: &ProducerId) -> Option<ProducerState> {
        self.known.as_ref()?.get(id).map(|(state, _)| *state)
    }

    /// Number of known producers.
    pub fn len(&self) -> usize {
        self.known.as_ref().map_or(0, |known| known.len())
    }

    /// Whether no producer is known.
    pub fn is_empty(&self) -> bool {
        self.known.is_none()
    }

    /// Whether new producers are rejected.
    pub fn is_full(&self) -> bool {
        self.len() >= MAX_PRODUCERS
    }

    /// All producers with the time of their last append, sorted by id.
    pub fn by_id(&self) -> impl Iterator<Item = (&ProducerId, ProducerState, Timestamp)> {
        let known = self.known.iter().flat_map(|known| known.iter());
        known.map(|(id, (state, seen))| (id, *state, *seen))
    }

    /// All producers with the time of their last append, least recently used first. Sorts them;
    /// [`by_id`](Self::by_id) does not.
    pub fn iter(
        &self,
    ) -> impl ExactSizeIterator<Item = (&ProducerId, ProducerState, Timestamp)> + DoubleEndedIterator
    {
        let mut all: Vec<_> = self.by_id().collect();
        all.sort_by_key(|(_, _, seen)| *seen);
        all.into_iter()
    }

    /// Restores a producer from storage, regardless of the limit. Returns `false` if it is known
    /// already.
    pub fn restore(&mut self, id: ProducerId, state: ProducerState, last_seen: Timestamp) -> bool {
        let known = self.known.get_or_insert_default();
        known.get(&id).is_none() && known.insert(id, (state, last_seen))
    }

    /// Replaces the states of the producers in `newer`, and adds the unknown ones.
    pub fn update(&mut self, newer: &Self) {
        self.epochs = newer.epochs.clone().or(self.epochs.take());
        for (id, state, last_seen) in newer.by_id() {
            self.known.get_or_insert_default().insert(id.clone(), (state, last_seen));
        }
    }

    /// The producers that have appended since `earlier`, a clone of this collection.
    pub fn changed_since(&self, earlier: &Self) -> Self {
        let (Some(known), Some(before)) = (&self.known, &earlier.known) else {
            return self.clone();
        };
        let mut changed = Self { known: None, epochs: self.epochs.clone() };
        for (id, value) in known.changed_since(before) {
            changed.known.get_or_insert_default().insert(id.clone(), *value);
        }
        changed
    }

    /// Applies an append of a producer to its state.
    pub(super) fn accept(&mut self, producer: &Producer, at: Timestamp) {
        let accepted = ProducerState { epoch: producer.epoch, last_seq: producer.seq };
        self.known.get_or_insert_default().insert(producer.id.clone(), (accepted, at));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn producer(id: usize, seq: u64) -> Producer {
        Producer { id: ProducerId::parse(format!("p{id:05}").as_bytes()).unwrap(), epoch: 0, seq }
    }

    fn at(seconds: u64) -> Timestamp {
        Timestamp::from_millis(0).plus(Duration::from_secs(seconds))
    }

    #[test]
    fn a_producer_is_known_however_long_it_stays_away_and_however_many_follow() {
        let mut producers = Producers::default();
        producers.accept(&producer(0, 7), at(0));
        for id in 1..=10_001 {
            producers.accept(&producer(id, 0), at(id as u64 * 86_400));
        }
        let kept = ProducerState { epoch: 0, last_seq: 7 };
        assert_eq!(producers.get(&producer(0, 0).id), Some(kept));
        assert_eq!(producers.len(), 10_002);
    }

    #[test]
    fn an_earlier_collection_and_the_changes_make_the_current_one() {
        let mut producers = Producers::default();
        (0..100).for_each(|id| producers.accept(&producer(id, 1), at(1)));
        let earlier = producers.clone();
        assert!(producers.changed_since(&earlier).is_empty());
        [7, 200].iter().for_each(|id| producers.accept(&producer(*id, 2), at(2)));
        let changed = producers.changed_since(&earlier);
        assert_eq!(changed.len(), 2);
        let mut updated = earlier;
        updated.update(&changed);
        assert_eq!(updated, producers);
    }

    #[test]
    #[expect(deprecated, reason = "programs still use it")]
    fn the_lifetime_can_be_added_to_a_time() {
        assert!(std::time::UNIX_EPOCH.checked_add(PRODUCER_LIFETIME).is_some());
    }

    proptest! {
        #[test]
        fn what_is_restored_is_what_was_there(uses in prop::collection::vec((0..9usize, 0..9u64), 0..64)) {
            let mut producers = Producers::default();
            for (nth, (id, days)) in uses.into_iter().enumerate() {
                producers.accept(&producer(id, nth as u64), at(days * 86_400));
                prop_assert!(producers.get(&producer(id, 0).id).unwrap().last_seq == nth as u64);
            }
            let mut copy = Producers::default();
            let mut before = None;
            for (id, state, seen) in producers.iter() {
                prop_assert!(before.replace(seen) <= Some(seen), "least recently used first");
                prop_assert_eq!(producers.get(id), Some(state));
                prop_assert!(copy.restore(id.clone(), state, seen));
                prop_assert!(!copy.restore(id.clone(), state, seen));
            }
            prop_assert_eq!(copy.iter().len(), copy.len());
            prop_assert_eq!(copy, producers);
        }
    }
}
