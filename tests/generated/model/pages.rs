//! Reads that return one page: forwards, backwards, by number, compressed, by long-poll, and HEAD.

use std::assert_matches;

use rand::RngExt;
use streamkeeper_testkit::{DEADLINE, Response};
use tokio::time::{Duration, Instant, sleep};

use super::Run;
use super::steps::NAMES;
use super::streams::{ANY_EPOCH, Id, Model, Stream};
use super::view::{Content, Selection, View};

/// Number of small pages after which a reader takes large ones.
const SMALL_PAGES: usize = 3;

/// Time after which the server may stop folding a page. It also stops at half of the page size.
const FOLD_TIME: Duration = Duration::from_secs(1);

/// Compares a page that begins at a message. Returns the number of the message after it.
#[track_caller]
pub(super) fn compare_page(view: &View<'_>, from: usize, page: &Response) -> usize {
    assert_matches!(page.status, 200 | 204, "{page:?}");
    let next = view.number(&page.next_offset());
    let stream = view.stream;
    view.assert(from..next, &Content::of(stream.kind, &page.body));
    assert_eq!(page.up_to_date(), next == stream.end(), "{page:?}");
    assert_eq!(page.closed(), next == stream.end() && stream.is_closed, "{page:?}");
    next
}

#[track_caller]
fn start_of(view: &View<'_>, page: &Response) -> usize {
    view.number(page.header("stream-start-offset").unwrap_or_else(|| panic!("no start: {page:?}")))
}

fn number(response: &Response, name: &str) -> Option<u64> {
    response.header(name).map(|number| number.parse().unwrap())
}

/// Whether a response to HEAD shows that retention and the release of sources are done.
fn is_settled(model: &Model, name: &str, head: &Response) -> bool {
    let Some(id) = model.named(name) else { return head.status == 404 };
    let Stream { is_deleted, first, .. } = model.streams[id];
    let earliest = head.header("stream-earliest-offset");
    let has_first =
        earliest.map_or(first == 0, |earliest| model.offset(id, first) == earliest.into());
    let has_forks = number(head, "stream-fork-count").unwrap_or(0) == model.forks(id) as u64;
    if is_deleted { head.status == 410 } else { head.status == 200 && has_first && has_forks }
}

impl Run {
    /// Waits for the work of the background, and compares the metadata of all names.
    pub(super) async fn settle(&mut self) {
        self.model.settle();
        for name in NAMES {
            let deadline = Instant::now() + DEADLINE;
            let id = self.model.named(name);
            let mut head = self.server.head(name).await;
            while !is_settled(&self.model, name, &head) {
                let stream = id.map(|id| &self.model.streams[id]);
                assert!(Instant::now() < deadline, "HEAD {name}: {head:?}\n{stream:?}");
                sleep(Duration::from_millis(5)).await;
                head = self.server.head(name).await;
            }
            let Some(id) = id.filter(|_| head.status == 200) else { continue };
            let stream = &mut self.model.streams[id];
            let last = stream.messages[stream.own..].last();
            if stream.epoch == ANY_EPOCH
                && last.is_some_and(|last| stream.former_epoch(*last).is_none())
            {
                stream.epoch = head.next_offset()[..16].to_owned();
            }
            let stream = &self.model.streams[id];
            let first = stream.first;
            let end = stream.end();
            assert_eq!(head.next_offset(), self.model.offset(id, end), "{name}");
            assert_eq!(head.closed(), stream.is_closed, "{name}");
            assert_eq!(head.header("content-type"), Some(stream.kind.content_type()), "{name}");
            assert_eq!(head.header("stream-fold"), stream.is_folded.then_some("key"), "{name}");
            assert_eq!(number(&head, "stream-bytes"), Some(self.model.bytes(id, first..end)));
            for (header, count) in [
                ("stream-message-count", end - first),
                ("stream-next-message", end),
                ("stream-earliest-message", first),
            ] {
                // A fork need not count the messages that it inherits.
                let is_optional = stream.own > 0 || count == 0;
                let found = number(&head, header).or(is_optional.then_some(count as u64));
                assert_eq!(found, Some(count as u64), "{header} of {name}");
            }
        }
    }

    pub(super) async fn read_pages(&mut self, id: Id) {
        let first = self.model.streams[id].first;
        // The same request again and again, as the caches of the server like it.
        self.read_forwards(id, (first, "-1".into()), Selection::default(), "", false).await;
        for (live, gzip) in [("", false), ("", true), ("&live=long-poll&timeout=0", false)] {
            let start = self.start(id);
            let selection = self.selection(id);
            self.read_forwards(id, start, selection, live, gzip).await;
        }
        self.read_backwards(id).await;
        self.read_by_number(id).await;
    }

    /// Draws the first message of a read, and the `offset` for it.
    pub(super) fn start(&mut self, id: Id) -> (usize, String) {
        let first = self.model.streams[id].first;
        let end = self.model.streams[id].end();
        let from = if self.chance(40) { first } else { self.random.random_range(first..=end) };
        if from < end && self.chance(10) {
            let inside = self.model.bytes(id, 0..from) + 1;
            return (
                from,
                streamkeeper_testkit::token::moved(&self.model.offset(id, from + 1), inside),
            );
        }
        // A read that counts back begins later if the messages exceed a page.
        if self.model.bytes(id, from..end) > self.server.page_bytes() {
            return (from, self.model.offset(id, from).to_string());
        }
        (from, self.position(id, from))
    }

    async fn read_forwards(
        &mut self,
        id: Id,
        (mut from, mut offset): (usize, String),
        selection: Selection,
        live: &str,
        gzip: bool,
    ) {
        let counts_back = offset[1..].contains('-');
        let size = self.pick([1, 200, 3000, 100_000, u64::MAX, u64::MAX]);
        let view = if live.is_empty() { View::new } else { View::live }(&self.model, id, selection);
        let name = &view.stream.name;
        let query = selection.query();
        for count in 0.. {
            let is_small = size < u64::MAX && count < SMALL_PAGES && !(counts_back && count == 0);
            let limit = if is_small { format!("&page-size={size}") } else { String::new() };
            let target = format!("{name}?offset={offset}{query}{live}{limit}");
            let begin = Instant::now();
            let page = self.server.get(&target, gzip).await;
            let is_quick = begin.elapsed() < FOLD_TIME;
            let next = compare_page(&view, from, &page);
            let most = self.server.page_bytes().min(if is_small { size } else { u64::MAX });
            let fits = view.bytes(from..next) <= most || next == from + 1;
            assert!(fits || !view.is_plain(), "the page is too large: {page:?}");
            if is_quick && view.bytes(from..next) < most / 2 {
                view.assert_folded(from..next, &page.body);
            }
            // A selection never shortens a page.
            let is_full = || view.bytes(from..next + 1) > most;
            assert!(
                page.up_to_date()
                    || counts_back
                    || view.is_plain()
                    || !live.is_empty()
                    || is_full(),
                "{page:?}"
            );
            if page.up_to_date() {
                break;
            }
            assert!(next > from, "no progress: {page:?}");
            (from, offset) = (next, view.offset(next).to_string());
        }
    }

    async fn read_backwards(&mut self, id: Id) {
        let selection = self.selection(id);
        let count = self.pick([1, 3, 7, 50, 1050]);
        let size = self.pick([500, 64 << 20, 64 << 20]);
        let gzip = self.chance(30);
        let view = View::new(&self.model, id, selection);
        let Stream { name, first, .. } = view.stream;
        let mut end = view.stream.end();
        let mut offset = "now".to_owned();
        for _ in 0..=SMALL_PAGES {
            let query = format!("offset={offset}-{count}&page-size={size}{}", selection.query());
            let page = self.server.get(&format!("{name}?{query}"), gzip).await;
            let start = start_of(&view, &page);
            assert_eq!(compare_page(&view, start, &page), end, "{page:?}");
            let most = self.server.page_bytes().min(size);
            let fits = |start: &usize| view.bytes(*start..end) <= most || start + 1 == end;
            let wanted = (end.saturating_sub(count).max(*first)..=end).find(fits);
            assert_eq!(Some(start), wanted, "{page:?}");
            if start == end {
                break;
            }
            (end, offset) = (start, view.offset(start).to_string());
        }
    }

    async fn read_by_number(&mut self, id: Id) {
        let selection = self.selection(id);
        let size = self.pick([1, 1000, 64 << 20]);
        let view = View::new(&self.model, id, selection);
        let Stream { name, first, .. } = view.stream;
        let end = view.stream.end();
        let from = self.random.random_range(*first..=end + 1);
        let query = format!("offset=message:{from}&page-size={size}{}", selection.query());
        let page = self.server.get(&format!("{name}?{query}"), false).await;
        let next = compare_page(&view, from.min(end), &page) as u64;
        let expected = selection.filter.is_none().then_some(next);
        assert_eq!(number(&page, "stream-next-message"), expected, "{page:?}");

        if let Some(trimmed) = first.checked_sub(1) {
            let by_offset = view.offset(trimmed).to_string();
            let by_number = format!("message:{trimmed}");
            let offset = if self.random.random() { by_offset } else { by_number };
            let live = ["", "&live=long-poll", "&live=sse", "&live=raw"];
            let live = live[self.random.random_range(0..live.len())];
            let gone = self.server.get(&format!("{name}?offset={offset}{live}"), false).await;
            let gone = gone.expect_problem(410, "offset_trimmed");
            assert_eq!(gone.header("stream-earliest-offset"), Some(&view.offset(*first)[..]));
        }
    }
}
