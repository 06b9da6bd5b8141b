//! Starts the actor of a stream from storage, once for all callers that need it.

use std::sync::Arc;

use futures::future::BoxFuture;
use streamkeeper_protocol::StreamName;
use tokio::time::{Instant, timeout_at};

use super::call::{CallError, Lookup, Open};
use super::{Directory, child};
use crate::error::Unavailable;
use crate::runtime::SupervisionEvent;
use crate::stream::{Handle, StreamKey};

impl Directory {
    /// Starts the actor of a stream, or waits for a start that is in progress.
    ///
    /// Boxed, so that this rare case does not enlarge the future of every request.
    pub(super) fn start_or_wait<'a>(
        &'a self,
        name: &'a StreamName,
        open: Open,
    ) -> BoxFuture<'a, Result<Arc<Handle>, CallError>> {
        Box::pin(async move {
            if name.is_reserved() {
                return Err(CallError::NotFound);
            }
            let patience = Instant::now() + self.runtime.config.restart_patience;
            loop {
                match self.slots.lookup(name) {
                    Lookup::Running(handle) => return Ok(handle),
                    Lookup::Quarantined(reason) => {
                        return Err(Unavailable::Quarantined { reason }.into());
                    }
                    Lookup::Starting(_) if self.delayed(name).is_some() => {
                        return Err(Unavailable::Restarting.into());
                    }
                    Lookup::Starting(gate) => {
                        if timeout_at(patience, gate.cancelled()).await.is_err() {
                            return Err(Unavailable::Restarting.into());
                        }
                    }
                    Lookup::Vacant => {
                        let Some(directory) = self.myself.upgrade() else {
                            return Err(Unavailable::ShuttingDown.into());
                        };
                        let Some(key) = self.slots.claim(name) else { continue };
                        let claim = Claim { directory, key: Some(key) };
                        // Start in a separate task, so that a cancelled caller leaves no incomplete
                        // start.
                        let start = self.runtime.tasks.run("stream_start", claim.start(open));
                        start.await.unwrap_or_else(|_| Err(self.runtime.refusal().into()))?;
                    }
                }
            }
        })
    }
}

/// A claim on a vacant name, released when dropped.
struct Claim {
    directory: Arc<Directory>,
    key: Option<StreamKey>,
}

impl Claim {
    async fn start(mut self, open: Open) -> Result<(), CallError> {
        let Some(key) = self.key.clone() else { return Ok(()) };
        let runtime = &self.directory.runtime;
        let state = runtime.storage.load(&key.name).await.map_err(Unavailable::from)?;
        if state.is_none() && open == Open::Existing {
            return Err(CallError::NotFound);
        }
        let supervisor = self.directory.supervisor()?;
        // An escalation has removed the claim. An actor without a slot could run beside the next
        // one, so the caller claims the name again.
        if self.directory.slots.unsettled(&key).is_none() {
            return Ok(());
        }
        if state.is_some() {
            runtime.events.publish(SupervisionEvent::Woken { name: key.name.clone() });
        }
        let spec = child::spec(&self.directory, key.clone(), state, open);
        supervisor.start_child(key, spec).await.map_err(|_| runtime.refusal())?;
        self.key = None;
        Ok(())
    }
}

impl Drop for Claim {
    fn drop(&mut self) {
        if let Some(key) = self.key.take() {
            self.directory.slots.remove(&key);
        }
    }
}
