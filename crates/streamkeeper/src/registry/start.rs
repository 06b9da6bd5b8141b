//! The first start of a stream's actor, and the limits of the wait for it.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use streamkeeper_protocol::StreamName;
use streamkeeper_protocol::stream::StreamState;
use streamkeeper_storage::StorageError;
use streamkeeper_supervisor::ChildStartError;
use tokio::sync::oneshot;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::guard::SlotGuard;
use super::{CurrentSupervisor, Registry, child};
use crate::error::Unavailable;
use crate::runtime::SupervisionEvent;
use crate::stream::{self, CallError, Host, StreamKey};

/// Time after which a load counts as stalled, so that a kill ends it.
const STALLED_AFTER: Duration = Duration::from_secs(1);

impl Registry {
    /// Starts an actor for a slot that was just created. The start is a task of its own, so a
    /// caller that gives up leaves no incomplete start.
    pub(super) fn start_stream(&self, key: StreamKey) {
        // Without the registry, its slots are dropped too, which answers their requests.
        let Some(registry) = self.myself.upgrade() else { return };
        self.runtime.tasks.spawn("stream_start", start(SlotGuard::new(registry, key)));
    }

    /// Rejects all who wait for the restart of a stream, once the first of them has waited for
    /// `restart_patience`. Rejecting only that one would let later requests overtake its retry.
    pub(super) fn limit_wait(&self, name: &StreamName, timer: CancellationToken) {
        let Some(registry) = self.myself.upgrade() else { return };
        let name = name.clone();
        self.runtime.tasks.spawn("restart_patience", async move {
            let runtime = &registry.runtime;
            tokio::select! {
                biased;
                () = timer.cancelled() => {}
                () = runtime.ending.begun() => {}
                () = registry.restart_is_overdue() => {
                    let queue = registry.slots.take_timed_queue(&name, &timer);
                    registry.turn_away(&name, queue, &Unavailable::Restarting.into());
                }
            }
        });
    }

    /// Completes when requests have waited long enough for a restart. The restart of the supervisor
    /// may take longer: it is no fault of this stream, and takes time for each other stream.
    async fn restart_is_overdue(&self) {
        let config = &self.runtime.config;
        let replaced = self.supervisor.read().replaced.clone();
        sleep(config.restart_patience).await;
        if self.is_replacing_supervisor() || replaced.is_cancelled() {
            _ = timeout(config.start_timeout, replaced.cancelled()).await;
            sleep(config.restart_patience).await;
        }
    }

    /// Loads a stream for its next actor. If an operator kills the stream while the load is
    /// stalled, the load is abandoned and begins again.
    pub(super) async fn load(&self, key: &StreamKey) -> Result<Option<StreamState>, StorageError> {
        loop {
            tokio::select! {
                biased;
                loaded = stream::load(&self.runtime, &key.name) => return loaded,
                () = self.killed_while_stalled(key) => {
                    tracing::warn!(stream = %key.name, "stalled load killed; loading again");
                }
            }
        }
    }

    async fn killed_while_stalled(&self, key: &StreamKey) {
        sleep(STALLED_AFTER).await;
        let (kill, killed) = oneshot::channel();
        self.slots.load_stalled(key, kill);
        if killed.await.is_err() {
            std::future::pending().await
        }
    }
}

async fn start(guard: Arc<SlotGuard>) {
    let registry = guard.registry.clone();
    let key = guard.key.clone();
    let (queue, why) = match registry.load(&key).await {
        Ok(None) if !registry.slots.awaits_creation(&key) => {
            (registry.slots.take_queue_until_creation(&key), CallError::NotFound)
        }
        Ok(state) => match supervise(&guard, state).await {
            Ok(()) => return guard.started(),
            Err(why) => (registry.slots.take_queue(&key), why.into()),
        },
        Err(error) => (registry.slots.take_queue(&key), Unavailable::from(error).into()),
    };
    guard.started();
    // Frees the name before the callers learn the result.
    drop(guard);
    registry.turn_away(&key.name, queue, &why);
}

/// Passes the stream to the stream supervisor. If that supervisor has ended, this waits for the
/// next one and succeeds: the end of the guard then starts the stream again.
async fn supervise(guard: &Arc<SlotGuard>, state: Option<StreamState>) -> Result<(), Unavailable> {
    let SlotGuard { registry, key, .. } = &**guard;
    let runtime = &registry.runtime;
    let CurrentSupervisor { handle, replaced } = registry.supervisor.read().clone();
    let supervisor = handle.ok_or_else(|| runtime.refusal())?;
    if let Some(state) = &state {
        recall(guard, state);
        runtime.events.publish(SupervisionEvent::Woken { name: key.name.clone() });
    }
    match supervisor.start_child(key.clone(), child::spec(guard.clone(), state)).await {
        Ok(_) => return Ok(()),
        Err(ChildStartError::ShuttingDown) => drop(supervisor),
        Err(_) => return Err(runtime.refusal()),
    }
    tokio::select! {
        biased;
        () = runtime.ending.begun() => return Err(runtime.refusal()),
        next = timeout(runtime.config.start_timeout, replaced.cancelled()) => {
            if next.is_err() {
                return Err(Unavailable::Restarting);
            }
        }
    }
    // The mailbox of the dead supervisor may still hold the child spec, and with it the guard.
    if registry.slots.abandon_start(key) {
        guard.vacate(VecDeque::new());
    }
    Ok(())
}

/// Restores what the registry knows of a stream from before it became dormant.
fn recall(guard: &SlotGuard, state: &StreamState) {
    let SlotGuard { registry, key, .. } = guard;
    if let Some(access) = registry.deadlines.last_access(&key.name, state.id) {
        guard.last_access.set(state.id, access);
    }
    // An older report belongs to a deleted stream of the same name.
    let report = registry.crash_reports.latest(&key.name);
    if let Some(report) = report.filter(|report| report.at >= state.created_at) {
        registry.slots.recall_crash(key, &report);
    }
}
