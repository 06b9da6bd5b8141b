//! The parts of a stream that neither it nor any of its forks can read.
//!
//! A source knows only the position from which each fork may read, and [`StreamState::kept`] is the
//! lowest of these. The states of the forks show the rest: a fork reads up to its fork point, and
//! no longer reads what it has trimmed. A backend that has all these states can drop the messages
//! in between.
//!
//! ```text
//!          kept                                  earliest        tail
//! source    |-------------------------------------|===============|
//! fork 1    |=====|
//! fork 2                     |======|
//! unread          |----------|      |-------------|
//! ```
//!
//! A range that is unread stays so, because a new fork reads only what its source can read. For the
//! same reason, the states need not be from one moment, if each source is read before its forks.

use std::ops::Range;

use streamkeeper_protocol::stream::{StreamId, StreamState};

/// Minimum size in bytes of an unread range. Dropping less would save nothing, because the backend
/// has to remember the range.
const MIN_UNREAD_BYTES: u64 = 1024;

/// The facts about a source or a fork that decide what it reads. Unlike a state, they are cheap to
/// copy while the stream is locked.
#[derive(Debug, Clone)]
pub struct ForkFacts {
    source: Option<StreamId>,
    own_start: u64,
    /// `None` if the stream is deleted.
    earliest: Option<u64>,
    hidden: Range<u64>,
    is_folded: bool,
    /// Each fork, and the position from which it may read.
    forks: Vec<(StreamId, u64)>,
}

impl From<&StreamState> for ForkFacts {
    fn from(state: &StreamState) -> Self {
        Self {
            source: state.origin.as_ref().map(|origin| origin.source_id),
            own_start: state.own_start(),
            earliest: (!state.soft_deleted).then_some(state.earliest),
            hidden: hidden(state),
            is_folded: state.config.folded,
            forks: state.forks.iter().map(|(fork, keeps)| (*fork, *keeps)).collect(),
        }
    }
}

/// The positions of a stream's own messages that it keeps for its forks, but cannot read itself.
pub fn hidden(state: &StreamState) -> Range<u64> {
    let start = state.kept().max(state.own_start());
    let end = if state.soft_deleted { state.tail } else { state.earliest };
    start..end.max(start)
}

/// The sorted parts of a stream's [`hidden`] messages that no fork can read. `find` looks up a
/// stream. A fork that it does not find may be being created, and so may read all that is kept.
///
/// No range contains a fork point, because a fork numbers its messages from there. So a backend
/// that drops the messages of a range must remember the numbers at both of its ends.
pub fn unread(id: StreamId, find: impl Fn(StreamId) -> Option<ForkFacts>) -> Vec<Range<u64>> {
    let Some(source) = find(id).filter(|source| is_long(&source.hidden)) else { return Vec::new() };
    let Range { start: mut at, end } = source.hidden;
    let is_folded = source.is_folded;
    let mut inherited = inherited(id, source, find);
    if is_folded {
        // Erasing a row examines all earlier changes of the table.
        inherited.iter_mut().for_each(|range| range.start = 0);
    }
    inherited.sort_unstable_by_key(|range| range.start);
    inherited.push(end..end);
    let mut unread = Vec::new();
    for range in inherited {
        unread.push(at..range.start.min(end));
        at = at.max(range.end);
    }
    unread.retain(is_long);
    unread
}

/// Number of the positions in a range of a source's own messages that its forks can read. `find`
/// is as for [`unread`].
#[doc(hidden)]
pub fn inherited_bytes(
    id: StreamId,
    range: Range<u64>,
    find: impl Fn(StreamId) -> Option<ForkFacts>,
) -> u64 {
    let Some(source) = find(id) else { return 0 };
    let own = range.start.max(source.own_start)..range.end;
    own.end.saturating_sub(own.start) - bytes_outside(own, inherited(id, source, find))
}

/// Number of the positions of a range that lie in none of some others.
#[doc(hidden)]
pub fn bytes_outside(range: Range<u64>, mut others: Vec<Range<u64>>) -> u64 {
    others.sort_unstable_by_key(|other| other.start);
    let mut at = range.start;
    let mut bytes = 0;
    for other in others {
        bytes += other.start.min(range.end).saturating_sub(at);
        at = at.max(other.end).max(other.start);
    }
    bytes + range.end.saturating_sub(at)
}

fn is_long(range: &Range<u64>) -> bool {
    range.end.saturating_sub(range.start) >= MIN_UNREAD_BYTES
}

/// The positions of a source that each of its descendants reads. If one reads nothing, its range
/// is empty and lies at its fork point.
fn inherited(
    id: StreamId,
    source: ForkFacts,
    find: impl Fn(StreamId) -> Option<ForkFacts>,
) -> Vec<Range<u64>> {
    let mut ranges = Vec::new();
    // Each parent comes with the position up to which it has the messages of the source.
    let mut parents = vec![(id, source.forks, u64::MAX)];
    while let Some((parent, forks, until)) = parents.pop() {
        for (fork, keeps) in forks {
            // Only wrong data makes a stream its own descendant.
            let found = find(fork).filter(|found| found.source == Some(parent) && fork != id);
            let Some(found) = found else {
                ranges.push(keeps.min(until)..until);
                continue;
            };
            let until = until.min(found.own_start);
            ranges.extend(found.earliest.map(|earliest| earliest.min(until)..until));
            parents.push((fork, found.forks, until));
        }
    }
    ranges
}

#[cfg(test)]
#[expect(clippy::single_range_in_vec_init, reason = "lists of ranges are compared")]
mod tests {
    use std::collections::BTreeMap;

    use streamkeeper_protocol::stream::{Fork, Record, StreamConfig, decide_fork};
    use streamkeeper_protocol::{Batch, StreamName, Timestamp};

    use super::*;

    const KIB: u64 = 1024;
    const NOW: Timestamp = Timestamp::from_millis(1);

    /// Stream 0 with 100 KiB, and its forks. All positions are in KiB.
    struct Family(BTreeMap<StreamId, StreamState>);

    fn id(number: u128) -> StreamId {
        format!("{number:032x}").parse().unwrap()
    }

    impl Family {
        fn new() -> Self {
            let mut family = Self(BTreeMap::new());
            let batch = Batch::one(vec![0; 100 << 10].into());
            let config = StreamConfig::default();
            let origin = None;
            family.create(Record::Created {
                id: id(0),
                config,
                origin,
                batch,
                closed: false,
                at: NOW,
            });
            family
        }

        fn create(&mut self, record: Record) {
            let mut state = None;
            StreamState::fold(&mut state, &record);
            self.0.extend(state.map(|state| (state.id, state)));
        }

        fn apply(&mut self, stream: u128, record: &Record) {
            self.0.get_mut(&id(stream)).unwrap().apply(record);
        }

        fn trim(&mut self, stream: u128, before: u64) {
            self.apply(stream, &Record::Truncated { before: before * KIB, messages: 0 });
        }

        fn fork(&mut self, source: u128, fork: u128, point: u64) {
            let state = &self.0[&id(source)];
            let request = Fork {
                id: id(fork),
                source: StreamName::new("source").unwrap(),
                source_id: state.id,
                content_type: None,
                anchor: Some(state.epochs.offset(point * KIB)),
                sub_offset: 0,
                sub_bytes: 0,
            };
            let grant = decide_fork(Some(state), &request, NOW).unwrap();
            self.apply(source, &grant.record);
            self.create(Record::Created {
                id: id(fork),
                config: grant.config,
                origin: Some(Box::new(grant.origin)),
                batch: None,
                closed: false,
                at: NOW,
            });
        }

        fn unread(&self) -> Vec<Range<u64>> {
            let unread = unread(id(0), |id| self.0.get(&id).map(ForkFacts::from));
            unread.iter().map(|range| range.start / KIB..range.end / KIB).collect()
        }
    }

    #[test]
    fn forks_at_distant_positions_keep_only_their_own_ranges() {
        let mut family = Family::new();
        family.fork(0, 1, 10);
        assert_eq!(family.unread(), []);
        family.trim(0, 40);
        family.fork(0, 2, 50);
        family.trim(0, 90);
        assert_eq!(family.unread(), [10..40, 50..90]);
        family.apply(0, &Record::SoftDeleted);
        assert_eq!(family.unread(), [10..40, 50..100]);
    }

    #[test]
    fn a_trimmed_fork_keeps_only_its_fork_point() {
        let mut family = Family::new();
        family.fork(0, 1, 30);
        family.trim(0, 90);
        family.trim(1, 20);
        assert_eq!(family.unread(), [0..20, 30..90]);
        family.trim(1, 30);
        assert_eq!(family.unread(), [0..30, 30..90]);
    }

    #[test]
    fn a_fork_of_a_fork_keeps_what_its_source_has_given_up() {
        let mut family = Family::new();
        family.fork(0, 1, 60);
        family.fork(1, 2, 20);
        family.trim(0, 90);
        family.trim(1, 50);
        assert_eq!(family.unread(), [20..50, 60..90]);
        family.apply(1, &Record::SoftDeleted);
        assert_eq!(family.unread(), [20..90]);
    }

    #[test]
    fn a_fork_that_is_being_created_may_read_all_that_its_source_had() {
        let mut family = Family::new();
        family.fork(0, 1, 30);
        family.trim(1, 10);
        family.apply(1, &Record::ForkAdded { fork: id(2), keeps: 10 * KIB });
        family.trim(1, 30);
        family.trim(0, 50);
        family.apply(0, &Record::ForkAdded { fork: id(3), keeps: 50 * KIB });
        family.trim(0, 90);
        assert_eq!(family.unread(), [0..10, 30..50]);
    }
}
