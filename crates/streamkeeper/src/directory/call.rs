//! Calls to streams: finds the actor, sends the request, and retries it if it was not processed.

use std::sync::Arc;

use streamkeeper_protocol::StreamName;
use tokio::time::Instant;

use super::Directory;
use super::slots::Lookup;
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
            // Boxed, so that the rare case does not enlarge the future of every request.
            _ => Box::pin(self.start_or_wait(name, open)).await,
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
