//! A round: commits of many streams. Each is checked against the result of those before it. They
//! are written together, in as few batches as JetStream allows.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use streamkeeper_protocol::StreamName;
use streamkeeper_protocol::stream::{Record, StreamId, StreamState};
use streamkeeper_storage::{Completer, Entry, StorageError};
use tokio::time::Instant;

use crate::format::journal::Entries;
use crate::format::limits::Limits;
use crate::streams::index::{Incarnation, IncarnationState, Index};
use crate::write::batch::{Batch, Outgoing, Replacement, journal_message, proof};
use crate::write::checkpoints::Checkpoints;
use crate::write::journal::Journal;
use crate::write::queue::Barrier;
use crate::write::staged::{Change, Staged};

/// Commits that are written together, by stream.
pub(crate) struct Round {
    limits: Limits,
    /// In the order of writing. If a name is used again, the new incarnation comes after the
    /// previous one.
    streams: Vec<Staged>,
    /// The index of each stream in `streams`.
    ids: HashMap<StreamId, usize>,
    /// The latest incarnation of each name that is created in this round.
    names: HashMap<StreamName, StreamId>,
    /// Callers that wait until all earlier commits are durable.
    barriers: Vec<Barrier>,
    /// Callers that wait for proof that no other node owns the shard.
    proofs: Vec<Barrier>,
    /// The journal message of the last batch, which is its first message.
    in_journal: Option<InJournal>,
    /// The reason why the commits of some stream were refused by JetStream.
    pub(crate) refusal: Option<StorageError>,
}

/// A journal message with the records of the first streams of a round.
struct InJournal {
    sequence: u64,
    size: usize,
    streams: usize,
}

impl Round {
    /// Begins a round with room for a number of streams.
    pub(crate) fn new(limits: Limits, streams: usize) -> Self {
        Self {
            limits,
            streams: Vec::with_capacity(streams),
            ids: HashMap::with_capacity(streams),
            names: HashMap::new(),
            barriers: Vec::new(),
            proofs: Vec::new(),
            in_journal: None,
            refusal: None,
        }
    }

    /// Adds a stream that exists, with its state, unless it was added before.
    pub(crate) fn stage(&mut self, incarnation: Arc<Incarnation>, state: &StreamState) {
        if !self.ids.contains_key(&incarnation.id) {
            self.add(Staged::new(incarnation, Change::Commits, Some(state.clone()), state.tail));
        }
    }

    /// Adds a stream whose journaled records are written as a group.
    pub(crate) fn compact(&mut self, incarnation: Arc<Incarnation>) {
        let state = incarnation.state().map(Arc::unwrap_or_clone);
        self.add(Staged::new(incarnation, Change::Compaction, state, 0));
    }

    fn add(&mut self, staged: Staged) -> usize {
        self.ids.insert(staged.incarnation.id, self.streams.len());
        self.streams.push(staged);
        self.streams.len() - 1
    }

    /// Whether the round has records that belong in a journal.
    pub(crate) fn wants_journal(&self) -> bool {
        self.streams.iter().any(|staged| staged.belongs_in_journal(self.limits))
    }

    /// Adds a replacement. Its stream must be staged, and gets a group even without records.
    pub(crate) fn replace(&mut self, replacement: Replacement, completer: Completer) {
        let Some(at) = self.ids.get(&replacement.id) else {
            let why = "the stream has ended, or its state cannot be read".to_owned();
            return completer.complete(Err(StorageError::NotReady(why)));
        };
        self.streams[*at].replace(replacement, completer);
    }

    /// Adds a caller that waits until all earlier commits are durable.
    pub(crate) fn wait(&mut self, barrier: Barrier) {
        self.barriers.push(barrier);
    }

    /// Adds a caller that waits for proof that no other node owns the shard: a message of this term
    /// that is stored.
    pub(crate) fn prove(&mut self, proof: Barrier) {
        self.proofs.push(proof);
    }

    /// Adds a commit. If it is not valid after those before it, refuses it immediately. Its stream
    /// must be staged if it exists.
    pub(crate) fn commit(&mut self, shard: u32, index: &Index, entry: Entry, completer: Completer) {
        match self.check(shard, index, &entry) {
            Ok(at) => self.streams[at].commit(entry.record, completer),
            Err(error) => completer.complete(Err(error)),
        }
    }

    /// Adds the end of a stream whose state is lost.
    pub(crate) fn delete_corrupt(&mut self, incarnation: Arc<Incarnation>, completer: Completer) {
        if self.ids.contains_key(&incarnation.id) {
            return completer.complete(Err(StorageError::NotFound));
        }
        let at = self.add(Staged::new(incarnation, Change::Commits, None, 0));
        self.streams[at].commit(Record::Deleted, completer);
    }

    /// Adds a part of an imported stream, with the state after it.
    pub(crate) fn import(
        &mut self,
        shard: u32,
        index: &Index,
        entry: Entry,
        state: StreamState,
        completer: Completer,
    ) {
        let Entry { name, id, record, .. } = entry;
        let known = index.by_name(&name);
        let is_taken = self.names.insert(name.clone(), id).is_some()
            || known.as_ref().is_some_and(|incarnation| incarnation.id != id);
        let position = state.tail.checked_sub(record.batch().map_or(0, |batch| batch.size()));
        let Some(position) = position.filter(|_| !is_taken) else {
            return completer.complete(Err(StorageError::Conflict));
        };
        let change = if known.is_some() { Change::Import } else { Change::Creation };
        let incarnation =
            known.unwrap_or_else(|| Incarnation::new(id, name, shard, IncarnationState::default()));
        // The state does not follow from the records, so it must be written.
        incarnation.set(IncarnationState { credit: 0, ..incarnation.held() });
        let at = self.add(Staged::new(incarnation, change, Some(state), position));
        self.streams[at].import(record, completer);
    }

    fn check(&mut self, shard: u32, index: &Index, entry: &Entry) -> Result<usize, StorageError> {
        let size = entry.record.batch().map_or(0, |batch| batch.size());
        let limit = self.limits.record_bytes();
        if size > limit {
            return Err(StorageError::TooLarge { size, limit });
        }
        if let Record::Created { origin, .. } = &entry.record {
            let id = match self.names.get(&entry.name) {
                Some(id) => Some(*id),
                None => index.by_name(&entry.name).map(|incarnation| incarnation.id),
            };
            let ended =
                |id| self.ids.get(&id).is_some_and(|at| self.streams[*at].state().is_none());
            if entry.follows != 0
                || id.is_some_and(|id| !ended(id))
                || self.ids.contains_key(&entry.id)
            {
                return Err(StorageError::Conflict);
            }
            let position = origin.as_ref().map_or(0, |origin| origin.point());
            let incarnation =
                Incarnation::new(entry.id, entry.name.clone(), shard, IncarnationState::default());
            self.names.insert(entry.name.clone(), entry.id);
            return Ok(self.add(Staged::new(incarnation, Change::Creation, None, position)));
        }
        let at = *self.ids.get(&entry.id).ok_or(StorageError::NotFound)?;
        match self.streams[at].state() {
            Some(state) if state.version == entry.follows => Ok(at),
            Some(_) => Err(StorageError::Conflict),
            None => Err(StorageError::NotFound),
        }
    }

    /// The next messages to write, from as many streams as fit into one batch. The first message
    /// gets the sequence number `first`. `None` if nothing is left. Call [`stored`](Self::stored)
    /// or [`refuse`](Self::refuse) before the next call.
    pub(crate) fn batch(
        &mut self,
        term: u64,
        first: u64,
        limits: Limits,
        journal: &Journal,
    ) -> Option<Batch> {
        // A stream whose commits were all refused has nothing to write.
        self.streams.retain(Staged::has_changes);
        self.in_journal = None;
        while !self.streams.is_empty() {
            let mut messages = Vec::from_iter(self.journal_message(term, first, limits, journal));
            let mut streams = self.journaled_streams();
            for staged in &mut self.streams[streams..] {
                let group = staged.messages(term, first + messages.len() as u64, limits);
                if messages.len() + group.len() > limits.messages {
                    break;
                }
                messages.extend(group);
                streams += 1;
            }
            if streams > 0 {
                return Some(Batch { messages, streams });
            }
            // The state may be too large, or the server accepts less than before.
            let size = self.streams[0].size();
            self.refuse(1, &StorageError::TooLarge { size, limit: limits.batch_bytes() });
        }
        let is_proof_needed = !self.proofs.is_empty();
        is_proof_needed.then(|| Batch { messages: vec![proof(term, first)], streams: 0 })
    }

    /// Puts the records that belong in the journal into one message, and moves their streams to the
    /// front. None of them begins or ends, so the order of a name's incarnations remains.
    fn journal_message(
        &mut self,
        term: u64,
        sequence: u64,
        limits: Limits,
        journal: &Journal,
    ) -> Option<Outgoing> {
        let key = journal.key_if_open()?;
        let mut entries = Entries::new(limits.message_bytes);
        let is_left = |staged: &mut Staged| {
            !(staged.belongs_in_journal(limits) && staged.add_to(&mut entries))
        };
        let left: Vec<Staged> = self.streams.extract_if(.., is_left).collect();
        let streams = self.streams.len();
        self.streams.extend(left);
        if entries.is_empty() {
            return None;
        }
        let body = key.seal(&entries)?;
        self.in_journal = Some(InJournal { sequence, size: body.len(), streams });
        Some(journal_message(term, journal.last(), journal.floor(sequence), body))
    }

    fn journaled_streams(&self) -> usize {
        self.in_journal.as_ref().map_or(0, |in_journal| in_journal.streams)
    }

    /// The number of the next streams that end at or before a sequence number, and the end of the
    /// last one. The first message of the batch must be stored.
    pub(crate) fn ended_by(&mut self, streams: usize, sequence: u64) -> (usize, Option<u64>) {
        let mut count = self.journaled_streams();
        let mut end = self.in_journal.as_ref().map(|in_journal| in_journal.sequence);
        while count < streams
            && let Some(last) = self.streams[count].end_by(sequence)
        {
            count += 1;
            end = Some(last);
        }
        (count, end)
    }

    /// Makes the commits of the next streams visible, which are now durable, and reports their
    /// success. Returns the streams that have data to drop in JetStream.
    pub(crate) fn stored(
        &mut self,
        streams: usize,
        index: &Index,
        journal: &mut Journal,
        checkpoints: &mut Checkpoints,
    ) -> Vec<Arc<Incarnation>> {
        let mut stored = self.streams.drain(..streams);
        if let Some(InJournal { sequence, size, streams }) = self.in_journal.take() {
            let begun = stored.by_ref().take(streams).filter_map(|it| it.stored_in_journal(index));
            journal.add(sequence, size, begun.collect(), Instant::now());
        }
        let droppable =
            stored.filter_map(|staged| staged.stored_as_group(index, checkpoints)).collect();
        // A message of this term was stored. Its content does not matter.
        answer(&mut self.proofs, &Ok(()));
        droppable
    }

    /// Refuses the commits of the next streams, of which nothing was written. Later commits to the
    /// same names cannot be written either.
    pub(crate) fn refuse(&mut self, streams: usize, why: &StorageError) {
        if streams == 0 {
            // The message was the proof.
            return answer(&mut self.proofs, &Err(why.clone()));
        }
        let refused: Vec<Staged> = self.streams.drain(..streams).collect();
        let names: HashSet<&StreamName> =
            refused.iter().map(|staged| &staged.incarnation.name).collect();
        let depends = |staged: &mut Staged| names.contains(&staged.incarnation.name);
        let dependent: Vec<Staged> = self.streams.extract_if(.., depends).collect();
        let outcome = Err(why.clone());
        refused.into_iter().chain(dependent).for_each(|mut staged| staged.complete(&outcome));
        self.refusal = outcome.err();
    }

    /// Answers all remaining callers.
    pub(crate) fn complete(&mut self, outcome: &Result<(), StorageError>) {
        self.streams.iter_mut().for_each(|staged| staged.complete(outcome));
        answer(&mut self.proofs, outcome);
        answer(&mut self.barriers, outcome);
    }
}

fn answer(waiting: &mut Vec<Barrier>, outcome: &Result<(), StorageError>) {
    // A caller that has stopped waiting needs no answer.
    waiting.drain(..).for_each(|barrier| drop(barrier.send(outcome.clone())));
}

#[cfg(test)]
mod tests {
    use streamkeeper_protocol::Timestamp;
    use streamkeeper_protocol::stream::StreamConfig;
    use streamkeeper_storage::Commit;

    use super::*;
    use crate::streams::listing::Listing;
    use crate::streams::replay::Replayed;

    #[test]
    fn a_large_group_is_stored_with_or_without_the_copy_of_its_state() {
        for (stored, expected) in [(10, None), (11, Some((10, 11))), (12, Some((12, 12)))] {
            let limits = Limits::new(1 << 20, 1000);
            let index = Index::new(10);
            let id = StreamId::new(uuid::Uuid::from_u128(1));
            let at = Timestamp::from_millis(1);
            let batch = streamkeeper_protocol::Batch::one(vec![0; 1_500_000].into());
            let config = StreamConfig::default();
            let record = Record::Created { id, config, origin: None, batch, closed: false, at };
            let entry = Entry { name: StreamName::new("a").unwrap(), id, follows: 0, record };
            let mut round = Round::new(limits, 1);
            round.commit(0, &index, entry, Commit::pending().0);
            let mut journal = Journal::new(Replayed::default(), 1 << 20, Instant::now());
            assert_eq!(round.batch(1, 10, limits, &journal).unwrap().messages.len(), 3);
            let (whole, _) = round.ended_by(1, stored);
            let mut checkpoints = Checkpoints::new(Listing::empty(0), Instant::now());
            round.stored(whole, &index, &mut journal, &mut checkpoints);
            let held = index.by_id(id).map(|incarnation| incarnation.held());
            assert_eq!(held.map(|held| (held.base, held.last)), expected);
        }
    }
}
