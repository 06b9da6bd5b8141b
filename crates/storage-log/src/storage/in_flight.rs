//! Tracks approximately which streams have commits in flight. There are no false negatives.

use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::sync::atomic::{AtomicU32, Ordering};

use streamkeeper_protocol::StreamName;

/// Number of counters. Streams that share a counter may wait for each other's commits, but few
/// streams are active at the same time in comparison.
const COUNTERS: usize = 1 << 14;

/// Number of commits in flight for the streams of each counter.
pub(super) struct InFlight(Box<[AtomicU32]>);

/// The counter of a stream.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct CounterId(usize);

impl Default for InFlight {
    fn default() -> Self {
        Self((0..COUNTERS).map(|_| AtomicU32::new(0)).collect())
    }
}

impl InFlight {
    /// Counts a commit that is about to be queued.
    pub(super) fn add(&self, name: &StreamName) -> CounterId {
        let counter = counter_of(name);
        self.0[counter.0].fetch_add(1, Ordering::Relaxed);
        counter
    }

    /// Removes a commit whose outcome is visible.
    pub(super) fn remove(&self, counter: CounterId) {
        self.0[counter.0].fetch_sub(1, Ordering::Release);
    }

    /// Whether a stream may have commits in flight. If not, the outcomes of all its earlier commits
    /// are visible.
    pub(super) fn may_have(&self, name: &StreamName) -> bool {
        self.0[counter_of(name).0].load(Ordering::Acquire) > 0
    }
}

fn counter_of(name: &StreamName) -> CounterId {
    let hash = BuildHasherDefault::<DefaultHasher>::default().hash_one(name.as_str());
    CounterId((hash % COUNTERS as u64) as usize)
}
