//! The idempotent producers of a stream (section 5.2.1). A stream never forgets one whose id a
//! user has chosen. `invented` has the rule for the others.

mod invented;
#[cfg(test)]
mod invented_tests;

use serde::{Deserialize, Serialize};

use self::invented::{Kind, MAX_EPOCH_LEAD, UseOrder};
use super::shared_map::SharedMap;
use crate::header::MAX_PRODUCER_NUMBER;
use crate::{Producer, ProducerId, ProducerNote, Timestamp};

/// Maximum number of producers of a stream. Beyond it, an append of a new producer is rejected with
/// [`TooManyProducers`](super::AppendRejection::TooManyProducers). Known producers can still append.
/// The limit does not apply to ids that Streamkeeper invents, such as [`ProducerId::temporary`],
/// nor to [idempotency keys](crate::IdempotencyKey).
///
/// A producer takes about 70 bytes of memory plus its id and note, while the stream's task runs.
pub const MAX_PRODUCERS: usize = 500_000;

/// Lead of a producer's epoch over the clock, in milliseconds, that claims in quick succession can
/// cause. A restore takes longer, so the clock has passed such an epoch afterwards.
const SMALL_LEAD: u64 = 100;

/// Period in milliseconds after which the offers repeat while the clock is behind the epoch.
const OFFER_PERIOD: u64 = 1 << 24;

/// The state of one idempotent producer (section 5.2.1).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProducerState {
    /// The current epoch.
    pub epoch: u64,
    /// The highest accepted sequence number of that epoch.
    pub last_seq: u64,
}

/// The producers of one stream. Those with ids that users choose are kept as long as the stream, so
/// a retry is recognized however late it arrives. A clone takes constant time.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Producers {
    /// `None` until the first producer appends: most streams have none.
    known: Option<Box<Known>>,
}

/// At least one producer.
#[derive(Debug, Clone, Default)]
struct Known {
    by_id: SharedMap<ProducerId, Entry>,
    /// An index of the invented producers in `by_id`.
    invented: Option<Box<UseOrder>>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
struct Entry {
    state: ProducerState,
    seen: Timestamp,
    note: Option<ProducerNote>,
}

impl Known {
    fn insert(&mut self, id: &ProducerId, entry: Entry) {
        let Entry { state, seen, .. } = entry;
        let previous = self.by_id.insert(id.clone(), entry);
        if let Some(invented) = &mut self.invented
            && let Some(Entry { state, seen, .. }) = previous
            && let Some(kind) = Kind::of(id, state.epoch)
        {
            invented.remove(kind, id, state, seen);
        }
        if let Some(kind) = Kind::of(id, state.epoch) {
            let invented = self.invented.get_or_insert_default();
            invented.insert(kind, id, state, seen);
        }
    }
}

impl PartialEq for Known {
    fn eq(&self, other: &Self) -> bool {
        self.by_id == other.by_id
    }
}

impl Eq for Known {}

impl Producers {
    /// Returns the state of a producer, if it is known.
    pub fn get(&self, id: &ProducerId) -> Option<ProducerState> {
        self.known.as_ref()?.by_id.get(id).map(|entry| entry.state)
    }

    /// Returns the note of a producer, if it has one.
    pub fn note(&self, id: &ProducerId) -> Option<&ProducerNote> {
        self.known.as_ref()?.by_id.get(id)?.note.as_ref()
    }

    /// Whether any producer has a note. Looks at all of them.
    pub fn has_notes(&self) -> bool {
        self.entries().any(|(_, entry)| entry.note.is_some())
    }

    fn entries(&self) -> impl Iterator<Item = (&ProducerId, &Entry)> {
        self.known.iter().flat_map(|known| known.by_id.iter())
    }

    /// Number of known producers.
    pub fn len(&self) -> usize {
        self.known.as_ref().map_or(0, |known| known.by_id.len())
    }

    /// Number of the producers whose ids users have chosen. [`MAX_PRODUCERS`] limits it.
    pub fn chosen_count(&self) -> usize {
        self.len() - self.invented().map_or(0, UseOrder::len)
    }

    /// Number of the producers that stand for idempotency keys.
    pub fn key_count(&self) -> usize {
        self.invented().map_or(0, |invented| invented.count(Kind::Key))
    }

    fn invented(&self) -> Option<&UseOrder> {
        self.known.as_ref()?.invented.as_deref()
    }

    /// Whether no producer is known.
    pub fn is_empty(&self) -> bool {
        self.known.is_none()
    }

    /// Whether new producers with chosen ids are rejected.
    pub fn is_full(&self) -> bool {
        self.chosen_count() >= MAX_PRODUCERS
    }

    /// Whether an append of this producer would exceed [`MAX_PRODUCERS`].
    pub(super) fn would_exceed_limit(&self, producer: &Producer) -> bool {
        let is_chosen = |epoch| Kind::of(&producer.id, epoch).is_none();
        self.is_full()
            && is_chosen(producer.epoch)
            && !self.get(&producer.id).is_some_and(|known| is_chosen(known.epoch))
    }

    /// For an unknown temporary producer that needs a new epoch, returns the epoch to report as
    /// current. It needs one if it asks for one, if the stream may have forgotten it, or if its
    /// epoch is too far ahead.
    pub(super) fn epoch_to_exceed(&self, unknown: &Producer, now: Timestamp) -> Option<u64> {
        if Kind::of(&unknown.id, unknown.epoch) != Some(Kind::Temporary) {
            return None;
        }
        let forgotten = self.invented().and_then(UseOrder::highest_forgotten_epoch);
        let may_be_forgotten = forgotten.is_some_and(|highest| unknown.epoch <= highest);
        let asks = unknown.epoch == 0 && unknown.seq == MAX_PRODUCER_NUMBER;
        let needs_epoch = asks || may_be_forgotten || self.is_too_far_ahead(unknown, now);
        needs_epoch.then(|| self.current_epoch(now))
    }

    /// Whether a temporary producer has an epoch that the stream cannot have given to it.
    pub(super) fn is_too_far_ahead(&self, producer: &Producer, now: Timestamp) -> bool {
        Kind::of(&producer.id, producer.epoch) == Some(Kind::Temporary)
            && producer.epoch.saturating_sub(self.current_epoch(now)) > MAX_EPOCH_LEAD
    }

    /// The epoch to offer to a claim. It depends on the clock, because the state may be a restored
    /// one, which does not know the epochs that were taken since.
    pub(super) fn offer(&self, id: &ProducerId, now: Timestamp) -> u64 {
        let known = self.get(id).map_or(0, |known| known.epoch);
        if Kind::of(id, known) == Some(Kind::Temporary) {
            return known.max(self.current_epoch(now)) + 1;
        }
        let millis = u64::try_from(now.as_millis()).unwrap_or(0);
        let above = if known < millis + SMALL_LEAD {
            known.max(millis)
        } else {
            known.saturating_add(millis % OFFER_PERIOD)
        };
        above.min(MAX_PRODUCER_NUMBER - 1) + 1
    }

    /// The epoch that a new temporary producer must exceed.
    fn current_epoch(&self, now: Timestamp) -> u64 {
        let forgotten = self.invented().and_then(UseOrder::highest_forgotten_epoch);
        u64::try_from(now.as_millis()).unwrap_or(0).max(forgotten.unwrap_or(0))
    }

    /// The ids of all producers, except for keys, and for invented ones that are idle and may be
    /// forgotten.
    pub fn in_use(&self, now: Timestamp) -> impl Iterator<Item = &ProducerId> {
        self.by_id().filter_map(move |(id, state, seen)| match Kind::of(id, state.epoch) {
            Some(Kind::Key) => None,
            Some(kind) if kind.is_idle(kind.last_use(state, seen), now) => None,
            _ => Some(id),
        })
    }

    /// Forgets the invented producers that are no longer needed. `touched_at` is that of the
    /// stream's state. Applying a record does this.
    pub fn forget_idle(&mut self, touched_at: Timestamp) {
        let Some(Known { by_id, invented: Some(invented) }) = self.known.as_deref_mut() else {
            return;
        };
        while let Some(id) = invented.pop_forgotten(touched_at) {
            by_id.remove(&id);
        }
    }

    /// All producers with the time of their last append, sorted by id.
    pub fn by_id(&self) -> impl Iterator<Item = (&ProducerId, ProducerState, Timestamp)> {
        self.entries().map(|(id, entry)| (id, entry.state, entry.seen))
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
        self.restore_with_note(id, state, last_seen, None)
    }

    /// Like [`restore`](Self::restore), for a producer that may have a note.
    pub fn restore_with_note(
        &mut self,
        id: ProducerId,
        state: ProducerState,
        seen: Timestamp,
        note: Option<ProducerNote>,
    ) -> bool {
        let is_new = self.get(&id).is_none();
        if is_new {
            self.known.get_or_insert_default().insert(&id, Entry { state, seen, note });
        }
        is_new
    }

    /// Replaces the states of the producers in `newer`, and adds the unknown ones. Call
    /// [`forget_idle`](Self::forget_idle) afterwards: `newer` does not say whom it has forgotten.
    pub fn update(&mut self, newer: &Self) {
        for (id, entry) in newer.entries() {
            self.record(id, entry.clone());
        }
    }

    /// The producers that have appended since `earlier`, a clone of this collection.
    pub fn changed_since(&self, earlier: &Self) -> Self {
        let (Some(known), Some(before)) = (&self.known, &earlier.known) else {
            return self.clone();
        };
        let mut changed = Self::default();
        for (id, entry) in known.by_id.changed_since(&before.by_id) {
            changed.known.get_or_insert_default().insert(id, entry.clone());
        }
        changed
    }

    /// Applies an append of a producer to its state.
    pub(super) fn accept(
        &mut self,
        producer: &Producer,
        note: Option<ProducerNote>,
        at: Timestamp,
    ) {
        let state = ProducerState { epoch: producer.epoch, last_seq: producer.seq };
        self.record(&producer.id, Entry { state, seen: at, note });
    }

    fn record(&mut self, id: &ProducerId, entry: Entry) {
        let known = self.known.get_or_insert_default();
        // Unlike the clock, this time never moves back: it proves which epochs are not forgotten.
        let seen = known.by_id.get(id).map_or(entry.seen, |before| entry.seen.max(before.seen));
        known.insert(id, Entry { seen, ..entry });
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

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
        producers.accept(&producer(0, 7), None, at(0));
        for id in 1..=10_001 {
            producers.accept(&producer(id, 0), None, at(id as u64 * 86_400));
        }
        let kept = ProducerState { epoch: 0, last_seq: 7 };
        assert_eq!(producers.get(&producer(0, 0).id), Some(kept));
        assert_eq!(producers.len(), 10_002);
    }

    #[test]
    fn an_earlier_collection_and_the_changes_make_the_current_one() {
        let mut producers = Producers::default();
        (0..100).for_each(|id| producers.accept(&producer(id, 1), None, at(1)));
        let earlier = producers.clone();
        assert!(producers.changed_since(&earlier).is_empty());
        [7, 200].iter().for_each(|id| producers.accept(&producer(*id, 2), None, at(2)));
        let changed = producers.changed_since(&earlier);
        assert_eq!(changed.len(), 2);
        let mut updated = earlier;
        updated.update(&changed);
        assert_eq!(updated, producers);
    }

    proptest! {
        #[test]
        fn what_is_restored_is_what_was_there(uses in prop::collection::vec((0..9usize, 0..9u64), 0..64)) {
            let mut producers = Producers::default();
            for (nth, (id, days)) in uses.into_iter().enumerate() {
                producers.accept(&producer(id, nth as u64), None, at(days * 86_400));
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
