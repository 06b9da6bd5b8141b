//! The compaction thread. After an error or a panic, it continues after a delay.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender};
use std::time::Duration;

use parking_lot::Mutex;
use streamkeeper_storage::{SharedRevision, StorageError, StorageProblemKind};

use super::erasing::{self, EraseRequest};
use crate::engine::Engine;

/// Interval between checks for garbage while no segment is sealed.
const GARBAGE_PERIOD: Duration = Duration::from_secs(10);
/// Delay before a failed compaction is retried. Doubles with each failure.
const FIRST_RETRY: Duration = Duration::from_millis(100);
/// Maximum delay between retries.
const LAST_RETRY: Duration = Duration::from_secs(60);
/// Maximum delay between rounds while appends wait for space, which may come free without notice.
const FULL_DISK_PERIOD: Duration = Duration::from_secs(5);

/// A job for the compaction thread.
pub(super) enum Job {
    /// There may be segments to compact.
    Sealed,
    /// Reports when nothing is left to compact or to merge, or after a failure.
    Settle(Sender<()>),
    Erase(EraseRequest),
}

/// The jobs of the thread. Erasures come before other work, because clients wait for them.
struct Jobs<'a> {
    receiver: &'a Receiver<Job>,
    engine: &'a Engine,
    revision: &'a SharedRevision,
    settled: Vec<Sender<()>>,
}

impl Jobs<'_> {
    /// Takes all waiting jobs, and executes the erasures among them.
    fn take(&mut self, first: Option<Job>) {
        let mut erasures = Vec::new();
        for job in first.into_iter().chain(self.receiver.try_iter()) {
            match job {
                Job::Sealed => {}
                Job::Settle(settled) => self.settled.push(settled),
                Job::Erase(request) => erasures.push(request),
            }
        }
        erasing::execute(self.engine, self.revision, erasures);
    }
}

/// The problem that stalls compaction, and its reason. No data is lost, but the journal grows.
pub(super) type CompactionProblem = Arc<Mutex<Option<(StorageProblemKind, String)>>>;

/// Compacts, merges and erases in rounds.
pub(super) struct Compactor {
    engine: Arc<Engine>,
    receiver: Receiver<Job>,
    problem: CompactionProblem,
    revision: Arc<SharedRevision>,
    /// The number of consecutive rounds that have failed.
    failures: u32,
}

impl Compactor {
    pub(super) fn new(
        engine: Arc<Engine>,
        receiver: Receiver<Job>,
        problem: CompactionProblem,
        revision: Arc<SharedRevision>,
    ) -> Self {
        Self { engine, receiver, problem, revision, failures: 0 }
    }

    /// Works until the log is closed.
    pub(super) fn run(mut self) {
        while !self.engine.is_closing() {
            match self.receiver.recv_timeout(self.delay()) {
                _ if self.engine.is_closing() => return,
                Ok(job) => self.round(job),
                Err(RecvTimeoutError::Timeout) => self.round(Job::Sealed),
                Err(RecvTimeoutError::Disconnected) => return,
            }
        }
    }

    /// The time after which the next round begins even without a job.
    pub(super) fn delay(&self) -> Duration {
        let delay = retry_delay(self.failures);
        if self.engine.is_short_of_space() { delay.min(FULL_DISK_PERIOD) } else { delay }
    }

    #[cfg(feature = "simulation")]
    pub(super) fn waiting_job(&self) -> Option<Job> {
        self.receiver.try_recv().ok()
    }

    /// Does a job, together with all others that have arrived while the thread was busy.
    pub(super) fn round(&mut self, first: Job) {
        let engine = &*self.engine;
        let revision = &*self.revision;
        let mut jobs = Jobs { receiver: &self.receiver, engine, revision, settled: Vec::new() };
        jobs.take(Some(first));
        update_metrics(engine);
        let outcome = catch_unwind(AssertUnwindSafe(|| {
            engine.seal_overdue();
            let compacted = compact_all(engine, &mut jobs);
            engine.limit_follower();
            engine.check_for_space();
            compacted
        }));
        if engine.is_closing() {
            return;
        }
        let outcome = outcome.unwrap_or_else(|_| {
            Err(StorageError::Unavailable("compaction has panicked".to_owned()))
        });
        update_metrics(engine);
        self.failures = if outcome.is_ok() { 0 } else { self.failures + 1 };
        *self.problem.lock() = problem_of(&outcome, self.failures, self.delay());
        for settled in jobs.settled {
            let _ = settled.send(());
        }
    }
}

/// Updates the metrics for the backlog of compaction and for the spare file.
#[expect(clippy::cast_precision_loss, reason = "a gauge is a float")]
fn update_metrics(engine: &Engine) {
    metrics::gauge!("streamkeeper_journal_segments_waiting").set(engine.sealed().len() as f64);
    metrics::gauge!("streamkeeper_journal_spare_bytes").set(engine.spare_bytes() as f64);
}

/// Works in rounds: compacts all segments that wait at the beginning of the round, then merges
/// once. So neither task blocks the other, however much is written in the meantime.
fn compact_all(engine: &Engine, jobs: &mut Jobs<'_>) -> Result<(), StorageError> {
    loop {
        jobs.take(None);
        let waiting = engine.sealed().last().copied();
        let waits =
            || engine.sealed().first().copied().is_some_and(|oldest| Some(oldest) <= waiting);
        let mut compacted = false;
        let mut full = None;
        while waits() && full.is_none() {
            match engine.compact_oldest() {
                Ok(true) => compacted = true,
                Ok(false) => break,
                // A merge may free the space that compaction needs.
                Err(error @ StorageError::Full) => full = Some(error),
                Err(error) => return Err(error),
            }
        }
        let next = match full {
            Some(_) => engine.most_reclaimable(),
            None => engine.merge_candidates(),
        };
        let merged = next.map(|covers| engine.merge(&covers));
        let is_stuck = !compacted && matches!(merged, None | Some(Err(StorageError::Full)));
        let merged = if is_stuck { last_resort(engine).or(merged) } else { merged };
        match (merged, full) {
            (None, Some(full)) => return Err(full),
            (None, None) if compacted => {}
            (None, None) => return Ok(()),
            // Reported by the merge. The damaged segment is no longer a candidate; the others are.
            (Some(Err(StorageError::Corrupt(_))), _) => {}
            (Some(merged), _) => merged?,
        }
    }
}

/// The outcome of reclaiming without free space; `None` if there is nothing to do.
fn last_resort(engine: &Engine) -> Option<Result<(), StorageError>> {
    engine.reclaim_without_space().map(|has_freed| has_freed.then_some(())).transpose()
}

/// Logs a failure. Returns a problem if compaction is stalled. A full disk and a damaged journal
/// are not included, because the engine reports each of them as a problem of its own.
fn problem_of(
    outcome: &Result<(), StorageError>,
    failures: u32,
    retry: Duration,
) -> Option<(StorageProblemKind, String)> {
    match outcome {
        Ok(()) => None,
        // A disk can remain full for days.
        Err(StorageError::Full) if !failures.is_power_of_two() => None,
        Err(error @ (StorageError::Full | StorageError::Corrupt(_))) => {
            tracing::warn!(%error, failures, ?retry, "compaction postponed");
            None
        }
        Err(error @ StorageError::NotReady(_)) => {
            tracing::warn!(%error, failures, ?retry, "compaction postponed");
            Some((StorageProblemKind::Stalled, error.to_string()))
        }
        Err(error) => {
            tracing::error!(%error, failures, ?retry, "compaction failed");
            Some((StorageProblemKind::Stalled, error.to_string()))
        }
    }
}

/// Time to wait for a job after a number of consecutive failures.
fn retry_delay(failures: u32) -> Duration {
    match failures.checked_sub(1) {
        None => GARBAGE_PERIOD,
        Some(doublings) => LAST_RETRY.min(FIRST_RETRY * 2u32.pow(doublings.min(16))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_retry_delay_grows_with_failures_and_has_a_limit() {
        let millis: Vec<u128> = (0..5).map(|failures| retry_delay(failures).as_millis()).collect();
        assert_eq!(millis, [10_000, 100, 200, 400, 800]);
        assert_eq!((retry_delay(11), retry_delay(u32::MAX)), (LAST_RETRY, LAST_RETRY));
    }
}
