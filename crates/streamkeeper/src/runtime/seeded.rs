//! Hashes and random numbers that the system's seed determines, so that a run can be repeated.

use std::hash::{BuildHasher, DefaultHasher, Hasher};
use std::sync::atomic::{AtomicU16, Ordering};

use parking_lot::Mutex;
use rand::rngs::StdRng;
use rand::{Rng as _, SeedableRng};
use streamkeeper_protocol::Timestamp;
use streamkeeper_protocol::stream::StreamId;
use uuid::Builder;

/// Hashes with the system's seed as the key. With the same seed, maps iterate in the same order,
/// which decides, for example, which of many streams go dormant. Clients that do not know the seed
/// cannot cause collisions on purpose.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Seeded(pub(crate) u64);

impl BuildHasher for Seeded {
    type Hasher = DefaultHasher;

    fn build_hasher(&self) -> DefaultHasher {
        let mut hasher = DefaultHasher::new();
        hasher.write_u64(self.0);
        hasher
    }
}

/// A seeded generator, shared by all processes.
#[derive(Debug)]
pub(super) struct Rng {
    random: Mutex<StdRng>,
    /// Counts the ids, so that the streams of one millisecond have different epochs.
    serial: AtomicU16,
}

impl Rng {
    pub(super) fn new(seed: u64) -> Self {
        let serial = AtomicU16::new(Seeded(seed).hash_one("serial") as u16);
        Self { random: Mutex::new(StdRng::seed_from_u64(seed)), serial }
    }

    pub(super) fn next_u64(&self) -> u64 {
        self.random.lock().next_u64()
    }

    /// Creates an id that sorts by its creation time (UUID version 7).
    pub(super) fn next_id(&self, now: Timestamp) -> StreamId {
        let mut random = [0; 10];
        self.random.lock().fill_bytes(&mut random);
        random[..2].copy_from_slice(&self.serial.fetch_add(1, Ordering::Relaxed).to_be_bytes());
        let millis = u64::try_from(now.as_millis()).unwrap_or(0);
        StreamId::new(Builder::from_unix_timestamp_millis(millis, &random).into_uuid())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_seed_decides() {
        let hash = |seed| Seeded(seed).hash_one("a name");
        assert_eq!(hash(1), hash(1));
        assert_ne!(hash(1), hash(2));
    }
}
