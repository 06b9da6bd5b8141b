//! Pages of text that end with a line, wherever the writers have cut their messages.

use std::ops::Range;

use streamkeeper_protocol::ReadFrom;
use streamkeeper_storage::Chunk;

use super::PageReader;
use crate::{Page, ReadError};

/// Maximum number of bytes after a page in which the end of its last line is searched.
const MAX_LINE_BYTES: u64 = 1 << 20;

/// Number of bytes that one step of that search reads.
const STEP_BYTES: u64 = 16 << 10;

impl PageReader {
    /// Whether the stream's content type [has lines](streamkeeper_protocol::ContentType::has_lines).
    pub fn has_lines(&self) -> bool {
        self.live.config.content_type.has_lines()
    }

    /// Makes the page from [`begin`](Self::begin) start exactly at the requested offset, and
    /// continue to the end of its last line. It ends inside a line only at the tail, or if the line
    /// continues for more than 1 MiB.
    ///
    /// Both offsets may then lie inside messages. [`next`](Self::next) still returns whole ones,
    /// whose positions are the result. Cancel safe.
    pub async fn fit_to_lines(&mut self, page: &mut Page) -> Result<Range<u64>, ReadError> {
        let start = self.live.start(self.request.from)?.clamp(self.start, self.end);
        let mut end = self.end;
        if start < end && end < self.live.tail {
            (end, self.end) = self.find_line_end(end - 1).await?;
        }
        page.start = self.live.offset(start);
        page.next_offset = self.live.offset(end);
        page.up_to_date = end == self.live.tail;
        page.closed = page.up_to_date && self.live.closed;
        Ok(self.start..self.end)
    }

    /// Returns the end of the line that contains a position, and the end of the message there. If
    /// the search ends first, both are the end of the last message that it has read.
    async fn find_line_end(&self, position: u64) -> Result<(u64, u64), ReadError> {
        let limit = self.live.tail.min(position + 1 + MAX_LINE_BYTES);
        let mut at = position;
        while at < limit {
            let from = ReadFrom::At(self.live.offset(at));
            let page = self.system.page(&self.live, from, STEP_BYTES).await?;
            if let Some(ends) = page.chunks.iter().find_map(|it| line_end(&it.chunk, at)) {
                return Ok(ends);
            }
            at = page.next_offset.position();
            drop(page);
            // Reading cached data never waits.
            tokio::task::consume_budget().await;
        }
        Ok((at, at))
    }
}

/// The position after the first line break at or after `from`, and the end of its message.
fn line_end(chunk: &Chunk, from: u64) -> Option<(u64, u64)> {
    // The cast is safe, because the chunk is in memory.
    let before = from.saturating_sub(chunk.position) as usize;
    let index = chunk.batch.payload().get(before..)?.iter().position(|byte| *byte == b'\n')?;
    let end = chunk.position + (before + index + 1) as u64;
    let (_, message_end) = chunk.messages().find(|(_, message_end)| *message_end >= end)?;
    Some((end, message_end))
}
