//! The forks that are being created, and the search for those that do not exist.

use std::collections::{HashMap, HashSet};

use parking_lot::Mutex;
use streamkeeper_protocol::StreamName;
use streamkeeper_protocol::stream::StreamId;
use streamkeeper_storage::{Range, StorageError};

use super::Registry;
use crate::error::Unavailable;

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

    /// Remembers a deleted source, if its forks can be on other systems.
    pub(super) fn note_deleted_source(&self, name: &StreamName) {
        if self.runtime.fork_sources.is_some() {
            self.forks.deleted_sources.lock().insert(name.clone());
        }
    }

    pub(super) fn deleted_sources(&self) -> Vec<StreamName> {
        self.forks.deleted_sources.lock().iter().cloned().collect()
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
    pub(super) async fn lost_forks(
        &self,
        forks: Vec<StreamId>,
    ) -> Result<Vec<StreamId>, Unavailable> {
        let mut unknown = Vec::new();
        for fork in forks {
            match self.is_unknown(fork).await {
                Ok(true) => unknown.push(fork),
                Err(error) if error.is_retryable() => return Err(error.into()),
                // A damaged fork keeps its source.
                Ok(false) | Err(_) => {}
            }
        }
        match &self.runtime.fork_sources {
            // The fork may be on another system.
            Some(sources) if !unknown.is_empty() => sources.lost(unknown).await,
            _ => Ok(unknown),
        }
    }

    /// Returns the forks that this system certainly neither has nor is creating.
    pub(crate) async fn unknown_forks(&self, forks: Vec<StreamId>) -> Vec<StreamId> {
        let mut unknown = Vec::new();
        for fork in forks {
            if self.is_unknown(fork).await.unwrap_or(false) {
                unknown.push(fork);
            }
        }
        unknown
    }

    async fn is_unknown(&self, fork: StreamId) -> Result<bool, StorageError> {
        // Check `pending` first: a fork that is created in between is then in storage.
        Ok(!self.is_pending(fork) && self.is_absent(None, fork).await?)
    }

    /// Whether storage has no such incarnation, as far as this system can see.
    pub(super) async fn is_absent(
        &self,
        name: Option<&StreamName>,
        fork: StreamId,
    ) -> Result<bool, StorageError> {
        let nothing = Range { name: name.cloned(), id: fork, from: 0, until: 0, max_bytes: 0 };
        match self.runtime.storage.read(nothing).await {
            Ok(_) => Ok(false),
            Err(StorageError::NotFound) => Ok(true),
            // Storage shows only this system's streams. Callers that need the others ask the other
            // systems too.
            Err(StorageError::Fenced) if name.is_none() => Ok(self.runtime.fork_sources.is_some()),
            Err(error) => Err(error),
        }
    }
}
