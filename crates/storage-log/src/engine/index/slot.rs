//! The in-memory data of one stream: its state and the location of its messages.

mod encoding;
mod journal_index;

use std::ops::Range;

use streamkeeper_protocol::stream::{Numbered, Producers, Record, StreamState};
use streamkeeper_storage::StorageError;

pub(crate) use self::journal_index::{Group, JournalIndex, JournalRef, LARGE_BYTES};
use crate::codec::{self, Extent};
use crate::files::compacted::{CompactedState, Cover, Stretch};

/// The distance between the numbers that a replay notes for a compacted state grows up to this many
/// times [`LARGE_BYTES`], because each record changes all of them.
const REPLAYED_STEPS: u64 = 16;

/// The in-memory data of a stream that is active.
///
/// Change its state, its stretches and its entries only through the
/// [`Ledger`](super::ledger::Ledger), which counts the garbage.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Slot {
    state: State,
    /// The compacted state with the producers that `state` lacks: all that have not appended since.
    /// Only large states are split like this.
    pub(crate) producers: Option<(Cover, CompactedState)>,
    /// The stretches of its messages in compacted segments, in order.
    pub(crate) compacted: Vec<(Cover, Stretch)>,
    /// The compacted segments whose footers name the stream, each with the space of that entry.
    pub(crate) entries: Vec<(Cover, u32)>,
    /// Kept positions that no fork can read, as far as is known. Sorted.
    pub(crate) unread: Vec<Range<u64>>,
    /// The records of its latest messages in the journal, in order.
    pub(crate) journal: JournalIndex,
    /// Some boundaries between these messages, with their numbers.
    pub(crate) numbers: Vec<Numbered>,
    /// The reason why the stream is not served: durable data is unreadable.
    pub(crate) corrupt: Option<String>,
    /// The stream has ended while another thread was using it.
    pub(crate) ended: bool,
}

#[derive(Debug, Clone, PartialEq, Eq)]
#[expect(
    clippy::large_enum_variant,
    reason = "only streams in use have a slot, and each pointer is one more place in memory"
)]
enum State {
    /// The encoded state, as in a compacted segment.
    Cold(Box<[u8]>),
    Hot(StreamState),
}

impl Slot {
    pub(crate) fn new(state: StreamState) -> Self {
        Self::with(State::Hot(state))
    }

    pub(crate) fn cold(state: &[u8]) -> Self {
        Self::with(State::Cold(state.into()))
    }

    fn with(state: State) -> Self {
        Self {
            state,
            producers: None,
            compacted: Vec::new(),
            entries: Vec::new(),
            unread: Vec::new(),
            journal: JournalIndex::default(),
            numbers: Vec::new(),
            corrupt: None,
            ended: false,
        }
    }

    /// Adds the location of the next messages in the journal, if there are any.
    pub(crate) fn push_journal_ref(&mut self, reference: Option<JournalRef>) {
        self.note_number(reference.as_ref());
        self.journal.extend(reference);
    }

    /// Notes the number of the message at which a record begins, once in a while.
    fn note_number(&mut self, next: Option<&JournalRef>) {
        let (Some(next), Some(first)) = (next, self.journal.first()) else { return };
        let last = self.numbers.last().map_or(first.first, |last| last.position);
        if next.first - last >= LARGE_BYTES
            && let State::Hot(state) = &self.state
            && state.tail == next.first
        {
            self.numbers.push(Numbered::new(next.first, state.messages));
        }
    }

    /// Notes numbers during the replay of records that the compacted state includes already: it
    /// also counts the messages after them.
    pub(crate) fn note_replayed(&mut self, first: u64, messages: u64) {
        let (State::Hot(state), Some(begin)) = (&self.state, self.journal.first()) else { return };
        let last = self.numbers.last().map_or(begin.first, |last| last.position);
        if first - last >= LARGE_BYTES * REPLAYED_STEPS.min(self.numbers.len() as u64 + 1) {
            self.numbers.push(Numbered::new(first, state.messages));
        }
        for number in &mut self.numbers {
            number.messages = number.messages.saturating_sub(messages);
        }
    }

    /// Drops the records of compacted segments, and the numbers between them.
    pub(crate) fn drop_journal_refs(&mut self, is_compacted: impl Fn(u64) -> bool) {
        self.journal.drop_segments(is_compacted);
        let first = self.journal.first().map_or(u64::MAX, |record| record.first);
        self.numbers.retain(|number| number.position >= first);
        // Otherwise an active stream would keep the memory of its largest backlog.
        self.numbers.shrink_to_fit();
    }

    /// Adds the state and the stretches of a later segment.
    pub(crate) fn merge_newer(&mut self, mut newer: Self) {
        let before = self.kept_when_compacted();
        let kept = newer.kept_when_compacted();
        self.entries.append(&mut newer.entries);
        if kept < before && newer.state().is_ok() {
            // The earlier segment was merged since, so its state is newer.
            newer.truncate(before);
            self.compacted.extend(newer.compacted);
            return;
        }
        self.truncate(kept);
        self.state = newer.state;
        self.producers = newer.producers;
        self.compacted.extend(newer.compacted);
    }

    /// Like [`kept`](Self::kept), but avoids decoding the state of streams that have dropped
    /// nothing, which are nearly all.
    fn kept_when_compacted(&self) -> u64 {
        match &self.state {
            State::Hot(state) => state.kept(),
            State::Cold(bytes) => match codec::earliest(bytes) {
                Err(_) | Ok(0) => 0,
                Ok(_) => codec::bounds(bytes).map_or(0, |(kept, _)| kept),
            },
        }
    }

    /// The durable state. May lack [`producers`](Self::producers).
    pub(crate) fn state(&mut self) -> Result<&mut StreamState, StorageError> {
        match &self.corrupt {
            Some(reason) => Err(StorageError::Corrupt(reason.clone())),
            None => self.decoded(),
        }
    }

    /// Like [`state`](Self::state), but also returns the last known state of a damaged stream.
    pub(crate) fn decoded(&mut self) -> Result<&mut StreamState, StorageError> {
        if let State::Cold(bytes) = &self.state {
            let state = codec::decode_state(bytes);
            let state = state.map_err(|error| StorageError::Corrupt(format!("state: {error}")))?;
            self.state = State::Hot(state);
        }
        match &mut self.state {
            State::Hot(state) => Ok(state),
            State::Cold(_) => Err(StorageError::Corrupt("unreadable state".into())),
        }
    }

    /// The earliest position that is kept, and the tail, for a read that starts at `from`. Also
    /// works for a stream with lost data, up to its gap, because its forks still read the data that
    /// they inherit.
    pub(crate) fn bounds(&self, from: u64) -> Result<(u64, u64), StorageError> {
        // Without decoding the state: a stream that is inactive may have very many producers.
        let (mark, bounds) = match &self.state {
            State::Hot(state) => (None, Ok((state.kept(), state.tail))),
            State::Cold(bytes) => match codec::unmark(bytes) {
                Ok((mark, state)) => (mark, codec::bounds(state)),
                Err(error) => (None, Err(error)),
            },
        };
        let lost = self.corrupt.as_deref().or(mark);
        let (kept, tail) = bounds.map_err(|error| {
            StorageError::Corrupt(lost.map_or_else(|| format!("state: {error}"), str::to_owned))
        })?;
        match lost.filter(|_| from.max(kept) >= tail) {
            Some(lost) => Err(StorageError::Corrupt(lost.to_owned())),
            None => Ok((kept, tail)),
        }
    }

    /// The earliest position that is kept.
    pub(crate) fn kept(&self) -> u64 {
        match (&self.state, &self.corrupt) {
            (_, Some(_)) => 0,
            (State::Hot(state), None) => state.kept(),
            (State::Cold(bytes), None) => codec::bounds(bytes).map_or(0, |(kept, _)| kept),
        }
    }

    /// The extent of the last known state, also of a damaged stream. Empty if it is unreadable.
    pub(crate) fn extent(&self) -> Extent {
        match &self.state {
            State::Hot(state) => Extent::of(state),
            State::Cold(bytes) => {
                codec::unmark(bytes).and_then(|(_, state)| Extent::read(state)).unwrap_or_default()
            }
        }
    }

    /// A copy of everything but the locations of the messages.
    pub(crate) fn without_messages(&self) -> Self {
        let Self { state, producers, corrupt, ended, .. } = self;
        let state = state.clone();
        let corrupt = corrupt.clone();
        let unread = self.unread.clone();
        Self { producers: *producers, unread, corrupt, ended: *ended, ..Self::with(state) }
    }

    /// Leaves producers to a state that was compacted with them. Keeps those that have appended
    /// since.
    pub(crate) fn leave_producers(&mut self, at: (Cover, CompactedState), compacted: &Producers) {
        let Ok(state) = self.decoded() else { return };
        state.producers = state.producers.changed_since(compacted);
        self.producers = Some(at);
    }

    /// Number of producers in memory.
    pub(crate) fn producers_in_memory(&self) -> usize {
        match &self.state {
            State::Hot(state) => state.producers.len(),
            State::Cold(_) => 0,
        }
    }

    /// The state in memory as it is written to a compacted segment: encoded, and marked if data is
    /// lost.
    pub(crate) fn compacted_state(&self) -> Vec<u8> {
        let bytes = match &self.state {
            State::Hot(state) => codec::encode_state(state),
            State::Cold(bytes) => bytes.to_vec(),
        };
        match &self.corrupt {
            Some(reason) => codec::mark_corrupt(reason, &bytes).into_vec(),
            None => bytes,
        }
    }

    /// Whether time alone can change the stream.
    pub(crate) fn is_scheduled(&self) -> bool {
        match &self.state {
            State::Cold(bytes) => codec::is_scheduled(bytes),
            State::Hot(state) => state.is_scheduled(),
        }
    }

    /// Applies a record that does not end the stream.
    pub(crate) fn apply(&mut self, record: &Record) {
        let Ok(state) = self.state() else { return };
        state.apply(record);
        if matches!(record, Record::Truncated { .. } | Record::ForkReleased { .. }) {
            let kept = state.kept();
            self.truncate(kept);
        }
    }

    /// Forgets the locations of the messages before the earliest kept position.
    fn truncate(&mut self, kept: u64) {
        self.journal.truncate(kept);
        let compacted = self.compacted.partition_point(|(_, stretch)| stretch.end <= kept);
        self.compacted.drain(..compacted);
    }

    /// Inserts the stretches of a segment that was just written at index `at`.
    pub(crate) fn insert_stretches(&mut self, at: usize, cover: Cover, stretches: &[Stretch]) {
        let kept = self.kept();
        let needed =
            stretches.iter().filter(|stretch| stretch.end > kept).map(|stretch| (cover, *stretch));
        self.compacted.splice(at..at, needed);
        debug_assert!(
            self.corrupt.is_some() || self.compacted.is_sorted_by_key(|(_, stretch)| stretch.end),
            "stretches are sorted by position: {:?}",
            self.compacted
        );
    }

    /// Whether a position lies between two messages of a gap, or inside of one.
    pub(crate) fn is_in_gap(&self, position: u64) -> bool {
        let at = self.compacted.partition_point(|(_, stretch)| stretch.end <= position);
        self.compacted
            .get(at)
            .is_some_and(|(_, stretch)| stretch.is_gap() && stretch.first < position)
    }

    /// Ends the stream for all threads that still hold it.
    pub(crate) fn end(&mut self) {
        self.ended = true;
        self.compacted = Vec::new();
        self.entries = Vec::new();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn compacted_records_take_no_memory() {
        let mut slot = Slot::cold(&[]);
        for first in 0..2000 {
            let record = JournalRef { first, size: 1, segment: first / 1900, offset: 0, length: 9 };
            slot.push_journal_ref(Some(record));
            slot.numbers.push(Numbered::new(first, first));
        }
        for (compacted, left) in [(0, 100), (1, 0)] {
            slot.drop_journal_refs(|segment| segment == compacted);
            assert_eq!(slot.journal.records().count(), left);
            assert_eq!((slot.numbers.len(), slot.numbers.capacity()), (left, left));
        }
    }
}
