//! Degraded mode: the behaviour of a subscription while storage does not accept writes, as on a
//! full disk or in an outage.
//!
//! The actor loads the stored state and uses it to answer requests for a description. It rejects
//! all other requests at once with the storage error, and retries at growing intervals. This is not
//! a crash: nothing has to be restarted, and no lease is lost.

use std::time::Duration;

use streamkeeper_protocol::subscription::{Description, LinkPage, SubscriptionState};
use streamkeeper_storage::StorageError;

use super::context::ActorContext;
use super::log::EventLog;
use super::message::{Message, Reply, Request};
use crate::error::Unavailable;
use crate::stream::wait_before;

/// Time between two questions to a full storage.
const SPACE_POLL: Duration = Duration::from_secs(1);

/// Number of these questions after which the subscription tries to write anyway. Of several
/// storages, another one than its own may be full.
const MAX_SPACE_POLLS: u32 = 60;

/// The result of loading a subscription from storage.
pub(crate) type Loaded = Result<Option<(EventLog, SubscriptionState)>, StorageError>;

/// Storage failures, and the requests that wait for the stored state.
#[derive(Default)]
pub(super) struct Degradation {
    /// Number of failures since the last durable commit.
    failures: u32,
    /// Number of times that storage has said that it is full, since the last failure.
    space_polls: u32,
    /// The error for rejected write requests.
    why: Option<Unavailable>,
    describing: Vec<(LinkPage, Reply<Description>)>,
}

impl Degradation {
    /// Resets the failure counter after a durable commit.
    pub(super) fn reset(&mut self) {
        self.failures = 0;
    }

    /// Starts to load the stored state after a failure, and ends or defers the `waiting` requests.
    /// The result arrives as [`Message::Reloaded`].
    pub(super) fn reload(
        &mut self,
        context: &ActorContext,
        error: StorageError,
        waiting: impl Iterator<Item = Request>,
    ) {
        self.why = Some(error.into());
        self.space_polls = 0;
        for request in waiting {
            self.defer_or_reject(request);
        }
        let system = context.system().clone();
        let id = context.id().clone();
        // No delay after the first failure, or if storage can still be read.
        let wait = match &self.why {
            Some(Unavailable::Storage(StorageError::Full | StorageError::TooLarge { .. })) => 0,
            _ => self.failures,
        };
        let wait = wait_before(wait, system.runtime.next_u64());
        self.failures = self.failures.saturating_add(1);
        let load = async move {
            if !wait.is_zero() {
                tokio::time::sleep(wait).await;
            }
            EventLog::load(&system.runtime, &id).await
        };
        context.spawn("subscription_reload", load, |loaded| {
            let loaded = loaded.unwrap_or_else(|reason| {
                Err(StorageError::Unavailable(format!("loading the subscription: {reason}")))
            });
            Some(Message::Reloaded(Box::new(loaded)))
        });
    }

    /// Sends [`Message::Resume`] after a delay that grows with the failures.
    pub(super) fn resume_later(&self, context: &ActorContext) {
        let attempt = self.failures.saturating_sub(1);
        let wait = wait_before(attempt, context.system().runtime.next_u64());
        context.send_after(wait, || Message::Resume);
    }

    /// Sends [`Message::Resume`] again later if storage is still full, and returns whether it is.
    /// Each attempt would look up all streams, and its failure would replay the log.
    pub(super) fn waits_for_space(&mut self, context: &ActorContext) -> bool {
        let health = context.system().runtime.storage.health();
        let waits = self.space_polls < MAX_SPACE_POLLS
            && matches!(self.why, Some(Unavailable::Storage(StorageError::Full)))
            && health.writable() == Err(StorageError::Full);
        if waits {
            self.space_polls += 1;
            context.send_after(SPACE_POLL, || Message::Resume);
        }
        waits
    }

    /// Keeps a request for a description, and rejects any other with the storage error.
    pub(super) fn defer_or_reject(&mut self, request: Request) {
        match request {
            Request::Describe { page, reply } => self.describe_when_loaded(page, reply),
            request => request.reject(self.why.as_ref().unwrap_or(&Unavailable::Restarting)),
        }
    }

    /// Keeps a request for a description until the stored state is loaded.
    pub(super) fn describe_when_loaded(&mut self, page: LinkPage, reply: Reply<Description>) {
        self.describing.push((page, reply));
    }

    /// Takes the requests that have waited for the stored state.
    pub(super) fn take_deferred(&mut self) -> Vec<(LinkPage, Reply<Description>)> {
        std::mem::take(&mut self.describing)
    }
}
