//! Replies to requests, including the error that a sender gets if there is no answer.
//!
//! A mailbox that ends drops its requests. A reply that is dropped before the actor has taken its
//! request reports [`ReplyError::NotProcessed`], so the sender may retry.

use tokio::sync::oneshot;

/// The reason why a request was not answered.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ReplyError {
    /// The actor ended before it took the request from its mailbox: nothing was done.
    NotProcessed,
    /// The actor ended while it processed the request.
    OutcomeUnknown,
}

/// The receiving side of a [`Reply`].
pub(crate) type ReplyReceiver<T> = oneshot::Receiver<Result<T, ReplyError>>;

/// The sending side of a reply, carried by a request.
#[derive(Debug)]
pub(crate) struct Reply<T> {
    sender: Option<oneshot::Sender<Result<T, ReplyError>>>,
    taken: bool,
}

impl<T> Reply<T> {
    /// Creates a reply and its receiver.
    pub(crate) fn new() -> (Self, ReplyReceiver<T>) {
        let (sender, answer) = oneshot::channel();
        (Self { sender: Some(sender), taken: false }, answer)
    }

    /// Records that the actor has started to process the request.
    pub(crate) fn taken(&mut self) {
        self.taken = true;
    }

    /// Records that the actor has not processed the request yet and keeps it for later.
    pub(crate) fn put_back(&mut self) {
        self.taken = false;
    }

    /// Whether the receiver is gone.
    pub(crate) fn is_closed(&self) -> bool {
        self.sender.as_ref().is_none_or(oneshot::Sender::is_closed)
    }

    /// Sends the answer. The receiver may be gone.
    pub(crate) fn send(mut self, answer: T) {
        if let Some(sender) = self.sender.take() {
            let _ = sender.send(Ok(answer));
        }
    }
}

impl<T> Drop for Reply<T> {
    fn drop(&mut self) {
        if let Some(sender) = self.sender.take() {
            let why =
                if self.taken { ReplyError::OutcomeUnknown } else { ReplyError::NotProcessed };
            let _ = sender.send(Err(why));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_reply_says_whether_its_request_was_taken() {
        let (reply, answer) = Reply::new();
        reply.send(7);
        assert_eq!(answer.await, Ok(Ok(7)));
        let (reply, answer) = Reply::<u8>::new();
        drop(reply);
        assert_eq!(answer.await, Ok(Err(ReplyError::NotProcessed)));
        let (mut reply, answer) = Reply::<u8>::new();
        reply.taken();
        drop(reply);
        assert_eq!(answer.await, Ok(Err(ReplyError::OutcomeUnknown)));
    }
}
