//! The events of a reader of many streams. Each contains updates of one or more streams.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use streamkeeper::{Offset, Page};
use streamkeeper_protocol::sse::SseEncoding;
use streamkeeper_protocol::{Charset, json};

use super::event_id::Positions;
use crate::read::live::sse::charset::{DataEncoding, latin1_text};

/// The text before the updates of an event.
const BEGINNING: &[u8] = b"data:{\"updates\":[";

/// The text with which the ending of an event begins.
const UP_TO_DATE: &str = ",\"upToDate\":";

/// The charset from which [`latin1_text`] converts.
const LATIN1: &str = "windows-1252";

/// A change of a stream that is not a message.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Status {
    /// The stream is closed, and all its messages were sent.
    Closed,
    /// The stream was deleted or has expired.
    Deleted,
    /// The stream does not exist.
    Missing,
    /// The caller may not read the stream.
    Forbidden,
    /// Retention has dropped messages that were not sent.
    Trimmed,
    /// A loss of data has undone messages that were sent, or the close.
    Replaced,
    /// The stream cannot be read at the moment.
    Unavailable,
    /// The stream is one too many to be followed.
    #[serde(rename = "too_many_streams")]
    TooManyStreams,
}

/// An event.
#[derive(Debug, Default)]
pub(super) struct Event {
    /// JSON objects, each on its own `data` line.
    pub(super) updates: Vec<u8>,
    /// Messages that readers share instead of copying them, each with its index in `updates`.
    large: Vec<(usize, Bytes)>,
    pub(super) deleted: Option<Deleted>,
    pub(super) is_up_to_date: bool,
    /// The positions after the event.
    pub(super) positions: Positions,
}

/// Streams that have ended since the event after which a connection continues.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Deleted {
    pub(super) count: usize,
    /// Number of streams in the id of that event.
    pub(super) of: usize,
    /// The streams that the reader has, and that continue.
    pub(super) except: Vec<String>,
}

impl Event {
    pub(super) fn is_empty(&self) -> bool {
        self.updates.is_empty() && self.deleted.is_none()
    }

    /// Adds an update. `offset` is the position of the next message.
    pub(super) fn add(
        &mut self,
        stream: &str,
        offset: Option<Offset>,
        messages: Option<&[u8]>,
        status: Option<Status>,
    ) {
        let offset = member("offset", offset);
        let status = member("status", status);
        let messages = messages.unwrap_or_default();
        self.push(&[b"{\"stream\":", &text(stream), &offset, messages, &status, b"}"]);
    }

    /// Adds an update with a large message. Only [`send`](Self::send) includes the message.
    pub(super) fn add_large(
        &mut self,
        stream: &str,
        offset: Offset,
        messages: Bytes,
        status: Option<Status>,
    ) {
        self.add(stream, Some(offset), None, status);
        let rest = member("status", status).len() + "}".len();
        self.large.push((self.updates.len() - rest, messages));
    }

    /// Passes the encoded event on, in one or more pieces.
    pub(super) fn send(self, mut send: impl FnMut(Bytes)) {
        let mut rest = self.encode();
        let mut sent = 0;
        for (index, messages) in self.large {
            send(rest.split_to(BEGINNING.len() + index - sent));
            sent = BEGINNING.len() + index;
            send(messages);
        }
        send(rest);
    }

    /// Adds the parts of one or more encoded updates.
    pub(super) fn push(&mut self, parts: &[&[u8]]) {
        if !self.updates.is_empty() && parts.iter().any(|part| !part.is_empty()) {
            self.updates.extend(b",\ndata:");
        }
        parts.iter().for_each(|part| self.updates.extend_from_slice(part));
    }

    pub(super) fn encode(&self) -> Bytes {
        let deleted = member("deleted", self.deleted.as_ref());
        let end = self.ending();
        [BEGINNING, &self.updates[..], b"]", &deleted, end.as_bytes()].concat().into()
    }

    /// The last member of the event, and its id.
    pub(super) fn ending(&self) -> String {
        format!("{UP_TO_DATE}{}}}\nid:{}\n\n", self.is_up_to_date, self.positions.encode())
    }

    /// Parses the [`ending`](Self::ending) of the last piece of an event. Returns it as an event
    /// without updates, and the text before it; `None` for comments and other events.
    pub(super) fn split_ending(text: &[u8]) -> Option<(&[u8], Self)> {
        let at = text.windows(UP_TO_DATE.len()).rposition(|it| it == UP_TO_DATE.as_bytes())?;
        let ending = std::str::from_utf8(&text[at + UP_TO_DATE.len()..]).ok()?;
        let (is_up_to_date, id) = ending.strip_suffix("\n\n")?.split_once("}\nid:")?;
        let is_up_to_date = is_up_to_date.parse().ok()?;
        let positions = Positions::decode(id)?;
        Some((&text[..at], Self { is_up_to_date, positions, ..Self::default() }))
    }

    /// Parses an event of another node; `None` for comments and other events.
    pub(super) fn decode(text: &[u8]) -> Option<Self> {
        #[derive(Deserialize)]
        #[serde(rename_all = "camelCase")]
        struct Data<'a> {
            #[serde(borrow)]
            updates: Vec<&'a RawValue>,
            deleted: Option<Deleted>,
            up_to_date: bool,
        }
        let lines = std::str::from_utf8(text).ok()?.lines();
        let positions =
            Positions::decode(lines.clone().find_map(|line| line.strip_prefix("id:"))?)?;
        let data: String = lines.filter_map(|line| line.strip_prefix("data:")).collect();
        let Data { updates, deleted, up_to_date } = serde_json::from_str(&data).ok()?;
        let mut event = Self { deleted, is_up_to_date: up_to_date, positions, ..Self::default() };
        updates.iter().for_each(|update| event.push(&[update.get().as_bytes()]));
        Some(event)
    }
}

/// The members of an update that contain the messages of a rendered page, if it has any.
///
/// Text that is not whole, because an append ended within a character, is sent as base64. So
/// nothing is held back or replaced.
pub(super) fn messages(page: &Page) -> Vec<u8> {
    let stored = page.stored();
    match DataEncoding::of(&page.content_type) {
        _ if stored.is_empty() => Vec::new(),
        DataEncoding::Protocol(SseEncoding::Json) => {
            [&b",\"messages\":"[..], &json::wrap_to_vec(&stored)].concat()
        }
        DataEncoding::Latin1 => {
            [member("text", Some(latin1_text(&stored))), member("charset", Some(LATIN1))].concat()
        }
        DataEncoding::Protocol(encoding) => {
            let whole =
                if let [only] = &stored[..] { only.clone() } else { stored.concat().into() };
            match std::str::from_utf8(&whole) {
                Ok(whole) if encoding == SseEncoding::Text => member("text", Some(whole)),
                _ => [member("base64", Some(STANDARD.encode(&whole))), decoding(page)].concat(),
            }
        }
    }
}

/// The members that a reader needs to decode the bytes of a text stream.
fn decoding(page: &Page) -> Vec<u8> {
    if page.content_type.sse_encoding() != SseEncoding::Text {
        return Vec::new();
    }
    let charset = match page.content_type.charset() {
        Some(Charset::Other(name)) => name.to_ascii_lowercase(),
        _ => "utf-8".to_owned(),
    };
    let from_start = (page.start.position() == 0).then_some(true);
    [member("charset", Some(charset)), member("fromStart", from_start)].concat()
}

/// A member of an object that follows others, if it has a value.
fn member(name: &str, value: Option<impl Serialize>) -> Vec<u8> {
    value.map_or_default(|value| [b",\"", name.as_bytes(), b"\":", &text(value)].concat())
}

fn text(value: impl Serialize) -> Vec<u8> {
    serde_json::to_vec(&value).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};
    use streamkeeper::{ContentType, SharedChunk, StreamId};
    use streamkeeper_protocol::Batch as Messages;
    use streamkeeper_storage::Chunk;

    use super::*;

    fn page(content_type: &str, payload: &'static [u8], closed: bool) -> Page {
        let batch = Messages::one(Bytes::from_static(payload)).unwrap();
        let chunk = Chunk { position: 0, batch };
        Page {
            id: StreamId::new(uuid::Uuid::nil()),
            epochs: streamkeeper::protocol::stream::Epochs::of(StreamId::new(uuid::Uuid::nil())),
            content_type: ContentType::parse(content_type).unwrap(),
            start: Offset::ZERO,
            next_offset: Offset::new(chunk.end()),
            chunks: vec![SharedChunk::new(chunk)],
            up_to_date: true,
            closed,
        }
    }

    /// Decodes the data of an event like a browser.
    fn data(event: &[u8]) -> Value {
        let text = std::str::from_utf8(event).unwrap();
        let lines = text.lines().filter_map(|line| line.strip_prefix("data:"));
        serde_json::from_str(&lines.collect::<Vec<_>>().join("\n")).unwrap()
    }

    #[test]
    fn one_event_has_the_updates_of_several_streams() {
        let mut batch = Event::default();
        let page = page("application/json", b"{\"n\":1},[2],", false);
        batch.add("a", Some(page.next_offset), Some(&messages(&page)), None);
        batch.add("b \"\n", Some(Offset::new(7)), None, Some(Status::Trimmed));
        batch.add("c", None, None, Some(Status::Missing));
        batch.is_up_to_date = true;
        let event = batch.encode();
        assert_eq!(Event::decode(&event).unwrap().encode(), event);
        assert!(event.ends_with(b"],\"upToDate\":true}\nid:AQ\n\n"), "{}", event.escape_ascii());
        let expected = json!({ "updates": [
            { "stream": "a", "offset": Offset::new(12), "messages": [{ "n": 1 }, [2]] },
            { "stream": "b \"\n", "offset": Offset::new(7), "status": "trimmed" },
            { "stream": "c", "status": "missing" },
        ], "upToDate": true });
        assert_eq!(data(&event), expected);
        assert_eq!(data(&Event::default().encode()), json!({ "updates": [], "upToDate": false }));
    }

    #[test]
    fn the_content_type_decides_the_form_of_messages() {
        for (content_type, payload, expected) in [
            ("text/plain", &b"a\r\n \"b\""[..], json!({ "text": "a\r\n \"b\"" })),
            (
                "text/plain",
                b"caf\xc3",
                json!({ "base64": "Y2Fmww==", "charset": "utf-8", "fromStart": true }),
            ),
            (
                "text/csv; charset=Shift_JIS",
                b"ab",
                json!({ "base64": "YWI=", "charset": "shift_jis", "fromStart": true }),
            ),
            (
                "text/plain; charset=latin1",
                b"caf\xe9",
                json!({ "text": "caf\u{e9}", "charset": "windows-1252" }),
            ),
            ("image/png", b"\x89PNG", json!({ "base64": "iVBORw==" })),
        ] {
            let mut event = Event::default();
            let page = page(content_type, payload, true);
            event.add("a", None, Some(&messages(&page)), Some(Status::Closed));
            let mut update = data(&event.encode())["updates"][0].take();
            let members = update.as_object_mut().unwrap();
            assert_eq!(members.remove("status"), Some(json!("closed")));
            members.remove("stream");
            assert_eq!(update, expected, "{content_type}");
        }
    }

    #[test]
    fn only_the_first_bytes_of_a_stream_are_marked() {
        let page = Page { start: Offset::new(2), ..page("text/plain", b"\xac", false) };
        assert_eq!(messages(&page), br#","base64":"rA==","charset":"utf-8""#);
    }
}
