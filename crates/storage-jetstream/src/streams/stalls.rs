//! The background jobs that keep failing, so that the log and the storage's health report them.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// Time for which a job may fail unreported. An election in JetStream is shorter.
const PATIENCE: Duration = Duration::from_secs(10);

/// A background job of a shard.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Job {
    Sweep,
    Trim,
    Compaction,
    Checkpoint,
    Renewal,
}

impl Job {
    fn action(self) -> &'static str {
        match self {
            Self::Sweep => "free the space of deleted messages",
            Self::Trim => "purge its journal",
            Self::Compaction => "compact its journal",
            Self::Checkpoint => "store a checkpoint",
            Self::Renewal => "renew its oldest message",
        }
    }
}

/// The failing jobs of each shard that this node owns.
#[derive(Debug, Default)]
pub(crate) struct Stalls(Mutex<BTreeMap<u32, BTreeMap<Job, Stall>>>);

#[derive(Debug)]
struct Stall {
    since: Instant,
    /// The description of the problem, once it is reported.
    problem: Option<String>,
}

impl Stalls {
    pub(crate) fn take_over(&self, shard: u32) {
        self.0.lock().insert(shard, BTreeMap::new());
    }

    pub(crate) fn forget(&self, shard: u32) {
        self.0.lock().remove(&shard);
    }

    /// Records a failed attempt. Its reason must name no stream, because health checks are public.
    pub(crate) fn failed(&self, shard: u32, job: Job, reason: &dyn Display, now: Instant) {
        let mut shards = self.0.lock();
        let Some(jobs) = shards.get_mut(&shard) else { return };
        let stall = jobs.entry(job).or_insert(Stall { since: now, problem: None });
        if now < stall.since + PATIENCE {
            return;
        }
        let problem = format!("shard {shard} cannot {}: {reason}", job.action());
        if stall.problem.is_none() {
            tracing::warn!(shard, "{problem}");
        }
        stall.problem = Some(problem);
    }

    pub(crate) fn succeeded(&self, shard: u32, job: Job) {
        let stall = self.0.lock().get_mut(&shard).and_then(|jobs| jobs.remove(&job));
        if stall.is_some_and(|stall| stall.problem.is_some()) {
            tracing::info!(shard, "shard {shard} can {} again", job.action());
        }
    }

    /// A sentence for each job that keeps failing.
    pub(crate) fn problems(&self) -> Vec<String> {
        let shards = self.0.lock();
        shards.values().flat_map(BTreeMap::values).filter_map(|it| it.problem.clone()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_job_is_reported_while_it_keeps_failing_on_an_owned_shard() {
        let stalls = Stalls::default();
        let begun = Instant::now();
        let fail = |turn: u32| {
            stalls.failed(7, Job::Checkpoint, &"full", begun + turn * PATIENCE);
            stalls.problems()
        };
        stalls.take_over(7);
        assert!(fail(0).is_empty());
        stalls.succeeded(7, Job::Sweep);
        assert_eq!(fail(1), ["shard 7 cannot store a checkpoint: full"]);
        stalls.succeeded(7, Job::Checkpoint);
        assert!(fail(2).is_empty());
        stalls.forget(7);
        assert!(fail(3).is_empty() && fail(4).is_empty());
    }
}
