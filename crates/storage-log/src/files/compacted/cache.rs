//! The cache of verified and decoded blocks of the log's files, and of the indexes that lead to
//! them. Readers of the same history share this work.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use quick_cache::sync::Cache;
use quick_cache::{OptionsBuilder, Weighter};
use streamkeeper_storage::{CacheStats, Chunk, StorageError};

use super::{BLOCK_BYTES, BlockPlace, Cover};

/// Fraction of the cache for blocks that were read repeatedly. The rest is for blocks that were
/// read once: when several readers follow each other through a long history, they must find the
/// blocks that the first one has read.
const READ_AGAIN: f64 = 0.5;

/// Minimum size in bytes of a shard, which has its own lock. A shard stores nothing larger than
/// half of its size, and a journal record may have 16 MiB.
const SHARD_BYTES: u64 = 32 << 20;

/// Maximum number of shards. More are useless, because locks are held only briefly.
const MOST_SHARDS: usize = 64;

/// Memory in bytes that an entry needs besides its messages. For a short answer, that is most of it.
const ENTRY_BYTES: u64 = 192;

/// Memory in bytes for indexes, besides that for blocks. It holds those of some 80 stretches of the
/// largest size.
const INDEXES_BYTES: u64 = 1 << 20;

/// Size in bytes of the decoded index of a large stretch.
const INDEX_BYTES: u64 = 12 << 10;

/// The blocks of a stretch.
type Index = Arc<[BlockPlace]>;

/// A file that no longer changes in the cached ranges.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum Source {
    Compacted(Cover),
    /// A journal segment, by its number.
    Journal(u64),
}

/// The latest blocks by file and offset, up to a total size. An entry is never stale, because file
/// numbers are not reused.
pub(crate) struct BlockCache(Option<Blocks>);

struct Blocks {
    cache: Cache<(Source, u64), Chunk, Bytes>,
    /// A replay reads a stretch in hundreds of steps, each of which needs its index.
    indexes: Cache<(Cover, u64), Index, Bytes>,
    hits: AtomicU64,
    misses: AtomicU64,
}

/// Measures the size of an entry in bytes.
#[derive(Clone)]
struct Bytes;

impl Weighter<(Source, u64), Chunk> for Bytes {
    fn weight(&self, _: &(Source, u64), block: &Chunk) -> u64 {
        block.batch.memory() + ENTRY_BYTES
    }
}

impl Weighter<(Cover, u64), Index> for Bytes {
    fn weight(&self, _: &(Cover, u64), index: &Index) -> u64 {
        size_of_val(&**index) as u64 + ENTRY_BYTES
    }
}

impl BlockCache {
    /// A cache that stores nothing.
    pub(crate) const NONE: Self = Self(None);

    /// Creates a cache of `bytes` bytes; 0 stores nothing.
    pub(crate) fn new(bytes: u64) -> Self {
        let options = OptionsBuilder::new()
            .estimated_items_capacity(usize::try_from(bytes).unwrap_or(usize::MAX) / BLOCK_BYTES)
            .weight_capacity(bytes)
            .shards(
                usize::try_from(bytes / SHARD_BYTES).unwrap_or(usize::MAX).clamp(1, MOST_SHARDS),
            )
            .hot_allocation(READ_AGAIN)
            .build();
        let cache = options.ok().filter(|_| bytes > 0).map(|options| {
            let (hashes, cycle) = Default::default();
            let cache = Cache::with_options(options, Bytes, hashes, cycle);
            let stretches = (INDEXES_BYTES / INDEX_BYTES) as usize;
            let indexes = Cache::with_weighter(stretches, INDEXES_BYTES, Bytes);
            Blocks { cache, indexes, hits: AtomicU64::new(0), misses: AtomicU64::new(0) }
        });
        Self(cache)
    }

    /// Changes the maximum size. A cache that was created with size 0 stays empty.
    pub(crate) fn set_bytes(&self, bytes: u64) {
        if let Some(Blocks { cache, .. }) = &self.0 {
            cache.set_capacity(bytes);
        }
    }

    /// Drops all blocks and indexes.
    pub(crate) fn clear(&self) {
        if let Some(Blocks { cache, indexes, .. }) = &self.0 {
            cache.clear();
            indexes.clear();
        }
    }

    /// Returns the index at an offset, and reads it if necessary.
    pub(super) fn index(
        &self,
        cover: Cover,
        offset: u64,
        read: impl FnOnce() -> Result<Vec<BlockPlace>, StorageError>,
    ) -> Result<Index, StorageError> {
        let Some(Blocks { indexes, .. }) = &self.0 else { return read().map(Index::from) };
        if let Some(index) = indexes.get(&(cover, offset)) {
            return Ok(index);
        }
        let index = Index::from(read()?);
        indexes.insert((cover, offset), index.clone());
        Ok(index)
    }

    /// Returns the block at an offset, and reads it if necessary.
    pub(crate) fn block(
        &self,
        source: Source,
        offset: u64,
        read: impl FnOnce() -> Result<Chunk, StorageError>,
    ) -> Result<Chunk, StorageError> {
        if let Some(block) = self.get(source, offset) {
            return Ok(block);
        }
        let block = read()?;
        self.keep(source, offset, &block);
        Ok(block)
    }

    /// Returns the block at an offset if it is cached.
    pub(crate) fn get(&self, source: Source, offset: u64) -> Option<Chunk> {
        let Blocks { cache, hits, .. } = self.0.as_ref()?;
        let block = cache.get(&(source, offset))?;
        hits.fetch_add(1, Ordering::Relaxed);
        Some(block)
    }

    /// Stores a block that had to be read.
    pub(crate) fn keep(&self, source: Source, offset: u64, block: &Chunk) {
        let Some(Blocks { cache, misses, .. }) = &self.0 else { return };
        misses.fetch_add(1, Ordering::Relaxed);
        cache.insert((source, offset), block.clone());
    }

    pub(crate) fn stats(&self) -> CacheStats {
        let Some(Blocks { cache, hits, misses, .. }) = &self.0 else {
            return CacheStats::default();
        };
        let count = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        CacheStats { hits: count(hits), misses: count(misses), bytes: cache.weight() }
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use streamkeeper_protocol::Batch;

    use super::*;

    const SEGMENT: Source = Source::Compacted(Cover { first: 1, last: 1, generation: 0 });
    const SIZE: u64 = 60_000;

    /// Requests a block from the cache. Returns whether it had to be read.
    fn is_read(cache: &BlockCache, source: Source, offset: u64) -> bool {
        let was_read = Cell::new(false);
        let payload = vec![offset as u8; SIZE as usize];
        let block = Chunk { position: offset, batch: Batch::one(payload.into()).unwrap() };
        let read = || {
            was_read.set(true);
            Ok(block.clone())
        };
        assert_eq!(cache.block(source, offset, read), Ok(block.clone()));
        was_read.get()
    }

    #[test]
    fn a_block_is_read_once() {
        let cache = BlockCache::new(10 * SIZE);
        let other = Source::Journal(1);
        assert!(
            is_read(&cache, SEGMENT, 0) && is_read(&cache, SEGMENT, 8) && is_read(&cache, other, 0)
        );
        assert!(!is_read(&cache, SEGMENT, 0) && !is_read(&cache, SEGMENT, 8));
        assert_eq!((cache.stats().hits, cache.stats().misses), (2, 3));
    }

    #[test]
    fn an_index_is_read_once_and_their_memory_is_bounded() {
        let cache = BlockCache::new(10 * SIZE);
        let is_read = |generation, offset| {
            let was_read = Cell::new(false);
            let places = vec![BlockPlace { position: generation, offset, size: 1 }; 512];
            let read = || {
                was_read.set(true);
                Ok(places.clone())
            };
            let index = cache.index(Cover { first: 1, last: 1, generation }, offset, read);
            assert_eq!(*index.unwrap(), *places);
            was_read.get()
        };
        assert!(is_read(0, 0) && is_read(0, 8) && is_read(1, 0));
        assert!(!is_read(0, 0) && !is_read(0, 8) && !is_read(1, 0));
        assert!((0..1000).all(|offset| is_read(2, offset)));
        assert!(cache.0.as_ref().unwrap().indexes.weight() <= INDEXES_BYTES);
    }

    #[test]
    fn it_holds_at_most_the_configured_bytes() {
        let cache = BlockCache::new(10 * SIZE);
        assert!((0..100).all(|offset| is_read(&cache, SEGMENT, offset)));
        let held = cache.stats().bytes;
        assert!(held > SIZE && held <= 10 * SIZE, "{held}");
    }

    #[test]
    fn tiny_blocks_count_with_their_entries() {
        let cache = BlockCache::new(SIZE);
        let block = Chunk { position: 0, batch: Batch::one("x".into()).unwrap() };
        (0..SIZE).for_each(|offset| cache.keep(SEGMENT, offset, &block));
        let kept = (0..SIZE).filter(|offset| cache.get(SEGMENT, *offset).is_some()).count();
        let least = kept * size_of::<((Source, u64), Chunk)>();
        assert!(kept > 0 && least <= SIZE as usize, "{kept} blocks");
    }

    #[test]
    fn it_gives_up_what_is_too_much_and_may_grow_again() {
        let cache = BlockCache::new(10 * SIZE);
        assert!((0..10).all(|offset| is_read(&cache, SEGMENT, offset)));
        cache.set_bytes(0);
        assert_eq!(cache.stats().bytes, 0);
        assert!(is_read(&cache, SEGMENT, 0) && is_read(&cache, SEGMENT, 0));
        cache.set_bytes(10 * SIZE);
        assert!(is_read(&cache, SEGMENT, 0) && !is_read(&cache, SEGMENT, 0));
    }

    #[test]
    fn one_without_room_holds_nothing() {
        for cache in [BlockCache::new(0), BlockCache::NONE] {
            assert!(is_read(&cache, SEGMENT, 0) && is_read(&cache, SEGMENT, 0));
        }
    }

    #[test]
    fn damage_is_not_kept() {
        let cache = BlockCache::new(10 * SIZE);
        let damage = || Err(StorageError::Corrupt("damage".into()));
        assert!(cache.block(SEGMENT, 0, damage).is_err());
        assert!(is_read(&cache, SEGMENT, 0));
    }
}
