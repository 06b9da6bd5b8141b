//! Background scan after each start of the stream supervisor. Finds the streams that can expire or
//! have a retention policy, none of which has an actor yet.

use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use streamkeeper_protocol::StreamName;
use streamkeeper_storage::StorageError;

use super::Registry;

/// Page size when listing stream names.
const PAGE: usize = 65_536;
/// Maximum number of states that are loaded concurrently.
const LOADS_AT_ONCE: usize = 32;
/// Delay after a storage failure.
const PAUSE: Duration = Duration::from_secs(1);

impl Registry {
    /// The process that scans once. It stays, so that it is restarted with the stream supervisor.
    pub(crate) async fn run_startup_scan(self: Arc<Self>) {
        self.scan(&|_| true).await;
        std::future::pending().await
    }

    /// Scans the streams that are `wanted`.
    pub(super) async fn scan(self: &Arc<Self>, wanted: &(dyn Fn(&StreamName) -> bool + Sync)) {
        let mut after: Option<StreamName> = None;
        while !self.runtime.ending.has_begun() {
            let names = match self.runtime.storage.scheduled(after.as_ref(), PAGE).await {
                Ok(names) => names,
                Err(error) => {
                    tracing::warn!(%error, "startup scan: listing streams failed; retrying");
                    self.note_outage_of_unknown_streams();
                    tokio::time::sleep(PAUSE).await;
                    continue;
                }
            };
            let Some(last) = names.last().cloned() else { return };
            futures::stream::iter(names.into_iter().filter(|name| wanted(name)))
                .for_each_concurrent(LOADS_AT_ONCE, |name| self.scan_supervised(name))
                .await;
            after = Some(last);
        }
    }

    /// Scans one stream in its own task, so that a panic does not stop the scan of the others.
    async fn scan_supervised(self: &Arc<Self>, name: StreamName) {
        let registry = self.clone();
        let scanned = name.clone();
        let scan = async move { registry.scan_one(&scanned).await };
        if let Err(reason) = self.runtime.tasks.run("startup_scan", scan).await
            && !self.runtime.ending.has_begun()
        {
            tracing::error!(stream = %name, %reason, "startup scan: stream skipped");
        }
    }

    /// Scans one stream whose actor was removed.
    pub(super) fn rescan(&self, name: StreamName) {
        // After a shutdown, the next start scans all streams.
        if self.runtime.ending.has_begun() {
            return;
        }
        let Some(registry) = self.myself.upgrade() else { return };
        let scan = async move { registry.scan_one(&name).await };
        self.runtime.tasks.spawn("startup_scan", scan);
    }

    async fn scan_one(&self, name: &StreamName) {
        loop {
            match self.runtime.storage.load_without_producers(name).await {
                Ok(Some(state)) => return self.restore(name, &state),
                // The stream was deleted, or another system owns it now.
                Ok(None) | Err(StorageError::Fenced) => return,
                // A retry would not help: the stored data is corrupt.
                Err(error @ StorageError::Corrupt(_)) => {
                    return tracing::warn!(stream = %name, %error, "startup scan: stream skipped");
                }
                Err(error) => {
                    tracing::warn!(stream = %name, %error, "startup scan: not loaded; retrying");
                    self.note_outage_of_unknown_streams();
                    tokio::time::sleep(PAUSE).await;
                }
            }
        }
    }
}
