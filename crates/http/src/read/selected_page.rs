//! Pages of selected messages. A page examines a bounded part of the stream, and its end is the end
//! of that part, so readers see progress even if no message is selected.

use std::sync::Arc;
use std::time::Duration;

use streamkeeper::{Page, PageReader, ReadFrom, SharedChunk, StreamName};
use streamkeeper_protocol::{Fold, json};
use streamkeeper_storage::Revision;
use tokio::time::Instant;

use crate::fairness::budget::{Budget, MemoryPermit, SMALL_BYTES};
use crate::read::copied_messages::CopiedMessages;
use crate::read::selection::{self, SelectedMessages, Selection};
use crate::read::table_cache::{FoldedTable, TableKey};
use crate::{Api, Problem};

/// Maximum size of a page, because it is in memory as a whole.
const MAX_PAGE_BYTES: u64 = 16 << 20;

/// Number of usual pages that one page of selected messages may examine.
const EXAMINED_PAGES: u64 = 4;

/// Time after which a page ends.
const MAX_TIME: Duration = Duration::from_secs(1);

/// Maximum number of bytes per read.
const MAX_PIECE_BYTES: u64 = 1 << 20;

/// Number of bytes that are examined without a pause, which takes some 100 µs.
const TURN_BYTES: usize = 32 << 10;

/// The end of a page in which no change of a transaction is left out. Its writer may be waiting for
/// it.
const TRANSACTION_BYTES: u64 = 64 << 10;

/// Minimum number of examined bytes after which a folded table is kept for other readers.
const LEAST_KEPT_BYTES: u64 = 256 << 10;

/// Reads the selected messages of a page, with the reservation for their memory if they are large.
pub(crate) async fn read(
    api: &Api,
    name: &StreamName,
    from: ReadFrom,
    page_bytes: u64,
    selection: Selection<'_>,
) -> Result<(Page, Option<MemoryPermit>), Problem> {
    let (limits, revision) = (Limits::new(page_bytes), api.keeper.revision());
    // A page that is counted back must reach its end, or a client that pages backwards has a gap.
    let is_whole = from.counts_back();
    let examined = if is_whole { limits.page } else { limits.examined };
    let mut reader = api.keeper.open_page(name, from, examined).await?;
    let left = reader.left();
    let mut permit = if left > SMALL_BYTES {
        // Twice the page, because the response is a copy.
        Some(api.budget.reserve(2 * left.min(limits.page)).await?)
    } else {
        None
    };
    let page = reader.begin(limits.piece.min(SMALL_BYTES)).await?;
    selection::require_json(&page.content_type)?;
    let mut examination = Examination::new(api, selection, limits, page, revision);
    if selection.is_table() && matches!(from, ReadFrom::Start | ReadFrom::At(_)) {
        reader = examination.skip_known(name, reader).await;
    }
    examination.run(&mut reader, is_whole).await?;
    let page = examination.into_page().await;
    let size = page.size() as u64;
    if let Some(permit) = &mut permit {
        permit.shrink(size);
    }
    Ok((page, permit.filter(|_| size > SMALL_BYTES)))
}

/// The limits of one page in bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Limits {
    page: u64,
    /// Size of the messages at which a page ends, unless folding makes room.
    most_found: u64,
    /// Size of a read. Together with `most_found` it fits into a page.
    piece: u64,
    examined: u64,
}

impl Limits {
    fn new(page_bytes: u64) -> Self {
        let page = page_bytes.min(MAX_PAGE_BYTES);
        let examined = page_bytes.saturating_mul(EXAMINED_PAGES);
        Self { page, most_found: page / 2, piece: MAX_PIECE_BYTES.min(page / 2), examined }
    }
}

/// The search for the messages of one page.
struct Examination<'a> {
    api: &'a Api,
    selection: Selection<'a>,
    limits: Limits,
    turns: Turns<'a>,
    /// The whole range that may be examined. It has no messages.
    page: Page,
    /// The key of the page in the cache of tables.
    key: TableKey,
    /// The position up to which it was examined.
    end: u64,
    /// Number of bytes that no earlier reader has examined.
    examined: u64,
    found: CopiedMessages,
    /// Number of messages that were folded together.
    folded: usize,
}

impl<'a> Examination<'a> {
    fn new(
        api: &'a Api,
        selection: Selection<'a>,
        limits: Limits,
        page: Page,
        revision: Revision,
    ) -> Self {
        let turns = Turns { budget: &api.budget, bytes: 0 };
        let (end, found) = (page.start.position(), CopiedMessages::default());
        let key = (revision, page.id, end);
        Self { api, selection, limits, turns, page, key, end, examined: 0, found, folded: 0 }
    }

    /// Continues where an earlier reader of the table has ended. Returns the reader for the rest.
    async fn skip_known(&mut self, name: &StreamName, reader: PageReader) -> PageReader {
        let known = self.api.offset_cache.tables.get(self.key);
        let Some(known) = known.filter(|known| known.messages.bytes() <= self.limits.most_found)
        else {
            return reader;
        };
        let from = ReadFrom::At(self.page.offset(known.end));
        let Ok(mut rest) = self.api.keeper.open_page(name, from, self.limits.examined).await else {
            return reader;
        };
        match rest.begin(self.limits.piece).await {
            Ok(page) if page.id == self.page.id && page.start.position() == known.end => {
                self.page = Page { start: self.page.start, ..page };
                (self.end, self.found) = (known.end, known.messages.clone());
                rest
            }
            // The stream has changed meanwhile.
            _ => reader,
        }
    }

    /// Examines the messages until a limit is reached, or all of them if the page `is_whole`.
    async fn run(&mut self, reader: &mut PageReader, is_whole: bool) -> Result<(), Problem> {
        let began = Instant::now();
        while let Some(chunks) = reader.next(self.limits.piece).await? {
            self.examine(&chunks).await;
            // A piece may have only changes that were dropped, which take no turns.
            self.turns.take(TURN_BYTES).await;
            if is_whole {
                continue;
            }
            if self.found.bytes() >= self.limits.most_found {
                self.fold().await;
                // Folding must free half, or the same messages would be examined too often.
                if self.found.bytes() > self.limits.most_found / 2 {
                    break;
                }
            }
            if began.elapsed() >= MAX_TIME {
                break;
            }
        }
        self.fold().await;
        Ok(())
    }

    /// Adds the selected messages of a piece.
    async fn examine(&mut self, chunks: &[Arc<SharedChunk>]) {
        for message in selection::messages(chunks) {
            self.turns.take(message.data.len()).await;
            if self.selection.includes(message.data) {
                self.found.push(message);
            }
        }
        let end = chunks.last().map_or(self.end, |shared| shared.chunk.end());
        self.examined += end - self.end;
        self.end = end;
    }

    /// Leaves out the changes that later ones replace.
    async fn fold(&mut self) {
        if !self.selection.folds || self.folded == self.found.count() {
            return;
        }
        let awaited_from = self.end.saturating_sub(TRANSACTION_BYTES);
        let (mut fold, mut needed) = (Fold::default(), Vec::with_capacity(self.found.count()));
        for message in self.found.iter().rev() {
            self.turns.take(message.data.len()).await;
            let is_awaited = message.end > awaited_from && json::has_transaction(message.data);
            needed.push(fold.needs(message.data) || is_awaited);
        }
        let mut found = CopiedMessages::default();
        let messages = self.found.iter().zip(needed.into_iter().rev());
        messages.filter(|(_, needed)| *needed).for_each(|(message, _)| found.push(message));
        self.found = found;
        self.folded = self.found.count();
    }

    /// Returns the page with the messages that were found.
    async fn into_page(mut self) -> Page {
        let is_whole = self.end == self.page.next_offset.position();
        let page = Page {
            next_offset: self.page.offset(self.end),
            up_to_date: self.page.up_to_date && is_whole,
            closed: self.page.closed && is_whole,
            ..self.page
        };
        let mut selected = SelectedMessages::new(self.selection);
        for message in self.found.iter() {
            self.turns.take(message.data.len()).await;
            selected.push(&page, message);
        }
        if self.selection.is_table() && self.examined >= LEAST_KEPT_BYTES {
            let table = FoldedTable { end: self.end, messages: self.found };
            self.api.offset_cache.tables.insert(self.key, table);
        }
        selected.into_page(page)
    }
}

/// Lets other tasks run between slices of a long computation.
struct Turns<'a> {
    budget: &'a Budget,
    /// Number of bytes since the last pause.
    bytes: usize,
}

impl Turns<'_> {
    /// Pauses at the end of a turn, before the next `bytes` are examined.
    async fn take(&mut self, bytes: usize) {
        self.bytes += bytes;
        if self.bytes >= TURN_BYTES {
            self.bytes = 0;
            self.budget.yield_now().await;
        }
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
        let keeper = Streamkeeper::builder().start().await.unwrap();
        let messages = vec![format!("{{\"text\":\"{}\"}}", "x".repeat(1012)); 3 << 10];
        let body = format!("[{}]", messages.join(","));
        keeper.create("log", CreateRequest::json().body(body)).await.unwrap();
        let streams = StreamService::new(keeper, HttpConfig::default()).at("/s");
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
        assert!(turns >= (3 << 20) / (2 * TURN_BYTES), "{turns} turns");
    }

    #[tokio::test(start_paused = true)]
    async fn a_long_search_reports_its_progress() {
        let (response, _) = search(MAX_TIME / 4).await;
        assert_eq!(response.status(), 200);
        assert!(!response.headers().contains_key("stream-up-to-date"), "{response:?}");
        let next = response.headers()["stream-next-offset"].to_str().unwrap();
        assert!(!next.ends_with("_0000000000000000"), "{next}");
    }

    #[test]
    fn pages_are_bounded() {
        let limits = Limits::new(HttpConfig::default().page_bytes);
        let mib = [limits.page, limits.most_found, limits.piece, limits.examined].map(|n| n >> 20);
        assert_eq!(mib, [16, 8, 1, 256]);
        let small = Limits { page: 1000, most_found: 500, piece: 500, examined: 4000 };
        assert_eq!(Limits::new(1000), small);
        assert_eq!(Limits::new(u64::MAX).examined, u64::MAX);
    }
}
