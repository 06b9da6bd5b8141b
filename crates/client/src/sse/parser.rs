//! Parses Server-Sent Events according to the HTML standard: CR, LF and CRLF, comments, several
//! data lines, and a byte order mark, with chunk boundaries anywhere. It works on bytes, so a
//! character may be split between chunks.

use bytes::Bytes;

/// A parsed event.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Event {
    /// The event type. Default: `message`.
    pub(crate) kind: String,
    /// The data lines, joined by line feeds.
    pub data: Bytes,
    /// The position after the event, if it has one.
    pub(crate) id: Option<String>,
}

/// An event is larger than the limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("an event is larger than max_answer_bytes ({0})")]
pub struct TooLarge(usize);

/// The parser of one connection.
#[derive(Debug)]
pub(crate) struct Parser {
    line: Vec<u8>,
    kind: Option<String>,
    id: Option<String>,
    data: Vec<u8>,
    has_data: bool,
    after_cr: bool,
    first_line: bool,
    limit: usize,
}

impl Parser {
    /// Creates a parser that rejects lines and events larger than `limit` bytes.
    pub(crate) fn new(limit: usize) -> Self {
        Self {
            line: Vec::new(),
            kind: None,
            id: None,
            data: Vec::new(),
            has_data: false,
            after_cr: false,
            first_line: true,
            limit,
        }
    }

    /// Parses bytes and appends the completed events.
    pub(crate) fn push(
        &mut self,
        mut bytes: &[u8],
        events: &mut Vec<Event>,
    ) -> Result<(), TooLarge> {
        if self.after_cr && bytes.first() == Some(&b'\n') {
            bytes = &bytes[1..];
            self.after_cr = false;
        }
        while let Some(end) = memchr::memchr2(b'\r', b'\n', bytes) {
            self.after_cr = false;
            self.extend_line(&bytes[..end])?;
            let cr = bytes[end] == b'\r';
            bytes = &bytes[end + 1..];
            if cr {
                match bytes.first() {
                    Some(b'\n') => bytes = &bytes[1..],
                    Some(_) => {}
                    None => self.after_cr = true,
                }
            }
            self.end_line(events)?;
        }
        if !bytes.is_empty() {
            self.after_cr = false;
            self.extend_line(bytes)?;
        }
        Ok(())
    }

    /// Whether an event has begun, and is not complete.
    pub(crate) fn is_inside_event(&self) -> bool {
        self.has_data || self.kind.is_some() || self.id.is_some() || !self.line.is_empty()
    }

    fn extend_line(&mut self, bytes: &[u8]) -> Result<(), TooLarge> {
        if self.line.len().saturating_add(bytes.len()) > self.limit {
            return Err(TooLarge(self.limit));
        }
        self.line.extend_from_slice(bytes);
        Ok(())
    }

    fn end_line(&mut self, events: &mut Vec<Event>) -> Result<(), TooLarge> {
        let mut line = std::mem::take(&mut self.line);
        let mut content = line.as_slice();
        if std::mem::take(&mut self.first_line) {
            content = content.trim_prefix("\u{feff}".as_bytes());
        }
        if content.is_empty() {
            self.dispatch(events);
        } else {
            let colon = memchr::memchr(b':', content);
            let (name, value) = match colon {
                Some(at) => (&content[..at], &content[at + 1..]),
                None => (content, &b""[..]),
            };
            let value = value.trim_prefix(b" ");
            match name {
                b"data" => self.add_data(value)?,
                b"event" => self.kind = Some(String::from_utf8_lossy(value).into_owned()),
                b"id" => self.id = Some(String::from_utf8_lossy(value).into_owned()),
                // Comments have an empty field name. `retry` is not used here.
                _ => {}
            }
        }
        line.clear();
        self.line = line;
        Ok(())
    }

    fn add_data(&mut self, value: &[u8]) -> Result<(), TooLarge> {
        if self.data.len().saturating_add(value.len() + 1) > self.limit {
            return Err(TooLarge(self.limit));
        }
        if std::mem::replace(&mut self.has_data, true) {
            self.data.push(b'\n');
        }
        self.data.extend_from_slice(value);
        Ok(())
    }

    /// Completes an event. Events without a data line are dropped.
    fn dispatch(&mut self, events: &mut Vec<Event>) {
        let kind = self.kind.take().filter(|kind| !kind.is_empty());
        let id = self.id.take();
        let data = std::mem::take(&mut self.data);
        if std::mem::take(&mut self.has_data) {
            let kind = kind.unwrap_or_else(|| "message".to_owned());
            events.push(Event { kind, data: data.into(), id });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn parse(chunks: &[&[u8]]) -> Vec<(String, Vec<u8>)> {
        let mut parser = Parser::new(1 << 20);
        let mut events = Vec::new();
        chunks.iter().for_each(|chunk| parser.push(chunk, &mut events).unwrap());
        events.into_iter().map(|event| (event.kind, event.data.to_vec())).collect()
    }

    #[test]
    fn events_are_parsed_as_the_standard_says() {
        for (text, expected) in [
            ("event: data\ndata:[1]\n\n", &[("data", "[1]")][..]),
            ("event:data\r\ndata: a\r\ndata: b\r\n\r\n", &[("data", "a\nb")]),
            ("data: a\r\rdata: b\r\r", &[("message", "a"), ("message", "b")]),
            (": comment\n\ndata\n\n", &[("message", "")]),
            ("data:\ndata:\n\n", &[("message", "\n")]),
            ("data:  two\n\n", &[("message", " two")]),
            ("\u{feff}data: bom\n\n", &[("message", "bom")]),
            ("event: control\n\ndata: x\n\n", &[("message", "x")]),
            ("id: 7\nretry: 9\nother: x\ndata: y\n\n", &[("message", "y")]),
            ("data: unfinished\n", &[]),
        ] {
            let expected: Vec<_> = expected
                .iter()
                .map(|(kind, data)| ((*kind).to_owned(), data.as_bytes().to_vec()))
                .collect();
            assert_eq!(parse(&[text.as_bytes()]), expected, "{text:?}");
        }
    }

    #[test]
    fn lines_and_events_above_the_limit_are_rejected() {
        let mut parser = Parser::new(10);
        assert_eq!(parser.push(b"data: 12345678", &mut Vec::new()), Err(TooLarge(10)));
        let mut parser = Parser::new(10);
        let lines = b"data: 12\ndata: 34\ndata: 56\ndata: 78\n";
        assert_eq!(parser.push(lines, &mut Vec::new()), Err(TooLarge(10)));
    }

    proptest! {
        #[test]
        fn chunk_boundaries_do_not_matter(
            text in "((event|data|id|):? ?[a-zé€\u{1F980}]{0,6}(\r\n|\r|\n)){0,12}",
            cuts in proptest::collection::vec(any::<proptest::sample::Index>(), 0..8),
        ) {
            let bytes = text.as_bytes();
            let mut cuts: Vec<_> = cuts.iter().map(|cut| cut.index(bytes.len() + 1)).collect();
            cuts.sort_unstable();
            let mut chunks = Vec::new();
            let mut begin = 0;
            for cut in cuts.into_iter().chain([bytes.len()]) {
                chunks.push(&bytes[begin..cut]);
                begin = cut;
            }
            prop_assert_eq!(parse(&chunks), parse(&[bytes]));
        }

        #[test]
        fn any_bytes_are_parsed(bytes: Vec<u8>) {
            parse(&[&bytes]);
        }
    }
}
