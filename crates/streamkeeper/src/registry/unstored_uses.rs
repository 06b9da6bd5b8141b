//! The uses of streams with a TTL that the storage has refused.
//!
//! Memory keeps these streams alive, but a restart would forget that. So their records are retried
//! until they are stored. Meanwhile the storage keeps one time for all of them, which needs no
//! space (`Storage::set_unstored_use`).

use std::collections::BTreeMap;
use std::time::Duration;

use futures::StreamExt;
use parking_lot::Mutex;
use streamkeeper_protocol::{StreamName, Timestamp};
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};

use super::Registry;
use crate::stream::{Message, is_passing};

/// Interval between two attempts.
const INTERVAL: Duration = Duration::from_secs(1);
/// Maximum number of streams in one attempt, each of which may need an actor.
const STREAMS_PER_ATTEMPT: usize = 1024;
/// Maximum number of states that are loaded concurrently.
const LOADS_AT_ONCE: usize = 32;

/// The streams whose last use is not stored. Each has at most one entry.
#[derive(Default)]
pub(super) struct UnstoredUses {
    by_name: Mutex<BTreeMap<StreamName, Timestamp>>,
    added: Notify,
    /// `None` while the storage has no time of ours.
    published: tokio::sync::Mutex<Option<Published>>,
}

/// The time that this system has given to the storage.
#[derive(Clone, Copy)]
struct Published {
    time: Option<Timestamp>,
    /// The time that an earlier process has left. It remains, because its streams are unknown.
    inherited: Option<Timestamp>,
}

impl UnstoredUses {
    pub(super) fn add(&self, name: &StreamName, at: Timestamp) {
        let mut by_name = self.by_name.lock();
        let latest = by_name.entry(name.clone()).or_insert(at);
        *latest = at.max(*latest);
        self.added.notify_one();
    }

    /// Removes the streams that are `unwanted`.
    pub(super) fn forget_all(&self, unwanted: &dyn Fn(&StreamName) -> bool) {
        self.by_name.lock().retain(|name, _| !unwanted(name));
    }

    /// Removes a stream, unless it was used again after `at`.
    fn remove(&self, name: &StreamName, at: Timestamp) {
        let mut by_name = self.by_name.lock();
        if by_name.get(name) == Some(&at) {
            by_name.remove(name);
        }
    }

    fn latest(&self) -> Option<Timestamp> {
        self.by_name.lock().values().copied().max()
    }

    fn next_attempt(&self) -> Vec<(StreamName, Timestamp)> {
        let by_name = self.by_name.lock();
        by_name.iter().take(STREAMS_PER_ATTEMPT).map(|(name, at)| (name.clone(), *at)).collect()
    }
}

impl Registry {
    /// Stores the refused uses until the future is dropped.
    pub(super) async fn store_refused_uses(&self) {
        loop {
            if self.publish_unstored_use().await {
                self.unstored_uses.added.notified().await;
                continue;
            }
            sleep(INTERVAL).await;
            if self.runtime.storage.health().writable().is_ok() {
                let attempt = futures::stream::iter(self.unstored_uses.next_attempt())
                    .for_each_concurrent(LOADS_AT_ONCE, |(name, at)| self.retry_use(name, at));
                // A load that hangs must not keep the next time from being published.
                _ = timeout(INTERVAL, attempt).await;
            }
        }
    }

    /// Gives the time of the latest unstored use to the storage, or takes it back. Returns whether
    /// nothing is left to do.
    pub(super) async fn publish_unstored_use(&self) -> bool {
        let storage = &self.runtime.storage;
        let mut published = self.unstored_uses.published.lock().await;
        // The interval covers the uses until the next call.
        let latest = self.unstored_uses.latest().map(|latest| latest.plus(INTERVAL));
        if latest.is_none() && published.is_none() {
            return true;
        }
        let current = published.get_or_insert_with(|| {
            let inherited = storage.unstored_use();
            Published { time: inherited, inherited }
        });
        let time = latest.max(current.inherited);
        if time != current.time {
            if let Err(error) = storage.set_unstored_use(time).await {
                tracing::debug!(%error, "time of unstored uses not saved; retrying");
                return false;
            }
            current.time = time;
        }
        if latest.is_none() {
            *published = None;
        }
        latest.is_none()
    }

    /// Asks a stream to record its last use, or removes it if that is no longer necessary.
    async fn retry_use(&self, name: StreamName, at: Timestamp) {
        match self.runtime.storage.load_without_producers(&name).await {
            Ok(Some(state)) if !state.soft_deleted && state.touched_at < at => {
                self.send(&name, Message::RecordAccess);
            }
            Err(error) if is_passing(&error) => {}
            Ok(_) | Err(_) => self.unstored_uses.remove(&name, at),
        }
    }
}
