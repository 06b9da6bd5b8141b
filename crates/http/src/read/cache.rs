//! The cache of everything that is derived from stored messages, and shared by their readers. An
//! erasure empties it.

use std::any::Any;
use std::sync::Arc;

use quick_cache::sync::Cache;
use quick_cache::{OptionsBuilder, UnitWeighter, Weighter};
use streamkeeper::server::{MessageCache, ServerExt};
use streamkeeper::{StreamId, Streamkeeper};
use streamkeeper_storage::Revision;
use tokio::sync::Semaphore;

/// Memory of an entry besides its data.
const ENTRY_BYTES: u64 = 256;

/// Typical size of an entry.
const USUAL_BYTES: u64 = 64 << 10;

/// Number of loads after which a page is kept. Keeping it costs as much as several hits save.
const LOADS: u8 = 4;

/// Maximum number of files of kept pages, including those that slow clients still hold.
const MAX_FILES: usize = 64;

/// The identity of derived bytes. Equal keys mean equal bytes for every reader.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct Key {
    /// The revision from before the messages were read.
    pub(super) revision: Revision,
    pub(super) stream: StreamId,
    /// The position of the first message.
    pub(super) start: u64,
    /// Whether messages of the State Protocol contain their offsets.
    pub(super) offsets: bool,
    pub(super) kind: Kind,
}

/// The form of derived bytes, with the rest of their key.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Kind {
    /// A chunk as it is sent. Parsing its messages takes ten times as long as sending them.
    Chunk { end: u64 },
    /// The body of a page that is loaded again and again, up to the tail.
    Page,
    /// A table without the changes that later ones replace. The next reader needs only the rest.
    Table,
    /// A compressed block of a page. The last one of a JSON page has the end of the array.
    Block { index: u32, length: u32, is_last: bool },
}

/// A value, and its memory.
type Entry = (Arc<dyn Any + Send + Sync>, u64);

/// The cache.
pub(crate) struct DerivedCache {
    keeper: Streamkeeper,
    entries: Cache<Key, Entry, Weight>,
    /// The number of loads of the latest pages that are not kept.
    loads: Cache<Key, u8>,
    /// One permit for each file of a kept page.
    pub(super) files: Arc<Semaphore>,
}

impl DerivedCache {
    pub(crate) fn new(bytes: u64, keeper: &Streamkeeper) -> Arc<Self> {
        let cache = Arc::new(Self {
            keeper: keeper.clone(),
            entries: unsharded(bytes / USUAL_BYTES, bytes, Weight),
            loads: unsharded(MAX_FILES as u64, MAX_FILES as u64, UnitWeighter),
            files: Arc::new(Semaphore::new(MAX_FILES)),
        });
        keeper.add_cache(Arc::<Self>::downgrade(&cache));
        cache
    }

    pub(super) fn get<T: Any + Send + Sync>(&self, key: &Key) -> Option<Arc<T>> {
        self.entries.get(key).filter(|_| self.is_current(key))?.0.downcast().ok()
    }

    /// Keeps a value that takes `bytes` of memory, unless an erasure has begun since it was read.
    pub(super) fn insert<T: Any + Send + Sync>(&self, key: Key, value: Arc<T>, bytes: u64) {
        self.entries.insert(key, (value, bytes));
        // Checked afterwards, so that either this call or `clear` removes the entry.
        if !self.is_current(&key) {
            self.entries.remove(&key);
        }
    }

    /// Whether all readers with this key have got the same messages.
    fn is_current(&self, key: &Key) -> bool {
        key.revision.is_stable() && key.revision == self.keeper.revision()
    }

    /// Counts the load of a page. Returns whether it is worth keeping.
    pub(super) fn is_frequent(&self, key: Key) -> bool {
        let loads = (self.loads.get(&key).unwrap_or(0) + 1) % LOADS;
        self.loads.insert(key, loads);
        loads == 0
    }

    /// The least memory that a kept page counts as, so that the cache has no more pages than files.
    pub(super) fn least_page_bytes(&self) -> u64 {
        self.entries.capacity() / MAX_FILES as u64
    }

    /// Changes the capacity. Returns the number of bytes in use.
    pub(crate) fn resize(&self, bytes: u64) -> u64 {
        self.entries.set_capacity(bytes);
        self.entries.weight()
    }
}

impl MessageCache for DerivedCache {
    fn clear(&self, _: Revision) {
        self.entries.clear();
    }
}

/// Creates a cache with one shard, because a table may take much of its capacity.
fn unsharded<V: Clone, W: Weighter<Key, V> + Clone>(
    items: u64,
    most: u64,
    weigh: W,
) -> Cache<Key, V, W> {
    let mut options = OptionsBuilder::new();
    options.estimated_items_capacity(items.min(1 << 16) as usize).weight_capacity(most).shards(1);
    let (hashes, cycle) = Default::default();
    Cache::with_options(options.build().expect("all options are set"), weigh, hashes, cycle)
}

#[derive(Clone)]
struct Weight;

impl Weighter<Key, Entry> for Weight {
    fn weight(&self, _: &Key, (_, bytes): &Entry) -> u64 {
        ENTRY_BYTES + bytes
    }
}

#[cfg(test)]
mod tests {
    use streamkeeper::{CreateRequest, EraseRequest, ReadFrom};

    use super::*;

    fn key(revision: Revision, start: u64) -> Key {
        let stream = StreamId::new(uuid::Uuid::nil());
        Key { revision, stream, start, offsets: false, kind: Kind::Table }
    }

    #[tokio::test]
    async fn an_erasure_empties_the_cache_and_slow_readers_do_not_fill_it() {
        let keeper = Streamkeeper::builder().memory().start().await.unwrap();
        keeper.create("chat", CreateRequest::text().body("secret")).await.unwrap();
        let cache = DerivedCache::new(1 << 20, &keeper);
        let before = keeper.revision();
        cache.insert(key(before, 1), Arc::new("secret"), 6);
        assert_eq!(cache.get(&key(before, 1)), Some(Arc::new("secret")));

        keeper.erase("chat", EraseRequest::new().message(ReadFrom::Start)).await.unwrap();
        cache.insert(key(before, 2), Arc::new("secret"), 6);
        assert_eq!(cache.entries.len(), 0);
        cache.insert(key(keeper.revision(), 3), Arc::new("      "), 6);
        assert_eq!(cache.entries.len(), 1);

        keeper.delete("chat").await.unwrap();
        keeper.erase_deleted("chat").await.unwrap();
        assert_eq!(cache.entries.len(), 0);
    }

    #[tokio::test]
    async fn the_cache_stays_within_its_size_when_that_changes() {
        let keeper = Streamkeeper::builder().memory().start().await.unwrap();
        let cache = DerivedCache::new(1 << 20, &keeper);
        for most in [1 << 20, 1 << 18, 0, 1 << 21] {
            assert!(cache.resize(most) <= most);
            for start in 0..1000 {
                cache.insert(key(keeper.revision(), start), Arc::new(()), 10_000);
            }
            let used = cache.resize(most);
            assert!((most / 2..=most).contains(&used), "{used} of {most}");
        }
    }
}
