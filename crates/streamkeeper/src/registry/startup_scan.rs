//! Background scan for the stored streams that time can change: those that can expire, or have a
//! retention policy or a rule. It runs after each start of the stream supervisor, when no stream
//! has an actor yet, and after each change of the rules.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::StreamExt;
use streamkeeper_protocol::StreamName;
use streamkeeper_protocol::stream::StreamState;
use streamkeeper_storage::{NamePages, StorageError};

use super::Registry;
use crate::error::Unavailable;
use crate::runtime::timers::timeout;

/// Page size when listing stream names.
const PAGE: usize = 65_536;
/// Maximum number of states that are loaded concurrently.
const LOADS_AT_ONCE: usize = 32;
/// Delay after a storage failure.
const PAUSE: Duration = Duration::from_secs(1);

/// Selects the streams of a scan.
type Wanted<'a> = &'a (dyn Fn(&StreamName) -> bool + Sync);

/// Registers a stream that a scan has found.
type Register = fn(&Registry, &StreamName, &StreamState);

impl Registry {
    /// Runs the scans. Never returns, so that a restart of the stream supervisor restarts it too.
    pub(crate) async fn run_startup_scan(self: Arc<Self>) {
        let rules = &self.runtime.rules;
        let mut version = rules.version();
        self.scan(&|_| true).await;
        loop {
            self.scanned_rules.send_replace(version);
            rules.changed_since(version).await;
            version = rules.version();
            // The old rules may have replaced these streams' own policies. Deadlines are kept
            // under any rule.
            let scheduled = NamePages::scheduled(&*self.runtime.storage);
            self.scan_names(scheduled, &|_| true, Self::schedule_retention).await;
            self.scan_rules(&|_| true).await;
        }
    }

    /// Waits until the streams of the present rules have been found, for at most `start_timeout`.
    pub(crate) async fn wait_for_rule_scan(&self) -> Result<(), Unavailable> {
        let runtime = &self.runtime;
        let version = runtime.rules.version();
        let mut scanned = self.scanned_rules.subscribe();
        let scan = async { scanned.wait_for(|scanned| *scanned >= version).await.is_ok() };
        tokio::select! {
            biased;
            outcome = timeout(runtime.config.start_timeout, scan) => outcome.map(drop).map_err(|_| {
                let why = "the search for the streams of the retention rules is still running";
                StorageError::NotReady(why.to_owned()).into()
            }),
            () = runtime.ending.begun() => Err(runtime.refusal()),
        }
    }

    /// Scans the streams that are `wanted`.
    pub(super) async fn scan(self: &Arc<Self>, wanted: Wanted<'_>) {
        let scheduled = NamePages::scheduled(&*self.runtime.storage);
        self.scan_names(scheduled, wanted, Self::restore).await;
        self.scan_rules(wanted).await;
        if self.has_older_streams.swap(false, Ordering::Relaxed) {
            self.missed_check.notify_one();
        }
    }

    /// Scans the `wanted` streams whose rule can remove data.
    async fn scan_rules(self: &Arc<Self>, wanted: Wanted<'_>) {
        let rules = self.runtime.rules.get();
        let limiting: Vec<_> = rules.iter().filter(|rule| rule.has_limits()).collect();
        for rule in limiting {
            let has_rule = |name: &StreamName| rules.of(name) == Some(rule) && wanted(name);
            let below = NamePages::below(&*self.runtime.storage, rule.prefix(), None);
            self.scan_names(below, &has_rule, Self::schedule_retention).await;
        }
    }

    fn schedule_retention(&self, name: &StreamName, state: &StreamState) {
        self.hooks.found(name, state);
    }

    async fn scan_names(
        self: &Arc<Self>,
        mut pages: NamePages<'_>,
        wanted: Wanted<'_>,
        register: Register,
    ) {
        while !self.runtime.ending.has_begun() {
            let page = match pages.next(PAGE).await {
                Ok(Some(page)) => page,
                Ok(None) => return,
                Err(error) => {
                    tracing::warn!(%error, "startup scan: listing streams failed; retrying");
                    self.note_outage_of_unknown_streams();
                    tokio::time::sleep(PAUSE).await;
                    continue;
                }
            };
            futures::stream::iter(page.into_iter().filter(|name| wanted(name)))
                .for_each_concurrent(LOADS_AT_ONCE, |name| self.scan_supervised(name, register))
                .await;
        }
    }

    /// Scans one stream in its own task, so that a panic does not stop the scan of the others.
    async fn scan_supervised(self: &Arc<Self>, name: StreamName, register: Register) {
        let registry = self.clone();
        let scanned = name.clone();
        let scan = async move { registry.scan_one(&scanned, register).await };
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
        let scan = async move { registry.scan_one(&name, Self::restore).await };
        self.runtime.tasks.spawn("startup_scan", scan);
    }

    async fn scan_one(&self, name: &StreamName, register: Register) {
        loop {
            match self.runtime.storage.load_without_producers(name).await {
                Ok(Some(state)) => {
                    self.has_older_streams
                        .fetch_or(state.appended_at < self.created, Ordering::Relaxed);
                    return register(self, name, &state);
                }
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
