//! The caches of messages that other crates keep. Each erasure empties them.

use std::sync::Weak;

use parking_lot::Mutex;
use streamkeeper_storage::Revision;

/// A cache of messages outside of the system
/// ([`ServerExt::add_cache`](crate::server::ServerExt::add_cache)).
pub trait MessageCache: Send + Sync {
    /// Drops all messages after an erasure. Those that were read before `revision` must not enter
    /// the cache any more. Must not block.
    fn clear(&self, revision: Revision);
}

/// The caches of one system.
#[derive(Default)]
pub(crate) struct MessageCaches(Mutex<Vec<Weak<dyn MessageCache>>>);

impl MessageCaches {
    pub(crate) fn add(&self, cache: Weak<dyn MessageCache>) {
        let mut caches = self.0.lock();
        caches.retain(|cache| cache.strong_count() > 0);
        caches.push(cache);
    }

    pub(crate) fn clear(&self, revision: Revision) {
        self.0.lock().iter().filter_map(Weak::upgrade).for_each(|cache| cache.clear(revision));
    }
}
