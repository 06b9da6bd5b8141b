//! The handle to a stream's actor, and the mailbox through which it sends. Private to the crate.
//!
//! The mailbox is unbounded: permits limit its requests. When the task ends, the remaining requests
//! are dropped, so each sender learns that its request was not processed.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use futures::channel::mpsc;
use streamkeeper_protocol::Timestamp;
use streamkeeper_supervisor::TaskRef;

use super::gauge::Gauge;
use super::message::{Message, Permits};
use super::view::{Live, View};
use super::views::LatestView;
use crate::error::Unavailable;
use crate::runtime::{Permit, Pool, Reply, ReplyError};

/// One incarnation of a stream's actor.
#[derive(Debug)]
pub(crate) struct Handle {
    mailbox: Mailbox,
    task: TaskRef,
    views: LatestView,
    pending: Arc<Pool>,
    /// Time of the last lookup of the stream, on the directory's clock.
    used: AtomicU64,
}

impl Handle {
    pub(super) fn new(
        mailbox: Mailbox,
        task: TaskRef,
        views: LatestView,
        pending: Arc<Pool>,
    ) -> Self {
        Self { mailbox, task, views, pending, used: AtomicU64::new(0) }
    }

    /// Adds a permit of the stream to that of the system.
    pub(crate) fn admit(&self, system: Permit, bytes: usize) -> Result<Permits, Unavailable> {
        let stream = Permit::take(&self.pending, bytes)?;
        Ok(Permits { system, _stream: stream, trace: None })
    }

    /// Sends a request and waits for its answer. Dropping the future does not withdraw the request.
    pub(crate) async fn call<T, E>(
        &self,
        request: impl FnOnce(Reply<T>) -> Result<Message, E>,
    ) -> Result<Result<T, ReplyError>, E> {
        let (reply, answer) = Reply::new();
        if !self.submit(request(reply)?) {
            return Ok(Err(ReplyError::NotProcessed));
        }
        // A request that is dropped without an answer reports an error itself.
        Ok(answer.await.unwrap_or(Err(ReplyError::OutcomeUnknown)))
    }

    /// Sends a request; `false` if the actor has ended. Not a part of [`call`](Self::call), whose
    /// future would otherwise keep space for the message.
    fn submit(&self, mut request: Message) -> bool {
        // Dropped when the request is in the mailbox, so that the next one may be sent.
        let _guard = request.take_guard();
        self.cast(request)
    }

    /// Sends a message; `false` if the actor has ended.
    pub(crate) fn cast(&self, message: Message) -> bool {
        self.mailbox.cast(message)
    }

    /// Number of messages in the mailbox.
    pub(crate) fn mailbox(&self) -> usize {
        self.mailbox.len()
    }

    /// Activity counters of the actor.
    pub(crate) fn gauge(&self) -> &Gauge {
        self.views.gauge()
    }

    /// Ends the actor at its next await, without notifying it.
    pub(crate) fn kill(&self) {
        self.task.kill();
    }

    /// The latest durable view of the stream.
    pub(crate) fn view(&self) -> Arc<View> {
        self.views.get()
    }

    /// Whether the stream has expired. If so, notifies the actor, whose timer may not have fired
    /// yet.
    pub(crate) fn is_expired(&self, live: &Live, now: Timestamp) -> bool {
        let expired = live.is_expired(now);
        if expired {
            self.cast(Message::Expire);
        }
        expired
    }

    /// Records a use of the stream, which extends its TTL; `false` if the use must be recorded
    /// durably, but the actor has ended.
    #[must_use]
    pub(crate) fn touch(&self, live: &Live, now: Timestamp) -> bool {
        !live.access.note(now, live.config.expiry) || self.cast(Message::RecordAccess)
    }

    /// Records a lookup of the stream.
    pub(crate) fn use_at(&self, now: u64) {
        // Usually the value is up to date; a write would invalidate the cache line of other cores.
        if self.used.load(Ordering::Relaxed) != now {
            self.used.store(now, Ordering::Relaxed);
        }
    }

    /// Time of the last lookup of the stream.
    pub(crate) fn used(&self) -> u64 {
        self.used.load(Ordering::Relaxed)
    }
}

/// The sending end of a mailbox. Cheap to clone.
#[derive(Debug, Clone)]
pub(super) struct Mailbox(mpsc::UnboundedSender<Message>);

/// The receiving end of a mailbox, for the stream's task.
pub(super) type Inbox = mpsc::UnboundedReceiver<Message>;

/// Creates an empty mailbox.
pub(super) fn mailbox() -> (Mailbox, Inbox) {
    let (sender, receiver) = mpsc::unbounded();
    (Mailbox(sender), receiver)
}

impl Mailbox {
    /// Sends a message; `false` if the mailbox is closed.
    pub(super) fn cast(&self, message: Message) -> bool {
        self.0.unbounded_send(message).is_ok()
    }

    /// Number of messages in the mailbox.
    fn len(&self) -> usize {
        self.0.len()
    }

    /// Closes the mailbox to new messages. Remaining ones are still processed.
    pub(super) fn close(&self) {
        self.0.close_channel();
    }
}

#[cfg(test)]
mod tests {
    use std::thread;

    use super::*;

    /// Every reply is sent or dropped, even if the mailbox has accepted the message too late, so no
    /// sender waits forever.
    #[test]
    fn no_request_is_stranded_when_the_task_ends_while_others_send() {
        for _ in 0..50 {
            let (mailbox, inbox) = mailbox();
            let senders: Vec<_> = (0..2)
                .map(|_| {
                    let mailbox = mailbox.clone();
                    thread::spawn(move || {
                        loop {
                            let (reply, mut answer) = Reply::new();
                            let sent = mailbox.cast(Message::Follow { reply });
                            if !sent {
                                return answer.try_recv();
                            }
                            if let Ok(answer) = answer.try_recv() {
                                return Ok(answer);
                            }
                        }
                    })
                })
                .collect();
            thread::yield_now();
            drop(inbox);
            for sender in senders {
                let answer = sender.join().expect("no panic").expect("an answer");
                assert_eq!(answer.map(drop), Err(ReplyError::NotProcessed));
            }
        }
    }
}
