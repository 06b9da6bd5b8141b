//! Serves a suspended stream: one that is quarantined, or whose restart is far away.
//!
//! Such a stream has no actor, and refuses only new data. Readers use the storage. A request that
//! removes data runs in a temporary actor, which processes only that request. So you can delete a
//! stream that keeps crashing, and its TTL and retention still apply.

use std::collections::VecDeque;
use std::sync::Arc;

use streamkeeper_protocol::StreamName;
use tokio::time::timeout;

use super::Registry;
use super::guard::SlotGuard;
use super::slots::{Source, Suspension, Visitor};
use crate::error::Unavailable;
use crate::stream::{self, Host, Message, Start, StreamKey};

impl Registry {
    /// Serves the visitors of a stream that has just been suspended.
    pub(super) fn suspend(&self, key: &StreamKey) {
        self.note_waiting_uses(key);
        for visitor in self.slots.take_queue(key).into_visitors() {
            self.enqueue(&key.name, visitor);
        }
        // Registers the deadlines of the stream as it is stored.
        self.send(&key.name, Message::Expire);
    }

    pub(super) fn visit_suspended(
        &self,
        name: &StreamName,
        suspension: Box<Suspension>,
        visitor: Visitor,
    ) {
        if visitor.is_use() {
            self.note_suspended_use(name);
        }
        let message = match visitor {
            Visitor::Reader(reply, _) => return reply.send(Ok(Source::Storage(suspension))),
            Visitor::Request(message) => message,
        };
        match (&message, suspension.guard.upgrade()) {
            (Message::Append { .. } | Message::Fork { .. }, _) | (_, None) => {
                message.reject(&suspension.refusal.into());
            }
            (_, Some(guard)) => {
                self.runtime.tasks.spawn("suspended_request", serve(guard, message));
            }
        }
    }
}

async fn serve(guard: Arc<SlotGuard>, message: Message) {
    let SlotGuard { registry, key, .. } = &*guard;
    let Ok(turn) = timeout(registry.runtime.config.restart_patience, guard.turn.lock()).await
    else {
        return message.reject(&Unavailable::Restarting.into());
    };
    let suspended = registry.slots.suspended(&key.name).filter(|(current, _)| current == key);
    let Some((_, refusal)) = suspended else {
        return registry.send(&key.name, message);
    };
    // A creation waits for its turn, because it may follow a deletion that has just been answered.
    if matches!(message, Message::Create { .. }) {
        return message.reject(&refusal.into());
    }
    if remove_data(&guard, message).await {
        // The suspension ends with the stream.
        guard.vacate(VecDeque::new());
        drop(turn);
        if let Ok(supervisor) = registry.supervisor() {
            // Fails only if the supervisor has forgotten the stream already.
            _ = supervisor.terminate_child(key).await;
        }
    }
}

/// Processes a message in a temporary actor. Returns whether the stream is gone afterwards.
async fn remove_data(guard: &Arc<SlotGuard>, message: Message) -> bool {
    let SlotGuard { registry, key, .. } = &**guard;
    let state = match registry.load(key).await {
        Ok(state) => state,
        Err(error) => {
            message.reject(&Unavailable::from(error).into());
            return false;
        }
    };
    if let Some(state) = &state {
        guard.keep_deadline(state, &guard.last_access.of_incarnation(state.id));
    }
    let start = Start { state, notifier: registry.notifier.clone() };
    match stream::serve_once(guard.environment(), start, message).await {
        Ok(is_readable) => !is_readable,
        Err(error) => {
            tracing::warn!(stream = %key.name, %error, "request of a suspended stream failed");
            false
        }
    }
}
