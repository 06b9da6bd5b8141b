//! The limits of connections.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;

use crate::config::ServerConfig;
use crate::config::memory::MemoryGuard;
use crate::platform::descriptors;

/// Minimum size of hyper's read buffer for a request head.
pub(super) const LEAST_HEAD: usize = 8 << 10;

/// Number of connections by which an address may exceed its limits until one of them has carried
/// the request of a node.
const NODE_MARGIN: usize = 16;

/// The limits for connections: their number, and the time and memory of each.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct ConnectionLimits {
    /// Maximum number of open connections. Default: derived from the current limit of file
    /// descriptors by [`descriptors::connections_within`].
    pub max_connections: usize,
    /// Maximum number of open connections per address, or per /64 network. Default: unlimited.
    pub max_per_address: Option<usize>,
    /// Maximum number of new connections per second and address, or /64 network. Default:
    /// unlimited.
    pub max_new_per_address: Option<usize>,
    /// Time limit for a request head from its first byte. For the first request it starts with the
    /// connection. Default: 30 s.
    pub header_timeout: Duration,
    /// Time after which an idle connection is closed. Default: 75 s.
    pub keep_alive: Duration,
    /// Time within which a client must receive some of the pending data, see [`Self::min_rate`].
    /// Default: 60 s.
    pub write_timeout: Duration,
    /// Minimum rate in bytes per second at which a client must receive pending response data,
    /// averaged over [`Self::write_timeout`]. Default: 256.
    pub min_rate: u64,
    /// Maximum duration of a live read. After it the connection is closed, unless its client is
    /// still receiving earlier data. Default: 3 min.
    pub max_live: Duration,
    /// Maximum size of a request head in bytes. Default: 64 KiB.
    pub max_head: usize,
    /// Maximum number of concurrent streams per HTTP/2 connection. At most half of them may be live
    /// reads. Default: 256.
    pub http2_max_streams: usize,
    /// Maximum total size in bytes of incomplete request bodies per HTTP/2 connection. Default: 32
    /// MiB.
    pub http2_max_arriving: usize,
    /// Interval of HTTP/2 pings, and the time limit for their answers. The limit does not apply
    /// while the client is receiving earlier data. Default: 20 s.
    pub http2_ping_interval: Duration,
    pub(crate) memory: MemoryGuard,
}

/// The connection limits that can change while the server runs. Changes apply to new connections.
/// Clones share the same limits.
#[derive(Debug, Clone)]
pub(crate) struct ConnectionCaps(Arc<Mutex<ConnectionLimits>>);

/// The connections of one address.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct OfAddress {
    pub(super) open: usize,
    /// Number of new connections in the current second.
    pub(super) new: usize,
    /// Number of open connections of other nodes. The other counts exclude them.
    pub(super) of_nodes: usize,
}

/// The room for a new connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Room {
    Free,
    /// Its address has reached a limit, which does not apply if it comes from another node.
    ForNodes,
    /// The same, but the margin is used up, and no node has sent a request from that address yet.
    Unproven,
    Full,
}

impl ConnectionCaps {
    pub(crate) fn new(limits: &ConnectionLimits) -> Self {
        Self(Arc::new(Mutex::new(limits.clone())))
    }

    /// Replaces the limits.
    pub(crate) fn set(&self, limits: &ConnectionLimits) {
        self.0.lock().clone_from(limits);
    }

    /// The room for a new connection, given the total number of connections and those of its
    /// address.
    pub(super) fn room(&self, connections: usize, of_address: OfAddress) -> Room {
        let limits = self.0.lock();
        let fits = |margin: usize| {
            let is_below = |count, most: usize| count < most.saturating_add(margin);
            limits.max_per_address.is_none_or(|most| is_below(of_address.open, most))
                && limits.max_new_per_address.is_none_or(|most| is_below(of_address.new, most))
        };
        if connections >= limits.max_connections || limits.memory.refuses_connection(connections) {
            Room::Full
        } else if fits(0) {
            Room::Free
        } else if of_address.of_nodes > 0 || fits(NODE_MARGIN) {
            Room::ForNodes
        } else {
            Room::Unproven
        }
    }
}

impl Default for ConnectionLimits {
    fn default() -> Self {
        Self {
            max_connections: descriptors::connections_within(descriptors::raise_limit()),
            max_per_address: None,
            max_new_per_address: None,
            header_timeout: Duration::from_secs(30),
            keep_alive: Duration::from_secs(75),
            write_timeout: Duration::from_secs(60),
            min_rate: 256,
            max_live: Duration::from_secs(180),
            max_head: 64 << 10,
            http2_max_streams: 256,
            http2_max_arriving: 32 << 20,
            http2_ping_interval: Duration::from_secs(20),
            memory: MemoryGuard::default(),
        }
    }
}

impl ConnectionLimits {
    /// Derives the limits from a configuration. `longest_live` is the regular maximum duration of a
    /// live read.
    pub(crate) fn of(config: &ServerConfig, longest_live: Duration) -> Self {
        let memory = MemoryGuard::of(config);
        let ServerConfig { connections: config, limits, .. } = config;
        let possible = descriptors::connections_within(descriptors::raise_limit());
        let asked = config.max_connections.unwrap_or(possible);
        if asked > possible {
            tracing::warn!(
                asked,
                possible,
                "--max-connections reduced to fit the limit of file descriptors"
            );
        }
        Self {
            max_connections: asked.min(possible),
            max_per_address: config.max_connections_per_address,
            max_new_per_address: config.max_connection_rate,
            header_timeout: config.header_timeout,
            keep_alive: config.keep_alive,
            write_timeout: config.write_timeout,
            min_rate: config.min_rate,
            max_live: longest_live.saturating_add(config.write_timeout),
            max_head: usize::try_from(config.max_head).unwrap_or(usize::MAX),
            http2_max_streams: config.http2_max_streams,
            // An eighth of the memory for all incomplete bodies, but at least one body.
            http2_max_arriving: (limits.max_pending / 16).max(limits.max_body),
            http2_ping_interval: config.http2_ping_interval,
            memory,
        }
    }

    /// Interval of the sweep: a quarter of the shortest time limit, and at most a second.
    pub(super) fn sweep_interval(&self) -> Duration {
        let shortest = self.header_timeout.min(self.keep_alive).min(self.write_timeout);
        let shortest = shortest.min(self.max_live).min(self.http2_ping_interval);
        (shortest / 4).clamp(Duration::from_millis(5), Duration::from_secs(1))
    }

    /// Maximum number of live reads per HTTP/2 connection.
    pub(super) fn max_live_streams(&self) -> usize {
        (self.http2_max_streams / 2).max(1)
    }

    /// Minimum number of bytes that a client must receive within [`Self::write_timeout`]; at least
    /// one.
    pub(super) fn least_progress(&self) -> u64 {
        let millis = u64::try_from(self.write_timeout.as_millis()).unwrap_or(u64::MAX);
        (self.min_rate.saturating_mul(millis) / 1000).max(1)
    }
}
