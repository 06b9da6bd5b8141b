//! Some of the messages of a JSON page: those that a filter matches, or that a table needs.

use std::sync::Arc;

use streamkeeper::{ContentType, Page, SharedChunk};
use streamkeeper_protocol::{Batch, Filter, blank, json};
use streamkeeper_storage::Chunk;

use crate::Problem;
use crate::read::message_offsets;
use crate::request::read_query::{Mode, ReadQuery};

/// The messages that a reader asks for.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Selection<'a> {
    /// Conditions that each message must meet.
    pub(crate) filter: Option<&'a Filter>,
    /// Whether to leave out the changes of a table that later ones replace.
    pub(crate) folds: bool,
    /// Whether messages of the State Protocol contain their offsets.
    pub(crate) message_offsets: bool,
}

impl<'a> Selection<'a> {
    /// The messages that a query asks for; `None` if these are all. Live reads return every change
    /// of a table.
    pub(crate) fn of(query: &'a ReadQuery) -> Option<Self> {
        let folds = query.folds && query.mode == Mode::CatchUp;
        let filter = query.filter.as_deref();
        let message_offsets = query.message_offsets;
        (folds || filter.is_some()).then_some(Self { filter, folds, message_offsets })
    }

    /// The messages of a folded table that a query asks for.
    pub(crate) fn of_folded(query: &'a ReadQuery) -> Self {
        let (filter, message_offsets) = (query.filter.as_deref(), query.message_offsets);
        Self { filter, folds: true, message_offsets }
    }

    /// Whether it is a whole table without the changes that later ones replace.
    pub(crate) fn is_table(&self) -> bool {
        self.folds && self.filter.is_none()
    }

    pub(crate) fn includes(&self, message: &[u8]) -> bool {
        self.filter.is_none_or(|filter| filter.matches(message))
    }
}

/// Checks that messages have members to select by.
pub(crate) fn require_json(content_type: &ContentType) -> Result<(), Problem> {
    if content_type.is_json() {
        Ok(())
    } else {
        let detail = "`where` and `fold` need a stream of application/json";
        Err(Problem::invalid("json_required", detail))
    }
}

/// Returns a small page with the messages that a filter matches. It is examined without a pause.
pub(crate) fn filtered(page: Page, filter: &Filter, message_offsets: bool) -> Page {
    let selection = Selection { filter: Some(filter), folds: false, message_offsets };
    let mut selected = SelectedMessages::new(selection);
    for message in messages(&page.chunks).filter(|message| selection.includes(message.data)) {
        selected.push(&page, message);
    }
    selected.into_page(page)
}

/// A message in stored form, without its comma.
#[derive(Debug, Clone, Copy)]
pub(crate) struct StoredMessage<'a> {
    /// The position after the message.
    pub(crate) end: u64,
    pub(crate) data: &'a [u8],
}

/// Returns the messages of a JSON page, without the changes that a folded table has dropped.
pub(crate) fn messages(chunks: &[Arc<SharedChunk>]) -> impl Iterator<Item = StoredMessage<'_>> {
    let all = chunks.iter().flat_map(|shared| {
        let chunk = &shared.chunk;
        chunk.messages().map(|(begin, end)| {
            // The casts are safe, because the chunk is in memory.
            let (begin, comma) = (begin - chunk.position, end - chunk.position - 1);
            StoredMessage { end, data: &chunk.batch.payload()[begin as usize..comma as usize] }
        })
    });
    all.filter(|message| !blank::is_left_out(message.data))
}

/// The selected messages in stored form, as they are sent.
#[derive(Debug)]
pub(crate) struct SelectedMessages {
    message_offsets: bool,
    stored: Vec<u8>,
}

impl SelectedMessages {
    pub(crate) fn new(selection: Selection<'_>) -> Self {
        Self { message_offsets: selection.message_offsets, stored: Vec::new() }
    }

    /// Adds a message of a page, with its offset if clients need it.
    pub(crate) fn push(&mut self, page: &Page, message: StoredMessage<'_>) {
        let place = self.message_offsets.then(|| json::offset_place(message.data)).flatten();
        let (before, after) = message.data.split_at(place.unwrap_or(0));
        self.stored.extend_from_slice(before);
        if place.is_some() {
            message_offsets::write(&mut self.stored, page.offset(message.end));
        }
        self.stored.extend_from_slice(after);
        self.stored.push(b',');
    }

    /// Replaces the messages of a page. Its offsets do not change.
    pub(crate) fn into_page(self, page: Page) -> Page {
        let position = page.start.position();
        let chunk = Batch::one(self.stored.into()).map(|batch| Chunk { position, batch });
        Page { chunks: chunk.map(SharedChunk::new).into_iter().collect(), ..page }
    }
}
