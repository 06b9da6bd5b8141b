//! The references that sources hold for their forks, and their release.

use std::collections::{HashMap, HashSet};
use std::time::Duration;

use parking_lot::Mutex;
use streamkeeper_protocol::StreamName;
use streamkeeper_protocol::stream::{StreamId, StreamState};
use streamkeeper_storage::{Range, StorageError};

use super::Registry;
use crate::error::Unavailable;
use crate::stream::{CallError, Message};

/// Number of attempts to release a source. After that, the next start of the source releases it.
const RELEASE_ATTEMPTS: u32 = 5;
const RELEASE_PAUSE: Duration = Duration::from_millis(100);

/// The registry's state of forks.
#[derive(Debug, Default)]
pub(super) struct Forks {
    /// Forks that are not created yet, but for which the source holds a reference.
    pending: Mutex<HashSet<StreamId>>,
    /// The names of forks that wait for the reference of their source, until they are handed over.
    waiting: Mutex<HashMap<StreamId, StreamName>>,
    /// Deleted sources that are kept for forks, some of which are on other systems.
    deleted_sources: Mutex<HashSet<StreamName>>,
}

impl Registry {
    /// Registers a fork that is about to be created.
    pub(crate) fn fork_begins(&self, fork: StreamId) {
        self.forks.pending.lock().insert(fork);
    }

    /// Unregisters a fork that was created, or whose creation has failed.
    pub(crate) fn fork_settled(&self, fork: StreamId) {
        self.forks.pending.lock().remove(&fork);
    }

    /// Registers a fork that is about to wait for the reference of its source.
    pub(crate) fn fork_waits(&self, fork: StreamId, name: &StreamName) {
        self.forks.waiting.lock().insert(fork, name.clone());
    }

    /// Ends the wait of a fork. Returns `false` if its name was handed over meanwhile. The fork
    /// must then not be created, even if the name has returned: another system may have reported
    /// it as absent.
    pub(crate) fn fork_resumes(&self, fork: StreamId) -> bool {
        self.forks.waiting.lock().remove(&fork).is_some()
    }

    /// Abandons the waiting forks that are `wanted`, because other systems take them over.
    pub(super) fn abandon_waiting_forks(&self, wanted: &(dyn Fn(&StreamName) -> bool + Sync)) {
        self.forks.waiting.lock().retain(|_, name| !wanted(name));
    }

    fn is_pending(&self, fork: StreamId) -> bool {
        self.forks.pending.lock().contains(&fork)
    }

    /// Releases the source of a fork that has ended or was not created.
    pub(crate) fn release_source(&self, source: StreamName, fork: StreamId) {
        let Some(registry) = self.myself.upgrade() else { return };
        self.runtime.tasks.spawn("fork_release", async move {
            for attempt in 1..=RELEASE_ATTEMPTS {
                let released = match &registry.runtime.fork_sources {
                    Some(sources) => sources.release(&source, fork).await,
                    None => registry.try_release(&source, fork).await,
                };
                match released {
                    Ok(()) => return,
                    Err(error) => {
                        tracing::warn!(%source, %fork, attempt, %error, "fork not released");
                    }
                }
                tokio::time::sleep(RELEASE_PAUSE * attempt).await;
            }
        });
    }

    /// Releases forks that a source refers to and that do not exist: a crash has interrupted their
    /// creation, or the release after their end.
    pub(super) fn release_lost_forks(&self, source: &StreamName, state: &StreamState) {
        if state.forks.is_empty() {
            return;
        }
        if state.soft_deleted && self.runtime.fork_sources.is_some() {
            self.forks.deleted_sources.lock().insert(source.clone());
        }
        let Some(registry) = self.myself.upgrade() else { return };
        let source = source.clone();
        let forks = state.forks.keys().copied().collect();
        let release = async move { registry.release_lost(&source, forks).await };
        self.runtime.tasks.spawn("fork_release", release);
    }

    async fn release_lost(&self, source: &StreamName, forks: Vec<StreamId>) {
        for fork in self.lost_forks(source, forks).await {
            tracing::info!(%source, %fork, "releasing a fork that does not exist");
            if let Err(error) = self.try_release(source, fork).await {
                tracing::warn!(%source, %fork, %error, "fork not released");
            }
        }
    }

    /// Checks the deleted sources that are kept for forks. Another system has crashed and may have
    /// ended forks without releasing them.
    pub(crate) async fn check_deleted_sources(&self) {
        let sources: Vec<StreamName> = self.forks.deleted_sources.lock().iter().cloned().collect();
        for source in sources {
            match self.runtime.storage.load_without_producers(&source).await {
                Ok(Some(state)) if state.soft_deleted => {
                    self.release_lost(&source, state.forks.into_keys().collect()).await;
                }
                Ok(_) => {}
                Err(error) => {
                    tracing::debug!(%source, %error, "cannot check the forks of a deleted source")
                }
            }
        }
    }

    /// Forgets a source that has ended.
    pub(super) fn forget_deleted_source(&self, name: &StreamName) {
        if self.runtime.fork_sources.is_some() {
            self.forks.deleted_sources.lock().remove(name);
        }
    }

    /// Forgets the sources that are `wanted`, because other systems take them over.
    pub(super) fn forget_deleted_sources(&self, wanted: &(dyn Fn(&StreamName) -> bool + Sync)) {
        self.forks.deleted_sources.lock().retain(|name| !wanted(name));
    }

    /// Returns the forks that neither exist nor are being created, on any system.
    async fn lost_forks(&self, source: &StreamName, forks: Vec<StreamId>) -> Vec<StreamId> {
        let unknown = self.unknown_forks(forks).await;
        let Some(sources) = self.runtime.fork_sources.as_ref().filter(|_| !unknown.is_empty())
        else {
            return unknown;
        };
        // The fork may be on another system.
        let lost = sources.lost(unknown).await;
        lost.unwrap_or_else(|error| {
            tracing::warn!(%source, %error, "cannot check the forks of a source");
            Vec::new()
        })
    }

    /// Returns the forks that this system neither has nor is creating.
    pub(crate) async fn unknown_forks(&self, forks: Vec<StreamId>) -> Vec<StreamId> {
        let mut unknown = Vec::new();
        for fork in forks {
            // Check `pending` first: a fork that is created in between is then in storage.
            if !self.is_pending(fork) && self.is_absent(None, fork).await {
                unknown.push(fork);
            }
        }
        unknown
    }

    /// Whether the failed creation of a fork left no stream behind. Waits for pending commits under
    /// that name.
    pub(crate) async fn has_left_nothing(&self, name: &StreamName, fork: StreamId) -> bool {
        self.runtime.storage.load_without_producers(name).await.is_ok()
            && self.is_absent(Some(name), fork).await
    }

    /// Whether storage has no such incarnation, as far as this system can see.
    async fn is_absent(&self, name: Option<&StreamName>, fork: StreamId) -> bool {
        let nothing = Range { name: name.cloned(), id: fork, from: 0, until: 0, max_bytes: 0 };
        match self.runtime.storage.read(nothing).await {
            Err(StorageError::NotFound) => true,
            // Storage shows only this system's streams. Callers that need the others ask the other
            // systems too.
            Err(StorageError::Fenced) => name.is_none() && self.runtime.fork_sources.is_some(),
            _ => false,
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
}
