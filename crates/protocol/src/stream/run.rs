//! Runs: the times between two starts of a storage.
//!
//! A start cannot tell a crash from a snapshot of the disk, so any start may have lost the tail of
//! a stream, whose offsets readers can still have. The data of each run therefore gets a new
//! [epoch](Epochs). An old offset is valid up to the end that the start found, and stale beyond it.
//!
//! A start writes nothing for this: a stream [enters](StreamState::enter) the run when it is
//! loaded, and [records](StreamState::run_record) that with its next messages.

use uuid::Uuid;

use super::epochs::position_of;
use super::{Ancestor, Epochs, Origin, Record, StreamId, StreamState};

/// Number of bits in the step from one epoch to the next, and in the mark of an id.
const HASH_BITS: u32 = 32;

/// A random number that changes whenever a storage may have lost acknowledged data.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Run(u64);

impl Run {
    /// The run with a number, which no other run of the same streams may have.
    pub const fn new(number: u64) -> Self {
        Self(number)
    }

    /// Replaces some random bits of a new stream's id, so that the stream needs no other epoch when
    /// it is loaded again in this run.
    pub fn mark(self, id: StreamId) -> StreamId {
        let kept = id.as_uuid().as_u128() >> HASH_BITS << HASH_BITS;
        StreamId::new(Uuid::from_u128(kept | u128::from(self.hash(kept))))
    }

    /// The step to this run's epoch of a stream. It differs between streams, so they share none.
    fn step(self, id: StreamId) -> u64 {
        self.hash(id.as_uuid().as_u128())
    }

    fn hash(self, bits: u128) -> u64 {
        // The finalizer of SplitMix64. The nodes of a cluster must compute the same.
        let mix = |x: u64| {
            let x = (x ^ x >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
            let x = (x ^ x >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
            x ^ x >> 31
        };
        let (high, low) = Uuid::from_u128(bits).as_u64_pair();
        mix(mix(mix(!self.0) ^ high) ^ low) >> (u64::BITS - HASH_BITS)
    }
}

impl StreamState {
    /// Gives the data after the tail the epoch of a run, unless the stream was created or written
    /// in that run. Call it on a state that was just loaded.
    pub fn enter(&mut self, run: Run) {
        let step = run.step(self.id);
        if run.mark(self.id) != self.id && !self.epochs.ends_with(step) {
            self.epochs.step(self.tail, step);
        }
    }

    /// The record that must precede the next messages, if they are the first ones of a run.
    pub fn run_record(&self) -> Option<Record> {
        self.epochs.point_at(self.tail).map(|point| Record::RunStarted { point })
    }

    /// Computes the epochs of a decoded state from its origin and its stored
    /// [points](Epochs::points). `None` if one of them is no point.
    pub fn restore_epochs(&mut self, points: &[StreamId]) -> Option<()> {
        let lineage = self.origin.as_ref().map_or(&[][..], |origin| &origin.lineage);
        self.epochs = Epochs::stored(self.id, lineage, points)?;
        Some(())
    }

    /// Lists the run points of a new fork before its ancestors.
    pub(super) fn bequeath_points(&self, fork: StreamId, origin: &mut Origin) {
        let end = origin.point();
        let inherited = self.epochs.points().take_while(|point| position_of(*point) < Some(end));
        let inherited: Vec<StreamId> = inherited.collect();
        let Some(mut epochs) = Epochs::stored(fork, &origin.lineage, &inherited) else { return };
        // Steps can take a source ahead of the clock. Its forks would then share the next epoch.
        if !epochs.ends_in_epoch_of(fork) {
            epochs.step(end, Run(0).step(fork));
        }
        let points: Vec<Ancestor> = epochs.points().map(|id| Ancestor { id, until: 0 }).collect();
        if !points.is_empty() {
            origin.lineage = [&points[..], &origin.lineage].concat().into();
        }
    }
}

/// Takes the run points out of the lineage of a new fork, and returns its epochs.
pub(super) fn inherit_points(fork: StreamId, origin: &mut Origin) -> Option<Epochs> {
    let listed = origin.lineage.iter().map(|first| first.id);
    let points: Vec<StreamId> = listed.take_while(|id| position_of(*id).is_some()).collect();
    if !points.is_empty() {
        origin.lineage = origin.lineage[points.len()..].into();
    }
    Epochs::stored(fork, &origin.lineage, &points)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use uuid::Builder;

    use super::super::{Fork, StreamConfig, decide_fork};
    use super::*;
    use crate::{Batch, ETag, IfMatch, Offset, StreamName, Timestamp};

    const AT: Timestamp = Timestamp::from_millis(1);

    fn id(serial: u8) -> StreamId {
        let random = [0, serial, 7, 7, 7, 7, 7, 7, 7, 7];
        StreamId::new(Builder::from_unix_timestamp_millis(1_800_000_000_000, &random).into_uuid())
    }

    fn created(id: StreamId, origin: Option<Origin>) -> StreamState {
        let mut state = None;
        let config = StreamConfig::default();
        let origin = origin.map(Box::new);
        let record = Record::Created { id, config, origin, batch: None, closed: false, at: AT };
        StreamState::fold(&mut state, &record);
        state.unwrap()
    }

    fn loaded(stored: &StreamState, run: Run) -> StreamState {
        let mut state = stored.clone();
        state.restore_epochs(&stored.epochs.points().collect::<Vec<_>>()).unwrap();
        assert_eq!(&state, stored);
        state.enter(run);
        state
    }

    /// Appends 10 bytes as the stream's task does.
    fn append(stored: &mut StreamState, run: Run) -> Offset {
        let mut loaded = stored.clone();
        loaded.enter(run);
        let batch = Batch::one(vec![0; 10].into());
        let append = Record::Appended {
            batch,
            producer: None,
            note: None,
            seq: None,
            closes: false,
            at: AT,
        };
        for record in loaded.run_record().into_iter().chain([append]) {
            loaded.apply(&record);
            stored.apply(&record);
        }
        assert_eq!(&loaded, stored);
        stored.next_offset()
    }

    fn fork(source: &StreamState, id: StreamId, position: u64) -> StreamState {
        let request = Fork {
            id,
            source: StreamName::new("source").unwrap(),
            source_id: source.id,
            anchor: Some(source.epochs.offset(position)),
            sub_offset: 0,
            sub_bytes: 0,
            content_type: None,
        };
        created(id, Some(decide_fork(Some(source), &request, AT).unwrap().origin))
    }

    #[test]
    fn a_stream_keeps_one_point_for_each_later_run_that_has_appended() {
        let mut state = created(Run(0).mark(id(1)), None);
        let mut offsets = Vec::new();
        for run in (0..1000).map(Run) {
            offsets.extend([append(&mut state, run), append(&mut state, run)]);
        }
        assert_eq!(state.epochs.points().count(), 999);
        let state = loaded(&state, Run(1000));
        assert!(offsets.iter().all(|it| state.epochs.has(it.to_string().parse().unwrap())));
        assert!(offsets.iter().map(ToString::to_string).is_sorted());
    }

    #[test]
    fn a_tag_matches_after_a_restart_but_not_after_a_loss() {
        let mut older = created(Run(0).mark(id(1)), None);
        append(&mut older, Run(0));
        let mut newer = older.clone();
        let ends = [append(&mut newer, Run(0)), append(&mut older, Run(1))];
        let tag = |end| ETag::new(older.id, Offset::ZERO, end, false);
        for (state, own, lost) in [(&newer, ends[0], ends[1]), (&older, ends[1], ends[0])] {
            let tail = loaded(state, Run(2)).next_offset();
            let matches =
                |end| IfMatch::parse(tag(end).as_str().as_bytes()).unwrap().matches(state.id, tail);
            assert!(tag(own) == tag(tail) && tag(lost) != tag(tail));
            assert!(matches(own) && !matches(lost));
        }
    }

    proptest! {
        /// Each step continues or forks any earlier state, in the same run or in a new one. Each
        /// state has the list of the steps that wrote its messages.
        #[test]
        fn an_offset_is_valid_exactly_where_its_messages_are(
            steps in prop::collection::vec(any::<(prop::sample::Index, bool, Option<u8>)>(), 1..40),
        ) {
            let mut states = vec![(created(Run(0).mark(id(0)), None), Vec::new())];
            let mut run = Run(0);
            for (step, (from, restarts, forks)) in (1..).zip(steps) {
                let from = from.index(states.len());
                // Only a start can go back to an earlier state.
                if restarts || from + 1 < states.len() {
                    run = Run(step.into());
                }
                let (mut state, mut messages) = states[from].clone();
                if let Some(kept) = forks {
                    messages.truncate(kept.into());
                    state = fork(&loaded(&state, run), run.mark(id(step)), 10 * messages.len() as u64);
                }
                append(&mut state, run);
                messages.push(step);
                states.push((state, messages));
            }
            for (state, messages) in &states {
                let epochs = loaded(state, Run(99)).epochs;
                prop_assert!((0..=state.tail).map(|at| epochs.offset(at).to_string()).is_sorted());
                for (other, seen) in &states {
                    let offset = other.next_offset().to_string();
                    let is_valid = epochs.has(offset.parse().unwrap());
                    prop_assert_eq!(is_valid, messages.starts_with(seen));
                    prop_assert!(!is_valid || epochs.offset(other.tail).to_string() == offset);
                }
            }
        }
    }
}
