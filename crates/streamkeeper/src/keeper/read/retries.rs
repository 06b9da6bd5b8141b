//! The retries of readers that outlast failures: listeners, groups and projections.

use std::collections::{BTreeSet, HashMap};
use std::time::Duration;

use streamkeeper_protocol::StreamName;
use streamkeeper_supervisor::Backoff;
use tokio::time::Instant;

use crate::Streamkeeper;
use crate::runtime::timers::sleep;

/// The backoff before an unavailable stream is tried again: 20 ms doubling to 5 s, half of it
/// random.
pub const LISTENER_BACKOFF: Backoff =
    Backoff::doubling(Duration::from_millis(20), Duration::from_secs(5));

impl Streamkeeper {
    /// Returns the delay before retry number `attempt`, counted from zero.
    pub(super) fn retry_delay(&self, backoff: Backoff, attempt: u32) -> Duration {
        self.system.runtime.retry_delay(backoff, attempt)
    }
}

/// The streams whose last attempt has failed, each with a backoff of its own.
#[derive(Debug, Default)]
pub(super) struct Retries {
    failures: HashMap<StreamName, Failure>,
    /// The streams that wait, by the time of their retry.
    waiting: BTreeSet<(Instant, StreamName)>,
}

#[derive(Debug)]
struct Failure {
    /// The number of the latest retry, counted from zero.
    attempt: u32,
    due: Instant,
}

impl Retries {
    /// Schedules the next attempt after a failure.
    pub(super) fn schedule(&mut self, name: &StreamName, keeper: &Streamkeeper) {
        let attempt = self.failures.get(name).map_or(0, |last| last.attempt.saturating_add(1));
        self.forget(name);
        let due = Instant::now() + keeper.retry_delay(LISTENER_BACKOFF, attempt);
        self.failures.insert(name.clone(), Failure { attempt, due });
        self.waiting.insert((due, name.clone()));
    }

    /// Cancels the retry of a stream, and resets its backoff.
    pub(super) fn forget(&mut self, name: &StreamName) {
        if let Some(failure) = self.failures.remove(name) {
            self.waiting.remove(&(failure.due, name.clone()));
        }
    }

    /// Whether a stream has failed since it was last [forgotten](Self::forget).
    pub(super) fn has_failed(&self, name: &StreamName) -> bool {
        self.failures.contains_key(name)
    }

    /// Whether a stream waits for a retry.
    pub(super) fn is_waiting(&self, name: &StreamName) -> bool {
        let failure = self.failures.get(name);
        failure.is_some_and(|failure| self.waiting.contains(&(failure.due, name.clone())))
    }

    /// Whether no stream waits for a retry.
    pub(super) fn is_idle(&self) -> bool {
        self.waiting.is_empty()
    }

    /// Waits until a retry is due, and returns its stream. Cancel safe.
    pub(super) async fn next(&mut self) -> StreamName {
        let Some((due, name)) = self.waiting.first().cloned() else {
            return std::future::pending().await;
        };
        let left = due.saturating_duration_since(Instant::now());
        if !left.is_zero() {
            sleep(left).await;
        }
        self.waiting.pop_first();
        name
    }
}
