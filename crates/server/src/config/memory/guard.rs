//! Refuses new work while the memory of the process is nearly used up.
//!
//! A connection or live request takes 5 to 100 KiB, depending on its kind and transport. A fixed
//! number of them would either exceed the memory or waste it, so the guard measures the process.
//! Some of each kind are always admitted: other things may fill the memory, and never release it.
//!
//! A measurement does not show what an idle live append needs when its writer becomes fast. So the
//! guard keeps that memory free from the moment at which it admits the append.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use http::Request;
use http_body::Body;
use parking_lot::Mutex;
use streamkeeper::Unavailable;
use streamkeeper_http::server::Operation;
use streamkeeper_http::{Problem, StreamService};
use tokio::time::Instant;

use crate::config::{ServerConfig, StorageKind};
use crate::platform;

/// Divisor and maximum of the memory that is kept free for the work that was admitted.
const RESERVE_PART: u64 = 4;
const MAX_RESERVE_BYTES: u64 = 256 << 20;

/// A live append, a live read and one more connection are always admitted for each such amount.
const ASSURED_BYTES: u64 = 512 << 10;

/// Bodies of at most this size are always admitted.
const SMALL_BODY_BYTES: u64 = 64 << 10;

/// Divisor: the part of the memory that may wait unsent in one socket.
const UNSENT_PART: u64 = 4096;

/// The buffers of a live append whose socket has small reads: that of hyper, the piece that is
/// being stored, and the next one.
const LIVE_APPEND_BYTES: u64 = 64 << 10;

/// One live append for each such amount may have large reads, which need six times that memory.
const LARGE_READS_BYTES: u64 = 8 << 20;

/// The receive window of an HTTP/2 connection, which its live appends can fill.
pub(crate) const HTTP2_WINDOW_BYTES: u32 = 1 << 20;

/// Number of [`LiveWindow`]s of the process.
static LIVE_WINDOWS: AtomicU64 = AtomicU64::new(0);

/// Time for which a measurement is used.
const MAX_AGE: Duration = Duration::from_millis(10);

/// The limits that follow from the memory. By default there are none.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct MemoryGuard {
    limit: Option<u64>,
    /// The numbers that are admitted however little memory is free.
    connections: usize,
    live_appends: usize,
    live_readers: usize,
}

/// Counts the receive window of an HTTP/2 connection with live appends, until it is dropped.
#[derive(Debug)]
pub(crate) struct LiveWindow(());

impl LiveWindow {
    pub(crate) fn count() -> Self {
        LIVE_WINDOWS.fetch_add(1, Ordering::Relaxed);
        Self(())
    }
}

impl Drop for LiveWindow {
    fn drop(&mut self) {
        LIVE_WINDOWS.fetch_sub(1, Ordering::Relaxed);
    }
}

impl MemoryGuard {
    /// The guard of a server. It never refuses below a limit that the operator has set.
    pub(crate) fn of(config: &ServerConfig) -> Self {
        let available = platform::available_memory();
        let Some(mut limit) = config.limits.memory.or(available) else { return Self::default() };
        if config.storage.storage == StorageKind::Memory {
            let with_messages = limit.saturating_add(config.storage.memory_limit);
            limit = with_messages.min(available.unwrap_or(u64::MAX)).max(limit);
        }
        let assured = (limit / ASSURED_BYTES) as usize;
        let live_appends = match config.live_appends.max_live_appends {
            None => assured,
            Some(0) => usize::MAX,
            Some(most) => most.max(assured),
        };
        let live_readers = config.limits.max_live_readers.max(assured);
        let connections = config.connections.max_connections;
        let connections = connections
            .unwrap_or(live_appends.saturating_add(live_readers).saturating_add(assured));
        Self { limit: Some(limit), connections, live_appends, live_readers }
    }

    /// The limit for the unsent data of a socket. Linux would hold 4 MiB for each stalled reader,
    /// and count them against a container.
    pub(crate) fn max_unsent_bytes(&self) -> Option<u32> {
        u32::try_from(self.limit? / UNSENT_PART).ok()
    }

    /// The number of live appends beyond which all their sockets have small reads.
    pub(crate) fn max_fast_appends(&self) -> usize {
        self.limit.map_or(usize::MAX, |limit| (limit / LARGE_READS_BYTES) as usize)
    }

    /// Whether a connection beside `open` ones is refused. Connections may use a third of the
    /// reserve, so that short requests are served while live ones are refused.
    pub(crate) fn refuses_connection(&self, open: usize) -> bool {
        open >= self.connections && self.refuses(|reserve| reserve / 3 * 2)
    }

    /// The refusal of a live request, or of a large body beside other pending ones.
    pub(crate) fn refusal(
        &self,
        streams: &StreamService,
        request: &Request<impl Body>,
    ) -> Option<Problem> {
        let operation = Operation::of(request.method(), request.uri(), request.headers());
        let is_beyond_assured = if operation.is_live_append() {
            promised(streams) / LIVE_APPEND_BYTES >= self.live_appends as u64
        } else if operation.is_live_read() {
            streams.internals().live_readers() >= self.live_readers
        } else {
            !request.body().is_end_stream()
                && request.body().size_hint().upper().is_none_or(|bytes| bytes > SMALL_BODY_BYTES)
                && streams.internals().pending_bytes() as u64 > SMALL_BODY_BYTES
        };
        (is_beyond_assured && self.refuses(|reserve| reserve.max(promised(streams))))
            .then(|| Unavailable::Overloaded.into())
    }

    /// Whether less memory is free than is `needed`, given the reserve. Reports the refusal.
    fn refuses(&self, needed: impl FnOnce(u64) -> u64) -> bool {
        let Some(limit) = self.limit else { return false };
        let used = used(limit);
        let is_short = used + needed((limit / RESERVE_PART).min(MAX_RESERVE_BYTES)) > limit;
        if is_short {
            metrics::counter!("streamkeeper_memory_refusals_total").increment(1);
            tracing::warn!(used, limit, "new work refused: --memory is nearly used up");
        }
        is_short
    }
}

/// The memory that the open live appends may take without further admission.
fn promised(streams: &StreamService) -> u64 {
    let windows = LIVE_WINDOWS.load(Ordering::Relaxed) * u64::from(HTTP2_WINDOW_BYTES);
    streams.internals().live_appends() as u64 * LIVE_APPEND_BYTES + windows
}

/// A recent result of [`platform::used_memory`].
fn used(limit: u64) -> u64 {
    static LAST: Mutex<Option<(Instant, u64)>> = Mutex::new(None);
    let mut last = LAST.lock();
    last.take_if(|(time, _)| time.elapsed() > MAX_AGE);
    last.get_or_insert_with(|| (Instant::now(), platform::used_memory(limit))).1
}

#[cfg(test)]
mod tests {
    use streamkeeper_testkit::rig;

    use super::*;

    #[test]
    fn limits_of_the_operator_hold_without_free_memory() {
        if !rig::require_linux("figures of memory") {
            return;
        }
        let mut config = ServerConfig::default();
        config.limits.memory = Some(1);
        assert!(MemoryGuard::of(&config).refuses_connection(0));
        config.live_appends.max_live_appends = Some(9000);
        config.limits.max_live_readers = 500;
        let guard = MemoryGuard::of(&config);
        assert_eq!((guard.live_appends, guard.live_readers), (9000, 500));
        assert!(!guard.refuses_connection(9499) && guard.refuses_connection(9500));
        config.connections.max_connections = Some(20_000);
        assert!(!MemoryGuard::of(&config).refuses_connection(19_999));
    }
}
