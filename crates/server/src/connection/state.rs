//! The state of a connection. It is the only way in which a request steers its socket.
//!
//! ```text
//! request arrives          its response is ready                  hyper has sent the head
//!
//! Plain, Read        ───►  Plain, Copy
//!                    ───►  HeadOfEvents, HeadOfPage         ───►  Direct
//! LiveAppend         ───►  Plain, BodyUnread, LiveBatch
//! Http2
//! ```

use http::Extensions;
use streamkeeper_http::server::{FileCopy, LiveAppended, LiveBatchOpened, Operation};

/// The state of a connection. Each HTTP/1 request replaces that of the request before it.
#[derive(Debug, Clone, Default)]
pub(super) enum ConnectionState {
    /// hyper reads and writes HTTP/1, and the socket does nothing special.
    #[default]
    Plain,
    /// HTTP/2. Its requests are concurrent, so the state never changes again.
    Http2,
    /// A read that is not live has no response yet. It can be dropped if its client has left.
    Read,
    /// A worker's request for holds has no response yet. It must end if its client has left, or it
    /// would receive work that nobody does.
    Work,
    /// The body of a live append is arriving.
    LiveAppend,
    /// The body of a live batch is arriving while its response is sent. No request follows.
    LiveBatch,
    /// The last response was ready while the body of its request was still arriving.
    BodyUnread,
    /// hyper sends a body that has a copy in a file.
    Copy(FileCopy),
    /// hyper sends only the head of an event stream.
    HeadOfEvents,
    /// hyper sends only the head of a page, which follows at once.
    HeadOfPage,
    /// hyper has nothing left to write, so the body can be sent without it.
    Direct,
}

impl ConnectionState {
    /// The state after the head of a request has arrived.
    pub(super) fn of_request(operation: Operation, is_http2: bool) -> Self {
        match operation {
            _ if is_http2 => Self::Http2,
            Operation::Read | Operation::Head => Self::Read,
            // The connection gives this operation only to the requests of workers.
            Operation::Control => Self::Work,
            _ if operation.is_live_append() => Self::LiveAppend,
            _ => Self::Plain,
        }
    }

    /// Records that a response with these extensions is ready.
    pub(super) fn answered(&mut self, response: &Extensions) {
        *self = match response.get() {
            _ if matches!(self, Self::Http2) => Self::Http2,
            Some(LiveAppended { is_unread: true }) => Self::BodyUnread,
            _ if response.get::<LiveBatchOpened>().is_some() => Self::LiveBatch,
            _ => Self::Plain,
        };
    }

    /// Records that hyper has written all that it had.
    pub(super) fn flushed(&mut self) {
        if matches!(self, Self::HeadOfEvents | Self::HeadOfPage) {
            *self = Self::Direct;
        }
    }
}
