//! Releases the references that sources hold for forks that have ended, or were never created.
//!
//! Each step is retried for as long as the system runs, because a reference keeps a deleted source
//! on the disk. The startup scan of the next run finds whatever was left over.

use std::collections::HashSet;
use std::mem::DropGuard;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use streamkeeper_protocol::StreamName;
use streamkeeper_protocol::stream::{StreamId, StreamState};
use streamkeeper_storage::StorageError;
use streamkeeper_supervisor::Backoff;
use tokio::time::sleep;

use super::Registry;
use crate::error::Unavailable;
use crate::stream::{CallError, Message};

const BACKOFF: Backoff = Backoff::doubling(Duration::from_millis(100), Duration::from_secs(30));

/// A step towards the release of a source.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
enum Step {
    /// Searches for the forks of a source that do not exist.
    Search {
        source: StreamName,
    },
    /// Finds out whether a fork exists, after a write without a known outcome.
    Resolve {
        source: StreamName,
        fork: StreamId,
        name: StreamName,
    },
    Release {
        source: StreamName,
        fork: StreamId,
    },
}

/// The steps that are being retried. Each has one task, however often it is requested.
#[derive(Debug, Default)]
pub(super) struct Retries(Mutex<HashSet<Step>>);

impl Retries {
    /// Returns `None` if another task retries the step. Otherwise the step is entered until the
    /// guard is dropped, also if its task is killed.
    fn begin<'a>(&'a self, step: &'a Step) -> Option<impl Drop + 'a> {
        let is_new = self.0.lock().insert(step.clone());
        is_new.then(|| DropGuard::new(step, |step| _ = self.0.lock().remove(step)))
    }
}

impl Registry {
    /// Releases the source of a fork that has ended or was not created.
    pub(crate) fn release_source(&self, source: StreamName, fork: StreamId) {
        self.spawn_step(Step::Release { source, fork });
    }

    /// Releases the source unless the fork exists. For a creation or an end of the fork whose
    /// outcome is unknown.
    pub(crate) fn resolve_fork(&self, name: StreamName, source: StreamName, fork: StreamId) {
        self.spawn_step(Step::Resolve { source, fork, name });
    }

    /// Releases forks that a source refers to and that do not exist: a crash has interrupted their
    /// creation, or the release after their end.
    pub(super) fn release_lost_forks(&self, source: &StreamName, state: &StreamState) {
        if state.forks.is_empty() {
            return;
        }
        if state.soft_deleted {
            self.note_deleted_source(source);
        }
        let Some(registry) = self.myself.upgrade() else { return };
        let source = source.clone();
        let forks = state.forks.keys().copied().collect();
        self.runtime.tasks.spawn("fork_release", async move {
            if let Err(error) = registry.release_lost(&source, forks).await {
                registry.retry(Step::Search { source }, error).await;
            }
        });
    }

    /// Checks the deleted sources that are kept for forks. Another system may have ended forks
    /// without releasing them.
    pub(crate) async fn check_deleted_sources(&self) {
        for source in self.deleted_sources() {
            if self.search(&source).await.is_err() {
                self.spawn_step(Step::Search { source });
            }
        }
    }

    /// Releases a fork on behalf of a source of this system.
    pub(crate) async fn try_release(
        &self,
        source: &StreamName,
        fork: StreamId,
    ) -> Result<(), Unavailable> {
        match self.call(source, |reply| Message::Release { fork, reply }).await {
            // A source that no longer exists holds no reference.
            Ok(()) | Err(CallError::NotFound) => Ok(()),
            Err(CallError::Unavailable(why)) => Err(why),
        }
    }

    fn spawn_step(&self, step: Step) {
        let Some(registry) = self.myself.upgrade() else { return };
        self.runtime.tasks.spawn("fork_release", async move {
            if let Err(error) = registry.attempt(&step).await {
                registry.retry(step, error).await;
            }
        });
    }

    /// Repeats a step that has failed with `error`, until it succeeds or never can.
    async fn retry(self: Arc<Self>, step: Step, mut error: Unavailable) {
        let Some(_retry) = self.release_retries.begin(&step) else { return };
        for attempt in 0..u32::MAX {
            tracing::warn!(?step, %error, "fork not released");
            if !error.is_retryable() && !matches!(error, Unavailable::Quarantined { .. }) {
                return;
            }
            tokio::select! {
                biased;
                () = self.runtime.ending.begun() => return,
                () = sleep(self.runtime.retry_delay(BACKOFF, attempt)) => {}
            }
            match self.attempt(&step).await {
                Ok(()) => return,
                Err(next) => error = next,
            }
        }
    }

    async fn attempt(&self, step: &Step) -> Result<(), Unavailable> {
        match step {
            Step::Search { source } => self.search(source).await,
            Step::Resolve { source, fork, name } => match self.resolve(name, source, *fork).await {
                Err(Unavailable::Storage(StorageError::Fenced))
                    if self.runtime.fork_sources.is_some() =>
                {
                    self.leave_to_next_owner(name, *fork).await
                }
                outcome => outcome,
            },
            Step::Release { source, fork } => match &self.runtime.fork_sources {
                Some(sources) => sources.release(source, *fork).await,
                None => self.try_release(source, *fork).await,
            },
        }
    }

    async fn search(&self, source: &StreamName) -> Result<(), Unavailable> {
        let state = self.runtime.storage.load_without_producers(source).await?;
        let Some(state) = state else { return Ok(()) };
        self.release_lost(source, state.forks.into_keys().collect()).await
    }

    async fn release_lost(
        &self,
        source: &StreamName,
        forks: Vec<StreamId>,
    ) -> Result<(), Unavailable> {
        for fork in self.lost_forks(forks).await? {
            tracing::info!(%source, %fork, "releasing a fork that does not exist");
            self.try_release(source, fork).await?;
        }
        Ok(())
    }

    async fn resolve(
        &self,
        name: &StreamName,
        source: &StreamName,
        fork: StreamId,
    ) -> Result<(), Unavailable> {
        // A load waits for the pending commits under that name.
        self.runtime.storage.load_without_producers(name).await?;
        let is_absent = self.is_absent(Some(name), fork).await?;
        self.fork_settled(fork);
        if is_absent {
            self.release_source(source.clone(), fork);
        }
        Ok(())
    }

    /// Stops reporting a fork as being created, because its name has moved to another system. The
    /// next check of the source then learns from that system whether the fork exists.
    async fn leave_to_next_owner(
        &self,
        name: &StreamName,
        fork: StreamId,
    ) -> Result<(), Unavailable> {
        // During a handover, the storage refuses loads but may still complete the fork's commit.
        if !matches!(self.is_absent(Some(name), fork).await, Err(StorageError::Fenced)) {
            return Err(Unavailable::Restarting);
        }
        self.fork_settled(fork);
        Ok(())
    }
}
