//! Counts the connections of each address, and exempts those of other nodes of a cluster.
//!
//! Nodes use the port of clients, but send no PROXY header, and carry the requests of many clients.
//! An address does not identify a node, because clients can share it. Only the signature of a
//! request does. So a node accepts a connection that a single server would refuse, but serves only
//! signed requests on it. With its first signed request, a connection stops counting as a client's.
//!
//! Clients must not gain many connections in this way. Unless a node is connected from the same
//! address, only a few are accepted, and further ones are [postponed](Postponed) once.

use std::collections::{HashMap, VecDeque};
use std::fmt;
use std::net::{IpAddr, SocketAddr};
use std::num::NonZeroU16;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use http::request::Parts;
use parking_lot::Mutex;
use streamkeeper_http::server::Stranger;
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep_until};

use super::limits::OfAddress;
use crate::access::auth::network;
use crate::cluster::ClusterNode;
use crate::platform::descriptors;

/// Time in which a node sends its first request after it has connected.
const PROOF_TIME: Duration = Duration::from_millis(500);

/// Divisor: the part of `--max-connections` that may be postponed.
const POSTPONED_PART: usize = 8;

/// The reason why clients may not use a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum NodesOnly {
    /// It lacks the header that `--proxy-protocol` requires.
    NoProxyHeader,
    /// Its address has reached a limit.
    BeyondLimit,
}

/// A connection that is not served yet.
#[derive(Debug)]
pub(super) struct Accepted {
    pub(super) stream: TcpStream,
    pub(super) peer: IpAddr,
    /// `None` for a Unix socket, and with the PROXY protocol.
    pub(super) port: Option<NonZeroU16>,
    /// Set only by a listener that asks for the users of its clients.
    pub(super) stranger: Option<Stranger>,
    pub(super) nodes_only: Option<NodesOnly>,
    was_postponed: bool,
}

impl Accepted {
    pub(super) fn new(stream: TcpStream, peer: IpAddr, nodes_only: Option<NodesOnly>) -> Self {
        Self { stream, peer, port: None, stranger: None, nodes_only, was_postponed: false }
    }

    /// A connection as its listener has accepted it, before any header of the PROXY protocol.
    pub(super) fn without_proxy_header(
        stream: TcpStream,
        peer: SocketAddr,
        stranger: Option<Stranger>,
    ) -> Self {
        Self { port: NonZeroU16::new(peer.port()), stranger, ..Self::new(stream, peer.ip(), None) }
    }
}

/// Unread connections whose admission is decided a little later. When a shard moves, a node may
/// open hundreds of them before its first request arrives.
pub(super) struct Postponed {
    waiting: VecDeque<(Instant, Accepted)>,
    most: usize,
}

impl Postponed {
    pub(super) fn new(max_connections: usize) -> Self {
        Self { waiting: VecDeque::new(), most: max_connections / POSTPONED_PART }
    }

    pub(super) fn has_room_for(&self, accepted: &Accepted) -> bool {
        !accepted.was_postponed && self.waiting.len() < self.most
    }

    pub(super) fn push(&mut self, accepted: Accepted) {
        let due = Instant::now() + PROOF_TIME;
        self.waiting.push_back((due, Accepted { was_postponed: true, ..accepted }));
    }

    /// Waits until the next connection is due; `None` if there is none. Cancel safe.
    pub(super) async fn next(&mut self) -> Option<Accepted> {
        let (due, _) = self.waiting.front()?;
        sleep_until(*due).await;
        self.waiting.pop_front().map(|(_, accepted)| accepted)
    }
}

/// The additional checks of a listener that belongs to a node.
pub(crate) struct NodeGate {
    node: Arc<dyn ClusterNode>,
    max_descriptors: usize,
}

impl NodeGate {
    pub(crate) fn new(node: Arc<dyn ClusterNode>) -> Arc<Self> {
        let max_descriptors = descriptors::accepting_within(descriptors::raise_limit());
        Arc::new(Self { node, max_descriptors })
    }

    /// Whether a connection must be refused although `--max-connections` may not be reached.
    /// That limit does not count the connections to other nodes.
    pub(super) fn lacks_descriptors(&self, accepted: &TcpStream) -> bool {
        descriptors::open_before(accepted) >= self.max_descriptors
    }
}

impl fmt::Debug for NodeGate {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("NodeGate").finish_non_exhaustive()
    }
}

/// The connections of each address, or /64 network.
#[derive(Debug, Default)]
pub(super) struct Addresses(HashMap<IpAddr, Arc<Mutex<OfAddress>>>);

impl Addresses {
    pub(super) fn of(&self, peer: IpAddr) -> OfAddress {
        self.0.get(&network(peer)).map_or_default(|counts| *counts.lock())
    }

    /// Counts a connection until the result is dropped.
    pub(super) fn admit(&mut self, accepted: &Accepted, gate: Option<Arc<NodeGate>>) -> Admission {
        let counts = self.0.entry(network(accepted.peer)).or_default();
        let mut of_address = counts.lock();
        of_address.open += 1;
        of_address.new += 1;
        let nodes_only = accepted.nodes_only;
        Admission { counts: counts.clone(), gate, nodes_only, is_node: AtomicBool::new(false) }
    }

    /// Resets the rates of new connections. Called once per second.
    pub(super) fn begin_second(&mut self) {
        self.0.retain(|_, counts| {
            let mut counts = counts.lock();
            counts.new = 0;
            counts.open + counts.of_nodes > 0
        });
    }
}

/// An open connection in the counts of its address.
pub(super) struct Admission {
    counts: Arc<Mutex<OfAddress>>,
    gate: Option<Arc<NodeGate>>,
    nodes_only: Option<NodesOnly>,
    /// Whether the connection has carried a signed request.
    is_node: AtomicBool,
}

impl Admission {
    /// Checks whether the connection may carry a request.
    pub(super) fn check(&self, request: &Parts) -> Result<(), NodesOnly> {
        let Some(gate) = &self.gate else { return Ok(()) };
        if self.nodes_only.is_none() && self.is_node.load(Ordering::Relaxed) {
            return Ok(());
        }
        if !gate.node.is_signed(request) {
            return self.nodes_only.map_or(Ok(()), Err);
        }
        if !self.is_node.swap(true, Ordering::Relaxed) {
            let mut counts = self.counts.lock();
            counts.open -= 1;
            counts.new = counts.new.saturating_sub(1);
            counts.of_nodes += 1;
        }
        Ok(())
    }
}

impl Drop for Admission {
    fn drop(&mut self) {
        let mut counts = self.counts.lock();
        if *self.is_node.get_mut() {
            counts.of_nodes -= 1;
        } else {
            counts.open -= 1;
        }
    }
}
