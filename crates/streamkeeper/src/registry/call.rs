//! Sends a request to a stream, wherever its actor is in its life cycle.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use futures::FutureExt;
use streamkeeper_protocol::StreamName;
use tokio::sync::oneshot;

use super::Registry;
use super::slots::{Route, Visitor};
use crate::error::Unavailable;
use crate::runtime::{Reply, ReplyError, Runtime};
use crate::stream::{CallError, Handle, Message};

/// The answer to a request that has its place in the stream's order. Dropping it does not withdraw
/// the request.
#[must_use = "the request may fail"]
pub(crate) struct PendingCall<'a, T, E> {
    answer: oneshot::Receiver<Result<Result<T, E>, ReplyError>>,
    runtime: &'a Runtime,
}

impl<T, E> PendingCall<'_, T, E> {
    pub(crate) fn is_answered(&self) -> bool {
        !self.answer.is_empty()
    }
}

impl<T, E: From<CallError>> Future for PendingCall<'_, T, E> {
    type Output = Result<T, E>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let why = match ready!(self.answer.poll_unpin(context)) {
            Ok(Ok(answer)) => return Poll::Ready(answer),
            Ok(Err(ReplyError::NotProcessed)) => self.runtime.refusal(),
            Ok(Err(ReplyError::OutcomeUnknown)) | Err(_) => Unavailable::OutcomeUnknown,
        };
        Poll::Ready(Err(CallError::from(why).into()))
    }
}

impl Registry {
    /// Sends a request to a stream. When this returns, the request is in the stream's mailbox or
    /// waits for its next actor, so a later call cannot overtake it.
    pub(crate) fn call<T, E>(
        &self,
        name: &StreamName,
        request: impl FnOnce(Reply<Result<T, E>>) -> Message,
    ) -> PendingCall<'_, T, E> {
        self.visit(|reply| self.send(name, request(reply)))
    }

    /// Creates a reply, which `send` passes on.
    pub(super) fn visit<T, E>(
        &self,
        send: impl FnOnce(Reply<Result<T, E>>),
    ) -> PendingCall<'_, T, E> {
        let (reply, answer) = Reply::new();
        send(reply);
        PendingCall { answer, runtime: &self.runtime }
    }

    /// Sends a message to a stream, and starts an actor if the stream has none.
    pub(crate) fn send(&self, name: &StreamName, mut message: Message) {
        // Dropped at the end, which lets the sender's next request follow.
        let _guard = message.take_guard();
        if let Some(message) = self.slots.send_to_actor(name, message) {
            self.enqueue(name, Visitor::Request(message));
        }
    }

    /// Handles a visitor that has found no running actor.
    pub(super) fn enqueue(&self, name: &StreamName, visitor: Visitor) {
        if name.is_reserved() {
            return visitor.reject(&CallError::NotFound);
        }
        match self.slots.enqueue(name, visitor) {
            Route::Done => {}
            Route::Start(key) => self.start_stream(key),
            Route::Wait(timer) => self.limit_wait(name, timer),
            Route::Suspended(suspension, visitor) => {
                self.visit_suspended(name, suspension, visitor)
            }
        }
    }

    /// Returns the actor of a stream if it is running. The handle is a lease: the actor is not
    /// passivated while a caller holds it.
    pub(crate) fn running(&self, name: &StreamName) -> Option<Arc<Handle>> {
        self.slots.running_actor(name)
    }

    /// Whether a stream has room for another request of this size.
    pub(crate) fn has_room(&self, name: &StreamName, bytes: usize) -> bool {
        self.slots.peek(name).is_none_or(|handle| handle.has_room(bytes))
    }
}
