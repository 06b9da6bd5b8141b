//! Lifecycle events of children, for observers and for `tracing`.

use std::fmt::Display;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Duration;

use crate::{ChildRef, ChildStartError, ExitReason};

/// A lifecycle event of a child.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub enum ChildEvent<K> {
    /// The child was started, for the first time or again. The observer sees this event before
    /// `start_child` returns.
    Started {
        /// The child.
        key: K,
        /// Grows with each start within one supervisor: a newer incarnation has a higher number.
        generation: u64,
        /// The new incarnation.
        child: ChildRef,
    },
    /// A start, the first or a later one, failed.
    StartFailed {
        /// The child.
        key: K,
        /// The cause.
        error: ChildStartError,
    },
    /// An incarnation ended.
    Exited {
        /// The child.
        key: K,
        /// The incarnation that ended.
        generation: u64,
        /// The cause.
        reason: ExitReason,
    },
    /// The child will be restarted.
    Restarting {
        /// The child.
        key: K,
        /// The wait before the restart.
        after: Duration,
        /// The number of restarts, including this one.
        restarts: u64,
    },
    /// The child stays down until its quarantine is lifted.
    Quarantined {
        /// The child.
        key: K,
        /// The reason of the last exit.
        reason: ExitReason,
    },
    /// The child has ended and was removed.
    Stopped {
        /// The child.
        key: K,
    },
    /// The supervisor escalates because of this child: it stops all others and fails.
    Escalated {
        /// The child.
        key: K,
        /// The reason of its last exit.
        reason: ExitReason,
    },
}

impl<K> ChildEvent<K> {
    /// Returns the key of the child.
    pub fn key(&self) -> &K {
        match self {
            Self::Started { key, .. }
            | Self::StartFailed { key, .. }
            | Self::Exited { key, .. }
            | Self::Restarting { key, .. }
            | Self::Quarantined { key, .. }
            | Self::Stopped { key }
            | Self::Escalated { key, .. } => key,
        }
    }
}

impl<K: Display> ChildEvent<K> {
    fn trace(&self) {
        let child = self.key();
        match self {
            Self::Started { generation, .. } => {
                tracing::debug!(%child, generation, "child started");
            }
            Self::StartFailed { error, .. } => {
                tracing::warn!(%child, %error, "child start failed");
            }
            Self::Exited { generation, reason, .. } if reason.is_abnormal() => {
                tracing::warn!(%child, generation, cause = reason.kind(), %reason, "child exited");
            }
            Self::Exited { generation, reason, .. } => {
                tracing::debug!(%child, generation, cause = reason.kind(), "child exited");
            }
            Self::Restarting { after, restarts, .. } => {
                tracing::info!(%child, ?after, restarts, "child restarting");
            }
            Self::Quarantined { reason, .. } => {
                tracing::error!(%child, cause = reason.kind(), %reason, "child quarantined");
            }
            Self::Stopped { .. } => tracing::debug!(%child, "child stopped"),
            Self::Escalated { reason, .. } => {
                tracing::error!(%child, cause = reason.kind(), %reason, "supervisor escalates");
            }
        }
    }
}

/// Receives every event, in order, inside the supervisor: it must not block.
///
/// Implemented by every `Fn(&ChildEvent<K>)`.
pub trait Observer<K>: Send + Sync + 'static {
    /// Called once for each event. A panic is caught and logged.
    fn event(&self, event: &ChildEvent<K>);

    /// Whether the observer logs events itself. Otherwise the supervisor logs them.
    fn logs(&self) -> bool {
        false
    }
}

impl<K, F: Fn(&ChildEvent<K>) + Send + Sync + 'static> Observer<K> for F {
    fn event(&self, event: &ChildEvent<K>) {
        self(event);
    }
}

/// An observer that ignores events.
#[derive(Debug, Clone, Copy, Default)]
pub struct NoObserver;

impl<K> Observer<K> for NoObserver {
    fn event(&self, _: &ChildEvent<K>) {}
}

/// Logs an event, unless the observer does, and calls the observer. Catches and logs its panics.
pub(crate) fn emit<K: Display + 'static>(observer: &dyn Observer<K>, event: &ChildEvent<K>) {
    if !observer.logs() {
        event.trace();
    }
    if catch_unwind(AssertUnwindSafe(|| observer.event(event))).is_err() {
        tracing::error!(child = %event.key(), "observer panicked");
    }
}
