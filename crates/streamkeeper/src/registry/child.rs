//! The child spec of a stream: its start function and its restart policy.

use std::sync::Arc;

use parking_lot::Mutex;
use streamkeeper_protocol::stream::StreamState;
use streamkeeper_storage::StorageError;
use streamkeeper_supervisor::{
    ChildRef, ChildSpec, ChildStartError, Incident, Parent, RestartPolicy, Verdict,
};

use super::guard::SlotGuard;
use crate::runtime::SupervisionEvent;
use crate::stream::{self, Host, Message, Start};

/// Creates the child spec. The first start uses the state that was loaded to check that the stream
/// exists. Each restart loads it again.
pub(super) fn spec(guard: Arc<SlotGuard>, loaded: Option<StreamState>) -> ChildSpec {
    let policy = StreamPolicy(guard.clone());
    // Boxed, because the closure keeps this space as long as the stream is active.
    let first = Mutex::new(Some(Box::new(loaded)));
    ChildSpec::with_parent(guard.key.to_string(), policy, move |supervisor| {
        let guard = guard.clone();
        let first = first.lock().take();
        async move {
            match first {
                Some(state) => launch(&guard, *state, &supervisor),
                None => restart(&guard, &supervisor).await,
            }
        }
    })
}

/// Starts the successor of a crashed actor.
async fn restart(guard: &Arc<SlotGuard>, supervisor: &Parent) -> Result<ChildRef, ChildStartError> {
    let _turn = guard.turn.lock().await;
    if !guard.registry.slots.contains(&guard.key) {
        // The stream was deleted while it was suspended.
        return Err(ChildStartError::Ignored);
    }
    let state = load_again(guard).await?;
    guard.registry.histories.restarted(&guard.key.name);
    launch(guard, state, supervisor)
}

/// Loads a stream whose actor has crashed. Waits during a storage outage, which does not count as a
/// crash of the stream or towards its quarantine.
async fn load_again(guard: &SlotGuard) -> Result<Option<StreamState>, ChildStartError> {
    let runtime = &guard.registry.runtime;
    let name = &guard.key.name;
    let mut attempt = 0;
    loop {
        match guard.registry.load(&guard.key).await {
            Ok(state) => return Ok(state),
            Err(error) if stream::is_passing(&error) && !runtime.ending.has_begun() => {
                attempt += 1;
                tracing::warn!(stream = %name, %error, attempt, "stream not loaded; retrying");
                let wait = stream::wait_before(attempt, runtime.next_u64());
                tokio::select! {
                    biased;
                    () = tokio::time::sleep(wait) => {}
                    () = runtime.ending.begun() => {}
                }
            }
            // Another system owns the stream now.
            Err(StorageError::Fenced) => return Err(ChildStartError::Ignored),
            Err(error) => return Err(ChildStartError::failed(error)),
        }
    }
}

fn launch(
    guard: &Arc<SlotGuard>,
    state: Option<StreamState>,
    supervisor: &Parent,
) -> Result<ChildRef, ChildStartError> {
    let SlotGuard { registry, key, .. } = &**guard;
    let exists = state.is_some();
    if let Some(state) = &state {
        guard.check_forks(state);
    }
    registry.note_waiting_uses(key);
    let start = Start { state, notifier: registry.notifier.clone() };
    let (task, handle) = stream::start(guard.environment(), start, supervisor)?;
    let handle = Arc::new(handle);
    // The actor has its own timer.
    registry.deadlines.forget(&key.name);
    // Published before the actor can be found, so that it precedes all other events of the actor.
    registry.runtime.events.publish(SupervisionEvent::Started { name: key.name.clone() });
    registry.slots.actor_started(key, &handle, Arc::downgrade(guard));
    if !exists {
        // Ends the actor, unless one of the waiting requests has created the stream by then.
        handle.cast(Message::Expire);
    }
    Ok(task.into())
}

/// The stream's present policy for abnormal exits. After a normal exit the stream is gone, so it is
/// never restarted.
struct StreamPolicy(Arc<SlotGuard>);

impl RestartPolicy for StreamPolicy {
    fn decide(&self, incident: &Incident<'_>) -> Verdict {
        if !incident.exit.is_abnormal() {
            return Verdict::Stop;
        }
        let SlotGuard { registry, key, .. } = &*self.0;
        let policy = registry.policies.read().of(&key.name);
        if !registry.slots.contains(key) {
            // The actor was killed after it had freed the name, whose history may be a successor's.
            return policy.decide(incident);
        }
        registry.histories.decide(&key.name, &*policy, *incident)
    }
}
