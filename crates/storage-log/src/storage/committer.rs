//! The work of the commit thread.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::mpsc::Sender;

use metrics::Histogram;
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::Request;
use super::compaction::Job;
use super::in_flight::{CounterId, InFlight};
use super::queue::QueueReceiver;
use super::spacing::{Pause, Spacing, Synced};
use super::stall::Watchdog;
use crate::engine::{Engine, Submission};

/// Maximum number of commits per sync.
const MAX_BATCH: usize = 8192;
/// Number of message bytes after which a batch is written.
const MAX_BATCH_BYTES: u64 = 32 << 20;

/// Writes the queued commits in batches.
pub(super) struct Committer {
    engine: Arc<Engine>,
    queue: QueueReceiver,
    in_flight: Arc<InFlight>,
    jobs: Sender<Job>,
    watchdog: Arc<Watchdog>,
    batch: Batch,
    seconds: Histogram,
    records: Histogram,
}

impl Committer {
    pub(super) fn new(
        engine: Arc<Engine>,
        queue: QueueReceiver,
        in_flight: Arc<InFlight>,
        jobs: Sender<Job>,
    ) -> Self {
        let seconds = metrics::histogram!("streamkeeper_commit_duration_seconds");
        let records = metrics::histogram!("streamkeeper_commit_records");
        let watchdog = Arc::new(Watchdog::new(engine.dir.clone()));
        Self { engine, queue, in_flight, jobs, watchdog, batch: Batch::default(), seconds, records }
    }

    pub(super) fn watchdog(&self) -> Arc<Watchdog> {
        self.watchdog.clone()
    }

    /// Writes commits until the queue is closed and empty.
    pub(super) fn run(mut self) {
        let mut requests = VecDeque::new();
        let mut spacing = Spacing::default();
        while self.queue.take(&mut requests) {
            self.watchdog.begin_writing();
            let synced = self.write(&mut requests);
            self.watchdog.end_writing();
            let Some(synced) = synced else { continue };
            match spacing.pause(synced) {
                Some(Pause::ForWriters(time)) => self.queue.collect_writers(time),
                Some(Pause::Fixed(time)) => spacing.paused(self.queue.collect_for(time)),
                None => {}
            }
        }
        self.engine.trim();
    }

    /// Writes the commits that are queued now.
    #[cfg(feature = "simulation")]
    pub(super) fn write_queued(&mut self) {
        self.write(&mut self.queue.take_now());
    }

    /// Writes all requests. Returns the last batch that was synced.
    fn write(&mut self, requests: &mut VecDeque<Request>) -> Option<Synced> {
        let batch = &mut self.batch;
        let mut synced = None;
        while !requests.is_empty() {
            let bytes = batch.fill(requests);
            let begun = Instant::now();
            let count = batch.submissions.len();
            // After the first outcome, the queue could already contain a writer that has returned.
            let on_synced = || {
                let (waiting, returned_in) = self.queue.expect_writers(count);
                let spent = begun.elapsed();
                synced = Some(Synced { commits: count, bytes, spent, waiting, returned_in });
            };
            if self.engine.commit(&mut batch.submissions, on_synced) {
                let _ = self.jobs.send(Job::Sealed);
            }
            if count > 0 {
                self.seconds.record(begun.elapsed());
                self.records.record(count as f64);
            }
            batch.counters.drain(..).for_each(|counter| self.in_flight.remove(counter));
            for barrier in batch.barriers.drain(..) {
                // The receiver may have stopped waiting.
                let _ = barrier.send(());
            }
            self.engine.throttle(bytes);
        }
        synced
    }
}

/// The commits for one sync, and the barriers to notify afterwards.
#[derive(Default)]
struct Batch {
    submissions: Vec<Submission>,
    counters: Vec<CounterId>,
    barriers: Vec<oneshot::Sender<()>>,
}

impl Batch {
    /// Moves requests into the batch until it is full. Returns the size of their messages in bytes.
    fn fill(&mut self, requests: &mut VecDeque<Request>) -> u64 {
        let mut bytes = 0;
        while self.submissions.len() < MAX_BATCH && bytes < MAX_BATCH_BYTES {
            match requests.pop_front() {
                Some(Request::Commit(submission, counter)) => {
                    bytes += submission.entry.record.batch().map_or(0, |batch| batch.size());
                    self.submissions.push(submission);
                    self.counters.push(counter);
                }
                Some(Request::Barrier(barrier)) => self.barriers.push(barrier),
                None => break,
            }
        }
        bytes
    }
}
