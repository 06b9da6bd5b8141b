//! The log without threads, for a simulation of the whole server. One task commits and compacts in
//! tokio's time, so a seed determines the order of all calls to the disk.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, timeout_at};

use super::LogStorage;
use super::committer::Committer;
use super::compaction::{Compactor, Job};
use super::workers::Workers;
use crate::OpenError;
use crate::engine::{Engine, LogOptions};
use crate::env::Env;

/// The time that a sync or a read from the simulated disk takes.
const DISK_TIME: Duration = Duration::from_millis(1);

/// The replacement for both threads.
pub(super) struct Task {
    has_work: Notify,
    /// `None` once the log is closed.
    workers: Mutex<Option<(Committer, Compactor)>>,
}

impl LogStorage {
    /// Opens a log on a simulated disk. The log runs on the current tokio runtime, and starts no
    /// thread. Do not call [`settle`](Self::settle), which would block it.
    #[doc(hidden)]
    pub fn simulate(disk: impl Env, dir: &Path, options: LogOptions) -> Result<Self, OpenError> {
        let (engine, _) = Engine::open(Arc::new(disk), dir, options)?;
        Self::start_with(Arc::new(engine), |committer, compactor| {
            let workers = Mutex::new(Some((committer, compactor)));
            let task = Arc::new(Task { has_work: Notify::new(), workers });
            tokio::spawn(task.clone().run());
            Ok(Workers::Simulated(task))
        })
    }
}

impl Task {
    pub(super) fn notify(&self) {
        self.has_work.notify_one();
    }

    /// Writes the last commits of a closed log, and ends the task.
    pub(super) fn finish(&self) {
        if let Some((committer, _)) = self.workers.lock().take() {
            committer.run();
        }
        self.notify();
    }

    /// Lets other tasks run before and after the work, as they would beside a thread.
    pub(super) async fn run_blocking<T>(work: impl FnOnce() -> T) -> T {
        sleep(DISK_TIME).await;
        let done = work();
        sleep(DISK_TIME).await;
        done
    }

    async fn run(self: Arc<Self>) {
        let mut next_round = Instant::now();
        loop {
            let is_due = timeout_at(next_round, self.has_work.notified()).await.is_err();
            sleep(DISK_TIME).await;
            let mut workers = self.workers.lock();
            let Some((committer, compactor)) = workers.as_mut() else { return };
            committer.write_queued();
            if let Some(job) = compactor.waiting_job().or(is_due.then_some(Job::Sealed)) {
                compactor.round(job);
                next_round = Instant::now() + compactor.delay();
            }
        }
    }
}
