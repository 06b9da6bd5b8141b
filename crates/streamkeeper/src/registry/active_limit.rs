//! The limit on active streams, with a coarse clock that shows which actors are in use.
//!
//! Beyond the limit, a sweep evicts actors. A stream that needs its actor again soon afterwards is
//! *busy*: it keeps the next one for as long as it is used. A stream that is used once never becomes
//! busy, so a scan of all streams takes no more memory than the limit allows.

use std::collections::HashSet;
use std::mem::take;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;

/// Time without use after which a stream is no longer busy, in milliseconds. Evictions are
/// remembered at least as long.
pub(super) const BUSY_MILLIS: u64 = 10_000;

/// Maximum number of actors that sweeps visit for each start. A sweep that finds few actors to evict
/// visits all of them, so it must not follow every start.
const VISITS_PER_START: usize = 32;

/// Counts actors and notifies passivation when there are too many.
#[derive(Debug)]
pub(crate) struct ActiveLimit {
    actors: AtomicUsize,
    limit: usize,
    /// Number of busy streams.
    busy: AtomicUsize,
    /// Maximum number of busy streams.
    busy_limit: usize,
    /// Number of starts since the last sweep that evicted actors.
    starts: AtomicUsize,
    evictions: Mutex<Evictions>,
    /// Time of the last sweep over the actors: milliseconds since the start, plus one.
    now: AtomicU64,
    began: Instant,
    /// Whether a notification was sent that passivation has not processed yet.
    notified: AtomicBool,
    pub(super) exceeded: Notify,
}

/// The hashes of the names of recently evicted streams, in two generations.
#[derive(Debug, Default)]
struct Evictions {
    newer: HashSet<usize>,
    older: HashSet<usize>,
    /// Time at which the newer generation began.
    since: u64,
}

impl ActiveLimit {
    pub(crate) fn new(limit: usize, busy_limit: usize) -> Self {
        Self {
            actors: AtomicUsize::new(0),
            limit,
            busy: AtomicUsize::new(0),
            busy_limit: busy_limit.max(limit),
            starts: AtomicUsize::new(0),
            evictions: Mutex::default(),
            now: AtomicU64::new(1),
            began: Instant::now(),
            notified: AtomicBool::new(false),
            exceeded: Notify::new(),
        }
    }

    /// Time of the last sweep.
    pub(crate) fn now(&self) -> u64 {
        self.now.load(Ordering::Relaxed)
    }

    /// Advances the clock to the current time, and forgets old evictions.
    pub(crate) fn tick(&self) -> u64 {
        let millis = self.began.elapsed().as_millis();
        let now = u64::try_from(millis).unwrap_or(u64::MAX).saturating_add(1);
        let mut evictions = self.evictions.lock();
        if now.saturating_sub(evictions.since) >= BUSY_MILLIS {
            evictions.older = take(&mut evictions.newer);
            evictions.since = now;
        }
        self.now.fetch_max(now, Ordering::Relaxed).max(now)
    }

    pub(crate) fn increment(&self) {
        let actors = self.actors.fetch_add(1, Ordering::Relaxed) + 1;
        let starts = self.starts.fetch_add(1, Ordering::Relaxed) + 1;
        let is_due = actors > self.limit && starts >= actors / VISITS_PER_START;
        if is_due && !self.notified.swap(true, Ordering::AcqRel) {
            self.exceeded.notify_one();
        }
    }

    pub(crate) fn decrement(&self) {
        self.actors.fetch_sub(1, Ordering::Relaxed);
    }

    /// Number of actors to stop. Includes a margin, so that the next sweep is not needed at once.
    pub(crate) fn excess(&self) -> usize {
        self.starts.store(0, Ordering::Relaxed);
        self.notified.store(false, Ordering::Release);
        match self.actors.load(Ordering::Relaxed).saturating_sub(self.limit) {
            0 => 0,
            excess => excess + self.limit / 16,
        }
    }

    /// Notes that a sweep has evicted too few actors, and has spared this many only because they
    /// were just used. If they are many, the next start causes another sweep: after a longer
    /// pause, they would all be used again.
    pub(crate) fn fell_short(&self, just_used: usize) {
        let actors = self.actors.load(Ordering::Relaxed);
        if just_used > 2 * (actors / VISITS_PER_START) {
            self.starts.fetch_add(actors, Ordering::Relaxed);
        }
    }

    /// Whether a sweep has work even if no further actor starts.
    pub(crate) fn needs_sweep(&self) -> bool {
        let evictions = self.evictions.lock();
        let has_evictions = !evictions.newer.is_empty() || !evictions.older.is_empty();
        has_evictions || self.actors.load(Ordering::Relaxed) > self.limit
    }

    /// Remembers that the stream with this hash was evicted.
    pub(crate) fn note_eviction(&self, hash: usize) {
        let mut evictions = self.evictions.lock();
        if evictions.newer.len() < self.busy_limit {
            evictions.newer.insert(hash);
        }
    }

    /// Counts the stream with this hash as busy, if it was evicted recently and there is room.
    /// Returns whether it has.
    pub(crate) fn begin_busy(&self, hash: usize) -> bool {
        let Evictions { newer, older, .. } = &mut *self.evictions.lock();
        let was_evicted = newer.remove(&hash) || older.remove(&hash);
        let is_busy = was_evicted && self.busy.load(Ordering::Relaxed) < self.busy_limit;
        self.busy.fetch_add(usize::from(is_busy), Ordering::Relaxed);
        is_busy
    }

    pub(crate) fn end_busy(&self) {
        self.busy.fetch_sub(1, Ordering::Relaxed);
    }
}
