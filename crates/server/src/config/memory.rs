//! The memory budget of the process, and the limits and caches that fit into it.

mod guard;

use streamkeeper::server::ServerExt;
use streamkeeper::{REQUEST_OVERHEAD, Streamkeeper};
use streamkeeper_http::StreamService;
use streamkeeper_storage::Storage;

pub(crate) use self::guard::{HTTP2_WINDOW_BYTES, LiveWindow, MemoryGuard};
use crate::config::{ServerConfig, StorageKind};
use crate::platform::available_memory;

/// Divisor: requests, responses and caches together may hold a third of the memory. The rest is for
/// their overhead, for streams, connections and the program.
const HELD_PART: u64 = 3;

/// Divisor: a journal segment may be an eighth of the memory, because compaction holds it in
/// memory.
const SEGMENT_PART: u64 = 8;

/// Divisor: active streams may take an eighth of the memory.
const STREAMS_PART: u64 = 8;

/// Memory of an active stream, in bytes.
const STREAM_BYTES: u64 = 4 << 10;

/// The memory by which busy streams are limited on a system that does not report it.
const ASSUMED_MEMORY: u64 = 4 << 30;

/// The configuration with its limits lowered to fit the memory: that of `--memory`, or else the
/// available memory.
pub(crate) fn fitted(config: &ServerConfig) -> ServerConfig {
    warn_of_memory_limit(config);
    let Some(memory) = config.limits.memory.or_else(available_memory) else {
        return config.clone();
    };
    let mut fitted = fit(config, memory);
    fitted.limits.memory = Some(memory);
    let limits = &fitted.limits;
    if limits.max_outgoing < config.limits.max_outgoing {
        tracing::info!(
            memory,
            max_pending = limits.max_pending,
            max_outgoing = limits.max_outgoing,
            "limits lowered to fit into the memory"
        );
    }
    #[expect(clippy::cast_precision_loss, reason = "a gauge is a float")]
    metrics::gauge!("streamkeeper_memory_limit_bytes").set(memory as f64);
    fitted
}

/// Warns if the messages of `--storage memory` may exceed `--memory`, which does not limit them, or
/// the memory of the machine or container.
fn warn_of_memory_limit(config: &ServerConfig) {
    let memory_limit = config.storage.memory_limit;
    if config.storage.storage == StorageKind::Memory
        && let Some(available) = config.limits.memory.into_iter().chain(available_memory()).min()
        && memory_limit > available
    {
        tracing::warn!(
            memory_limit,
            available,
            "--memory-limit exceeds the memory that the process may use, so the system may kill \
             the server and all messages would be lost; lower --memory-limit"
        );
    }
}

/// Lowers the limits of requests and responses in proportion until their sum fits. Caches get the
/// rest.
fn fit(config: &ServerConfig, memory: u64) -> ServerConfig {
    let mut config = config.clone();
    let limits = &mut config.limits;
    let room = memory / HELD_PART;
    let [pending, outgoing] = [limits.max_pending, limits.max_outgoing].map(|bytes| bytes as u64);
    let [pending, outgoing] = shared(room, [pending, outgoing]);
    // The limit must admit the largest body, or it could never be sent.
    let largest = limits.max_body.saturating_add(REQUEST_OVERHEAD);
    limits.max_pending = limits.max_pending.min(largest.max(pending as usize));
    limits.max_pending_per_stream = limits.max_pending_per_stream.min(limits.max_pending);
    limits.max_outgoing = outgoing as usize;
    let caches = Caches { room, ..Caches::of(&config) }.beside(0);
    let limits = &mut config.limits;
    (limits.tail_cache, config.storage.read_cache) = (caches.tail as usize, caches.read);
    if limits.awake_streams() > streams_within(memory) {
        limits.max_awake_streams = Some(streams_within(memory));
    }
    let segment = &mut config.storage.journal_segment_size;
    *segment = (*segment).min(memory / SEGMENT_PART);
    config
}

/// Maximum number of busy streams that keep their actors.
pub(crate) fn max_busy_streams(config: &ServerConfig) -> usize {
    let fitting = streams_within(config.limits.memory.unwrap_or(ASSUMED_MEMORY));
    config.limits.max_awake_streams.unwrap_or(fitting)
}

/// Number of active streams that fit into their part of the memory.
fn streams_within(memory: u64) -> usize {
    (memory / STREAMS_PART / STREAM_BYTES).max(1) as usize
}

/// Numbers of bytes, lowered in proportion until their sum fits.
fn shared<const N: usize>(room: u64, wanted: [u64; N]) -> [u64; N] {
    let sum = wanted.iter().fold(0, |sum: u64, bytes| sum.saturating_add(*bytes));
    let share = |bytes: u64| (u128::from(bytes) * u128::from(room) / u128::from(sum)) as u64;
    if sum > room { wanted.map(share) } else { wanted }
}

/// Sizes of the caches in bytes. They shrink when requests and responses need memory.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Caches {
    /// Limit for caches, requests and responses together.
    room: u64,
    /// The latest messages of streams.
    tail: u64,
    /// The cache of blocks that were read from storage.
    read: u64,
    /// The cache of bytes that responses share.
    derived: u64,
}

impl Caches {
    /// The cache sizes of a configuration.
    pub(crate) fn of(config: &ServerConfig) -> Self {
        let room = config.limits.memory.map_or(u64::MAX, |memory| memory / HELD_PART);
        let derived = streamkeeper_http::server::cache_bytes(config.limits.max_outgoing);
        Self {
            room,
            tail: config.limits.tail_cache as u64,
            read: config.storage.read_cache,
            derived,
        }
    }

    /// The cache sizes while requests and responses hold `held` bytes. Caches get at most half of
    /// the room, because requests may need all of it before the caches have shrunk.
    fn beside(self, held: u64) -> Self {
        let left = self.room.saturating_sub(held).min(self.room / 2);
        let [tail, read, derived] = shared(left, [self.tail, self.read, self.derived]);
        Self { tail, read, derived, ..self }
    }

    /// Adjusts the caches to the memory that requests and responses hold. Call it once a second.
    pub(crate) fn resize(
        self,
        keeper: &Streamkeeper,
        storage: &dyn Storage,
        streams: &StreamService,
    ) {
        let outgoing = streams.internals().outgoing_bytes();
        #[expect(clippy::cast_precision_loss, reason = "a gauge is a float")]
        metrics::gauge!("streamkeeper_outgoing_bytes").set(outgoing as f64);
        let held = keeper.pending_bytes() + outgoing;
        let Self { tail, read, derived, .. } = self.beside(held as u64);
        streams.internals().set_cache_bytes(derived);
        keeper.set_tail_cache_bytes(tail as usize);
        storage.set_cache_bytes(read);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    /// The limits in bytes: for requests and responses, and for caches.
    fn held(config: &ServerConfig) -> (u64, u64) {
        let limits = &config.limits;
        let requests = limits.max_pending + limits.max_outgoing;
        let Caches { tail, read, derived, .. } = Caches::of(config);
        (requests as u64, tail + read + derived)
    }

    #[test]
    fn limits_fit_into_the_memory_and_stay_as_they_are_where_there_is_enough() {
        let config = ServerConfig::default();
        let large = fit(&config, 4096 * MIB);
        assert_eq!((held(&large), large.storage.journal_segment_size), (held(&config), 64 * MIB));
        assert_eq!(large.limits.max_awake_streams, config.limits.max_awake_streams);
        let mut small = fit(&config, 256 * MIB);
        small.limits.memory = Some(256 * MIB);
        let Caches { tail, read, derived, .. } = Caches::of(&small).beside(0);
        let requests = held(&small).0;
        let caches = tail + read + derived;
        assert!((84 * MIB..=86 * MIB).contains(&requests), "{requests}");
        assert!((42 * MIB..=43 * MIB).contains(&caches), "{caches}");
        assert_eq!(small.storage.journal_segment_size, 32 * MIB);
        assert_eq!(small.limits.awake_streams(), 8192);
        assert!(small.limits.max_pending_per_stream <= small.limits.max_pending);
        assert_eq!(small.check(), Ok(()));
        let tiny = fit(&config, 16 * MIB);
        assert_eq!(tiny.check(), Ok(()), "the largest body finds room");
    }

    #[test]
    fn busy_streams_fit_into_the_memory_and_below_a_limit_of_the_operator() {
        let busy = |memory: u64, flag: Option<usize>| {
            let mut config = ServerConfig::default();
            config.limits.memory = Some(memory);
            config.limits.max_awake_streams = flag;
            max_busy_streams(&fitted(&config))
        };
        assert_eq!(busy(4096 * MIB, None), 131_072);
        assert_eq!(busy(256 * MIB, None), 8192);
        assert_eq!(busy(4096 * MIB, Some(500)), 500);
    }

    #[test]
    fn caches_shrink_when_requests_need_memory() {
        let caches = Caches { room: 100, tail: 30, read: 6, derived: 4 };
        assert_eq!(caches.beside(0), caches);
        assert_eq!(caches.beside(60), caches);
        assert_eq!(caches.beside(80), Caches { tail: 15, read: 3, derived: 2, ..caches });
        assert_eq!(caches.beside(200), Caches { tail: 0, read: 0, derived: 0, ..caches });
        let large = Caches { tail: 300, read: 100, derived: 0, ..caches };
        assert_eq!(large.beside(0), Caches { tail: 37, read: 12, ..large });
    }
}
