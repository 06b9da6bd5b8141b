//! The writer of a shard: gathers commits, writes them in rounds, one batch at a time, and reports
//! their outcomes.

use std::collections::HashSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::future::join_all;
use streamkeeper_storage::StorageError;
use streamkeeper_supervisor::Backoff;
use tokio::time::{Instant, sleep};

use crate::streams::Streams;
use crate::write::batch::{Batch, Outgoing, proof};
use crate::write::batch_state::{BatchState, Next, Outcome};
use crate::write::queue::{Queue, Request};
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
}

/// A round in progress.
struct Writing {
    round: Round,
    deadline: Instant,
    /// Whether its callers were informed that the outcome is unknown. No other requests are taken
    /// until it is known.
    timed_out: bool,
}

impl Writer {
    /// Writes until the queue is closed. Fails if another node takes the shard.
    pub(crate) async fn run(mut self) -> Result<(), StorageError> {
        loop {
            let most = self.streams.limits().round_bytes();
            let Some(requests) = self.queue.take(most).await else { return Ok(()) };
            let round = self.gather(requests).await;
            let deadline = Instant::now() + TIMEOUT;
            let mut writing = Writing { round, deadline, timed_out: false };
            let outcome = self.write(&mut writing).await;
            writing.round.complete(&outcome);
            if writing.timed_out {
                self.queue.resume();
            }
            outcome?;
        }
    }

    /// Checks each commit against the result of those before it.
    async fn gather(&self, requests: Vec<Request>) -> Round {
        let mut round = Round::new(self.streams.limits());
        let commits = requests.iter().filter_map(|request| match request {
            Request::Commit(entry, None, _) => Some(entry.id),
            Request::Replace(replacement, _) => Some(replacement.id),
            _ => None,
        });
        let ids: HashSet<_> = commits.collect();
        let incarnations = ids.into_iter().filter_map(|id| self.streams.index.by_id(id));
        let states = incarnations
            .map(async |incarnation| (self.streams.state(&incarnation).await, incarnation));
        let mut failed = Vec::new();
        for (state, incarnation) in join_all(states).await {
            match state {
                Ok(Some(state)) => round.stage(incarnation, &state),
                Ok(None) => {}
                Err(damage @ StorageError::Corrupt(_)) => {
                    let error = self.streams.source.confirm_damage(self.shard, self.term, damage);
                    failed.push((incarnation.id, error.await.before_it_began()));
                }
                Err(error) => failed.push((incarnation.id, error.before_it_began())),
            }
        }
        for request in requests {
            match request {
                Request::Commit(entry, Some(state), completer) => {
                    round.import(self.shard, &self.streams.index, entry, *state, completer);
                }
                Request::Commit(entry, None, completer) => {
                    match failed.iter().find(|(id, _)| *id == entry.id) {
                        Some((_, error)) => completer.complete(Err(error.clone())),
                        None => round.commit(self.shard, &self.streams.index, entry, completer),
                    }
                }
                Request::Replace(replacement, completer) => round.replace(replacement, completer),
                Request::Barrier(barrier) => round.wait(barrier),
                Request::Proof(proof) => round.prove(proof),
            }
        }
        round
    }

    /// Writes a round, and reports the outcomes of its commits. An error ends the term.
    async fn write(&mut self, writing: &mut Writing) -> Result<(), StorageError> {
        loop {
            let limits = self.streams.limits();
            let Some(batch) = writing.round.batch(self.term, self.last + 1, limits) else {
                return Ok(());
            };
            let Batch { messages, streams } = batch;
            match self.settle(BatchState::default(), &messages, writing).await {
                Outcome::Stored => {
                    self.last += messages.len() as u64;
                    self.stored(writing, streams);
                }
                Outcome::Refused(why) => writing.round.refuse(streams, &why),
                Outcome::Partial(count) => {
                    self.keep_complete_groups(writing, streams, count).await?
                }
                Outcome::Behind => self.last += 1,
                Outcome::TooManyMessages(most) => {
                    // Lower than now in any case, so that the loop ends.
                    let most = most.min(messages.len() - 1).max(1);
                    tracing::info!(most, "JetStream limits atomic batches to fewer messages");
                    self.streams.batch_messages.store(most, Ordering::Relaxed);
                }
                Outcome::Lost(why) => return Err(why),
            }
        }
    }

    fn stored(&self, writing: &mut Writing, streams: usize) {
        let droppable = writing.round.stored(streams, &self.streams.index);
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
        // This makes space for the proof. Remaining messages are skipped by readers, and dropped by
        // the next owner.
        if first_incomplete <= self.last
            && !source.drop_messages(self.shard, first_incomplete..=self.last).await
        {
            tracing::debug!(self.shard, "the beginning of a batch is not dropped yet");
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
                    self.last += u64::from(progress.is_replaced);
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
