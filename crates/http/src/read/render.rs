//! The step from stored to sent messages, for all read modes: it leaves out blanks and the messages
//! that a filter does not match, and adds offsets.

use std::ops::Range;
use std::sync::Arc;

use streamkeeper::server::{PageReader, ServerExt};
use streamkeeper::{ContentType, Offset, Page, SharedChunk, Streamkeeper};
use streamkeeper_protocol::{Batch, blank, json};
use streamkeeper_storage::{Chunk, Revision};

use super::cache::{Key, Kind};
use crate::fairness::budget::{Form, Pacer, Work};
use crate::request::query::Projection;
use crate::{Api, Problem};

/// Minimum size of cached chunks. Smaller ones are rendered for each reader.
const LEAST_KEPT_BYTES: u64 = 4 << 10;

/// Upper bound for the offset and the comma that are added to a message, in bytes.
const ADDED_BYTES: usize = 64;

/// Applies the projection of one reader. A rendered page keeps its offsets, but its chunks no
/// longer have the sizes of their positions.
#[derive(Clone)]
pub(super) struct Renderer {
    pub(super) api: Arc<Api>,
    pub(super) projection: Projection,
    /// The revision from before the messages were read.
    pub(super) revision: Revision,
}

/// The result of rendering a chunk.
struct Rendered {
    change: Change,
    /// Whether the chunk was parsed. Only that work counts towards yielding to other tasks; a
    /// cached result does not.
    was_parsed: bool,
}

#[derive(PartialEq, Eq)]
enum Change {
    None,
    Replaced,
    /// The reader receives none of the messages.
    Emptied,
}

impl Renderer {
    /// Call it before the messages are read.
    pub(super) fn new(api: &Arc<Api>, projection: Projection) -> Self {
        Self { api: api.clone(), projection, revision: api.keeper.revision() }
    }

    /// The handle with which this reader reads the messages that it sends.
    pub(super) fn reader(&self, form: Form) -> Streamkeeper {
        self.api.budget.reader(&self.api.keeper, form, self.projection.offsets)
    }

    /// Whether the reader asks for only some of the messages.
    pub(super) fn selects(&self) -> bool {
        self.projection.folds || self.projection.filter.is_some()
    }

    /// Checks that messages of this type have members to select by.
    pub(super) fn check(&self, content_type: &ContentType) -> Result<(), Problem> {
        if self.selects() && !content_type.is_json() {
            let detail = "`where` and `fold` need a stream of application/json";
            return Err(Problem::invalid("json_required", detail));
        }
        Ok(())
    }

    /// The key of bytes that are derived from `start` on; `None` if other readers get other bytes.
    pub(super) fn key(&self, page: &Page, start: u64, kind: Kind) -> Option<Key> {
        let Self { projection: Projection { ref filter, folds, offsets }, revision, .. } = *self;
        let is_shared = filter.is_none() && folds == (kind == Kind::Table);
        is_shared.then_some(Key { revision, stream: page.id, start, offsets, kind })
    }

    /// Whether each stored message of a page is sent.
    pub(super) fn sends_all(&self, reader: &PageReader) -> bool {
        !self.selects() && !reader.is_folded()
    }

    /// Whether some messages are known to be sent exactly as they are stored.
    pub(super) fn is_identity(&self, page: &Page, reader: &PageReader, range: &Range<u64>) -> bool {
        !page.content_type.is_json()
            || (self.sends_all(reader) && (!self.projection.offsets || reader.is_as_stored(range)))
    }

    /// Renders a small page, without a pause.
    pub(super) fn page(&self, mut page: Page) -> Page {
        if page.content_type.is_json() {
            let mut chunks = std::mem::take(&mut page.chunks);
            chunks.retain_mut(|shared| self.chunk(&page, shared, true).change != Change::Emptied);
            page.chunks = chunks;
        }
        page
    }

    /// Renders a piece of a large page, with pauses for other tasks.
    pub(super) async fn piece(
        &self,
        page: &Page,
        reader: &PageReader,
        chunks: Vec<Arc<SharedChunk>>,
    ) -> Vec<Arc<SharedChunk>> {
        let (Some(first), Some(last)) = (chunks.first(), chunks.last()) else { return chunks };
        let range = first.chunk.position..last.chunk.end();
        if self.is_identity(page, reader, &range) {
            return chunks;
        }
        let mut sent = Vec::new();
        let mut pacer = Pacer::default();
        let mut is_stored = true;
        for mut shared in chunks {
            let bytes = shared.chunk.batch.payload().len();
            let Rendered { change, was_parsed } = self.chunk(page, &mut shared, reader.is_folded());
            is_stored &= change == Change::None;
            if change != Change::Emptied {
                sent.push(shared);
            }
            if was_parsed {
                pacer.spend(&self.api.budget, Work::Parse, bytes).await;
            }
        }
        if is_stored && self.projection.offsets {
            // Later readers know the length of their page, and can get it from files.
            reader.note_as_stored(range);
        }
        sent
    }

    /// Renders a chunk of JSON messages. It searches the chunk for the blanks of folded messages
    /// only if `may_be_folded` is set.
    fn chunk(&self, page: &Page, shared: &mut Arc<SharedChunk>, may_be_folded: bool) -> Rendered {
        let stored = &shared.chunk;
        let rendered = |stored: &Chunk| {
            let mut sent = Messages::default();
            sent.data.reserve(stored.batch.payload().len() + ADDED_BYTES);
            for message in messages(stored).filter(|message| self.includes(message.data)) {
                self.push(&mut sent, page, message);
            }
            sent.into_chunk()
        };
        let has_left_out = || may_be_folded && blank::has_left_out(stored.batch.payload());
        // A filter leaves all or nothing of one message, so readers share it if it matches.
        let filters = self.projection.filter.is_some();
        let is_one = stored.batch.count() == 1;
        if filters && is_one && !messages(stored).any(|only| self.includes(only.data)) {
            return Rendered { change: Change::Emptied, was_parsed: true };
        }
        if (filters && !is_one) || has_left_out() {
            let Some(sent) = rendered(stored) else {
                return Rendered { change: Change::Emptied, was_parsed: true };
            };
            *shared = SharedChunk::new(sent);
            return Rendered { change: Change::Replaced, was_parsed: true };
        }
        let mut was_parsed = may_be_folded || self.selects();
        let mut with_offsets = |stored: &Chunk| {
            was_parsed = true;
            let sent = json::may_have_offsets(stored.batch.payload()).then(|| rendered(stored))?;
            sent.filter(|sent| sent.batch.size() != stored.batch.size())
        };
        // A chunk of the tail cache has other owners, and keeps the result for them itself.
        let is_cached = stored.batch.size() >= LEAST_KEPT_BYTES && Arc::strong_count(shared) == 1;
        let key = || self.key(page, stored.position, Kind::Chunk { end: stored.end() });
        let changed = match is_cached.then(key).flatten() {
            _ if !self.projection.offsets => None,
            None => shared.changed(with_offsets),
            Some(key) => {
                let sent = self.api.cache.get(&key).unwrap_or_else(|| {
                    let sent = Arc::new(with_offsets(stored));
                    let memory = sent.iter().map(|sent| sent.batch.memory()).sum();
                    self.api.cache.insert(key, sent.clone(), memory);
                    sent
                });
                Option::clone(&sent).map(SharedChunk::new)
            }
        };
        let Some(changed) = changed else { return Rendered { change: Change::None, was_parsed } };
        *shared = changed;
        Rendered { change: Change::Replaced, was_parsed }
    }

    /// Whether the reader asks for a message.
    pub(super) fn includes(&self, message: &[u8]) -> bool {
        self.projection.filter.as_ref().is_none_or(|filter| filter.matches(message))
    }

    /// Adds a message of a page in the form in which it is sent.
    pub(super) fn push(&self, sent: &mut Messages, page: &Page, message: Message<'_>) {
        let place = self.projection.offsets.then(|| json::offset_place(message.data)).flatten();
        sent.push(message, place.map(|place| (place, page.offset(message.end))));
    }
}

/// A JSON message, without its comma.
#[derive(Debug, Clone, Copy)]
pub(super) struct Message<'a> {
    /// The position after the message.
    pub(super) end: u64,
    pub(super) data: &'a [u8],
}

/// Returns the messages of a stored chunk, without the changes that a folded table has dropped.
pub(super) fn messages(chunk: &Chunk) -> impl Iterator<Item = Message<'_>> {
    let all = chunk.messages().map(|(begin, end)| {
        // The casts are safe, because the chunk is in memory.
        let begin = begin - chunk.position;
        let comma = end - chunk.position - 1;
        Message { end, data: &chunk.batch.payload()[begin as usize..comma as usize] }
    });
    all.filter(|message| !blank::is_left_out(message.data))
}

/// Copies of messages in one buffer, each with its comma.
#[derive(Debug, Clone, Default)]
pub(super) struct Messages {
    pub(super) data: Vec<u8>,
    /// The range of each message in `data`, and its end in the stream.
    pub(super) places: Vec<(Range<u32>, u64)>,
}

impl Messages {
    /// Adds a message. `offset` is inserted at its place, before other members.
    pub(super) fn push(&mut self, message: Message<'_>, offset: Option<(usize, Offset)>) {
        let begin = self.data.len() as u32;
        // At once, because growing would copy a large message.
        self.data.reserve(message.data.len() + ADDED_BYTES);
        let (before, after) = message.data.split_at(offset.map_or(0, |(place, _)| place));
        if let Some((_, offset)) = offset {
            for part in [before, b"\"offset\":\"", &offset.token(), b"\","] {
                self.data.extend_from_slice(part);
            }
        }
        self.data.extend_from_slice(after);
        self.places.push((begin..self.data.len() as u32, message.end));
        self.data.push(b',');
    }

    pub(super) fn iter(&self) -> impl DoubleEndedIterator<Item = Message<'_>> {
        self.places.iter().map(|(range, end)| Message {
            end: *end,
            data: &self.data[range.start as usize..range.end as usize],
        })
    }

    /// `None` if there are no messages.
    pub(super) fn into_chunk(self) -> Option<Chunk> {
        let lengths = self.places.iter().map(|(range, _)| range.end - range.start + 1);
        let batch = Batch::many(self.data.into(), lengths.collect::<Vec<_>>())?;
        Some(Chunk { position: 0, batch })
    }
}
