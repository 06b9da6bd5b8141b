//! GET with `live=sse`: a stream of server-sent events (section 5.8).

pub(super) mod charset;

use std::sync::Arc;
use std::time::Duration;

use axum::response::Response;
use bytes::Bytes;
use http::HeaderValue;
use streamkeeper::server::{Follower, ServerExt};
use streamkeeper::{Offset, Page, StreamName};
use streamkeeper_protocol::Cursor;
use streamkeeper_protocol::sse::{
    Control, SseEncoding, control_event, control_event_after, incomplete_utf8_suffix,
};
use streamkeeper_storage::Chunk;
use tokio::time::Instant;

use self::charset::{DataEncoding, accepts_base64};
use super::connection::{Connection, End, LivePage, RECONNECTED, Source, last_event_id};
use crate::fairness::budget::{Form, SMALL_BYTES};
use crate::request::query::Query;
use crate::request::target::Target;
use crate::{Api, Problem, header, response};

/// Maximum size of data events that are sent in one piece with the following control event, at the
/// price of a copy.
const MAX_JOINED_BYTES: usize = 1024;

/// Interval at which the cursor is checked for a change.
const CURSOR_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Maximum number of text bytes to hold back. Beyond it, the text is treated as invalid UTF-8.
const MAX_HELD_BYTES: usize = 64 * 1024;

pub(in crate::read) async fn handle(
    api: &Arc<Api>,
    target: Box<Target>,
    name: &StreamName,
    query: Query,
) -> Result<Response, Problem> {
    let from = query.from();
    let is_resumed = last_event_id(target.headers()).is_some();
    let wants_base64 = accepts_base64(target.headers());
    let mut connection = Connection::open(api, &target, Some(name), query.projection)?;
    drop(target);
    // History is sent in small pages, each of which is encoded in one turn.
    let most = api.options.live_page_bytes().min(SMALL_BYTES);
    let mut follower = connection.renderer.reader(Form::Events).pages(name, from, most).await?;
    connection.renderer.check(follower.content_type())?;
    let first = connection.read(&mut follower).await?;
    let began = first.page.start;
    let usual = DataEncoding::of(&first.page.content_type);
    let encoding = if wants_base64 { usual.exact() } else { usual };
    let is_usual = encoding == usual;
    let is_empty = first.page.next_offset == began;
    if is_resumed && first.page.closed && is_empty {
        // Only 204 stops an `EventSource` from reconnecting.
        let mut response = response::no_content();
        response::position(response.headers_mut(), &first.page);
        return Ok(response);
    }
    if is_resumed {
        connection.send(RECONNECTED);
    }
    let cursor =
        (Cursor::next(api.keeper.now(), query.cursor, api.keeper.random()), Instant::now());
    let text = Utf8Buffer::new(began);
    let mut events = Events { follower, encoding, is_usual, cursor, began, text };
    let waits_for_memory = is_empty && !first.page.up_to_date;
    let begun = if waits_for_memory { Ok(()) } else { events.send(first, &mut connection) };
    let mut response = connection.events(events, begun);
    let headers = response.headers_mut();
    response::start(headers, from, began);
    if encoding == DataEncoding::Protocol(SseEncoding::Base64) {
        headers.insert(header::STREAM_SSE_DATA_ENCODING, HeaderValue::from_static("base64"));
    }
    header::add_vary(headers, "Accept");
    Ok(response)
}

/// The events of one stream.
struct Events {
    follower: Follower,
    encoding: DataEncoding,
    /// Whether `encoding` is that of the content type, and not the reader's choice.
    is_usual: bool,
    /// The cursor, and the time of its last check.
    cursor: (Cursor, Instant),
    /// The offset at which the connection began.
    began: Offset,
    text: Utf8Buffer,
}

impl Source for Events {
    async fn advance(&mut self, to: &mut Connection) -> Result<(), End> {
        let page = to.read(&mut self.follower).await?;
        self.send(page, to)
    }

    /// Sends the text that is held back, if the connection could send nothing else. Invalid bytes
    /// are replaced, because text that is never completed must not block its readers forever. In
    /// all other cases the next connection reads the text as a whole.
    fn flush(&mut self, to: &mut Connection) {
        if self.text.position() == self.began
            && let Some(text) = self.text.flush()
        {
            let control = self.control(to, self.text.position(), false, false);
            to.send(control_event_after(&self.encoding.event(&text), &control));
        }
    }
}

impl Events {
    /// Sends the events of one page: its data, then the reader's position.
    fn send(
        &mut self,
        LivePage { page, memory }: LivePage,
        to: &mut Connection,
    ) -> Result<(), End> {
        let encoding = self.encoding;
        let text = &mut self.text;
        // The event begins with the text that was held back, if there is any.
        let start = text.position().position();
        let is_clean =
            encoding != DataEncoding::Protocol(SseEncoding::Text) || text.is_clean_for(&page);
        let cut = if is_clean {
            text.advance(page.next_offset);
            None
        } else {
            Some(text.add(&page).unwrap_or_default())
        };
        let next_offset = text.position();
        let is_up_to_date = page.up_to_date && next_offset == page.next_offset;
        let control = self.control(to, next_offset, is_up_to_date, page.closed);
        // All readers at the tail get the same chunk, and share its usual encoding.
        let is_usual = self.is_usual;
        let shared = page.chunks.first().filter(|_| is_usual && is_clean && page.chunks.len() == 1);
        let variant = if is_usual { start } else { u64::MAX };
        let encode = |chunk: &Chunk| encoding.event(&[chunk.batch.payload().clone()]);
        if let Some(shared) = shared.filter(|_| page.size() <= MAX_JOINED_BYTES) {
            let joined = |chunk: &Chunk| control_event_after(&encode(chunk), &control);
            if shared.is_first_reader() {
                to.send(joined(&shared.chunk));
            } else {
                to.send(shared.encoded(Some(control), joined));
            }
        } else {
            let data =
                memory.encoded(variant, || match (shared, cut.unwrap_or_else(|| page.stored())) {
                    (Some(shared), _) => shared.encoded(None, encode),
                    (None, pieces) if pieces.is_empty() => Bytes::new(),
                    (None, pieces) => encoding.event(&pieces),
                });
            if data.len() <= MAX_JOINED_BYTES {
                to.send(control_event_after(&data, &control));
            } else {
                to.send(data);
                to.send(control_event(&control));
            }
        }
        if page.closed { Err(End::Complete) } else { Ok(()) }
    }

    fn control(
        &mut self,
        to: &Connection,
        next_offset: Offset,
        up_to_date: bool,
        closed: bool,
    ) -> Control {
        let now = Instant::now();
        let (cursor, checked) = self.cursor;
        // Within a connection, the cursor only follows the clock, in steps of many seconds.
        if now.duration_since(checked) >= CURSOR_CHECK_INTERVAL {
            self.cursor = (cursor.max(Cursor::next(to.renderer.api.keeper.now(), None, 0)), now);
        }
        Control { next_offset, cursor: (!closed).then_some(self.cursor.0), up_to_date, closed }
    }
}

/// Messages that end within a character and wait for the following ones.
///
/// An append may end within a UTF-8 character, and the next one may contain the rest. Clients
/// decode each event separately, so such a message is held back until the character is complete.
/// The offset that the reader receives stays before it, so a reconnect loses nothing.
#[derive(Debug)]
struct Utf8Buffer {
    buffered: Vec<Bytes>,
    /// The start of the held messages, up to which the reader has all data.
    position: Offset,
    /// The end of the held messages.
    end: Offset,
}

impl Utf8Buffer {
    fn new(position: Offset) -> Self {
        Self { buffered: Vec::new(), position, end: position }
    }

    /// The position up to which the reader has everything.
    fn position(&self) -> Offset {
        self.position
    }

    /// Whether the page can be sent unchanged.
    fn is_clean_for(&self, page: &Page) -> bool {
        let ends_in_ascii = || {
            let last = page.chunks.last().and_then(|shared| shared.chunk.batch.payload().last());
            last.is_none_or(u8::is_ascii)
        };
        self.buffered.is_empty()
            && (ends_in_ascii() || incomplete_utf8_suffix(&tail(&page.stored())) == 0)
    }

    /// Records that a page was sent unchanged.
    fn advance(&mut self, next_offset: Offset) {
        (self.position, self.end) = (next_offset, next_offset);
    }

    /// Adds a page and returns the data that can be sent now. At the end of a stream that is
    /// everything.
    fn add(&mut self, page: &Page) -> Option<Vec<Bytes>> {
        self.buffered.extend(page.stored());
        self.end = page.next_offset;
        if page.closed {
            return self.flush();
        }
        let mut kept = Vec::new();
        while !self.buffered.is_empty() && incomplete_utf8_suffix(&tail(&self.buffered)) > 0 {
            kept.extend(self.buffered.pop());
        }
        kept.reverse();
        let kept_bytes: usize = kept.iter().map(Bytes::len).sum();
        if kept_bytes > MAX_HELD_BYTES {
            self.buffered.extend(kept);
            return self.flush();
        }
        let ready = std::mem::replace(&mut self.buffered, kept);
        self.position = page.offset(self.end.position() - kept_bytes as u64);
        (!ready.is_empty()).then_some(ready)
    }

    /// Returns all held data, although its last character is incomplete.
    fn flush(&mut self) -> Option<Vec<Bytes>> {
        self.position = self.end;
        let buffered = std::mem::take(&mut self.buffered);
        (!buffered.is_empty()).then_some(buffered)
    }
}

/// The last bytes of the pieces, enough for one character.
fn tail(pieces: &[Bytes]) -> Vec<u8> {
    let mut tail: Vec<u8> =
        pieces.iter().rev().flat_map(|piece| piece.iter().rev().copied()).take(4).collect();
    tail.reverse();
    tail
}

#[cfg(test)]
mod tests {
    use streamkeeper::{ContentType, SharedChunk, StreamId};
    use streamkeeper_protocol::Batch;

    use super::*;

    fn page(position: u64, messages: &[&[u8]], closed: bool) -> Page {
        let mut end = position;
        let chunks = messages.iter().map(|message| {
            let batch = Batch::one(Bytes::copy_from_slice(message)).unwrap();
            let chunk = Chunk { position: end, batch };
            end = chunk.end();
            SharedChunk::new(chunk)
        });
        let chunks: Vec<_> = chunks.collect();
        Page {
            id: StreamId::new(uuid::Uuid::nil()),
            epochs: streamkeeper::protocol::stream::Epochs::of(StreamId::new(uuid::Uuid::nil())),
            content_type: ContentType::parse("text/plain").unwrap(),
            start: Offset::new(position),
            next_offset: Offset::new(end),
            chunks,
            up_to_date: true,
            closed,
        }
    }

    #[test]
    fn a_character_that_is_split_over_messages_arrives_whole() {
        let mut buffer = Utf8Buffer::new(Offset::ZERO);
        let first = page(0, &[b"ok", b"caf\xc3"], false);
        assert!(!buffer.is_clean_for(&first));
        assert_eq!(buffer.add(&first), Some(vec![Bytes::from_static(b"ok")]));
        assert_eq!(buffer.position(), Offset::new(2));
        let second = page(6, &[b"\xa9!"], false);
        assert!(!buffer.is_clean_for(&second));
        assert_eq!(buffer.add(&second).unwrap().concat(), "caf\u{e9}!".as_bytes());
        assert_eq!(buffer.position(), Offset::new(8));
        assert!(buffer.is_clean_for(&page(8, &[b"clean"], false)));
    }

    #[test]
    fn a_character_may_be_split_over_many_messages() {
        let mut buffer = Utf8Buffer::new(Offset::ZERO);
        let first = page(0, &[b"\xf0", b"\x9f", b"\x98"], false);
        assert!(!buffer.is_clean_for(&first));
        assert_eq!(buffer.add(&first), None);
        assert_eq!(
            buffer.add(&page(3, &[b"\x80"], false)).unwrap().concat(),
            "\u{1f600}".as_bytes()
        );
    }

    #[test]
    fn incomplete_text_is_flushed_at_the_end() {
        let mut buffer = Utf8Buffer::new(Offset::ZERO);
        assert_eq!(buffer.add(&page(0, &[b"\xe9"], false)), None);
        assert_eq!(buffer.position(), Offset::ZERO);
        assert_eq!(buffer.add(&page(1, &[], true)).unwrap().concat(), b"\xe9");
        assert_eq!(buffer.position(), Offset::new(1));
    }

    #[test]
    fn text_in_another_encoding_is_not_held_for_ever() {
        let mut buffer = Utf8Buffer::new(Offset::ZERO);
        let line = [b'x'; 1023].iter().chain(b"\xe9").copied().collect::<Vec<_>>();
        let sent = (0..100).filter_map(|i| buffer.add(&page(i * 1024, &[&line], false))).count();
        assert!(sent > 0);
    }
}
