//! The end of a quarantine: half-open after a timeout, or lifted by an operator.

use streamkeeper_protocol::StreamName;
use streamkeeper_supervisor::{Backoff, LiftError};

use super::{CallError, Directory, Open};
use crate::error::Unavailable;
use crate::runtime::SupervisionEvent;
use crate::stream::StreamKey;

/// The factor up to which the quarantine time doubles.
const MOST_GROWTH: u32 = 64;

impl Directory {
    /// Restarts a stream that is quarantined or [delayed](Self::delayed); `false` for others.
    pub(crate) async fn lift_quarantine(&self, name: &StreamName) -> Result<bool, Unavailable> {
        match self.slots.quarantined_key(name) {
            Some(key) => self.lift(&key).await,
            None => self.end_delay(name).await,
        }
    }

    /// The key of a stream whose restart is further away than requests wait. Like a quarantined
    /// one, it refuses writes at once and is read from storage.
    pub(crate) fn delayed(&self, name: &StreamName) -> Option<StreamKey> {
        self.slots.delayed_key(name, self.runtime.config.restart_patience)
    }

    /// Restarts a [delayed](Self::delayed) stream now, without its history; `false` for others.
    pub(crate) async fn end_delay(&self, name: &StreamName) -> Result<bool, Unavailable> {
        let Some(key) = self.delayed(name) else { return Ok(false) };
        // Fails only if another caller has removed it.
        let _ = self.supervisor()?.terminate_child(&key).await;
        match self.open(name, Open::Existing).await {
            Ok(_) | Err(CallError::NotFound) => Ok(true),
            Err(CallError::Unavailable(why)) => Err(why),
        }
    }

    async fn lift(&self, key: &StreamKey) -> Result<bool, Unavailable> {
        match self.supervisor()?.lift_quarantine(key).await {
            Ok(_) => Ok(true),
            Err(LiftError::NotFound | LiftError::NotQuarantined) => Ok(false),
            Err(LiftError::Start(_)) => Err(self.runtime.refusal()),
        }
    }

    /// Restarts a newly quarantined stream after its quarantine time.
    pub(super) fn release_later(&self, key: StreamKey, trips: u32) {
        let time = self.runtime.config.quarantine_time;
        if time.is_zero() {
            return;
        }
        let Some(directory) = self.myself.upgrade() else { return };
        let wait = Backoff::doubling(time, time.saturating_mul(MOST_GROWTH)).full(trips);
        self.slots.release_at(&key, self.runtime.clock.now().plus(wait));
        self.runtime.tasks.spawn("quarantine_release", async move {
            tokio::select! {
                () = tokio::time::sleep(wait) => directory.release(&key).await,
                () = directory.runtime.ending.begun() => {}
            }
        });
    }

    async fn release(&self, key: &StreamKey) {
        if self.slots.quarantined_key(&key.name).as_ref() != Some(key) {
            return;
        }
        let name = key.name.clone();
        self.runtime.events.publish(SupervisionEvent::Released { name: name.clone() });
        if let Err(why) = self.lift(key).await {
            tracing::warn!(stream = %name, %why, "stream not released from quarantine");
        }
    }
}
