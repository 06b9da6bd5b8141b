//! Seeded randomness for jitter, so that tests are repeatable.

use std::hash::{BuildHasher, RandomState};

use parking_lot::Mutex;

/// A generator that tasks can share.
#[derive(Debug)]
pub(crate) struct Random(Mutex<fastrand::Rng>);

impl Random {
    pub(crate) fn seeded(seed: u64) -> Self {
        Self(Mutex::new(fastrand::Rng::with_seed(seed)))
    }

    /// Seeds the generator from the operating system, through the keys of the standard hasher.
    /// fastrand's own seed is the time, which two processes could share.
    pub(crate) fn unpredictable() -> Self {
        Self::seeded(RandomState::new().hash_one(0_u8))
    }

    pub(crate) fn next(&self) -> u64 {
        self.0.lock().u64(..)
    }

    /// Returns a random number in `0..1`.
    pub(crate) fn fraction(&self) -> f64 {
        self.0.lock().f64()
    }
}
