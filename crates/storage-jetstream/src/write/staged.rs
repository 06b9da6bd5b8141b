//! The part of a round that belongs to one stream: its records, and their way into the journal or
//! into a group.

use std::sync::Arc;

use streamkeeper_protocol::stream::{Record, StreamState};
use streamkeeper_storage::codec::encode_state;
use streamkeeper_storage::{Completer, StorageError};

use crate::format::group::{self, Records};
use crate::format::journal::Entries;
use crate::format::label::{Kind, Label};
use crate::format::limits::{JOURNAL_ENTRY_BYTES, Limits, SMALL_BYTES};
use crate::format::places::{Place, Places};
use crate::streams::index::{Incarnation, IncarnationState, Index};
use crate::write::batch::{Outgoing, Replacement, Subject, divide};
use crate::write::checkpoints::Checkpoints;

/// The reason why a stream is in a round.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Change {
    /// It is not in the index yet.
    Creation,
    Commits,
    /// Its state does not follow from its records.
    Import,
    /// Its journaled records become a group. Its state is not loaded for that.
    Compaction,
}

/// The commits of one stream.
pub(super) struct Staged {
    pub(super) incarnation: Arc<Incarnation>,
    change: Change,
    /// The place of the stream in JetStream once its group is durable.
    held: IncarnationState,
    /// The state after all records; `None` if they end the stream, or if a compaction has none.
    state: Option<StreamState>,
    /// The tail before the records.
    position: u64,
    records: Vec<Record>,
    /// Written before the group of the records, with the sequence number of its first message.
    replacement: Option<Box<(Replacement, u64)>>,
    /// One for each record and for the replacement, in order.
    completers: Vec<Completer>,
    /// The beginning of the group, if a copy of its state follows it.
    copied_base: Option<u64>,
    /// The places of the group, and of that copy.
    places: Vec<Place>,
    /// The sequence number of the places for forks that precede the group.
    for_forks: Option<u64>,
}

impl Staged {
    pub(super) fn new(
        incarnation: Arc<Incarnation>,
        change: Change,
        state: Option<StreamState>,
        position: u64,
    ) -> Self {
        Self {
            incarnation,
            change,
            held: IncarnationState::default(),
            state,
            position,
            records: Vec::new(),
            replacement: None,
            completers: Vec::new(),
            copied_base: None,
            places: Vec::new(),
            for_forks: None,
        }
    }

    /// The state after the records so far.
    pub(super) fn state(&self) -> Option<&StreamState> {
        self.state.as_ref()
    }

    pub(super) fn commit(&mut self, record: Record, completer: Completer) {
        StreamState::fold(&mut self.state, &record);
        self.import(record, completer);
    }

    /// Adds a record that the state includes already.
    pub(super) fn import(&mut self, record: Record, completer: Completer) {
        self.records.push(record);
        self.completers.push(completer);
    }

    pub(super) fn replace(&mut self, replacement: Replacement, completer: Completer) {
        self.replacement = Some(Box::new((replacement, 0)));
        self.completers.push(completer);
    }

    pub(super) fn has_changes(&self) -> bool {
        self.change == Change::Compaction || self.replacement.is_some() || !self.records.is_empty()
    }

    /// The approximate size of the records, including the cost of reading them.
    pub(super) fn size(&self) -> u64 {
        self.records.iter().map(|record| 64 + record.batch().map_or(0, |batch| batch.size())).sum()
    }

    /// Whether the records are small appends, after which more may follow. Any other record is
    /// written as a group, together with the journaled ones. So the labels of groups alone show
    /// which streams exist, and all that a fork inherits is in groups.
    pub(super) fn belongs_in_journal(&self, limits: Limits) -> bool {
        let is_open_append = |record| matches!(record, &Record::Appended { closes: false, .. });
        let size = self.size();
        self.change == Change::Commits
            && self.replacement.is_none()
            && (1..=JOURNAL_ENTRY_BYTES).contains(&size)
            && self.records.iter().all(is_open_append)
            && self.incarnation.journaled_bytes().unwrap_or(0) + size <= limits.journaled_bytes()
    }

    /// Adds the records to a journal message, if they fit.
    pub(super) fn add_to(&self, entries: &mut Entries) -> bool {
        entries.add(self.incarnation.id, self.incarnation.last(), self.position, &self.records)
    }

    /// The messages of the replacement and of the group. The first one gets the sequence number
    /// `first`.
    pub(super) fn messages(&mut self, term: u64, first: u64, limits: Limits) -> Vec<Outgoing> {
        let mut messages = Vec::new();
        if let Some((replacement, begin)) = self.replacement.as_deref_mut() {
            let Replacement { id, replaced, label, body } = replacement;
            *begin = first;
            // It has as many messages as the original, whatever the limit is now.
            let size = body.len().div_ceil(label.part as usize + 1);
            let last = Label { term, ..label.clone() };
            messages.extend(divide(Subject::Replacement(*id, *replaced), last, body.clone(), size));
        }
        let known = self.places_for_forks(limits).filter(|_| messages.is_empty());
        self.for_forks = known.as_ref().map(|_| first);
        let begin = first + messages.len() as u64 + u64::from(known.is_some());
        let mut held = self.incarnation.held();
        held.ended = self.state.is_none() && self.change != Change::Compaction;
        held.scheduled = self.state.as_ref().map_or(held.scheduled, StreamState::is_scheduled);
        let journaled = held.journaled.take();
        let position = journaled.as_ref().map_or(self.position, |journaled| journaled.position);
        let (earlier, records) = match &journaled {
            // These records are never read, and a deletion must fit into a nearly full storage.
            _ if held.ended => (Records::NONE, &self.records[self.records.len() - 1..]),
            Some(journaled) => (&journaled.records, &self.records[..]),
            None => (Records::NONE, &self.records[..]),
        };
        let written = earlier.size() + self.size();
        let is_trimmed = |state: &StreamState| state.kept() >= state.tail;
        // A large state, such as one with many keys, would cost far more than the purge frees.
        let is_garbage = journaled.is_some()
            && held.credit <= SMALL_BYTES
            && self.state.as_ref().is_some_and(is_trimmed);
        // A state is written once it is no larger than the data written since the last one.
        let is_state_due = held.credit <= written || is_garbage;
        let state = self.state.as_ref().filter(|_| is_state_due).map(encode_state);
        let payload = group::encode(state.as_deref(), earlier, records);
        let size = limits.message_bytes;
        let parts = payload.len().div_ceil(size).max(1) as u64;
        held.last = begin + parts - 1;
        match &state {
            Some(state) => (held.base, held.credit) = (begin, state.len() as u64),
            None => held.credit = held.credit.saturating_sub(written),
        }
        let kind = match (held.ended, held.scheduled) {
            (true, _) => Kind::Ended,
            (false, true) => Kind::Scheduled,
            (false, false) => Kind::Group,
        };
        let subject = Subject::Stream(self.incarnation.id);
        let name = self.incarnation.name.clone();
        let last = Label { kind, term, position, base: held.base, part: parts - 1, name };
        let place = Place::group(begin..=held.last, position, payload.len() as u64);
        self.places = vec![place];
        if let Some(mut places) = known {
            places.push(place);
            messages.push(Outgoing {
                subject: Subject::ForForks(self.incarnation.id),
                label: Label { kind: Kind::ForForks, part: 0, ..last.clone() },
                payload: places.encoded().to_vec().into(),
            });
        }
        messages.extend(divide(subject, last.clone(), payload, size));
        self.copied_base = None;
        // A copy of the state follows a large group, so that loading the stream fetches no data.
        // It also follows a group whose messages are all trimmed, so that the group can be purged.
        if let Some((encoded, state)) = state.zip(self.state.as_ref())
            && (written > SMALL_BYTES || is_garbage)
            && encoded.len() < size / 8
            && messages.len() < limits.messages
        {
            held.last += 1;
            self.copied_base = Some(std::mem::replace(&mut held.base, held.last));
            let label = Label { position: state.tail, base: held.base, part: 0, ..last };
            let body = group::encode(Some(&encoded), Records::NONE, &[]);
            self.places.push(Place::group(held.last..=held.last, state.tail, body.len() as u64));
            messages.extend(divide(subject, label, body, size));
        }
        self.held = held;
        messages
    }

    /// The places of the stream's groups so far, if its forks need them and there is room. A fork
    /// may also come from an import, or from an older release.
    fn places_for_forks(&self, limits: Limits) -> Option<Places> {
        if self.state.as_ref().is_none_or(|state| state.forks.is_empty()) || limits.messages < 2 {
            return None;
        }
        let adds_fork = |record| matches!(record, &Record::ForkAdded { .. });
        let layout = self.incarnation.layout();
        let is_outdated = layout.for_forks() == 0
            || self.change == Change::Import
            || self.records.iter().any(adds_fork);
        let max_bytes = (limits.message_bytes / 2).min(SMALL_BYTES as usize);
        (is_outdated && layout.places.encoded().len() <= max_bytes).then(|| layout.places.clone())
    }

    /// The end of the group if the batch is stored up to a sequence number, and the group with it.
    /// It counts without the copy of its state, because readers see it.
    pub(super) fn end_by(&mut self, sequence: u64) -> Option<u64> {
        let held = &mut self.held;
        if let Some(base) = self.copied_base.take_if(|_| held.last == sequence + 1) {
            (held.last, held.base) = (sequence, base);
            self.places.pop();
        }
        Some(held.last).filter(|last| *last <= sequence)
    }

    /// Makes the records visible, and reports their success. Returns the stream if they are its
    /// first journaled ones.
    pub(super) fn stored_in_journal(mut self, index: &Index) -> Option<Arc<Incarnation>> {
        let state = self.state.take().map(Arc::new);
        let was_active = self.incarnation.has_state();
        let is_first = self.incarnation.add_journaled(self.position, &self.records, state);
        if !was_active {
            index.state_loaded(&self.incarnation);
        }
        self.complete(&Ok(()));
        is_first.then_some(self.incarnation)
    }

    /// Makes the group visible, and reports the success of its records. Returns the stream if it
    /// has data to drop in JetStream.
    pub(super) fn stored_as_group(
        mut self,
        index: &Index,
        checkpoints: &mut Checkpoints,
    ) -> Option<Arc<Incarnation>> {
        let incarnation = self.incarnation.clone();
        if let Some((Replacement { replaced, label, .. }, begin)) = self.replacement.as_deref() {
            incarnation.replace(|all| all.add(*replaced, *begin..=begin + label.part));
        }
        let mut layout = incarnation.layout();
        self.places.iter().for_each(|place| layout.places.push(*place));
        self.for_forks.iter().for_each(|sequence| layout.set_for_forks(*sequence));
        drop(layout);
        if self.change == Change::Creation {
            checkpoints.add_stream(incarnation.clone());
        }
        let ended = self.held.ended;
        if ended {
            checkpoints.note_end();
        }
        let state = self.state.take().map(Arc::new);
        let is_loaded = state.is_some() && !incarnation.has_state();
        incarnation.set(IncarnationState {
            state,
            outline: None,
            ..std::mem::take(&mut self.held)
        });
        match (ended, self.change) {
            (true, _) => index.remove(&incarnation),
            (false, Change::Creation) => index.insert([incarnation.clone()]),
            (false, _) => {}
        }
        if is_loaded {
            index.state_loaded(&incarnation);
        }
        self.complete(&Ok(()));
        let frees =
            |record| matches!(record, &(Record::Truncated { .. } | Record::ForkReleased { .. }));
        let has_garbage = ended || self.replacement.is_some() || self.records.iter().any(frees);
        has_garbage.then_some(incarnation)
    }

    /// Answers the callers that still wait.
    pub(super) fn complete(&mut self, outcome: &Result<(), StorageError>) {
        self.completers.drain(..).for_each(|completer| completer.complete(outcome.clone()));
    }
}
