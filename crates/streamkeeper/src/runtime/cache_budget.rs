//! The shared memory budget of a system's caches, with eviction of unused ones.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use parking_lot::Mutex;

/// Maximum number of caches to check for each addition. Keeps additions cheap.
const MAX_CHECKS: usize = 64;

/// The metrics gauge is updated only when the value changes in these upper bits. Keeps updates
/// cheap.
const GAUGE_STEP_BITS: u32 = 16;

/// A cache that can be emptied.
pub(crate) trait Evict: Send + Sync {
    /// Empties the cache, unless it was used since the last call. Returns whether the cache is
    /// empty now and so no longer registered.
    fn evict(&self) -> bool;
}

/// The memory budget of all caches of a system.
pub(crate) struct CacheBudget {
    limit: AtomicU64,
    used: AtomicU64,
    /// The caches that are not empty, in the order in which they are asked to evict.
    caches: Mutex<VecDeque<Weak<dyn Evict>>>,
}

/// A number of bytes charged to the budget. Returned when dropped.
#[derive(Debug)]
pub(crate) struct Charge {
    bytes: AtomicU64,
    budget: Arc<CacheBudget>,
}

impl CacheBudget {
    pub(crate) fn new(limit: usize) -> Arc<Self> {
        let used = AtomicU64::new(0);
        Arc::new(Self { limit: AtomicU64::new(limit as u64), used, caches: Mutex::default() })
    }

    fn limit(&self) -> u64 {
        self.limit.load(Ordering::Relaxed)
    }

    /// Changes the limit and evicts caches until it is met, including those in use.
    pub(crate) fn set_limit(&self, limit: usize) {
        self.limit.store(limit as u64, Ordering::Relaxed);
        // The entry of a dropped cache keeps its allocation.
        self.caches.lock().retain(|cache| cache.strong_count() > 0);
        let listed = self.caches.lock().len();
        // A cache that was in use is emptied the second time.
        for _ in 0..=2 * listed / MAX_CHECKS {
            if self.make_room() {
                break;
            }
        }
    }

    /// Number of bytes in use.
    pub(crate) fn used(&self) -> u64 {
        self.used.load(Ordering::Relaxed)
    }

    /// Charges bytes to the budget; `None` if they are too many to be cached.
    pub(crate) fn charge(self: &Arc<Self>, bytes: u64) -> Option<Charge> {
        if bytes > self.limit() / 2 {
            return None;
        }
        self.add(bytes);
        Some(Charge { bytes: AtomicU64::new(bytes), budget: self.clone() })
    }

    /// Creates a charge of no bytes, which can grow.
    pub(crate) fn empty_charge(self: &Arc<Self>) -> Charge {
        Charge { bytes: AtomicU64::new(0), budget: self.clone() }
    }

    /// Registers a cache that is no longer empty.
    pub(crate) fn register(&self, cache: Weak<dyn Evict>) {
        let mut caches = self.caches.lock();
        // Check two entries for each new one, so that dropped caches do not accumulate while memory
        // is free.
        for _ in 0..2 {
            match caches.pop_front() {
                Some(listed) if listed.strong_count() > 0 => caches.push_back(listed),
                Some(_) | None => {}
            }
        }
        caches.push_back(cache);
    }

    /// Evicts unused caches until the limit is met; `false` if it cannot be met. Must not be called
    /// while a cache is locked.
    pub(crate) fn make_room(&self) -> bool {
        for _ in 0..MAX_CHECKS {
            if self.used() <= self.limit() {
                return true;
            }
            let Some(listed) = self.caches.lock().pop_front() else { break };
            if let Some(cache) = listed.upgrade()
                && !cache.evict()
            {
                self.caches.lock().push_back(listed);
            }
        }
        self.used() <= self.limit()
    }

    fn add(&self, bytes: u64) {
        let before = self.used.fetch_add(bytes, Ordering::Relaxed);
        self.update_gauge(before, before + bytes);
    }

    fn release(&self, bytes: u64) {
        let before = self.used.fetch_sub(bytes, Ordering::Relaxed);
        self.update_gauge(before, before.saturating_sub(bytes));
    }

    fn update_gauge(&self, before: u64, after: u64) {
        if before >> GAUGE_STEP_BITS != after >> GAUGE_STEP_BITS {
            #[expect(clippy::cast_precision_loss, reason = "a gauge needs no precision")]
            metrics::gauge!("streamkeeper_tail_cache_bytes").set(after as f64);
        }
    }
}

impl std::fmt::Debug for CacheBudget {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("CacheBudget")
            .field("limit", &self.limit())
            .field("used", &self.used())
            .finish()
    }
}

impl Charge {
    /// Creates an empty charge to the same budget.
    pub(crate) fn sibling(&self) -> Self {
        self.budget.empty_charge()
    }

    /// Charges more bytes, and evicts unused caches if necessary.
    pub(crate) fn grow(&self, bytes: u64) {
        self.bytes.fetch_add(bytes, Ordering::Relaxed);
        self.budget.add(bytes);
        self.budget.make_room();
    }

    /// Charges more bytes if a quarter of the budget remains free, and evicts nothing. Returns
    /// whether it has.
    pub(crate) fn grow_if_spare(&self, bytes: u64) -> bool {
        let is_spare = self.budget.used() + bytes <= self.budget.limit() / 4 * 3;
        if is_spare {
            self.bytes.fetch_add(bytes, Ordering::Relaxed);
            self.budget.add(bytes);
        }
        is_spare
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        self.budget.release(*self.bytes.get_mut());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    struct Cache;

    impl Evict for Cache {
        fn evict(&self) -> bool {
            true
        }
    }

    #[test]
    fn caches_that_are_gone_take_no_memory() {
        let budget = CacheBudget::new(1);
        let cache = || -> Arc<dyn Evict> { Arc::new(Cache) };
        let kept: Vec<_> = (0..100).map(|_| cache()).collect();
        kept.iter().for_each(|cache| budget.register(Arc::downgrade(cache)));
        (0..10_000).for_each(|_| budget.register(Arc::downgrade(&cache())));
        let caches = budget.caches.lock();
        let alive = caches.iter().filter(|listed| listed.strong_count() > 0).count();
        assert_eq!(alive, kept.len());
        assert!(caches.len() < 3 * kept.len(), "{}", caches.len());
    }
}
