//! The writer of a shard: gathers commits, writes them in rounds, one batch at a time, and reports
//! their outcomes.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::future::join_all;
use streamkeeper_protocol::stream::Record;
use streamkeeper_storage::StorageError;
use streamkeeper_supervisor::Backoff;
use tokio::time::{Instant, sleep, timeout_at};

use crate::format::limits::Limits;
use crate::streams::Streams;
use crate::write::batch::{Batch, Outgoing, proof};
use crate::write::batch_state::{BatchState, Next, Outcome};
use crate::write::checkpoints::Checkpoints;
use crate::write::journal::Journal;
use crate::write::queue::{Barrier, Queue, Request};
use crate::write::round::Round;

/// Time after which a round whose outcome is still unknown is reported as such.
const TIMEOUT: Duration = Duration::from_secs(10);
/// First and maximum pause between two attempts.
const PAUSE: Backoff = Backoff::doubling(Duration::from_millis(20), Duration::from_millis(200));

/// The writer of one shard in one term.
pub(crate) struct Writer {
    pub(crate) shard: u32,
    pub(crate) streams: Arc<Streams>,
    pub(crate) queue: Arc<Queue>,
    /// The term: the sequence number of its announcement.
    pub(crate) term: u64,
    /// Identifies the announcement of this term.
    pub(crate) token: String,
    /// The last sequence number of the shard.
    pub(crate) last: u64,
    pub(crate) journal: Journal,
    pub(crate) checkpoints: Checkpoints,
}

/// The reason why a write is not complete.
pub(super) enum Failure {
    /// JetStream has refused some of it. The term continues.
    Refused(StorageError),
    /// The term has ended.
    Lost(StorageError),
}

/// A round in progress.
pub(super) struct Writing {
    round: Round,
    deadline: Instant,
    /// Whether its callers were informed that the outcome is unknown. No other requests are taken
    /// until it is known.
    timed_out: bool,
}

impl Writing {
    pub(super) fn new(round: Round) -> Self {
        Self { round, deadline: Instant::now() + TIMEOUT, timed_out: false }
    }

    /// For messages of the writer itself.
    pub(super) fn without_commits(limits: Limits) -> Self {
        Self::new(Round::new(limits, 0))
    }
}

/// The error that ends the term, if there is one.
fn unless_lost(outcome: &Result<(), Failure>) -> Result<(), StorageError> {
    match outcome {
        Err(Failure::Lost(why)) => Err(why.clone()),
        Ok(()) | Err(Failure::Refused(_)) => Ok(()),
    }
}

/// A shard's part of the metric for the size of the journals.
struct JournalGauge {
    all: metrics::Gauge,
    bytes: u64,
}

impl JournalGauge {
    fn set(&mut self, bytes: u64) {
        self.all.increment(bytes as f64 - self.bytes as f64);
        self.bytes = bytes;
    }
}

impl Drop for JournalGauge {
    fn drop(&mut self) {
        self.set(0);
    }
}

impl Writer {
    /// Writes until the queue is closed. Fails if another node takes the shard.
    pub(crate) async fn run(mut self) -> Result<(), StorageError> {
        let all = metrics::gauge!("streamkeeper_cluster_journal_bytes");
        let mut gauge = JournalGauge { all, bytes: 0 };
        loop {
            gauge.set(self.journal.bytes());
            let is_ready =
                match self.journal.due_at().into_iter().chain(self.checkpoints.due_at()).min() {
                    Some(due) => timeout_at(due, self.queue.ready()).await.is_ok(),
                    None => true,
                };
            // Rounds, steps of a compaction and steps of a checkpoint take turns.
            if is_ready {
                let most = self.streams.limits().round_bytes();
                let Some(requests) = self.queue.take(most).await else { return Ok(()) };
                self.serve(requests).await?;
            }
            if self.journal.due_at().is_some_and(|due| due <= Instant::now()) {
                unless_lost(&self.compact().await)?;
            }
            if self.checkpoints.due_at().is_some_and(|due| due <= Instant::now()) {
                unless_lost(&self.checkpoint().await)?;
            }
        }
    }

    /// Carries out the requests of one round. An error ends the term.
    async fn serve(&mut self, requests: Vec<Request>) -> Result<(), StorageError> {
        let (round, erasures) = self.gather(requests).await;
        let mut writing = Writing::new(round);
        let mut outcome = self.commit(&mut writing).await;
        self.finish(writing, &outcome);
        if !erasures.is_empty() && unless_lost(&outcome).is_ok() {
            outcome = self.retire_key().await;
        }
        let answer = match &outcome {
            Ok(()) => Ok(()),
            Err(Failure::Refused(why) | Failure::Lost(why)) => Err(why.clone()),
        };
        // A caller that has stopped waiting needs no answer.
        erasures.into_iter().for_each(|erasure| drop(erasure.send(answer.clone())));
        unless_lost(&outcome)
    }

    /// Writes a round of commits. The first key opens the journal of a shard.
    async fn commit(&mut self, writing: &mut Writing) -> Result<(), Failure> {
        if !self.journal.has_key() && writing.round.wants_journal() {
            // Without a key, the records are written as groups.
            unless_lost(&self.write_key(writing).await).map_err(Failure::Lost)?;
        }
        self.write(writing).await
    }

    /// Checks each commit against the result of those before it. Also returns the callers that wait
    /// for a new key.
    async fn gather(&self, requests: Vec<Request>) -> (Round, Vec<Barrier>) {
        let mut round = Round::new(self.streams.limits(), requests.len());
        let commits = requests.iter().filter_map(|request| match request {
            Request::Commit(entry, None, _) => Some(entry.id),
            Request::Replace(replacement, _) => Some(replacement.id),
            _ => None,
        });
        let mut unloaded = HashMap::new();
        for incarnation in commits.filter_map(|id| self.streams.index.by_id(id)) {
            match incarnation.state() {
                Some(state) => round.stage(incarnation, &state),
                None => drop(unloaded.insert(incarnation.id, incarnation)),
            }
        }
        let states = unloaded
            .into_values()
            .map(async |incarnation| (self.streams.state(&incarnation).await, incarnation));
        let mut failed = Vec::new();
        for (state, incarnation) in join_all(states).await {
            match state {
                Ok(Some(state)) => round.stage(incarnation, &state),
                Ok(None) => {}
                Err(damage @ StorageError::Corrupt(_)) => {
                    let error = self.streams.source.confirm_damage(self.shard, self.term, damage);
                    failed.push((incarnation, error.await.before_it_began()));
                }
                Err(error) => failed.push((incarnation, error.before_it_began())),
            }
        }
        let mut erasures = Vec::new();
        for request in requests {
            match request {
                Request::Commit(entry, Some(state), completer) => {
                    round.import(self.shard, &self.streams.index, entry, *state, completer);
                }
                Request::Commit(entry, None, completer) => {
                    match failed.iter().find(|(incarnation, _)| incarnation.id == entry.id) {
                        Some((corrupt, StorageError::Corrupt(_)))
                            if entry.record == Record::Deleted =>
                        {
                            round.delete_corrupt(corrupt.clone(), completer);
                        }
                        Some((_, error)) => completer.complete(Err(error.clone())),
                        None => round.commit(self.shard, &self.streams.index, entry, completer),
                    }
                }
                Request::Replace(replacement, completer) => round.replace(replacement, completer),
                Request::Barrier(barrier) => round.wait(barrier),
                Request::Proof(proof) => round.prove(proof),
                Request::RetireKey(erasure) => erasures.push(erasure),
            }
        }
        (round, erasures)
    }

    /// Writes a round, and reports the outcomes of its commits.
    pub(super) async fn write(&mut self, writing: &mut Writing) -> Result<(), Failure> {
        loop {
            let limits = self.streams.limits();
            let batch = writing.round.batch(self.term, self.last + 1, limits, &self.journal);
            let Some(batch) = batch else {
                return writing.round.refusal.take().map(Failure::Refused).map_or(Ok(()), Err);
            };
            let Batch { messages, streams } = batch;
            match self.settle(BatchState::default(), &messages, writing).await {
                Outcome::Stored => {
                    self.last += messages.len() as u64;
                    self.stored(writing, streams);
                }
                Outcome::Refused(why) => writing.round.refuse(streams, &why),
                Outcome::Partial(count) => self
                    .keep_complete_groups(writing, streams, count)
                    .await
                    .map_err(Failure::Lost)?,
                Outcome::Behind => self.last += 1,
                Outcome::TooManyMessages(most) => self.limit_batches(most, &messages),
                Outcome::Lost(why) => return Err(Failure::Lost(why)),
            }
        }
    }

    /// Writes messages of the writer itself as one batch, which `build` makes for its first
    /// sequence number. Returns that number.
    pub(super) async fn write_own(
        &mut self,
        build: impl Fn(&Self, u64) -> Vec<Outgoing>,
        writing: &mut Writing,
    ) -> Result<u64, Failure> {
        loop {
            let first = self.last + 1;
            let batch = build(self, first);
            match self.settle(BatchState::default(), &batch, writing).await {
                Outcome::Stored => {
                    self.last += batch.len() as u64;
                    return Ok(first);
                }
                Outcome::Behind => self.last += 1,
                Outcome::Refused(why) => return Err(Failure::Refused(why)),
                Outcome::Lost(why) => return Err(Failure::Lost(why)),
                Outcome::Partial(count) => {
                    self.keep_complete_groups(writing, 0, count).await.map_err(Failure::Lost)?;
                    return Err(Failure::Refused(StorageError::Full));
                }
                Outcome::TooManyMessages(most) => {
                    self.limit_batches(most, &batch);
                    let why = "JetStream has refused a batch of so many messages".to_owned();
                    return Err(Failure::Refused(StorageError::NotReady(why)));
                }
            }
        }
    }

    /// Records that JetStream has refused a batch, and accepts `most` messages in one.
    fn limit_batches(&self, most: usize, refused: &[Outgoing]) {
        // Lower than now in any case, so that a later attempt succeeds.
        let most = most.min(refused.len() - 1).max(1);
        tracing::info!(most, "JetStream limits atomic batches to fewer messages");
        self.streams.batch_messages.store(most, Ordering::Relaxed);
    }

    /// Answers the remaining callers of a round, and takes requests again after a timeout.
    pub(super) fn finish(&self, mut writing: Writing, outcome: &Result<(), Failure>) {
        writing.round.complete(&unless_lost(outcome));
        if writing.timed_out {
            self.queue.resume();
        }
    }

    fn stored(&mut self, writing: &mut Writing, streams: usize) {
        let index = &self.streams.index;
        let droppable =
            writing.round.stored(streams, index, &mut self.journal, &mut self.checkpoints);
        droppable.into_iter().for_each(|incarnation| self.streams.sweeper.add(incarnation));
    }

    /// Completes a batch of which only the first `count` messages were stored: complete groups are
    /// kept, and the rest is dropped.
    async fn keep_complete_groups(
        &mut self,
        writing: &mut Writing,
        streams: usize,
        count: u64,
    ) -> Result<(), StorageError> {
        let begin = self.last + 1;
        self.last += count;
        let (whole, end) = writing.round.ended_by(streams, self.last);
        let first_incomplete = end.map_or(begin, |end| end + 1);
        self.stored(writing, whole);
        let source = &self.streams.source;
        // This makes space for the proof.
        let incomplete: Vec<u64> = (first_incomplete..=self.last).collect();
        if source.drop_messages(self.shard, incomplete.clone()).await.is_err() {
            // The sweeper tries again, and reports it if that fails too.
            self.checkpoints.add_garbage(incomplete);
        }
        // A restarted NATS server completes the batch unless another message follows it.
        match self.settle(BatchState::abandoned(StorageError::Full), &[], writing).await {
            Outcome::Refused(_) => {}
            // An earlier attempt to write the proof has arrived.
            Outcome::Stored => self.last += 1,
            Outcome::Lost(why) => return Err(why),
            _ => {
                return Err(StorageError::Unavailable(
                    "a batch was stored only in part".to_owned(),
                ));
            }
        }
        writing.round.refuse(streams - whole, &StorageError::Full);
        Ok(())
    }

    /// Sends a batch until its outcome is known, regardless of the time that this takes.
    async fn settle(
        &mut self,
        mut progress: BatchState,
        batch: &[Outgoing],
        writing: &mut Writing,
    ) -> Outcome {
        let proof = [proof(self.term, self.last + 1)];
        // The expected content in the place of a batch without messages.
        let expected = if batch.is_empty() { &proof[..] } else { batch };
        let mut retries = 0;
        let mut next = progress.retry();
        loop {
            let source = &self.streams.source;
            let shard = self.shard;
            let follows = self.last;
            next = match next {
                Next::Send => progress
                    .sent(source.publish(shard, batch, follows, progress.confirm_each).await),
                Next::Prove => progress.sent(source.publish(shard, &proof, follows, false).await),
                Next::Inspect => progress
                    .found(source.inspect_batch(shard, follows, expected, &self.token).await),
                Next::Done(outcome) => {
                    if outcome == Outcome::Stored {
                        self.count(expected);
                    } else if progress.is_replaced {
                        self.count(&proof);
                        self.last += 1;
                    }
                    return outcome;
                }
            };
            if matches!(next, Next::Send | Next::Prove) {
                if Instant::now() > writing.deadline && !writing.timed_out {
                    next = self.handle_timeout(&mut progress, writing);
                }
                sleep(PAUSE.full(retries)).await;
                retries += 1;
            }
        }
    }

    /// Records stored messages that follow the message `self.last`.
    fn count(&mut self, messages: &[Outgoing]) {
        for (sequence, message) in (self.last + 1..).zip(messages) {
            let bytes = message.payload.len() as u64;
            self.journal.pass(bytes);
            self.checkpoints.add_message(bytes);
            if message.is_proof() {
                self.checkpoints.add_garbage([sequence]);
            }
        }
    }

    /// Handles a timeout: reports to the callers if the outcome is unknown, and takes no more
    /// commits until it is known.
    fn handle_timeout(&self, progress: &mut BatchState, writing: &mut Writing) -> Next {
        let next = progress.abandon();
        if next == Next::Prove {
            writing.timed_out = true;
            let shard = self.shard;
            let reason = &progress.reason;
            let why = format!("shard {shard} has no answer from JetStream: {reason}");
            tracing::warn!("{why}");
            writing.round.complete(&Err(StorageError::Unavailable(why.clone())));
            self.queue.refuse(&StorageError::NotReady(why));
        }
        next
    }
}
