//! A client that follows redirects and shares the learned locations with all other clients.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::nodes::Cluster;
use crate::http::{Connection, SMALL_BUFFER, request};

/// The time for which a part of a cluster may be unavailable.
const TIMEOUT: Duration = Duration::from_secs(60);
const PAUSE: Duration = Duration::from_millis(100);

/// A client with at most one connection to each node.
pub(super) struct Client {
    cluster: Arc<Cluster>,
    connections: Vec<Option<Connection>>,
    buffer: usize,
}

/// The relevant parts of a response.
#[derive(Debug, Default)]
pub(super) struct Answer {
    /// `Stream-Next-Offset`.
    pub(super) next: String,
    /// The length of the body.
    pub(super) bytes: usize,
}

impl Client {
    pub(super) fn new(cluster: &Arc<Cluster>) -> Self {
        Self::with_buffer(cluster, SMALL_BUFFER)
    }

    /// Creates a client with a given buffer size.
    pub(super) fn with_buffer(cluster: &Arc<Cluster>, buffer: usize) -> Self {
        let connections = cluster.nodes.iter().map(|_| None).collect();
        Self { cluster: cluster.clone(), connections, buffer }
    }

    /// Sends a request about a stream to its node, and reads the whole response.
    pub(super) async fn send(&mut self, stream: usize, request: &[u8]) -> io::Result<Answer> {
        let home = &self.cluster.homes[stream];
        loop {
            let node = home.load(Ordering::Relaxed);
            let mut connection = match self.connections[node].take() {
                Some(connection) => connection,
                None => Connection::with_buffer(self.cluster.nodes[node], self.buffer).await?,
            };
            connection.send(request).await?;
            let (head, [next, location]) =
                connection.any_head_and(["stream-next-offset", "location"]).await?;
            let mut bytes = 0;
            let mut said = Vec::new();
            let body = connection.body(head.framing, |piece| {
                bytes += piece.len();
                if !head.is_success() {
                    said.extend_from_slice(piece);
                }
            });
            body.await?;
            self.connections[node] = Some(connection);
            if head.is_success() {
                return Ok(Answer { next: next.unwrap_or_default(), bytes });
            }
            let to = location.filter(|_| head.status == 307).and_then(|to| self.node_of(&to));
            let said = String::from_utf8_lossy(&said);
            let refused = || io::Error::other(format!("answered {}: {said}", head.status));
            home.store(to.ok_or_else(refused)?, Ordering::Relaxed);
        }
    }

    /// Like [`send`](Self::send), but retries while a part of the cluster is unavailable.
    pub(super) async fn insist(&mut self, stream: usize, request: &[u8]) -> io::Result<()> {
        let begun = Instant::now();
        loop {
            match self.send(stream, request).await {
                Err(_) if begun.elapsed() < TIMEOUT => sleep(PAUSE).await,
                outcome => return outcome.map(drop),
            }
        }
    }

    /// Returns the node to which a URL points.
    fn node_of(&self, url: &str) -> Option<usize> {
        let authority = url.strip_prefix("http://")?.split('/').next()?;
        let address: SocketAddr = authority.parse().ok()?;
        self.cluster.nodes.iter().position(|node| *node == address)
    }
}

impl Cluster {
    /// Returns the name of a stream.
    pub(super) fn stream_name(stream: usize) -> String {
        format!("bench-{stream}")
    }

    /// Returns the path of a stream.
    pub(super) fn path(&self, stream: usize) -> String {
        format!("{}/{}", self.prefix, Self::stream_name(stream))
    }

    /// Builds an append request.
    pub(super) fn append(&self, stream: usize, body: &[u8]) -> Vec<u8> {
        let headers = [crate::scenario::setup::BYTES];
        request("POST", &self.path(stream), &headers, body)
    }
}
