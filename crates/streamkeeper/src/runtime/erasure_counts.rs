//! Counts the erasures of each stream, so that a reader can tell whether one has overtaken its read.
//!
//! The storage's revision cannot serve for that. It changes with the erasures of all streams, so a
//! slow read would be repeated for as long as any account is being erased.

use std::sync::atomic::{AtomicU32, Ordering};

use streamkeeper_protocol::stream::StreamId;

/// Number of counters. Streams that share one only repeat a read that was right.
const COUNTERS: usize = 4096;

/// The counters of one system. They wrap around, so only compare them for equality.
pub(crate) struct ErasureCounts {
    streams: Box<[AtomicU32]>,
    /// The erasures that other systems on the storage have reported, without their streams.
    elsewhere: AtomicU32,
}

impl Default for ErasureCounts {
    fn default() -> Self {
        let streams = (0..COUNTERS).map(|_| AtomicU32::new(0)).collect();
        Self { streams, elsewhere: AtomicU32::new(0) }
    }
}

impl ErasureCounts {
    /// Counts an erasure in a stream. Call it after the storage has changed, and before the reply.
    pub(crate) fn add(&self, id: StreamId) {
        self.counter(id).fetch_add(1, Ordering::SeqCst);
    }

    /// Like [`add`](Self::add), for an erasure by another system.
    pub(crate) fn add_elsewhere(&self) {
        self.elsewhere.fetch_add(1, Ordering::SeqCst);
    }

    /// The erasures in a stream of this system.
    pub(crate) fn of(&self, id: StreamId) -> u32 {
        self.counter(id).load(Ordering::SeqCst)
    }

    /// The erasures in an ancestor of a fork, which any system may serve.
    pub(crate) fn of_ancestor(&self, id: StreamId) -> u32 {
        self.of(id).wrapping_add(self.elsewhere.load(Ordering::SeqCst))
    }

    fn counter(&self, id: StreamId) -> &AtomicU32 {
        // The last bits of an id are random.
        &self.streams[id.as_uuid().as_u64_pair().1 as usize % COUNTERS]
    }
}
