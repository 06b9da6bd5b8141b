//! The state of a consumer, as the application sees it.

use std::sync::Arc;

use tokio::sync::watch;

use super::ConsumerError;

/// What a consumer is doing. See [`ConsumerMonitor`].
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub enum ConsumerState {
    /// It has not read its stream yet.
    #[default]
    Starting,
    /// It handles batches, or waits for the next one.
    Running,
    /// Its stream does not exist yet.
    WaitingForStream,
    /// A step has failed, and is repeated after a delay.
    Retrying(Arc<ConsumerError>),
    /// It has met an error that no restart can cure: for example, its stream was replaced, or
    /// trimmed past its offset. It keeps checking whether it can continue, so you can correct or
    /// clear its stored offset.
    Blocked(Arc<ConsumerError>),
    /// It has crashed, was stopped or is quarantined, and its supervisor may start it again.
    Down,
    /// It will not run again. A `DynamicSupervisor` accepts a new child with its key.
    Ended(EndCause),
}

/// The reason why a supervised consumer has [ended](ConsumerState::Ended).
///
/// After the first three, it has nothing left to consume. With the others, its supervisor has
/// removed it or has ended, and the cause tells how the consumer's last start ended.
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub enum EndCause {
    /// Its stream is closed, and every batch was handled.
    StreamClosed,
    /// Its stream was deleted, or has expired.
    StreamDeleted,
    /// The embedded system has ended.
    SystemEnded,
    /// It was asked to stop: by `terminate_child`, at a shutdown, or because a sibling escalated.
    Stopped,
    /// It stopped at this error.
    Failed(Arc<ConsumerError>),
    /// It panicked with this message.
    Panicked(String),
    /// It was killed, for example at the timeout of a shutdown.
    Killed,
    /// Its spec was dropped without a start, for example because its key was in use.
    #[default]
    NotStarted,
}

/// The sender of a consumer's status.
pub(super) type StatusSender = watch::Sender<Status>;

#[derive(Debug, Default)]
pub(super) struct Status {
    pub(super) state: ConsumerState,
    /// Whether the latest start has fixed its position.
    pub(super) has_started: bool,
    /// The way in which the latest start has ended.
    pub(super) cause: EndCause,
}

/// A view of the consumer of a `Consumer::child_spec`. It remains valid across restarts. Cheap to
/// clone, and dropping it stops nothing.
#[derive(Debug, Clone)]
pub struct ConsumerMonitor(watch::Receiver<Status>);

impl ConsumerMonitor {
    pub(super) fn new() -> (StatusSender, Self) {
        let (sender, status) = watch::channel(Status::default());
        (sender, Self(status))
    }

    /// Returns the current state.
    pub fn state(&self) -> ConsumerState {
        let has_sender = self.0.has_changed().is_ok();
        let status = self.0.borrow();
        if has_sender { status.state.clone() } else { ConsumerState::Ended(status.cause.clone()) }
    }

    /// Waits for a state that `is_wanted` accepts, or for [`Ended`](ConsumerState::Ended), and
    /// returns it. It can miss a state that lasts only briefly. Cancellation safe.
    pub async fn wait_for(
        &self,
        mut is_wanted: impl FnMut(&ConsumerState) -> bool,
    ) -> ConsumerState {
        let mut status = self.0.clone();
        let found = status.wait_for(|Status { state, .. }| {
            is_wanted(state) || matches!(state, ConsumerState::Ended(_))
        });
        let found = found.await.map(|status| status.state.clone());
        found.unwrap_or_else(|_| self.state())
    }

    /// Like [`Consumer::started`](super::Consumer::started). It also returns `false` if the
    /// consumer is [blocked](ConsumerState::Blocked) or [down](ConsumerState::Down) first. It does
    /// not wait for a restart, which a quarantine may prevent.
    pub async fn started(&self) -> bool {
        use ConsumerState::{Blocked, Down, Ended};

        let mut status = self.0.clone();
        let decided = status.wait_for(|Status { state, has_started, .. }| {
            *has_started || matches!(state, Blocked(_) | Down | Ended(_))
        });
        decided.await.is_ok_and(|status| status.has_started)
    }
}
