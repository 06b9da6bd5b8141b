//! The handle to a subscription's actor. Private to the crate.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use ractor::{ActorId, ActorRef};
use tokio::sync::oneshot::error::TryRecvError;
use tokio_util::sync::{CancellationToken, DropGuard};

use super::SubscriptionKey;
use super::message::{Message, Refusal, Reply, Request};
use crate::error::Unavailable;
use crate::runtime::{Permit, ReplyError};

/// Signals the end of an actor to its callers.
#[derive(Debug, Default)]
pub(crate) struct ActorEnd {
    /// Cancelled when the actor has ended, for any reason.
    ended: CancellationToken,
    /// Whether the subscription is gone. Requests without an answer were then never processed.
    retired: AtomicBool,
}

/// The actor's side of an [`ActorEnd`]. Dropping it signals the end.
pub(super) struct EndGuard {
    end: Arc<ActorEnd>,
    _ended: DropGuard,
}

impl EndGuard {
    pub(super) fn new(end: Arc<ActorEnd>) -> Self {
        Self { _ended: end.ended.clone().drop_guard(), end }
    }

    /// Tells callers that the subscription is gone.
    pub(super) fn retire(&self) {
        self.end.retired.store(true, Ordering::Release);
    }
}

/// One incarnation of a subscription's actor.
#[derive(Debug)]
pub(crate) struct Handle {
    /// The actor's key in its supervisor.
    key: SubscriptionKey,
    actor: ActorRef<Message>,
    end: Arc<ActorEnd>,
}

impl Handle {
    pub(crate) fn new(key: SubscriptionKey, actor: ActorRef<Message>, end: Arc<ActorEnd>) -> Self {
        Self { key, actor, end }
    }

    pub(crate) fn key(&self) -> &SubscriptionKey {
        &self.key
    }

    pub(crate) fn id(&self) -> ActorId {
        self.actor.get_id()
    }

    /// Makes the subscription look up the tails of its streams again.
    pub(crate) fn refresh_tails(&self) {
        // If the actor has ended, it looks them up at its next start.
        let _ = self.actor.cast(Message::RefreshTails);
    }

    /// Sends a request and waits for its answer; `None` if the subscription was gone before the
    /// actor processed the request.
    pub(crate) async fn ask<T, R>(
        &self,
        request: impl FnOnce(Reply<T, R>) -> Request,
        permit: Permit,
    ) -> Option<Result<T, Refusal<R>>> {
        let (reply, mut answer) = crate::runtime::Reply::new();
        let sent = self.actor.cast(Message::Request(request(reply), permit)).is_ok();
        let answer = if !sent {
            Err(ReplyError::NotProcessed)
        } else {
            tokio::select! {
                biased;
                answer = &mut answer => answer.unwrap_or(Err(ReplyError::OutcomeUnknown)),
                // tokio may leave a racing message in the channel when its receiver ends. It was
                // never processed, so the caller may retry.
                () = self.end.ended.cancelled() => {
                    answer.try_recv().unwrap_or_else(|error| Err(match error {
                        TryRecvError::Empty => ReplyError::NotProcessed,
                        TryRecvError::Closed => ReplyError::OutcomeUnknown,
                    }))
                }
            }
        };
        let unavailable = |why| Some(Err(Refusal::Unavailable(why)));
        match answer {
            Ok(answer) => Some(answer),
            Err(_) if self.end.retired.load(Ordering::Acquire) => None,
            Err(ReplyError::NotProcessed) => unavailable(Unavailable::Restarting),
            Err(ReplyError::OutcomeUnknown) => unavailable(Unavailable::OutcomeUnknown),
        }
    }
}
