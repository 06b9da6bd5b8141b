//! Splits text only between characters.
//!
//! An append may end within a UTF-8 character, and the next one may contain the rest. Clients
//! decode each event separately, so such a message is held back until the character is complete.
//! The offset that the reader receives stays before it, so a reconnect loses nothing.

use bytes::Bytes;
use streamkeeper::{Offset, Page};
use streamkeeper_protocol::sse::incomplete_utf8_suffix;

/// Maximum number of bytes to hold back. Beyond it, the text is treated as invalid UTF-8.
const MAX_HELD_BYTES: usize = 64 * 1024;

/// Messages that end within a character and wait for the following ones.
#[derive(Debug, Clone)]
pub(super) struct Utf8Buffer {
    buffered: Vec<Bytes>,
    /// The start of the held messages, up to which the reader has all data.
    position: Offset,
    /// The end of the held messages.
    end: Offset,
}

impl Utf8Buffer {
    pub(super) fn new(position: Offset) -> Self {
        Self { buffered: Vec::new(), position, end: position }
    }

    /// The position up to which the reader has everything.
    pub(super) fn position(&self) -> Offset {
        self.position
    }

    /// Whether the page can be sent unchanged.
    pub(super) fn is_clean_for(&self, page: &Page) -> bool {
        let ends_in_ascii = || {
            let last = page.chunks.last().and_then(|shared| shared.chunk.batch.payload().last());
            last.is_none_or(u8::is_ascii)
        };
        self.buffered.is_empty()
            && (ends_in_ascii() || incomplete_utf8_suffix(&tail(&page.stored())) == 0)
    }

    /// Records that a page was sent unchanged.
    pub(super) fn advance(&mut self, next_offset: Offset) {
        (self.position, self.end) = (next_offset, next_offset);
    }

    /// Adds a page and returns the data that can be sent now. At the end of a stream that is
    /// everything.
    pub(super) fn add(&mut self, page: &Page) -> Option<Vec<Bytes>> {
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
    pub(super) fn flush(&mut self) -> Option<Vec<Bytes>> {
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
    use super::*;
    use streamkeeper::{ContentType, SharedChunk, StreamId};
    use streamkeeper_protocol::Batch;
    use streamkeeper_storage::Chunk;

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
            lineage: None,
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
