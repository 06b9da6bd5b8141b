//! What all parts of a subscription's actor share: its identity, its system and its address.

use std::sync::Arc;
use std::time::Duration;

use ractor::ActorRef;
use streamkeeper_protocol::Timestamp;
use streamkeeper_protocol::subscription::{RandomBits, SubscriptionId};
use streamkeeper_supervisor::{ExitReason, TaskRef};
use tokio::task::AbortHandle;

use super::SubscriptionSystem;
use super::message::Message;

/// The surroundings of one actor. They never change.
#[derive(Clone)]
pub(super) struct ActorContext {
    system: Arc<SubscriptionSystem>,
    id: SubscriptionId,
    myself: ActorRef<Message>,
}

impl ActorContext {
    pub(super) fn new(
        system: Arc<SubscriptionSystem>,
        id: SubscriptionId,
        myself: ActorRef<Message>,
    ) -> Self {
        Self { system, id, myself }
    }

    pub(super) fn system(&self) -> &Arc<SubscriptionSystem> {
        &self.system
    }

    pub(super) fn id(&self) -> &SubscriptionId {
        &self.id
    }

    pub(super) fn myself(&self) -> &ActorRef<Message> {
        &self.myself
    }

    pub(super) fn now(&self) -> Timestamp {
        self.system.runtime.clock.now()
    }

    pub(super) fn random_bits(&self) -> RandomBits {
        let high = self.system.runtime.next_u64();
        let low = self.system.runtime.next_u64();
        RandomBits(u128::from(high) << 64 | u128::from(low))
    }

    /// Sends a message to the actor, unless it has ended.
    pub(super) fn send(&self, message: Message) {
        drop(self.myself.cast(message));
    }

    /// Sends a message to the actor after a delay. Dropping the handle does not cancel it.
    pub(super) fn send_after(
        &self,
        wait: Duration,
        message: impl FnOnce() -> Message + Send + 'static,
    ) -> AbortHandle {
        self.myself.send_after(wait, message).abort_handle()
    }

    /// Runs a task, and sends the actor the message that `report` makes of its outcome.
    pub(super) fn spawn<T: Send + 'static>(
        &self,
        name: &'static str,
        work: impl Future<Output = T> + Send + 'static,
        report: impl FnOnce(Result<T, ExitReason>) -> Option<Message> + Send + 'static,
    ) -> TaskRef {
        let myself = self.myself.clone();
        self.system.runtime.tasks.spawn_then(name, work, move |outcome| {
            if let Some(message) = report(outcome) {
                // The actor may have ended.
                drop(myself.cast(message));
            }
        })
    }
}
