//! The order of the requests of one connection: writes reach their stream in the order of their
//! arrival, and a read sees the writes before it.
//!
//! HTTP/2 carries many requests at once. Each has its own task, and the runtime runs tasks in any
//! order. So each request takes a ticket when it arrives, and waits for its turn when its body is
//! complete.

use std::future::poll_fn;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;
use std::task::Waker;
use std::time::Duration;

use http::request::Parts;
use parking_lot::Mutex;
use streamkeeper::{StreamName, Unavailable};
use tokio::time::timeout;

use super::ConnectionBodies;
use super::queue::{Kind, Number, RequestQueue};
use crate::Operation;

/// Maximum time for which a read waits for the writes before it. Clients do not expect a read to
/// include a body that takes longer to arrive.
const MAX_READ_WAIT: Duration = Duration::from_secs(2);

/// The position of a request among those of its connection. Released when the last clone is
/// dropped.
#[derive(Debug, Clone)]
pub(crate) struct Ticket(Arc<QueueEntry>);

/// A guard that blocks the next write to the stream. It is dropped when this write has reached its
/// stream, or never will.
#[derive(Debug)]
pub(crate) struct SubmissionGuard(Ticket);

#[derive(Debug)]
struct QueueEntry {
    queue: Arc<Mutex<RequestQueue>>,
    number: Number,
    /// Whether the request need not wait.
    is_ready: bool,
    is_read: bool,
}

impl Ticket {
    /// Creates a ticket for a new request if it has to wait, or if others may have to wait for it.
    pub(super) fn new(
        queue: &Arc<Mutex<RequestQueue>>,
        operation: Operation,
        path: &str,
    ) -> Option<Self> {
        let kind = match operation {
            // Live reads also get data that is written later.
            _ if operation.is_live_read() => return None,
            Operation::Read | Operation::Head => Kind::Read,
            Operation::Delete => Kind::Delete,
            Operation::Trim | Operation::Erase => Kind::ReadAndWrite,
            _ if operation.is_live_append() => Kind::ReadAndWrite,
            _ => Kind::Write,
        };
        // Most reads have nothing to wait for.
        if kind == Kind::Read && queue.lock().is_empty() {
            return None;
        }
        let stream = stream_key(path);
        let (number, is_ready) = queue.lock().push(stream, kind);
        let is_read = kind == Kind::Read;
        Some(Self(Arc::new(QueueEntry { queue: queue.clone(), number, is_ready, is_read })))
    }

    /// The ticket of a request, if it has one.
    pub(crate) fn of(request: &Parts) -> Option<&Self> {
        request.extensions.get::<ConnectionBodies>()?.ticket()
    }

    /// Takes the ticket out of a request. Dropping it releases the position.
    pub(crate) fn take_from(request: &mut Parts) -> Option<Self> {
        request.extensions.get_mut::<ConnectionBodies>()?.take_ticket()
    }

    /// Whether the request need not wait.
    pub(crate) fn is_ready(&self) -> bool {
        self.0.is_ready
    }

    /// Waits until the writes before this one have reached their stream. A read waits until they
    /// are answered, up to a limit.
    pub(crate) async fn wait(&self, max_wait: Duration) -> Result<(), Unavailable> {
        if self.is_ready() {
            return Ok(());
        }
        let max_wait = if self.0.is_read { max_wait.min(MAX_READ_WAIT) } else { max_wait };
        let ready = poll_fn(|context| self.0.queue.lock().poll(self.0.number, context.waker()));
        // Boxed, because few requests have to wait.
        let is_ready = Box::pin(timeout(max_wait, ready)).await.is_ok();
        // A read then returns the data that is stored by now.
        if is_ready || self.0.is_read { Ok(()) } else { Err(Unavailable::Overloaded) }
    }

    /// Returns the guard that blocks the next write.
    pub(crate) fn submission_guard(&self) -> SubmissionGuard {
        SubmissionGuard(self.clone())
    }

    /// Releases the position before the request ends, because the request does not affect its
    /// stream.
    pub(crate) fn release(&self) {
        self.0.release();
    }
}

impl QueueEntry {
    fn release(&self) {
        let woken = self.queue.lock().remove(self.number);
        woken.into_iter().for_each(Waker::wake);
    }
}

impl Drop for QueueEntry {
    fn drop(&mut self) {
        self.release();
    }
}

impl Drop for SubmissionGuard {
    fn drop(&mut self) {
        let QueueEntry { queue, number, .. } = &*self.0.0;
        let woken = queue.lock().mark_submitted(*number);
        woken.into_iter().for_each(Waker::wake);
    }
}

/// Identifies a stream within a connection. Different spellings of a path give the same key.
fn stream_key(path: &str) -> u64 {
    let mut hasher = DefaultHasher::new();
    let path = path.trim_prefix('/');
    match path.contains('%').then(|| StreamName::from_path(path)) {
        Some(Ok(name)) => name.as_str().hash(&mut hasher),
        _ => path.hash(&mut hasher),
    }
    hasher.finish()
}

#[cfg(test)]
mod tests {
    use http::Method;

    use super::*;

    #[test]
    fn two_spellings_of_a_path_are_one_stream() {
        assert_eq!(stream_key("/s/a%2Fb"), stream_key("/s/%61/b"));
        assert_ne!(stream_key("/s/a"), stream_key("/s/b"));
        assert_ne!(stream_key("/s/a%"), stream_key("/s/a"));
    }

    #[test]
    fn only_reads_behind_writes_take_a_ticket() {
        let queue = Arc::default();
        let take = |method: Method, uri: &str| {
            let uri: http::Uri = uri.parse().unwrap();
            Ticket::new(&queue, Operation::of(&method, &uri, &Default::default()), uri.path())
        };
        assert!(take(Method::GET, "/s/a").is_none());
        let write = take(Method::POST, "/s/a").unwrap();
        assert!(write.is_ready());
        assert!(take(Method::GET, "/s/a?offset=-1&live=sse").is_none());
        assert!(!take(Method::HEAD, "/s/a").unwrap().is_ready());
        drop(write);
        assert!(queue.lock().is_empty());
    }
}
