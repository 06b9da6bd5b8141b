//! Applies the supervisor's events to the slots and publishes them.

use std::sync::Weak;

use streamkeeper_supervisor::{ChildEvent, ExitReason, Observer};

use super::Directory;
use crate::runtime::SupervisionEvent;
use crate::stream::StreamKey;

/// The observer of the stream supervisor.
pub(super) struct SlotObserver(pub(super) Weak<Directory>);

impl Observer<StreamKey> for SlotObserver {
    fn event(&self, event: &ChildEvent<StreamKey>) {
        let Some(directory) = self.0.upgrade() else { return };
        let slots = &directory.slots;
        let name = event.key().name.clone();
        let published = match event {
            // Published when the actor is started, which is before the supervisor reports it.
            ChildEvent::Started { .. } => return,
            ChildEvent::StartFailed { key, error } => {
                let cause = ExitReason::StartFailed(error.to_string());
                slots.crashed(key, &cause);
                SupervisionEvent::Crashed { name, cause }
            }
            ChildEvent::Exited { key, reason, .. } if reason.is_abnormal() => {
                slots.crashed(key, reason);
                SupervisionEvent::Crashed { name, cause: reason.clone() }
            }
            // The next event reports the consequence.
            ChildEvent::Exited { .. } => return,
            ChildEvent::Restarting { key, after, restarts } => {
                slots.restarting(key, *restarts, *after);
                SupervisionEvent::Restarting { name, after: *after, restarts: *restarts }
            }
            ChildEvent::Quarantined { key, reason } => {
                let trips = slots.quarantined(key, &reason.to_string());
                directory.release_later(key.clone(), trips);
                SupervisionEvent::Quarantined { name, reason: reason.clone() }
            }
            ChildEvent::Stopped { key } => {
                if !slots.remove(key) {
                    return;
                }
                // The restart policy has removed the stream's actor. The stream still expires, and
                // retention still applies.
                directory.rescan(name.clone());
                SupervisionEvent::Stopped { name }
            }
            ChildEvent::Escalated { key, reason } => {
                slots.remove(key);
                SupervisionEvent::Escalated { name, reason: reason.clone() }
            }
        };
        directory.runtime.events.publish(published);
    }

    /// Disables the supervisor's log messages, because streams' events are logged when they are
    /// published.
    fn logs(&self) -> bool {
        true
    }
}
