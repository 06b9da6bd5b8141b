//! The tail cache: the latest messages of a live stream, in memory for the readers at its tail.
//!
//! Each cache has a small limit, and all caches of a system share a budget (`CacheBudget`). Beyond
//! it, the caches of streams without readers at the tail are emptied first.
//!
//! A stream that is only written and followed keeps very few chunks. Their memory is then reused
//! while it is in the processor's cache. Once a reader needs older messages, the cache grows to its
//! limit. It then joins small chunks to blocks, so that a token takes little more than its bytes.
//!
//! A stream that is only written keeps its messages for its first reader, while memory is spare.

mod unread;

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;
use streamkeeper_storage::Chunk;

use self::unread::Unread;
use crate::page::SharedChunk;
use crate::runtime::{CacheBudget, Evict, Runtime};

/// Number of chunks in a cache whose readers are all at the tail.
const NEWEST_CHUNKS: usize = 2;

/// Number of appends for which a cache keeps older chunks after a reader has needed some.
const HISTORY_APPENDS: u16 = 256;

/// Number of appends without a read after which a cache keeps all further messages. The first
/// reader takes the earlier ones from storage, which is cheap because they are few.
const UNREAD_APPENDS: u8 = 16;

/// Chunks below this size in bytes are joined.
const BLOCK_BYTES: u64 = 2 << 10;

/// Number of small chunks that are joined at once.
const JOINED_CHUNKS: usize = 6;

/// Memory overhead of a chunk, in bytes.
const CHUNK_OVERHEAD: u64 = 256;

/// A bounded queue of consecutive, durable chunks that ends at the stream's tail.
#[derive(Debug)]
pub(crate) struct TailCache {
    cached: Mutex<CachedChunks>,
    /// Whether the cache was used since the last eviction request.
    used: AtomicBool,
    max_bytes: u64,
    /// The shared memory budget; `None` for a cache that stays empty.
    budget: Option<Arc<CacheBudget>>,
}

#[derive(Debug, Default)]
struct CachedChunks {
    queue: VecDeque<Arc<SharedChunk>>,
    bytes: u64,
    /// Number of further appends for which older chunks are kept.
    history: u16,
    /// Whether the cache is registered with the shared budget.
    listed: bool,
    usage: Usage,
}

/// The way in which a cache was used so far.
#[derive(Debug)]
enum Usage {
    /// It has received this number of appends, and no read.
    Written(u8),
    /// It has received many appends, and no read. The latest messages follow the queue.
    Unread(Box<Unread>),
    /// All its messages are in the queue, now and in future.
    Queued,
}

impl Default for Usage {
    fn default() -> Self {
        Self::Written(0)
    }
}

impl TailCache {
    /// Creates the cache of a stream.
    pub(crate) fn new(runtime: &Runtime) -> Self {
        Self::within(&runtime.tail_caches, runtime.config.recent_bytes_per_stream)
    }

    /// Creates a cache that stays empty.
    pub(crate) fn none() -> Self {
        Self { cached: Mutex::default(), used: AtomicBool::new(false), max_bytes: 0, budget: None }
    }

    fn within(budget: &Arc<CacheBudget>, max_bytes: usize) -> Self {
        Self { max_bytes: max_bytes as u64, budget: Some(budget.clone()), ..Self::none() }
    }

    /// Adds the chunk that ends at the tail and drops the oldest chunks beyond the limits. A chunk
    /// that is larger than the stream's limit is kept alone. `owner` receives the eviction requests
    /// of the shared budget.
    pub(crate) fn push<O: Evict + 'static>(&self, chunk: Chunk, owner: &Arc<O>) {
        let Some(budget) = &self.budget else { return };
        if self.cached.lock().keep_unread(&chunk, budget, self.max_bytes) {
            return self.note_use();
        }
        let size = chunk.batch.size();
        let Some(charge) = budget.charge(chunk.batch.memory() + CHUNK_OVERHEAD) else {
            // Without the new chunk, the cache would not reach the tail.
            self.clear();
            return;
        };
        let shared = SharedChunk::counted(chunk, charge);
        let unlisted = {
            let mut cached = self.cached.lock();
            debug_assert!(
                cached.queue.back().is_none_or(|last| last.chunk.end() == shared.chunk.position),
                "cached chunks are consecutive"
            );
            cached.bytes += size;
            cached.history = cached.history.saturating_sub(1);
            let keeps_history = cached.history > 0;
            if keeps_history {
                // Before the new chunk is added: readers at the tail share it as it is.
                cached.join(budget, size);
            }
            cached.queue.push_back(shared);
            while (!keeps_history && cached.queue.len() > NEWEST_CHUNKS)
                || (cached.bytes > self.max_bytes && cached.queue.len() > 1)
            {
                cached.pop();
            }
            !std::mem::replace(&mut cached.listed, true)
        };
        self.note_use();
        if unlisted {
            let owner: Arc<dyn Evict> = owner.clone();
            budget.register(Arc::downgrade(&owner));
        }
        if !budget.make_room() {
            self.clear();
        }
    }

    /// Drops the chunks that end at or before a position.
    pub(crate) fn truncate_before(&self, position: u64) {
        let mut cached = self.cached.lock();
        cached.queue_all();
        while cached.queue.front().is_some_and(|shared| shared.chunk.end() <= position) {
            cached.pop();
        }
    }

    /// Returns a page as [`streamkeeper_storage::Storage::read`] defines it; `None` if its start is
    /// no longer cached.
    pub(crate) fn read(
        &self,
        from: u64,
        until: u64,
        max_bytes: u64,
    ) -> Option<Vec<Arc<SharedChunk>>> {
        let mut cached = self.cached.lock();
        cached.queue_all();
        let Some(newest) = cached.queue.back().map(|newest| &newest.chunk) else {
            cached.history = HISTORY_APPENDS;
            return None;
        };
        // Fast path: a reader at the tail gets exactly the newest chunk.
        if newest.position == from && newest.end() <= until && newest.batch.size() <= max_bytes {
            self.note_use();
            return cached.queue.back().map(|newest| vec![newest.clone()]);
        }
        let first = cached.queue.partition_point(|shared| shared.chunk.end() <= from);
        let oldest = &cached.queue.get(first)?.chunk;
        let is_missing = oldest.position > from;
        let is_joined = oldest.position < from;
        if is_missing || is_joined || cached.queue.len() - first > NEWEST_CHUNKS {
            cached.history = HISTORY_APPENDS;
        }
        if is_missing {
            return None;
        }
        self.note_use();
        let mut page = Vec::with_capacity(cached.queue.len() - first);
        let mut remaining = max_bytes;
        for shared in cached.queue.range(first..) {
            let chunk = &shared.chunk;
            if chunk.position >= until {
                break;
            }
            // A page has at least one message, however large. It is shared too.
            let fits =
                chunk.batch.size() <= remaining || (page.is_empty() && chunk.batch.count() == 1);
            let whole = chunk.position >= from && chunk.end() <= until && fits;
            if whole {
                page.push(shared.clone());
                remaining = remaining.saturating_sub(chunk.batch.size());
                continue;
            }
            // The page starts or ends inside this chunk.
            let first_message = chunk.messages().next().map_or(0, |(begin, end)| end - begin);
            if !page.is_empty() && first_message > remaining {
                break;
            }
            let slice = chunk.slice(from, until, remaining)?;
            remaining = remaining.saturating_sub(slice.batch.size());
            let ends_here = slice.end() < chunk.end();
            page.push(SharedChunk::new(slice));
            if ends_here {
                break;
            }
        }
        Some(page)
    }

    /// Returns the position of the oldest message, and all messages before `until`.
    pub(crate) fn read_all(&self, until: u64) -> Option<(u64, Vec<Arc<SharedChunk>>)> {
        let first = self.cached.lock().queue.front()?.chunk.position;
        let chunks = self.read(first, until, u64::MAX)?;
        (chunks.last()?.chunk.end() == until).then_some((first, chunks))
    }

    fn note_use(&self) {
        // Readers of one stream share this cache line, so write to it only when the value changes.
        if !self.used.load(Ordering::Relaxed) {
            self.used.store(true, Ordering::Relaxed);
        }
    }

    /// Drops all chunks. The cache stays registered with the shared budget.
    pub(crate) fn clear(&self) {
        let mut cached = self.cached.lock();
        cached.queue_all();
        cached.queue.clear();
        cached.bytes = 0;
    }
}

impl Evict for TailCache {
    fn evict(&self) -> bool {
        if self.used.swap(false, Ordering::Relaxed) {
            return false;
        }
        let mut cached = self.cached.lock();
        *cached = CachedChunks::default();
        true
    }
}

impl CachedChunks {
    /// Adds a chunk to the unread messages; `false` if it belongs in the queue.
    fn keep_unread(&mut self, chunk: &Chunk, budget: &Arc<CacheBudget>, max_bytes: u64) -> bool {
        if let Usage::Written(appends) = &mut self.usage {
            if *appends < UNREAD_APPENDS {
                *appends += 1;
                return false;
            }
            let unread = Unread::new(chunk.position, budget.empty_charge());
            self.usage = Usage::Unread(Box::new(unread));
        }
        let bytes = self.bytes + chunk.batch.size();
        let Usage::Unread(unread) = &mut self.usage else { return false };
        if bytes <= max_bytes && unread.add(&chunk.batch) {
            self.bytes = bytes;
            return true;
        }
        self.queue_all();
        false
    }

    /// Moves the unread messages to the queue, which also takes all later ones.
    fn queue_all(&mut self) {
        if let Usage::Unread(unread) = std::mem::replace(&mut self.usage, Usage::Queued) {
            self.queue.extend(unread.into_chunk());
        }
    }

    /// Joins the small chunks at the end if they are many, or if a chunk of size `next` is going to
    /// separate them from later ones.
    fn join(&mut self, budget: &Arc<CacheBudget>, next: u64) {
        let newest = self.queue.iter().rev();
        let small = newest.take_while(|shared| shared.chunk.batch.size() < BLOCK_BYTES).count();
        if small < if next < BLOCK_BYTES { JOINED_CHUNKS } else { 2 } {
            return;
        }
        let first = self.queue.len() - small;
        let chunks: Vec<_> = self.queue.range(first..).map(|shared| shared.chunk.clone()).collect();
        if let Some(block) = Chunk::join(&chunks)
            && let Some(charge) = budget.charge(block.batch.memory() + CHUNK_OVERHEAD)
        {
            self.queue.truncate(first);
            self.queue.push_back(SharedChunk::counted(block, charge));
        }
    }

    fn pop(&mut self) {
        if let Some(oldest) = self.queue.pop_front() {
            self.bytes -= oldest.chunk.batch.size();
        }
    }
}

#[cfg(test)]
mod tests;
