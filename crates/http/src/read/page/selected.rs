//! Pages of some of the messages: those that a filter matches, or that a table needs.
//!
//! Such a page examines a bounded part of the stream in memory. It ends after that part, so readers
//! see progress even if no message is selected. It never ends before a page of all messages would,
//! because some clients read only one: the rest is filtered while it is sent, and not folded.

use std::sync::Arc;
use std::time::Duration;

use futures::future::OptionFuture;
use streamkeeper::server::{PageReader, ReadAccount, ServerExt, Stamp};
use streamkeeper::{Page, ReadFrom, StreamName, Streamkeeper};
use streamkeeper_protocol::{Fold, json};
use tokio::time::Instant;

use super::pieces::PagePieces;
use crate::Problem;
use crate::fairness::budget::{Form, Pacer, SMALL_BYTES, Work};
use crate::read::cache::Kind;
use crate::read::render::{self, Messages, Renderer};

/// Maximum size of the part of a page that is in memory.
const MAX_MEMORY_BYTES: u64 = 16 << 20;

/// Number of usual pages that one page of selected messages may examine.
const EXAMINED_PAGES: u64 = 4;

/// The usual time after which the examination ends.
pub(super) const MAX_TIME: Duration = Duration::from_secs(1);

/// Maximum number of bytes per read.
const MAX_PIECE_BYTES: u64 = 1 << 20;

/// The end of a page in which no change of a transaction is left out. Its writer may be waiting for
/// it.
const TRANSACTION_BYTES: u64 = 64 << 10;

/// Minimum number of examined bytes after which a folded table is kept for other readers.
const LEAST_KEPT_BYTES: u64 = 256 << 10;

/// The selected messages of a part of a stream.
#[derive(Clone)]
struct Found {
    /// The position after the part.
    end: u64,
    messages: Messages,
}

/// The part of a page that is examined in memory.
#[derive(Clone, Copy)]
struct Plan {
    page_bytes: u64,
    /// Maximum number of bytes to examine.
    examined: u64,
    /// Maximum number of bytes to find, unless one message is larger.
    in_memory: u64,
    /// Whether all examined bytes belong to the page.
    is_whole: bool,
    /// Time after which the examination ends, unless the page `is_whole`.
    time: Duration,
}

/// Opens a page of selected messages. A folded table is folded unless the read `is_live`.
///
/// The search holds its memory from the start, and so must not wait for more. If it meets a larger
/// message, it begins again with the memory for that.
pub(super) async fn read(
    renderer: &mut Renderer,
    name: &StreamName,
    from: ReadFrom,
    page_bytes: u64,
    is_live: bool,
    time: Duration,
) -> Result<(PagePieces, Stamp), Problem> {
    let api = renderer.api.clone();
    // A page that is counted back must reach its end, or a client that pages backwards has a gap.
    let is_whole = from.counts_back();
    let mut largest = 0;
    loop {
        let mut in_memory = page_bytes.min(MAX_MEMORY_BYTES);
        let examined = if is_whole { in_memory } else { page_bytes.saturating_mul(EXAMINED_PAGES) };
        let mut reader = api.keeper.open_page(name, from, examined).await?;
        renderer.projection.folds |= reader.is_folded() && !is_live;
        if !is_whole && !renderer.projection.folds {
            // A filter has the same result if it is applied while the page is sent.
            in_memory = in_memory.min(api.budget.fair_share());
        }
        let found = reader.left().min(in_memory);
        // The response is a copy of what was found. A large message is also there as it was read.
        let wanted =
            (reader.left().max(largest) > SMALL_BYTES).then(|| (2 * found).max(3 * largest));
        let permit =
            OptionFuture::from(wanted.map(|bytes| api.budget.reserve(bytes))).await.transpose()?;
        let account = ReadAccount::prepaid(found.max(largest));
        let keeper = api.keeper.charged_to(account.clone());
        reader.continue_with(keeper.clone());
        let plan = Plan { page_bytes, examined, in_memory, is_whole, time };
        let stamp = reader.stamp();
        let searched = search(renderer, &keeper, name, reader, plan).await;
        if let Some(bytes) = account.refused() {
            // With a margin, so that growing messages cause few attempts.
            largest = bytes + bytes / 8;
            continue;
        }
        let (page, sent, mut rest) = searched?;
        rest.iter_mut().for_each(|rest| rest.continue_with(renderer.reader(Form::Page)));
        let mut data = Vec::from_iter(sent.into_chunk().map(|sent| sent.batch.payload().clone()));
        if let Some(permit) = permit {
            data = permit.attach_to(data);
        }
        return Ok((PagePieces::new(renderer, page, data, rest), stamp));
    }
}

/// Examines the beginning of a page. Returns the page, the messages that were found as they are
/// sent, and the reader of the rest.
async fn search(
    renderer: &Renderer,
    keeper: &Streamkeeper,
    name: &StreamName,
    mut reader: PageReader,
    Plan { page_bytes, examined, in_memory, is_whole, time }: Plan,
) -> Result<(Page, Messages, Option<PageReader>), Problem> {
    let api = &renderer.api;
    let mut page = reader.begin(in_memory.min(SMALL_BYTES)).await?;
    renderer.check(&page.content_type)?;
    let start = page.start.position();
    let mut found = Found { end: start, messages: Messages::default() };
    let key = renderer.key(&page, start, Kind::Table);
    if let Some(known) = key.filter(|_| !is_whole).and_then(|key| api.cache.get::<Found>(&key))
        && known.messages.data.len() as u64 <= in_memory
        && let Some(rest) = reader_at(keeper, name, &page, known.end, examined).await
    {
        (page, reader) = rest;
        found = Found::clone(&known);
    }
    let known_end = found.end;
    let mut search = Search { renderer, found, folded: 0, pacer: Pacer::default() };
    search.run(&mut reader, in_memory as usize, is_whole, time).await?;
    let sent = search.render(&page).await;
    let Found { end, messages } = &search.found;
    let end = *end;
    let memory = messages.data.capacity() + size_of_val(&messages.places[..]);
    if let Some(key) = key.filter(|_| end - known_end >= LEAST_KEPT_BYTES) {
        api.cache.insert(key, Arc::new(search.found), memory as u64);
    }
    let mut rest = None;
    if end < page.next_offset.position() {
        page = Page { next_offset: page.offset(end), up_to_date: false, closed: false, ..page };
        let room = page_bytes.saturating_sub(end - start);
        if room > 0
            && let Some((longer, reader)) = reader_at(keeper, name, &page, end, room).await
            && longer.next_offset.position() <= end + room
        {
            (page, rest) = (longer, Some(reader));
        }
    }
    Ok((page, sent, rest))
}

/// Continues a page at a position, for at most `most` bytes. `None` if the stream has changed
/// meanwhile.
async fn reader_at(
    keeper: &Streamkeeper,
    name: &StreamName,
    page: &Page,
    position: u64,
    most: u64,
) -> Option<(Page, PageReader)> {
    let from = ReadFrom::At(page.offset(position));
    let mut reader = keeper.open_page(name, from, most).await.ok()?;
    let rest = reader.begin(1).await.ok()?;
    let is_same = rest.id == page.id && rest.start.position() == position;
    is_same.then_some((Page { start: page.start, ..rest }, reader))
}

/// The search for the messages of one page.
struct Search<'a> {
    renderer: &'a Renderer,
    found: Found,
    /// Number of messages that were folded together.
    folded: usize,
    pacer: Pacer,
}

impl Search<'_> {
    /// Examines messages until `most` bytes are found, or all of them if the page `is_whole`.
    async fn run(
        &mut self,
        reader: &mut PageReader,
        most: usize,
        is_whole: bool,
        time: Duration,
    ) -> Result<(), Problem> {
        let began = Instant::now();
        let budget = &self.renderer.api.budget;
        while let Some(chunks) = reader.next(MAX_PIECE_BYTES.min(most as u64)).await? {
            for message in chunks.iter().flat_map(|shared| render::messages(&shared.chunk)) {
                self.pacer.spend(budget, Work::Parse, message.data.len()).await;
                if !self.renderer.includes(message.data) {
                    continue;
                }
                let size = message.data.len() + 1;
                let found = self.found.messages.data.len();
                if !is_whole && found > 0 && found + size > most {
                    self.found.end = message.end - size as u64;
                    self.fold().await;
                    // Folding must free half, or the same messages would be examined too often.
                    if self.found.messages.data.len() + size > most / 2 {
                        return Ok(());
                    }
                }
                self.found.messages.push(message, None);
            }
            self.found.end = chunks.last().map_or(self.found.end, |shared| shared.chunk.end());
            // A piece may have only changes that were dropped, which take no turns.
            budget.yield_now().await;
            if !is_whole && began.elapsed() >= time {
                break;
            }
        }
        self.fold().await;
        Ok(())
    }

    /// Leaves out the changes that later ones replace.
    async fn fold(&mut self) {
        let Found { end, messages } = &mut self.found;
        if !self.renderer.projection.folds || self.folded == messages.places.len() {
            return;
        }
        let awaited_from = end.saturating_sub(TRANSACTION_BYTES);
        let mut fold = Fold::default();
        let mut needed = Vec::new();
        for message in messages.iter().rev() {
            self.pacer.spend(&self.renderer.api.budget, Work::Parse, message.data.len()).await;
            let is_awaited = message.end > awaited_from && json::has_transaction(message.data);
            if fold.needs(message.data) || is_awaited {
                needed.push(message);
            }
        }
        let mut kept = Messages::default();
        needed.into_iter().rev().for_each(|message| kept.push(message, None));
        (self.folded, *messages) = (kept.places.len(), kept);
    }

    /// Returns the messages that were found, as they are sent.
    async fn render(&mut self, page: &Page) -> Messages {
        let mut sent = Messages::default();
        for message in self.found.messages.iter() {
            self.pacer.spend(&self.renderer.api.budget, Work::Parse, message.data.len()).await;
            self.renderer.push(&mut sent, page, message);
        }
        sent
    }
}

#[cfg(test)]
mod tests {
    use axum::body::Body;
    use axum::response::Response;
    use http::Request;
    use streamkeeper::{CreateRequest, Streamkeeper};
    use tower::ServiceExt;

    use super::*;
    use crate::{HttpConfig, StreamService};

    /// Searches 3 MiB for a message that is not there. Returns the response and the number of turns
    /// that another task had meanwhile. Each of them moves the clock.
    async fn search(step: Duration) -> (Response, usize) {
        let keeper = Streamkeeper::builder().memory().start().await.unwrap();
        let messages = vec![format!("{{\"text\":\"{}\"}}", "x".repeat(1012)); 3 << 10];
        let body = format!("[{}]", messages.join(","));
        keeper.create("log", CreateRequest::json().body(body)).await.unwrap();
        let streams =
            StreamService::open(keeper, HttpConfig::default().page_bytes(1 << 20)).at("/s");
        let request = Request::get("/s/log?where=text=y").header("host", "localhost");
        let request = request.body(Body::empty()).unwrap();
        let mut turns = 0;
        let others = async {
            loop {
                turns += 1;
                tokio::time::advance(step).await;
            }
        };
        let response = tokio::select! {
            biased;
            response = streams.oneshot(request) => response.unwrap(),
            () = others => unreachable!("they never end"),
        };
        (response, turns)
    }

    #[tokio::test(start_paused = true)]
    async fn other_tasks_run_during_a_search() {
        let (response, turns) = search(Duration::ZERO).await;
        assert!(response.headers().contains_key("stream-up-to-date"), "{response:?}");
        assert!(turns >= (3 << 20) / (64 << 10), "{turns} turns");
    }

    #[tokio::test(start_paused = true)]
    async fn a_long_search_reports_its_progress() {
        let (response, _) = search(MAX_TIME / 4).await;
        assert_eq!(response.status(), 200);
        assert!(!response.headers().contains_key("stream-up-to-date"), "{response:?}");
        let next = response.headers()["stream-next-offset"].to_str().unwrap();
        let position: u64 = next[17..].parse().unwrap();
        assert!(position > (1 << 20) - 1024, "{next} is before the end of a usual page");
    }
}
