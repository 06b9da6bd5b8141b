//! One stream from a client's point of view: by its URL.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering};

use tokio::task::JoinHandle;

use crate::token::position;
use crate::{Connection, EventReader, OffsetToken, Request, Response, within};

/// The base path of streams, in the binary and in process.
pub const MOUNT: &str = "/v1/stream";

static NAMES: AtomicU64 = AtomicU64::new(0);

/// Returns a name that no other test uses.
pub fn fresh_name() -> String {
    format!("test/{}", NAMES.fetch_add(1, Ordering::Relaxed))
}

/// Returns a token that equals each offset of a position. To send one, use [`Stream::offset`].
pub fn offset(position: impl TryInto<u64>) -> OffsetToken {
    let position: u64 = position.try_into().ok().expect("a position is not negative");
    OffsetToken::from(format!("{:016}_{position:016}", 0).as_str())
}

/// A stream on a server. Each request uses its own connection.
#[derive(Debug, Clone)]
pub struct Stream {
    /// The server.
    pub address: SocketAddr,
    /// The path of the stream's URL.
    pub path: String,
    /// The content type of appends.
    pub content_type: String,
}

impl Stream {
    /// Returns the stream at a path, which need not exist.
    pub fn at(address: SocketAddr, path: impl Into<String>, content_type: &str) -> Self {
        Self { address, path: path.into(), content_type: content_type.into() }
    }

    /// Returns a stream with a fresh name that does not exist yet.
    pub fn fresh(address: SocketAddr, content_type: &str) -> Self {
        Self::at(address, format!("{MOUNT}/{}", fresh_name()), content_type)
    }

    /// Creates a stream with a fresh name.
    pub async fn create(address: SocketAddr, content_type: &str) -> Self {
        let stream = Self::fresh(address, content_type);
        stream.send(&stream.put()).await.expect(201);
        stream
    }

    /// Sends a request on a new connection.
    pub async fn send(&self, request: &Request) -> Response {
        Connection::open(self.address).await.send(request).await
    }

    /// Builds a GET with a query, which may be empty.
    pub fn get(&self, query: &str) -> Request {
        let separator = if query.is_empty() { "" } else { "?" };
        Request::new("GET", format!("{}{separator}{query}", self.path))
    }

    /// Builds a PUT with the stream's content type.
    pub fn put(&self) -> Request {
        Request::new("PUT", &self.path).header("Content-Type", &self.content_type)
    }

    /// Builds a POST with the stream's content type and a body.
    pub fn post(&self, body: impl Into<Vec<u8>>) -> Request {
        Request::new("POST", &self.path).header("Content-Type", &self.content_type).body(body)
    }

    /// Builds a POST that only closes the stream.
    pub fn post_close(&self) -> Request {
        Request::new("POST", &self.path).header("Stream-Closed", "true")
    }

    /// One step of a claim, with the note `0` for a new producer.
    pub fn post_claim(&self, id: &str, epoch: u64, seq: u64) -> Request {
        self.post("").producer(id, epoch, seq).note("0").header("Producer-Claim", "true")
    }

    /// Claims an epoch, whose first append has sequence number 1. Returns it with the note.
    pub async fn claim(&self, id: &str) -> (u64, Option<String>) {
        let offered = self.send(&self.post_claim(id, 0, 0)).await.expect(204);
        let epoch = offered.number("producer-epoch").expect("an offer");
        let taken = self.send(&self.post_claim(id, epoch, 0)).await.expect(204);
        (epoch, taken.header("producer-note").map(str::to_owned))
    }

    /// Builds a PUT that forks another stream.
    pub fn put_fork(&self, source: &Self) -> Request {
        Request::new("PUT", &self.path).header("Stream-Forked-From", &source.path)
    }

    /// Appends, and returns the next offset.
    pub async fn append(&self, body: impl Into<Vec<u8>>) -> OffsetToken {
        self.send(&self.post(body)).await.expect(204).next_offset()
    }

    /// Appends and closes the stream.
    pub async fn append_and_close(&self, body: impl Into<Vec<u8>>) -> Response {
        self.send(&self.post(body).header("Stream-Closed", "true")).await.expect(204)
    }

    /// Closes the stream.
    pub async fn close(&self) -> Response {
        self.send(&self.post_close()).await.expect(204)
    }

    /// Deletes the stream.
    pub async fn delete(&self) -> Response {
        self.send(&Request::new("DELETE", &self.path)).await
    }

    /// Sends a HEAD.
    pub async fn head(&self) -> Response {
        self.send(&Request::new("HEAD", &self.path)).await
    }

    /// Returns the tail offset.
    pub async fn tail(&self) -> OffsetToken {
        self.head().await.expect(200).next_offset()
    }

    /// Returns an offset that the stream accepts for a position.
    pub async fn offset(&self, position: impl TryInto<u64>) -> OffsetToken {
        OffsetToken::from(&*self.with_epoch(&offset(position)).await)
    }

    /// Gives each [`offset`] in a text the epoch of the tail, which is valid for all positions.
    pub async fn with_epoch(&self, text: &str) -> String {
        text.replace(&offset(0)[..17], &self.tail().await[..17])
    }

    /// Sends a GET with a query.
    pub async fn read(&self, query: &str) -> Response {
        self.send(&self.get(query)).await
    }

    /// Reads the stream page by page from an offset to the tail, and returns the pages.
    pub async fn walk(&self, from: &str) -> Vec<Response> {
        let mut pages = Vec::new();
        let mut at = OffsetToken::from(from);
        loop {
            let page = self.read(&format!("offset={at}")).await.expect(200);
            let next = page.next_offset();
            let done = page.up_to_date();
            assert!(
                done || (position(&next) > position(&at) && !page.closed()),
                "a page leads on: {page:?}"
            );
            pages.push(page);
            if done {
                return pages;
            }
            at = next;
        }
    }

    /// Returns all bytes of a stream that is not JSON.
    pub async fn bytes(&self) -> Vec<u8> {
        self.walk("-1").await.into_iter().flat_map(|page| page.body).collect()
    }

    /// Returns the whole stream as text.
    pub async fn text(&self) -> String {
        String::from_utf8(self.bytes().await).expect("the stream holds text")
    }

    /// Starts a long-poll from an offset.
    pub async fn long_poll(&self, offset: &str) -> JoinHandle<Response> {
        let mut connection = Connection::open(self.address).await;
        connection.write(&self.get(&format!("offset={offset}&live=long-poll")).encode()).await;
        let waiting = tokio::spawn(async move { connection.response("GET").await });
        overtake(self.address).await;
        waiting
    }

    /// Follows the stream by server-sent events.
    pub async fn sse(&self, offset: &str) -> EventReader {
        let mut connection = Connection::open(self.address).await;
        connection.write(&self.get(&format!("offset={offset}&live=sse")).encode()).await;
        let reader = EventReader::begin(connection).await;
        assert_eq!(reader.head.status, 200, "{:?}", reader.head);
        reader
    }
}

/// Waits for the response to a request that runs in a task.
pub async fn answer(waiting: JoinHandle<Response>) -> Response {
    within("the answer", waiting).await.expect("the request did not panic")
}

/// Sends a request that needs neither a stream nor storage, and waits for its response. By then,
/// requests sent before have reached the server, and a response that the server sent too early has
/// reached the client.
///
/// A server with several threads may still be processing earlier requests, so later assertions must
/// hold in any order.
pub async fn overtake(address: SocketAddr) {
    Connection::open(address).await.send(&Request::new("GET", "/")).await;
}

/// Sends a request in a task, and returns once it has reached the server.
pub async fn in_background(address: SocketAddr, request: Request) -> JoinHandle<Response> {
    let mut connection = Connection::open(address).await;
    connection.write(&request.encode()).await;
    let waiting = tokio::spawn(async move { connection.response(request.method()).await });
    overtake(address).await;
    waiting
}
