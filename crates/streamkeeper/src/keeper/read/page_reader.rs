//! Large pages, read in pieces to bound memory use.

mod lines;

use std::ops::Range;
use std::sync::Arc;

use streamkeeper_protocol::{ReadFrom, StreamName};
use streamkeeper_storage::{FilePart, StorageError};

use super::page_of;
use super::page_request::PageRequest;
use super::stamp::Stamp;
use crate::stream::{Live, find_in_files, read_through};
use crate::{Page, ReadError, SharedChunk, Streamkeeper};

/// A page with fewer messages than this ended because of its byte limit.
const MANY_MESSAGES: u64 = 1024;

/// A page whose messages are read on demand. Created by [`ServerExt::open_page`](crate::server::ServerExt::open_page).
///
/// [`begin`](Self::begin) fixes the end of the page, and whether it is the last of a closed stream,
/// from one snapshot of the stream. Later appends are not part of the page.
#[derive(Debug)]
pub struct PageReader {
    system: Streamkeeper,
    live: Live,
    request: PageRequest,
    start: u64,
    max_bytes: u64,
    /// Read by `begin`, returned by the first `next`.
    first: Vec<Arc<SharedChunk>>,
    at: u64,
    end: u64,
}

impl PageReader {
    pub(in crate::keeper) async fn open(
        keeper: &Streamkeeper,
        name: &StreamName,
        from: ReadFrom,
        max_bytes: u64,
    ) -> Result<Self, ReadError> {
        let (_lease, live) = keeper.find_to_read(name).await?;
        let request = keeper.resolve(name, from, &live, max_bytes).await?;
        let start = live.start(request.from)?;
        let system = keeper.clone();
        Ok(Self {
            system,
            live,
            request,
            start,
            max_bytes: request.max_bytes.unwrap_or(0),
            first: Vec::new(),
            at: start,
            end: start,
        })
    }

    /// Returns the maximum number of bytes left to read, unless a single message is larger than the
    /// page.
    pub fn left(&self) -> u64 {
        if self.first.is_empty() && self.at == self.start {
            // Before `begin`: up to the tail or the page limit.
            self.live.tail.saturating_sub(self.start).min(self.max_bytes)
        } else {
            self.end - self.at
        }
    }

    /// Whether the stream is a [folded table](crate::CreateRequest::folded). Its chunks may then
    /// have the [blanks](streamkeeper_protocol::blank) of changes that were dropped.
    pub fn is_folded(&self) -> bool {
        self.live.config.folded
    }

    /// Returns the page without its messages if it reaches the tail. Reads nothing, so its start is
    /// the requested position, which may be inside a message.
    pub fn to_tail(&self) -> Option<Page> {
        let Self { live, start, .. } = self;
        let page = || Page { start: live.offset(*start), ..page_of(live, live.tail, Vec::new()) };
        (live.tail - start <= self.max_bytes).then(page)
    }

    /// Returns the stamp for the messages that are read from now on.
    pub fn stamp(&self) -> Stamp {
        self.system.stamp(&self.live)
    }

    /// Whether a message after the first exceeds `bytes`. Loads one message for each such number of
    /// bytes in the page. Call it before [`begin`](Self::begin).
    pub async fn has_later_message_above(&self, bytes: u64) -> Result<bool, ReadError> {
        let storage = &*self.system.system.runtime.storage;
        let limit = self.start + self.left();
        let mut at = self.start + bytes;
        while at < limit {
            let found = read_through(storage, &self.live, at..self.live.tail, 0).await?;
            let Some(message) = found.first() else { break };
            if message.batch.size() > bytes && message.position > self.start {
                return Ok(message.end() <= limit);
            }
            at = message.end().max(at) + bytes;
        }
        Ok(false)
    }

    /// Continues with another handle of the same system, and so with its
    /// [account](crate::server::ServerExt::charged_to). The piece that [`begin`](Self::begin) has read is
    /// dropped, and read again when it is needed.
    pub fn continue_with(&mut self, keeper: Streamkeeper) {
        self.system = keeper;
        self.first.clear();
    }

    /// Reads the whole page at once, with its messages. Use this for small pages. Cancel safe.
    pub async fn whole(self) -> Result<Page, ReadError> {
        let page = self.system.requested_page(&self.live, self.request).await?;
        let messages: u64 = page.chunks.iter().map(|shared| shared.chunk.batch.count()).sum();
        if page.up_to_date || messages < MANY_MESSAGES {
            return Ok(page);
        }
        Box::pin(self.complete(page)).await
    }

    /// Reads the rest of a page that storage ended early because of its number of messages. Clients
    /// would take a short page for the end of the data.
    async fn complete(mut self, mut page: Page) -> Result<Page, ReadError> {
        (self.start, self.at) = (page.start.position(), page.next_offset.position());
        self.end = self.page_end(self.at).await?;
        while let Some(more) = self.next(self.max_bytes).await? {
            page.chunks.extend(more);
        }
        page.next_offset = self.live.offset(self.end);
        page.up_to_date = self.end == self.live.tail;
        page.closed = page.up_to_date && self.live.closed;
        Ok(page)
    }

    /// Reads the first piece and determines where the page begins and ends. The returned page has
    /// these offsets but no messages: [`next`](Self::next) returns them.
    ///
    /// Must be called once, before `next`. Cancel safe.
    pub async fn begin(&mut self, piece_bytes: u64) -> Result<Page, ReadError> {
        let max_bytes = self.request.max_bytes.map(|max_bytes| max_bytes.min(piece_bytes));
        let first = PageRequest { max_bytes, end: None, ..self.request };
        let mut page = self.system.requested_page(&self.live, first).await?;
        self.first = std::mem::take(&mut page.chunks);
        self.start = page.start.position();
        self.at = self.start;
        self.end = self.page_end(page.next_offset.position()).await?;
        page.next_offset = self.live.offset(self.end);
        page.up_to_date = self.end == self.live.tail;
        page.closed = page.up_to_date && self.live.closed;
        Ok(page)
    }

    /// Returns the next messages of the page, at most `piece_bytes` but at least one; `None` at its
    /// end.
    ///
    /// Fails if they can no longer be read. The rest of the page is then missing, although its end
    /// was announced. Cancel safe.
    pub async fn next(
        &mut self,
        piece_bytes: u64,
    ) -> Result<Option<Vec<Arc<SharedChunk>>>, ReadError> {
        if !self.first.is_empty() {
            let first = std::mem::take(&mut self.first);
            self.at = end_of(&first, self.at);
            return Ok(Some(first));
        }
        if self.at >= self.end {
            return Ok(None);
        }
        let room = piece_bytes.min(self.end - self.at);
        let from = ReadFrom::At(self.live.offset(self.at));
        let page = self.system.reader_page(&self.live, from, room).await?;
        if page.start.position() != self.at || page.chunks.is_empty() {
            let why = format!("no message begins at position {}", self.at);
            return Err(StorageError::Corrupt(why).into());
        }
        self.at = page.next_offset.position();
        Ok(Some(page.chunks))
    }

    /// Returns the locations in files of the next messages, at most about `piece_bytes`, as long as
    /// they can be sent without being read. If the result is empty, use [`next`](Self::next).
    pub fn next_in_files(&mut self, piece_bytes: u64) -> Vec<FilePart> {
        if !self.first.is_empty() || self.at >= self.end {
            return Vec::new();
        }
        let storage = &*self.system.system.runtime.storage;
        let parts = find_in_files(storage, &self.live, self.at, self.end, piece_bytes);
        self.at += parts.iter().map(|part| part.length).sum::<u64>();
        parts
    }

    /// Whether readers get all messages in this range exactly as stored, according to
    /// [`note_as_stored`](Self::note_as_stored).
    pub fn is_as_stored(&self, positions: &Range<u64>) -> bool {
        self.live.as_stored.contains(positions)
    }

    /// Records for all readers of the stream that the messages in this range are sent as stored.
    pub fn note_as_stored(&self, positions: Range<u64>) {
        self.live.as_stored.add(positions);
    }

    /// Returns the last message boundary within the page's byte limit. A piece always ends at a
    /// boundary.
    async fn page_end(&self, piece_end: u64) -> Result<u64, ReadError> {
        let limit = self.start.saturating_add(self.max_bytes);
        if limit >= self.live.tail {
            // A trim may have moved the first piece beyond the view's tail.
            return Ok(self.live.tail.max(piece_end));
        }
        if piece_end >= limit {
            return Ok(piece_end);
        }
        // The message that contains the limit begins at the boundary.
        let storage = &*self.system.system.runtime.storage;
        let at_limit = read_through(storage, &self.live, limit..self.live.tail, 0).await?;
        let boundary = at_limit.first().map(|chunk| chunk.position);
        Ok(boundary.filter(|boundary| (piece_end..=limit).contains(boundary)).unwrap_or(piece_end))
    }
}

fn end_of(chunks: &[Arc<SharedChunk>], otherwise: u64) -> u64 {
    chunks.last().map_or(otherwise, |shared| shared.chunk.end())
}
