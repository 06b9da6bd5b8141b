//! The workers that commit and compact: threads, or one task of a simulation.

use std::sync::{Arc, mpsc};
use std::thread::{self, JoinHandle};

use parking_lot::Mutex;
use streamkeeper_storage::StorageError;

use super::committer::Committer;
use super::compaction::Compactor;
#[cfg(feature = "simulation")]
use super::simulated::Task;
use crate::OpenError;

/// The workers of a log. Clones share them.
#[derive(Clone)]
pub(super) enum Workers {
    Threads(Arc<Mutex<Vec<JoinHandle<()>>>>),
    #[cfg(feature = "simulation")]
    Simulated(Arc<Task>),
}

impl Workers {
    /// Starts the commit thread, its watchdog and the compaction thread.
    pub(super) fn threads(committer: Committer, compactor: Compactor) -> Result<Self, OpenError> {
        let (running, is_running) = mpsc::channel();
        let watchdog = committer.watchdog();
        let watchdog = spawn("log-watchdog", move || watchdog.run(&is_running))?;
        let committer = spawn("log-commit", move || {
            committer.run();
            drop(running);
        })?;
        let compactor = spawn("log-compaction", move || compactor.run())?;
        Ok(Self::Threads(Arc::new(Mutex::new(vec![committer, compactor, watchdog]))))
    }

    /// Announces a new request or job. The threads need no notice, because they wait on their
    /// queues.
    pub(super) fn notify(&self) {
        match self {
            Self::Threads(_) => {}
            #[cfg(feature = "simulation")]
            Self::Simulated(task) => task.notify(),
        }
    }

    /// Whether a worker has ended although the log is open.
    pub(super) fn have_ended(&self) -> bool {
        match self {
            Self::Threads(threads) => threads.lock().iter().any(JoinHandle::is_finished),
            #[cfg(feature = "simulation")]
            Self::Simulated(_) => false,
        }
    }

    /// Waits for the workers of a closed log, and then runs `last`. Blocks on the disk.
    pub(super) fn join(&self, last: impl FnOnce()) {
        match self {
            Self::Threads(threads) => {
                // Locked until the end, so that a second caller waits as well.
                let mut threads = threads.lock();
                for thread in threads.drain(..) {
                    if thread.join().is_err() {
                        tracing::error!("a thread of the log has panicked");
                    }
                }
                last();
            }
            #[cfg(feature = "simulation")]
            Self::Simulated(task) => {
                task.finish();
                last();
            }
        }
    }

    /// Runs work that may block on the disk, without blocking the runtime.
    pub(super) async fn run_blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, StorageError> {
        match self {
            Self::Threads(_) => {
                let done = tokio::task::spawn_blocking(work).await;
                done.map_err(|error| StorageError::Unavailable(error.to_string()))
            }
            #[cfg(feature = "simulation")]
            Self::Simulated(_) => Ok(Task::run_blocking(work).await),
        }
    }
}

/// Starts a thread. Linux shows only the first 15 characters of its name.
fn spawn(name: &str, run: impl FnOnce() + Send + 'static) -> Result<JoinHandle<()>, OpenError> {
    Ok(thread::Builder::new().name(name.to_owned()).spawn(run)?)
}
