//! Applies the supervisor's events to the slots, and publishes them.

use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};

use streamkeeper_supervisor::{ChildEvent, ExitReason, Observer};

use super::Registry;
use crate::crash::CrashVerdict;
use crate::runtime::SupervisionEvent;
use crate::stream::StreamKey;

/// The observer of the stream supervisor.
pub(super) struct SlotObserver(pub(super) Weak<Registry>);

impl Observer<StreamKey> for SlotObserver {
    fn event(&self, event: &ChildEvent<StreamKey>) {
        if let Some(registry) = self.0.upgrade() {
            registry.apply(event);
        }
    }

    /// Disables the supervisor's log messages, because streams' events are logged when they are
    /// published.
    fn logs(&self) -> bool {
        true
    }
}

impl Registry {
    fn apply(&self, event: &ChildEvent<StreamKey>) {
        let key = event.key();
        let name = key.name.clone();
        match event {
            ChildEvent::StartFailed { error, .. } => {
                self.crashed(key, ExitReason::StartFailed(error.to_string()));
            }
            ChildEvent::Exited { reason, .. } if reason.is_abnormal() => {
                self.crashed(key, reason.clone());
            }
            // A start is published earlier. After a normal exit, the next event is `Stopped`.
            ChildEvent::Started { .. } | ChildEvent::Exited { .. } => {}
            ChildEvent::Restarting { after, restarts, .. } => {
                self.slots.restarting(key, *restarts, *after);
                let event =
                    SupervisionEvent::Restarting { name, after: *after, restarts: *restarts };
                self.decided(key, CrashVerdict::Restart { after: *after }, event);
                if *after > self.runtime.config.restart_patience {
                    self.suspend(key);
                }
            }
            ChildEvent::Quarantined { reason, .. } => {
                self.slots.quarantined(key, &reason.to_string());
                self.release_later(key.clone());
                let event = SupervisionEvent::Quarantined { name, reason: reason.clone() };
                self.decided(key, CrashVerdict::Quarantine, event);
                self.suspend(key);
            }
            // The slot ends with its guard, when the supervisor drops the child spec.
            ChildEvent::Stopped { .. } if self.slots.leave(key) => {
                // The stream still expires without an actor, and retention still applies.
                // After an escalation, the startup scan finds all streams.
                if !self.is_escalating.load(Ordering::Acquire) {
                    self.rescan(name.clone());
                }
                self.decided(key, CrashVerdict::Stop, SupervisionEvent::Stopped { name });
            }
            ChildEvent::Escalated { reason, .. } => {
                self.is_escalating.store(true, Ordering::Release);
                self.slots.leave(key);
                let event = SupervisionEvent::Escalated { name, reason: reason.clone() };
                self.decided(key, CrashVerdict::Escalate, event);
            }
            _ => {}
        }
    }

    fn crashed(&self, key: &StreamKey, cause: ExitReason) {
        self.slots.crashed(key, &cause);
        self.runtime.events.publish(SupervisionEvent::Crashed { name: key.name.clone(), cause });
    }

    /// Publishes the event of a verdict, and then the report of the crash that it answers.
    fn decided(&self, key: &StreamKey, verdict: CrashVerdict, event: SupervisionEvent) {
        let report = self.slots.report_crash(key, verdict, self.runtime.clock.now()).map(Arc::new);
        // Stored first, so that a listener finds the report when it receives either event.
        report.iter().for_each(|report| self.crash_reports.add(report.clone()));
        self.runtime.events.publish(event);
        if let Some(report) = report {
            let name = key.name.clone();
            self.runtime.events.publish(SupervisionEvent::CrashReported { name, report });
        }
    }
}
