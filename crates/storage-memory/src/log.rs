//! The messages of one stream in memory.

use std::collections::BTreeMap;
use std::ops::Range;

use streamkeeper_protocol::stream::Numbered;
use streamkeeper_protocol::stream::StreamConfig;
use streamkeeper_storage::Chunk;

/// Target size of a merged chunk. Small chunks are merged, so that history costs one allocation per
/// block instead of one per message.
const BLOCK_BYTES: u64 = 64 * 1024;

/// Number of small chunks at which they are merged: each chunk costs every reader more than its
/// copy, and its memory can be reused while it is still in the processor's cache.
const MANY_CHUNKS: usize = 16;

/// Chunks in order of position. There are gaps only where no fork can read.
#[derive(Debug, Default)]
pub(super) struct Log {
    chunks: Vec<Chunk>,
    /// Number of messages before each chunk, including dropped ones.
    numbers: Vec<u64>,
    /// Number of all messages, including dropped ones.
    messages: u64,
    /// Number and total bytes of the chunks at the end that do not fill a block yet.
    loose: (usize, u64),
    /// Number of loose chunks at the end that were never merged.
    fresh: usize,
    /// Number of messages before each position at which an unread range begins or ends, if the
    /// messages there are dropped. A fork may count from there.
    edges: BTreeMap<u64, u64>,
}

impl Log {
    /// Appends a chunk that begins at the end of the last one.
    pub(super) fn push(&mut self, chunk: Chunk) {
        debug_assert!(
            self.chunks.last().is_none_or(|last| last.end() <= chunk.position),
            "chunks are sorted by position"
        );
        debug_assert_eq!(self.numbers.len(), self.chunks.len(), "each chunk has a number");
        let size = chunk.batch.size();
        self.numbers.push(self.messages);
        self.messages += chunk.batch.count();
        self.chunks.push(chunk);
        if size >= BLOCK_BYTES {
            (self.loose, self.fresh) = ((0, 0), 0);
            return;
        }
        self.loose = (self.loose.0 + 1, self.loose.1 + size);
        self.fresh += 1;
        if self.loose.1 >= BLOCK_BYTES {
            self.merge_last(self.loose.0);
            self.loose = (0, 0);
        } else if self.fresh >= MANY_CHUNKS {
            self.merge_last(self.fresh);
        }
    }

    /// Reads like [`crate::Storage::read`].
    pub(super) fn read(&mut self, from: u64, until: u64, max_bytes: u64) -> Vec<Chunk> {
        if self.loose.0 >= MANY_CHUNKS {
            self.merge_last(self.loose.0);
        }
        let mut page = Chunk::page(&self.chunks, from, until, max_bytes);
        if let Some(last) = page.windows(2).position(|pair| pair[0].end() != pair[1].position) {
            page.truncate(last + 1);
        }
        page
    }

    /// The boundary before the message at a position, with its number. `None` if the messages there
    /// were dropped.
    pub(super) fn numbered_before(&self, position: u64) -> Option<Numbered> {
        if let Some(messages) = self.edges.get(&position) {
            return Some(Numbered::new(position, *messages));
        }
        let after = self.chunks.partition_point(|chunk| chunk.position <= position);
        let at = after.checked_sub(1)?;
        let (chunk, number) = self.chunks.get(at).zip(self.numbers.get(at))?;
        let ends = chunk.batch.ends().map(|end| chunk.position + end);
        let passed = ends.take_while(|end| *end <= position);
        let (count, end) = passed.fold((0, chunk.position), |(count, _), end| (count + 1, end));
        Some(Numbered::new(end, number + count))
    }

    /// Erases the messages that begin in some sorted ranges.
    pub(super) fn erase(
        &mut self,
        ranges: &[Range<u64>],
        placeholders: &[u64],
        config: &StreamConfig,
    ) {
        for chunk in &mut self.chunks {
            if let Some(changed) = chunk.erased(ranges, placeholders, config) {
                *chunk = changed;
            }
        }
    }

    /// Erases the messages that end at or before a position.
    pub(super) fn erase_before(&mut self, position: u64, config: &StreamConfig) {
        let messages = self.chunks.iter().flat_map(Chunk::messages);
        if let Some((_, end)) = messages.take_while(|(_, end)| *end <= position).last() {
            self.erase(std::slice::from_ref(&(0..end)), &[], config);
        }
    }

    /// Drops the chunks that lie entirely before a position. Returns their size in bytes.
    pub(super) fn truncate_before(&mut self, position: u64) -> u64 {
        // Fast path: every append calls this, and there is rarely anything to drop.
        if self.chunks.first().is_none_or(|chunk| chunk.end() > position) {
            return 0;
        }
        let dropped = self.chunks.partition_point(|chunk| chunk.end() <= position);
        let bytes = self.chunks.drain(..dropped).map(|chunk| chunk.batch.size()).sum();
        self.numbers.drain(..dropped);
        self.edges.retain(|edge, _| *edge >= position);
        let loose = self.loose.0.min(self.chunks.len());
        let left = &self.chunks[self.chunks.len() - loose..];
        self.loose = (loose, left.iter().map(|chunk| chunk.batch.size()).sum());
        self.fresh = self.fresh.min(loose);
        bytes
    }

    /// Drops the messages that lie completely in a range. Returns their size in bytes.
    pub(super) fn drop_unread(&mut self, range: &Range<u64>) -> u64 {
        let first = self.chunks.partition_point(|chunk| chunk.end() <= range.start);
        let end = self.chunks.partition_point(|chunk| chunk.position < range.end);
        let mut left = Vec::new();
        let mut dropped = 0;
        for (chunk, number) in self.chunks[first..end].iter().zip(&self.numbers[first..end]) {
            let Some((from, until)) = unread_part(chunk, *number, range) else {
                left.push((chunk.clone(), *number));
                continue;
            };
            left.extend(copy(chunk, 0..from.position).map(|head| (head, *number)));
            left.extend(copy(chunk, until.position..u64::MAX).map(|rest| (rest, until.messages)));
            dropped += until.position - from.position;
            for edge in [from, until] {
                if edge.position == range.start || edge.position == range.end {
                    self.edges.insert(edge.position, edge.messages);
                }
            }
        }
        if dropped == 0 {
            return 0;
        }
        // Only chunks without a gap between them can be merged.
        if end + self.loose.0 > self.chunks.len() {
            self.loose = (0, 0);
            self.fresh = 0;
        }
        self.numbers.splice(first..end, left.iter().map(|(_, number)| *number));
        self.chunks.splice(first..end, left.into_iter().map(|(chunk, _)| chunk));
        self.edges.retain(|edge, _| *edge <= range.start || *edge >= range.end);
        dropped
    }

    /// Merges the last loose chunks into one.
    fn merge_last(&mut self, count: usize) {
        let first = self.chunks.len() - count;
        if let Some(joined) = Chunk::join(&self.chunks[first..]) {
            self.chunks.truncate(first);
            self.chunks.push(joined);
            self.numbers.truncate(first + 1);
            self.loose.0 -= count - 1;
            self.fresh = 0;
        }
    }
}

/// The boundaries of the messages of a chunk that lie completely in a range. `None` if the range
/// has less than half of the chunk, because dropping them copies the rest. `number` is the number
/// of the chunk's first message.
fn unread_part(chunk: &Chunk, number: u64, range: &Range<u64>) -> Option<(Numbered, Numbered)> {
    let shared = range.end.min(chunk.end()) - range.start.max(chunk.position);
    if 2 * shared < chunk.batch.size() {
        return None;
    }
    let positions = [chunk.position].into_iter().chain(chunk.messages().map(|(_, end)| end));
    let boundaries = positions.zip(number..).map(|(at, number)| Numbered::new(at, number));
    let mut inside = boundaries.filter(|at| (range.start..=range.end).contains(&at.position));
    Some((inside.next()?, inside.last()?))
}

/// A part of a chunk that does not keep the rest in memory; `None` if it is empty.
fn copy(chunk: &Chunk, part: Range<u64>) -> Option<Chunk> {
    let Chunk { position, batch } = chunk.slice(part.start, part.end, u64::MAX)?;
    Some(Chunk { position, batch: batch.detached() })
}

#[cfg(test)]
mod tests {
    use streamkeeper_protocol::Batch;

    use super::*;

    #[test]
    fn readers_get_many_small_messages_in_few_chunks() {
        let mut log = Log::default();
        let mut written = String::new();
        for i in 0..10_000 {
            let message = format!("{i},");
            let position = written.len() as u64;
            let batch = Batch::one(message.clone().into());
            log.push(Chunk { position, batch: batch.unwrap() });
            written.push_str(&message);
            if i % 100 == 0 {
                let chunks = log.read(0, u64::MAX, u64::MAX);
                assert!(chunks.len() <= MANY_CHUNKS, "{} chunks", chunks.len());
                let read: Vec<u8> =
                    chunks.iter().flat_map(|chunk| chunk.batch.payload().to_vec()).collect();
                assert_eq!(read, written.as_bytes());
            }
        }
    }
}
