//! Live reads of one stream: readers that catch up, and readers that wait for an append.

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use streamkeeper_testkit::{Connection, EventReader};

use super::Run;
use super::message::Kind;
use super::pages::compare_page;
use super::streams::{Id, Stream};
use super::view::{Content, Selection, View};

/// A live read whose request was sent.
pub(super) struct Reader {
    mode: Mode,
    selection: Selection,
    /// The number of the next message.
    from: usize,
}

enum Mode {
    LongPoll(Connection),
    Events(EventReader),
    Raw(Connection),
}

impl Run {
    async fn open(&mut self, id: Id, live: &str, (from, offset): (usize, String)) -> Reader {
        let is_raw = live == "raw";
        let selection = if is_raw { Selection::AS_STORED } else { self.selection(id) };
        let query = if is_raw { String::new() } else { selection.query() };
        let target = format!("{}?offset={offset}&live={live}{query}", self.model.streams[id].name);
        let mut connection = self.server.open(&target).await;
        let (mode, head) = match live {
            "long-poll" => return Reader { mode: Mode::LongPoll(connection), selection, from },
            "raw" => {
                let head = connection.head().await.expect("a response");
                (Mode::Raw(connection), head)
            }
            _ => {
                let events = EventReader::begin(connection).await;
                let head = events.head.clone();
                (Mode::Events(events), head)
            }
        };
        let head = head.expect(200);
        if offset.starts_with("message:") && selection.filter.is_none() {
            assert_eq!(head.header("stream-next-message"), Some(&from.to_string()[..]), "{target}");
        }
        Reader { mode, selection, from }
    }

    pub(super) async fn read_live(&mut self, id: Id) {
        let start = self.start(id);
        let (from, offset) = self.start(id);
        let mut readers = vec![self.open(id, "sse", start).await];
        let Stream { name, kind, is_closed, .. } = &self.model.streams[id];
        if *is_closed {
            let whole = self.server.get(&format!("{name}?offset={offset}&live=raw"), false).await;
            let view = View::live(&self.model, id, Selection::AS_STORED);
            view.assert(from..view.stream.end(), &raw_content(*kind, &whole.expect(200).body));
        } else {
            readers.push(self.open(id, "raw", (from, offset)).await);
        }
        self.wake(id, readers).await;
    }

    /// Opens some readers at the end of a stream.
    pub(super) async fn wait_at_tail(&mut self, id: Id) -> Vec<Reader> {
        let Stream { is_closed, retention, .. } = self.model.streams[id];
        let end = self.model.streams[id].end();
        let mut readers = Vec::new();
        // Retention may drop new messages before a reader has them.
        if !is_closed && retention.is_none() && self.chance(60) {
            // Readers share encoded events, although their selections differ.
            for live in ["long-poll", "long-poll", "sse", "sse", "raw"] {
                readers
                    .push(self.open(id, live, (end, self.model.offset(id, end).to_string())).await);
            }
        }
        readers
    }

    /// Compares all that some readers receive up to the end of their stream.
    pub(super) async fn wake(&mut self, id: Id, readers: Vec<Reader>) {
        for Reader { mode, selection, from } in readers {
            let view = View::live(&self.model, id, selection);
            match mode {
                Mode::LongPoll(connection) => long_poll(&view, from, connection).await,
                Mode::Events(events) => follow_events(&view, from, events).await,
                Mode::Raw(connection) => follow_raw(&view, from, connection).await,
            }
        }
    }
}

async fn long_poll(view: &View<'_>, from: usize, mut connection: Connection) {
    let selected = view.selected(from..view.stream.end());
    if selected.iter().any(|(_, message)| !message.may_be_dropped) {
        // It may answer in the middle of a live append, so the flags need not be the final ones.
        let page = connection.response("GET").await.expect(200);
        let next = view.number(&page.next_offset());
        assert!(next > from, "{page:?}");
        view.assert(from..next, &Content::of(view.stream.kind, &page.body));
    } else if view.stream.is_closed && selected.is_empty() {
        compare_page(view, from, &connection.response("GET").await);
    }
}

async fn follow_events(view: &View<'_>, mut from: usize, mut events: EventReader) {
    let Stream { kind, is_closed, .. } = *view.stream;
    let is_base64 = events.head.header("stream-sse-data-encoding") == Some("base64");
    assert_eq!(is_base64, matches!(kind, Kind::Lines | Kind::Binary));
    loop {
        let (data, control) = events.step().await.expect("the connection stays open");
        let mut data = data.unwrap_or_default().into_bytes();
        if is_base64 {
            data.retain(|byte| *byte != b'\n');
            data = BASE64_STANDARD.decode(data).unwrap();
        }
        let next = view.number(&control.next_offset);
        view.assert(from..next, &Content::of(kind, &data));
        from = next;
        let is_at_end = next == view.stream.end();
        assert!(!control.closed || (is_closed && is_at_end), "{control:?}");
        assert!(control.up_to_date || !is_at_end, "{control:?}");
        if is_at_end && control.closed == is_closed {
            break;
        }
    }
    if is_closed {
        assert!(events.next().await.is_none() && events.ended_cleanly);
    }
}

/// Parses the body of a raw read, without an incomplete line of JSON at its end.
fn raw_content(kind: Kind, body: &[u8]) -> Content {
    if kind != Kind::Json {
        return Content::Bytes(body.to_vec());
    }
    let lines = body.split_inclusive(|byte| *byte == b'\n').filter(|line| line.ends_with(b"\n"));
    Content::Json(lines.map(|line| serde_json::from_slice(line).unwrap()).collect())
}

async fn follow_raw(view: &View<'_>, from: usize, mut connection: Connection) {
    let Stream { kind, is_closed, .. } = *view.stream;
    let numbers = from..view.stream.end();
    let mut received = Vec::new();
    // Unless changes are skipped, there are as many bytes as in the stream.
    let least = if view.is_plain() { view.bytes(numbers.clone()) } else { 0 };
    while is_closed
        || (received.len() as u64) < least
        || view.first_missing(numbers.clone(), &raw_content(kind, &received)).is_some()
    {
        let Some(chunk) = connection.chunk().await.expect("the connection stays open") else {
            assert!(is_closed, "the body of an open stream has ended");
            return view.assert(numbers, &raw_content(kind, &received));
        };
        received.extend(chunk);
    }
}
