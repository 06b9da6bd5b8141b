//! The type of every cache that holds messages. An erasure empties it.

use std::hash::Hash;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use quick_cache::Weighter;
use quick_cache::sync::Cache;
use streamkeeper::Streamkeeper;
use streamkeeper::server::{MessageCache, ServerExt};
use streamkeeper_storage::Revision;

/// A cache whose keys contain the revision from before their messages were read.
#[derive(Debug)]
pub(crate) struct ErasableCache<K, V, W> {
    entries: Cache<K, V, W>,
    /// The oldest revision without messages that are erased now.
    oldest: AtomicU64,
}

impl<K, V, W> ErasableCache<K, V, W>
where
    K: Hash + Eq + Clone + Send + Sync + 'static,
    V: Clone + Send + Sync + 'static,
    W: Weighter<K, V> + Clone + Send + Sync + 'static,
{
    /// Creates a cache for the messages of a system. `None` is for the cache of a single response.
    pub(crate) fn new(entries: Cache<K, V, W>, keeper: Option<&Streamkeeper>) -> Arc<Self> {
        let cache = Arc::new(Self { entries, oldest: AtomicU64::new(0) });
        keeper.inspect(|keeper| keeper.add_cache(Arc::<Self>::downgrade(&cache)));
        cache
    }

    pub(crate) fn get(&self, key: &K) -> Option<V> {
        self.entries.get(key)
    }

    /// Keeps messages that were read in a revision, unless an erasure has ended since.
    pub(crate) fn insert(&self, revision: Revision, key: K, value: V) {
        self.entries.insert(key.clone(), value);
        // Checked afterwards, so that either this call or `clear` removes the entry.
        if revision.get() < self.oldest.load(Ordering::SeqCst) {
            self.entries.remove(&key);
        }
    }

    /// Number of entries.
    #[cfg(test)]
    pub(crate) fn len(&self) -> usize {
        self.entries.len()
    }
}

impl<K, V, W> MessageCache for ErasableCache<K, V, W>
where
    K: Hash + Eq + Send + Sync,
    V: Clone + Send + Sync,
    W: Weighter<K, V> + Clone + Send + Sync,
{
    fn clear(&self, revision: Revision) {
        // If the running erasure changes nothing, the revision returns to the one before it.
        let stable = revision.get() - u64::from(!revision.is_stable());
        self.oldest.fetch_max(stable, Ordering::SeqCst);
        self.entries.clear();
    }
}

#[cfg(test)]
mod tests {
    use streamkeeper::{CreateRequest, EraseRequest, ReadFrom};

    use super::*;

    #[tokio::test]
    async fn an_erasure_empties_the_cache_and_slow_readers_do_not_fill_it() {
        let keeper = Streamkeeper::builder().start().await.unwrap();
        keeper.create("chat", CreateRequest::text().body("secret")).await.unwrap();
        let (cache, before) = (ErasableCache::new(Cache::new(9), Some(&keeper)), keeper.revision());
        cache.insert(before, 1, "secret");
        assert_eq!(cache.get(&1), Some("secret"));

        keeper.erase("chat", EraseRequest::new().message(ReadFrom::Start)).await.unwrap();
        cache.insert(before, 2, "secret");
        assert_eq!(cache.len(), 0);
        cache.insert(keeper.revision(), 3, "      ");
        assert_eq!(cache.len(), 1);

        keeper.delete("chat").await.unwrap();
        keeper.erase_deleted("chat").await.unwrap();
        assert_eq!(cache.len(), 0);
    }
}
