//! Adds offsets to messages of the State Protocol. The official clients of its collections rely on
//! them.
//!
//! Other messages are returned unchanged. With `message-offsets=false` all messages are unchanged,
//! for clients that sign or compare them.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use quick_cache::Weighter;
use quick_cache::sync::Cache;
use streamkeeper::{Offset, Page, SharedChunk, Streamkeeper};
use streamkeeper_protocol::stream::StreamId;
use streamkeeper_protocol::{Batch, json};
use streamkeeper_storage::{Chunk, Revision};

use crate::fairness::budget::Budget;
use crate::read::erasable_cache::ErasableCache;
use crate::read::table_cache::TableCache;

/// Maximum memory for cached history with offsets.
const KEPT_BYTES: u64 = 16 << 20;

/// Minimum size of cached chunks. Smaller ones are processed for each reader.
const LEAST_KEPT_BYTES: u64 = 4 << 10;

/// Typical size of a chunk.
const USUAL_BYTES: u64 = 64 << 10;

/// Returns the page with offsets in its messages. The offsets of the page itself do not change.
pub(crate) fn page(page: Page) -> Page {
    each_chunk(page, |page, shared| shared.changed(|stored| chunk(page, stored)))
}

/// Applies `change` to each chunk. It returns the new chunk, or `None` to keep the old one.
fn each_chunk(
    mut page: Page,
    change: impl Fn(&Page, &SharedChunk) -> Option<Arc<SharedChunk>>,
) -> Page {
    if page.content_type.is_json() {
        let mut chunks = std::mem::take(&mut page.chunks);
        for shared in &mut chunks {
            if let Some(changed) = change(&page, shared) {
                *shared = changed;
            }
        }
        page.chunks = chunks;
    }
    page
}

/// A cache of history with offsets in its messages. Parsing each message takes ten times as long as
/// sending it, and all clients of a sync engine load the same history.
#[derive(Clone)]
pub(crate) struct OffsetCache {
    chunks: Arc<ErasableCache<ChunkKey, Option<Chunk>, Memory>>,
    /// Tables for the same clients, without the changes that they do not need.
    pub(crate) tables: TableCache,
}

/// The revision from before a chunk was read, its incarnation and its positions.
type ChunkKey = (Revision, StreamId, Range<u64>);

impl OffsetCache {
    pub(crate) fn new(keeper: &Streamkeeper) -> Self {
        let estimated = KEPT_BYTES / USUAL_BYTES;
        let chunks = Cache::with_weighter(estimated as usize, KEPT_BYTES, Memory);
        Self { chunks: ErasableCache::new(chunks, Some(keeper)), tables: TableCache::new(keeper) }
    }

    /// Like the function [`page`], but uses the cache. For readers of history.
    pub(crate) fn page(&self, page: Page, revision: Revision) -> Page {
        each_chunk(page, |page, shared| self.changed(page, revision, shared))
    }

    /// Adds offsets to the chunks of a large JSON page, with pauses for other tasks. Returns
    /// whether any message has changed.
    pub(crate) async fn add_offsets(
        &self,
        page: &Page,
        revision: Revision,
        chunks: &mut [Arc<SharedChunk>],
        budget: &Budget,
    ) -> bool {
        let mut is_changed = false;
        for shared in chunks {
            if let Some(changed) = self.changed(page, revision, shared) {
                *shared = changed;
                is_changed = true;
            }
            // Processing a chunk may have taken 100 µs.
            if shared.chunk.batch.size() >= LEAST_KEPT_BYTES {
                budget.yield_now().await;
            }
        }
        is_changed
    }

    /// Returns a chunk of a JSON page with offsets in its messages; `None` if it does not change.
    fn changed(
        &self,
        page: &Page,
        revision: Revision,
        shared: &SharedChunk,
    ) -> Option<Arc<SharedChunk>> {
        let change = || shared.changed(|stored| chunk(page, stored));
        if shared.chunk.batch.size() < LEAST_KEPT_BYTES {
            return change();
        }
        let key = (revision, page.id, shared.chunk.position..shared.chunk.end());
        if let Some(kept) = self.chunks.get(&key) {
            return kept.map(SharedChunk::new);
        }
        let changed = change();
        self.chunks.insert(revision, key, changed.as_ref().map(|changed| changed.chunk.clone()));
        changed
    }
}

/// Computes the memory of cached chunks.
#[derive(Clone)]
struct Memory;

impl Weighter<ChunkKey, Option<Chunk>> for Memory {
    fn weight(&self, key: &ChunkKey, chunk: &Option<Chunk>) -> u64 {
        let chunk = chunk.as_ref().map_or(0, |chunk| chunk.batch.memory());
        size_of_val(key) as u64 + chunk
    }
}

/// Writes the member with an offset, which other members follow.
pub(crate) fn write(output: &mut Vec<u8>, offset: Offset) {
    output.extend_from_slice(b"\"offset\":\"");
    output.extend_from_slice(&offset.token());
    output.extend_from_slice(b"\",");
}

/// Adds offsets to the messages of a chunk; `None` if it does not change.
fn chunk(page: &Page, chunk: &Chunk) -> Option<Chunk> {
    let payload = chunk.batch.payload();
    if !json::may_have_offsets(payload) {
        return None;
    }
    let mut output = Vec::with_capacity(payload.len() + payload.len() / 4);
    let mut copied = 0;
    for (begin, end) in chunk.messages() {
        // The cast is safe, because the chunk is in memory. Stored messages end with a comma.
        let index = |position: u64| (position - chunk.position) as usize;
        let (begin, comma) = (index(begin), index(end) - 1);
        if let Some(insert_at) = json::offset_place(&payload[begin..comma]) {
            output.extend_from_slice(&payload[copied..begin + insert_at]);
            write(&mut output, page.offset(end));
            copied = begin + insert_at;
        }
    }
    if copied == 0 {
        return None;
    }
    output.extend_from_slice(&payload[copied..]);
    Some(Chunk { position: chunk.position, batch: Batch::one(Bytes::from(output))? })
}
