//! The loop beside the steps: sends manifests, frees the disk, seals the journal, audits the
//! archive, and collects garbage.
//!
//! Deleted data leaves the archive in three stages, each within one period: the journal is sealed
//! and compacted, a manifest names the new files, and the older manifests are deleted after the
//! history.

use std::time::Duration;

use tokio::time::sleep;

use super::audit::Audited;
use super::error::ArchiverError;
use super::machine::ArchivePhase;
use super::writer::{Job, Wait, Writer};

/// The period is this part of the history.
const PERIODS: u32 = 8;
/// Maximum period.
const MAX_PERIOD: Duration = Duration::from_secs(3600);
/// Maximum time until the first collection of garbage, and until a failed one is repeated.
const SOON: Duration = Duration::from_secs(60);

impl Writer {
    /// The time between two seals of the journal, and between two collections of garbage.
    pub(super) fn period(&self) -> Duration {
        MAX_PERIOD.min(self.options.history / PERIODS)
    }

    /// Does each job when it is due. Never returns.
    pub(super) async fn keep_up(&self) {
        let wait = |length| Wait { since: (self.clock)(), length };
        let period = self.period();
        let soon = self.period().min(SOON);
        let mut seal = wait(period);
        let mut garbage = wait(soon);
        let mut audit = wait(soon);
        let mut audited = Audited::new();
        let mut failures = 0;
        loop {
            let is_done = self.report(Job::Manifest, self.manifest().await);
            let is_free = self.report(Job::Offload, self.offload().await);
            failures = if is_done && is_free { 0 } else { failures + 1 };
            let is_following = || self.progress.borrow().machine.phase() == ArchivePhase::Following;
            let is_urgent = self.blocks_manifests() && self.lacks_erasure(&self.progress.borrow());
            if is_following() && (is_urgent || seal.has_ended((self.clock)())) {
                self.seal().await;
                seal = wait(period);
            }
            if is_following() && audit.has_ended((self.clock)()) {
                let next = wait(period);
                let retry = wait(soon);
                let repairs = self.audit(&mut audited).await;
                audit = if matches!(repairs, Ok(false)) { next } else { retry };
                self.report(Job::Audit, repairs.map(drop));
            }
            if is_following() && garbage.has_ended((self.clock)()) {
                let next = wait(period);
                let retry = wait(soon);
                let is_done = self.report(Job::Garbage, self.collect_garbage().await);
                garbage = if is_done { next } else { retry };
            }
            sleep(self.options.interval * 2u32.pow(failures.min(6))).await;
        }
    }

    /// Whether no manifest can list the current segment, because its beginning was sent before the
    /// last claim.
    fn blocks_manifests(&self) -> bool {
        self.progress.borrow().journal.complete_from() > self.log.end().segment
    }

    /// Seals the journal, unless it is empty. The steps of a quiet log would be needed for ever.
    async fn seal(&self) {
        if self.log.has_unsealed_records() || self.blocks_manifests() {
            let storage = self.storage.clone();
            // The log reports its own failures.
            drop(tokio::task::spawn_blocking(move || storage.seal_for_follower()).await);
        }
    }

    /// Records the outcome of a job, and logs the first of consecutive failures. Returns whether it
    /// has succeeded.
    fn report(&self, job: Job, outcome: Result<(), ArchiverError>) -> bool {
        let problem = outcome.err().map(|error| format!("{}: {error}", job.failure()));
        self.progress.send_modify(|progress| match &problem {
            None => drop(progress.stalled.remove(&job)),
            Some(problem) => {
                if progress.stalled.insert(job, problem.clone()).is_none() {
                    tracing::warn!(problem, "a job of the archive has failed; trying again");
                }
            }
        });
        problem.is_none()
    }
}
