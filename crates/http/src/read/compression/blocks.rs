//! A cache of compressed blocks, shared by all readers of the same history.

use std::cell::RefCell;
use std::sync::Arc;

use bytes::Bytes;
use flate2::{Compress, Compression, Crc, FlushCompress};
use quick_cache::Weighter;
use quick_cache::sync::Cache;
use streamkeeper::{Page, Streamkeeper};
use streamkeeper_protocol::stream::StreamId;
use streamkeeper_storage::Revision;

use crate::read::erasable_cache::ErasableCache;

/// Size of the independently compressed blocks. Larger blocks reduce the output by 5 %, but occupy
/// the thread for longer.
pub(super) const BLOCK_BYTES: u32 = 16 << 10;

/// Maximum memory for cached blocks.
const KEPT_BYTES: u64 = 8 << 20;

/// Compression level. The fastest level takes half the time, but its output is a third larger. The
/// default level takes twice the time for 5 % less output.
const LEVEL: u32 = 2;

/// The cache key of a block. Equal keys mean equal data for every reader.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct BlockKey {
    pub(super) revision: Revision,
    pub(super) stream: StreamId,
    /// The start position of the page.
    pub(super) start: u64,
    /// Whether State Protocol messages contain their offsets.
    pub(super) with_offsets: bool,
    /// Index of the block in the page.
    pub(super) index: u32,
    pub(super) length: u32,
    /// Whether this is the last block of the page. On a JSON page it then contains the end of the
    /// array.
    pub(super) is_last: bool,
}

impl BlockKey {
    /// The key of the first block of a page as it is stored, while it is empty.
    pub(super) fn first(page: &Page) -> Self {
        let (revision, stream, start) = (Revision::default(), page.id, page.start.position());
        Self { revision, stream, start, with_offsets: false, index: 0, length: 0, is_last: false }
    }
}

/// A compressed block of a page.
#[derive(Debug)]
pub(super) struct Block {
    /// DEFLATE blocks (RFC 1951) that end at a byte boundary and do not refer to earlier data. None
    /// of them is marked as the last.
    pub(super) deflated: Bytes,
    /// Length and checksum of the uncompressed data.
    pub(super) sum: Crc,
}

impl Block {
    fn new(data: &[u8]) -> Self {
        let mut sum = Crc::new();
        sum.update(data);
        Self { deflated: deflate(data), sum }
    }
}

/// The cache of recently sent blocks.
#[derive(Debug)]
pub(super) struct Blocks(Arc<ErasableCache<BlockKey, Arc<Block>, Memory>>);

impl Default for Blocks {
    fn default() -> Self {
        Self::new(None)
    }
}

impl Blocks {
    /// Creates the cache for all readers of a system, or without one for a single response.
    pub(super) fn new(keeper: Option<&Streamkeeper>) -> Self {
        let estimated = (KEPT_BYTES / u64::from(BLOCK_BYTES)) as usize;
        Self(ErasableCache::new(Cache::with_weighter(estimated, KEPT_BYTES, Memory), keeper))
    }

    /// Returns a cached block.
    pub(super) fn get(&self, key: &BlockKey) -> Option<Arc<Block>> {
        self.0.get(key)
    }

    /// Compresses a block and caches it.
    pub(super) fn add(&self, key: BlockKey, data: &[Bytes]) -> Arc<Block> {
        let block = Arc::new(Block::new(&data.concat()));
        self.0.insert(key.revision, key, block.clone());
        block
    }
}

/// Computes the memory of cached blocks.
#[derive(Debug, Clone)]
struct Memory;

impl Weighter<BlockKey, Arc<Block>> for Memory {
    fn weight(&self, _: &BlockKey, block: &Arc<Block>) -> u64 {
        (size_of::<BlockKey>() + size_of::<Block>() + block.deflated.len()) as u64
    }
}

thread_local! {
    /// The compressor's tables occupy 300 KB, so each thread reuses one.
    static COMPRESS: RefCell<Compress> = RefCell::new(Compress::new(Compression::new(LEVEL), false));
}

fn deflate(data: &[u8]) -> Bytes {
    let mut deflated = Vec::with_capacity(data.len());
    let is_whole = COMPRESS.with_borrow_mut(|compress| {
        compress.reset();
        let done = compress.compress_vec(data, &mut deflated, FlushCompress::Sync);
        // If the buffer is full, the output may be incomplete.
        done.is_ok() && deflated.len() < deflated.capacity()
    });
    if is_whole { Bytes::copy_from_slice(&deflated) } else { store(data) }
}

/// Encodes data that does not shrink as a stored DEFLATE block. Such a block holds up to 64 KiB.
fn store(data: &[u8]) -> Bytes {
    let length = data.len() as u16;
    let mut stored = Vec::with_capacity(5 + data.len());
    stored.push(0);
    stored.extend(length.to_le_bytes());
    stored.extend((!length).to_le_bytes());
    stored.extend_from_slice(data);
    stored.into()
}
