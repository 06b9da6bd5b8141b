//! The writer's work on a checkpoint between rounds.

use std::sync::Arc;

use bytes::Bytes;
use tokio::time::Instant;

use crate::format::limits::SMALL_BYTES;
use crate::format::places::Stretch;
use crate::streams::index::Incarnation;
use crate::streams::stalls::Job;
use crate::write::batch::{checkpoint_message, journal_message};
use crate::write::checkpoints::{Completed, Step, StepContext};
use crate::write::shard::{Failure, Writer, Writing};

/// Maximum number of index pages that are written between two rounds.
const STEP_PAGES: usize = 64;

impl Writer {
    /// Does the next step of a checkpoint.
    pub(super) async fn checkpoint(&mut self) -> Result<(), Failure> {
        let limits = self.streams.limits();
        let streams = &self.streams;
        let shard = self.shard;
        let step = self.checkpoints.next_step(StepContext {
            now: Instant::now(),
            max_pages: if streams.sweeper.purges(shard) {
                0
            } else {
                STEP_PAGES.min(limits.messages)
            },
            max_bytes: limits.message_bytes.min(SMALL_BYTES as usize),
            pending: || (streams.trimmer.keys(shard), streams.sweeper.garbage(shard)),
        });
        let mut writing = Writing::without_commits(limits);
        let outcome = match step {
            Step::Wait => Ok(()),
            Step::Begin => self.begin_checkpoint(&mut writing).await,
            Step::Fold(stretches) => self.fold(stretches, &mut writing).await,
            Step::Write { body, previous, is_last } => {
                self.write_part(body, previous, is_last, &mut writing).await
            }
        };
        self.finish(writing, &outcome);
        if let Err(Failure::Refused(why)) = &outcome {
            self.streams.stalls.failed(shard, Job::Checkpoint, why, Instant::now());
            self.streams.sweeper.discard(shard, self.checkpoints.abandon(Instant::now()));
        }
        outcome
    }

    /// Begins a checkpoint, and writes an empty journal message with the journal's floor. A new
    /// owner reads only the messages from here on, and must find the floor among them.
    async fn begin_checkpoint(&mut self, writing: &mut Writing) -> Result<(), Failure> {
        let begin = self.last + 1;
        if self.journal.last() > 0 {
            let message = |writer: &Self, sequence| {
                let floor = writer.journal.floor(sequence);
                vec![journal_message(writer.term, writer.journal.last(), floor, Bytes::new())]
            };
            let sequence = self.write_own(message, writing).await?;
            self.journal.add_empty(sequence);
            self.streams.trimmer.add(self.shard);
        }
        self.checkpoints.begin(begin);
        Ok(())
    }

    async fn fold(
        &mut self,
        stretches: Vec<(Arc<Incarnation>, Stretch)>,
        writing: &mut Writing,
    ) -> Result<(), Failure> {
        if stretches.is_empty() {
            tokio::task::yield_now().await;
            return Ok(());
        }
        let page = |(_, stretch): &(_, Stretch)| {
            let name = self.checkpoints.label_name();
            checkpoint_message(name, self.term, 0, self.checkpoints.last(), stretch.encode().into())
        };
        let pages: Vec<_> = stretches.iter().map(page).collect();
        let first = self.write_own(|_, _| pages.clone(), writing).await?;
        for (stored_at, (incarnation, stretch)) in (first..).zip(stretches) {
            self.checkpoints.page_written(&incarnation, &stretch, stored_at);
        }
        Ok(())
    }

    async fn write_part(
        &mut self,
        body: Bytes,
        previous: u64,
        is_last: bool,
        writing: &mut Writing,
    ) -> Result<(), Failure> {
        let message = |writer: &Self, sequence| {
            let complete = if is_last { sequence } else { writer.checkpoints.last() };
            let name = writer.checkpoints.label_name();
            vec![checkpoint_message(name, writer.term, previous, complete, body.clone())]
        };
        let sequence = self.write_own(message, writing).await?;
        if let Some(completed) = self.checkpoints.written(sequence, Instant::now()) {
            self.streams.stalls.succeeded(self.shard, Job::Checkpoint);
            self.free(completed);
        }
        Ok(())
    }

    /// Queues the messages for removal that a completed checkpoint has made unnecessary.
    fn free(&self, Completed { first, garbage, paged }: Completed) {
        let sweeper = &self.streams.sweeper;
        if paged.is_empty() {
            sweeper.raise_checkpoint_floor(self.shard, first);
        } else if sweeper.purges(self.shard) {
            paged.into_iter().for_each(|incarnation| sweeper.add(incarnation));
        }
        sweeper.discard(self.shard, garbage);
    }
}
