//! The end of a quarantine: half-open after a timeout, or lifted by an operator.

use streamkeeper_protocol::StreamName;
use streamkeeper_supervisor::{Backoff, ChildStartError, LiftError};

use super::Registry;
use crate::error::Unavailable;
use crate::runtime::SupervisionEvent;
use crate::stream::{CallError, StreamKey};

/// The factor up to which the quarantine time doubles.
const MOST_GROWTH: u32 = 64;

impl Registry {
    /// Restarts a suspended stream now, without its history of restarts; `false` for others.
    pub(crate) async fn lift_quarantine(&self, name: &StreamName) -> Result<bool, Unavailable> {
        let Some((key, refusal)) = self.slots.suspended(name) else { return Ok(false) };
        self.histories.released(name);
        match refusal {
            Unavailable::Quarantined { .. } => self.lift(&key).await,
            _ => self.end_delay(&key).await.map(|()| true),
        }
    }

    async fn end_delay(&self, key: &StreamKey) -> Result<(), Unavailable> {
        // Fails only if another caller has removed it.
        let _ = self.supervisor()?.terminate_child(key).await;
        match self.open(&key.name).await {
            Ok(_) | Err(CallError::NotFound) => Ok(()),
            Err(CallError::Unavailable(why)) => Err(why),
        }
    }

    async fn lift(&self, key: &StreamKey) -> Result<bool, Unavailable> {
        let supervisor = self.supervisor()?;
        self.runtime.events.publish(SupervisionEvent::Released { name: key.name.clone() });
        match supervisor.lift_quarantine(key).await {
            Ok(_) => Ok(true),
            Err(LiftError::NotFound | LiftError::NotQuarantined) => Ok(false),
            // The stream was deleted meanwhile, or belongs to another system.
            Err(LiftError::Start(ChildStartError::Ignored)) => Ok(true),
            Err(_) => Err(self.runtime.refusal()),
        }
    }

    /// Restarts a newly quarantined stream after its quarantine time, which doubles with each
    /// earlier quarantine in a row.
    pub(super) fn release_later(&self, key: StreamKey) {
        let policy = self.policies.read().of(&key.name);
        let earlier =
            self.histories.quarantined(&key.name, policy.limit().unwrap_or_default().period);
        let time = self.quarantine_time(&key.name);
        if time.is_zero() {
            return;
        }
        let Some(registry) = self.myself.upgrade() else { return };
        let wait = Backoff::doubling(time, time.saturating_mul(MOST_GROWTH)).full(earlier);
        let end = self.runtime.clock.now().plus(wait);
        let Some(ended_early) = self.slots.release_at(&key, end) else { return };
        self.runtime.tasks.spawn("quarantine_release", async move {
            tokio::select! {
                biased;
                () = ended_early.cancelled() => {}
                () = tokio::time::sleep(wait) => registry.release(&key).await,
                () = registry.runtime.ending.begun() => {}
            }
        });
    }

    async fn release(&self, key: &StreamKey) {
        let suspended = self.slots.suspended(&key.name);
        if !matches!(suspended, Some((current, Unavailable::Quarantined { .. })) if current == *key)
        {
            return;
        }
        if let Err(why) = self.lift(key).await {
            tracing::warn!(stream = %key.name, %why, "stream not released from quarantine");
        }
    }
}
