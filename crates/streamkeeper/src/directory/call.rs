//! Calls to streams: looks up the actor, sends the request, and retries it if it was not processed.

use std::sync::Arc;

use streamkeeper_protocol::StreamName;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::Directory;
use super::slots::{SlotState, Slots};
use crate::error::Unavailable;
use crate::runtime::{Reply, ReplyError};
use crate::stream::{Handle, Message};

/// Whether the stream must exist to be opened.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Open {
    Existing,
    OrCreate,
}

/// The reason why a call to a stream failed.
#[derive(Debug, Clone, thiserror::Error)]
pub(crate) enum CallError {
    #[error("the stream does not exist")]
    NotFound,
    #[error(transparent)]
    Unavailable(#[from] Unavailable),
}

/// The state of a name, for callers.
pub(crate) enum Lookup {
    Running(Arc<Handle>),
    /// Wait for this token, then look up the name again.
    Starting(CancellationToken),
    Quarantined(Arc<str>),
    Vacant,
}

impl Directory {
    /// Sends a request to a stream and waits for its answer.
    ///
    /// If the actor ends before it processes the request, the request is created again and sent to
    /// the next actor, until the restart timeout. If the actor ends while it processes the request,
    /// the result is [`OutcomeUnknown`](Unavailable::OutcomeUnknown). Dropping the future does not
    /// withdraw the request.
    pub(crate) async fn call<T, R, E>(
        &self,
        name: &StreamName,
        open: Open,
        mut request: impl FnMut(&Handle, Reply<Result<T, R>>) -> Result<Message, E>,
    ) -> Result<T, E>
    where
        E: From<CallError> + From<R>,
    {
        let mut patience = None;
        loop {
            let handle = self.open(name, open).await?;
            match handle.call(|reply| request(&handle, reply)).await? {
                Ok(answer) => return Ok(answer?),
                Err(ReplyError::OutcomeUnknown) => {
                    return Err(CallError::from(Unavailable::OutcomeUnknown).into());
                }
                Err(ReplyError::NotProcessed) => self.slots.found_dead(name, &handle),
            }
            let now = Instant::now();
            let patience = *patience.get_or_insert(now + self.runtime.config.restart_patience);
            if now > patience {
                return Err(CallError::from(Unavailable::Restarting).into());
            }
        }
    }

    /// Returns the actor of a stream and starts one if there is none. The handle is a lease: the
    /// actor is not passivated while a caller holds it.
    pub(crate) async fn open(
        &self,
        name: &StreamName,
        open: Open,
    ) -> Result<Arc<Handle>, CallError> {
        match self.slots.lookup(name) {
            Lookup::Running(handle) => Ok(handle),
            _ => self.start_or_wait(name, open).await,
        }
    }

    /// Returns the actor of a stream if it is running.
    pub(crate) fn running(&self, name: &StreamName) -> Option<Arc<Handle>> {
        match self.slots.lookup(name) {
            Lookup::Running(handle) => Some(handle),
            _ => None,
        }
    }
}

impl Slots {
    /// Looks up the state of a name, and records the use of its actor.
    pub(crate) fn lookup(&self, name: &StreamName) -> Lookup {
        match self.slots.get(name).as_deref() {
            None => Lookup::Vacant,
            Some(slot) => match &slot.state {
                SlotState::Running(handle) => {
                    handle.use_at(self.active.now());
                    Lookup::Running(handle.clone())
                }
                SlotState::Starting(gate) | SlotState::Leaving(gate) => {
                    Lookup::Starting(gate.opened())
                }
                SlotState::Quarantined(reason) => Lookup::Quarantined(reason.clone()),
            },
        }
    }

    /// Marks a stream as starting when a caller finds its actor dead before the supervisor does.
    pub(crate) fn found_dead(&self, name: &StreamName, dead: &Arc<Handle>) {
        if let Some(mut slot) = self.slots.get_mut(name)
            && matches!(&slot.state, SlotState::Running(handle) if Arc::ptr_eq(handle, dead))
        {
            slot.state = SlotState::starting();
        }
    }
}
