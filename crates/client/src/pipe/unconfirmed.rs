//! Data that was sent, and is not yet known to be stored. Pure.

use std::mem;

use bytes::Bytes;
use streamkeeper_protocol::json::{Framer, InvalidJson};
use streamkeeper_protocol::{Batch, ContentType, MessageSplitter};

/// Maximum size of a message.
const MAX_MESSAGE_BYTES: usize = 16 << 20;

/// Cuts data into whole messages, and keeps them until the server has them.
pub(super) struct Unconfirmed {
    splitter: MessageSplitter,
    pub(super) is_json: bool,
    /// Whole messages, in the form in which [`lines`](super::reader::lines) returns those of JSON.
    messages: Vec<u8>,
}

impl Unconfirmed {
    pub(super) fn new(content_type: &str) -> Self {
        // A type that we cannot parse has no boundaries that we know.
        let content_type = ContentType::parse(content_type).unwrap_or_default();
        Self {
            splitter: MessageSplitter::new(&content_type, MAX_MESSAGE_BYTES),
            is_json: content_type.is_json(),
            messages: Vec::new(),
        }
    }

    pub(super) fn len(&self) -> usize {
        self.messages.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.messages.is_empty()
    }

    /// All messages, to be sent again.
    pub(super) fn all(&self) -> Bytes {
        Bytes::copy_from_slice(&self.messages)
    }

    /// Adds data. Returns the messages that it completes.
    pub(super) fn push(&mut self, data: Bytes) -> Bytes {
        let complete = self.splitter.push(data);
        self.keep(complete)
    }

    /// Ends the data. Returns the last message, if it has no end of its own.
    pub(super) fn finish(&mut self) -> Bytes {
        let rest = self.splitter.finish();
        self.keep(rest)
    }

    /// Whether a message is larger than a server accepts.
    pub(super) fn is_exceeded(&self) -> bool {
        self.splitter.check().is_err()
    }

    /// Removes all messages, because the server has confirmed them. Returns their size.
    pub(super) fn confirm_all(&mut self) -> usize {
        mem::take(&mut self.messages).len()
    }

    /// Removes the first bytes, because the server has confirmed them. Returns how many there were.
    pub(super) fn confirm_first(&mut self, bytes: u64) -> usize {
        let bytes = usize::try_from(bytes).unwrap_or(usize::MAX).min(self.len());
        self.messages.drain(..bytes).len()
    }

    /// Removes data that was found in the stream. Returns whether it is the data that was sent.
    pub(super) fn confirm(&mut self, stored: &[u8]) -> bool {
        let is_ours = self.messages.starts_with(stored);
        if is_ours {
            self.messages.drain(..stored.len());
        }
        is_ours
    }

    fn keep(&mut self, batch: Option<Batch>) -> Bytes {
        let Some(batch) = batch else { return Bytes::new() };
        let messages = if self.is_json { stored_lines(&batch) } else { batch.payload().clone() };
        self.messages.extend_from_slice(&messages);
        messages
    }
}

/// Lines of JSON as the server stores them, without white space. An invalid one stays as it is, and
/// the server refuses it.
fn stored_lines(batch: &Batch) -> Bytes {
    let mut rest = &batch.payload()[..];
    let mut lines = Vec::with_capacity(rest.len() + 1);
    for length in batch.lengths() {
        let (line, behind) = rest.split_at(length as usize);
        rest = behind;
        match framed(line) {
            Ok(Some(message)) => {
                // A comma follows the stored message.
                lines.extend_from_slice(&message.payload()[..message.payload().len() - 1]);
                lines.push(b'\n');
            }
            Ok(None) => {}
            Err(_) => lines.extend_from_slice(line),
        }
    }
    lines.into()
}

fn framed(line: &[u8]) -> Result<Option<Batch>, InvalidJson> {
    let mut framer = Framer::line(line)?;
    framer.step(usize::MAX)?;
    framer.finish()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pushed(content_type: &str, pieces: &[&'static str]) -> (Unconfirmed, Vec<Bytes>) {
        let mut sent = Unconfirmed::new(content_type);
        let complete = pieces.iter().map(|piece| sent.push(Bytes::from_static(piece.as_bytes())));
        let complete = complete.collect();
        (sent, complete)
    }

    #[test]
    fn only_whole_messages_are_sent() {
        for (content_type, pieces, complete, rest) in [
            ("text/plain", ["to", "ken"], ["to", "ken"], ""),
            ("text/event-stream", ["data: 1\n", "\ndata: 2"], ["", "data: 1\n\n"], "data: 2"),
            ("application/json", ["{\"a\": 1}\n\n[", "1, 2]"], ["{\"a\":1}\n", ""], "[1,2]\n"),
        ] {
            let (mut sent, found) = pushed(content_type, &pieces);
            assert_eq!(found, complete, "{content_type}");
            assert_eq!(sent.finish(), rest, "{content_type}");
            assert_eq!(sent.all(), [&complete.concat(), rest].concat(), "{content_type}");
        }
    }

    #[test]
    fn only_data_that_was_sent_is_confirmed() {
        let (mut sent, _) = pushed("text/plain", &["one\n", "two\n"]);
        assert!(sent.confirm(b"") && sent.confirm(b"one\n"));
        assert!(!sent.confirm(b"tea\n") && !sent.confirm(b"two\nthree\n"));
        assert_eq!(sent.all(), "two\n");
        assert_eq!((sent.confirm_all(), sent.len()), (4, 0));
    }
}
