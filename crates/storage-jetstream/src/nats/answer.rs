//! The messages of one answer to a direct get, checked for gaps.
//!
//! The answer consists of plain NATS messages, which are delivered at most once: a reconnect or a
//! full buffer loses some. Each message contains the sequence number of the previous one
//! (`Nats-Last-Sequence`), and so does the end of the answer.

use std::time::Duration;

use async_nats::{HeaderMap, Message};

/// Timeout for one answer of a server.
pub(crate) const ANSWER: Duration = Duration::from_secs(2);
/// The number of messages that follow. Part of each message of a batch and of its end.
const PENDING: &str = "Nats-Num-Pending";
/// The sequence number of the previous message, or 0.
const BEFORE: &str = "Nats-Last-Sequence";

/// Consecutive messages of a JetStream stream that match a request.
#[derive(Debug, Default)]
pub(crate) struct Page {
    /// The messages, oldest first, without gaps. Those after a gap are left out.
    pub(crate) messages: Vec<Message>,
    /// Whether there were no more messages when the server answered.
    pub(crate) is_last: bool,
}

/// An answer that is being received.
#[derive(Debug, Default)]
pub(crate) struct PageReceiver {
    page: Page,
    /// The sequence number of the last message.
    last: u64,
}

/// The effect of a received message on its answer.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Received {
    /// More messages follow.
    More,
    /// The answer has ended: complete, or cut off before a gap.
    Complete,
    /// The server refuses the request with this status.
    Refused(u16),
}

impl PageReceiver {
    /// Adds the next message.
    pub(crate) fn receive(&mut self, message: Message) -> Received {
        let headers = message.headers.as_ref();
        let pending = headers.and_then(|headers| number(headers, PENDING));
        let is_next = || {
            let before = headers.and_then(|headers| number(headers, BEFORE));
            before.is_none_or(|before| before == self.last)
        };
        match message.status.map(|status| status.as_u16()) {
            // A message that is not part of a batch is the only one, and has no end marker.
            None if pending.is_none() => {
                self.page.messages.push(message);
                Received::Complete
            }
            None if is_next() => {
                self.last = headers.map_or(0, sequence);
                self.page.messages.push(message);
                Received::More
            }
            None => Received::Complete,
            Some(204) => {
                self.page.is_last = is_next() && pending == Some(0);
                Received::Complete
            }
            Some(404) => {
                self.page.is_last = true;
                Received::Complete
            }
            Some(status) => Received::Refused(status),
        }
    }

    pub(crate) fn into_page(self) -> Page {
        self.page
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.page.messages.is_empty()
    }
}

/// The sequence number of a message that was read by a direct get, or 0.
pub(crate) fn sequence(headers: &HeaderMap) -> u64 {
    number(headers, "Nats-Sequence").unwrap_or(0)
}

/// The value of a header that is a number.
pub(crate) fn number(headers: &HeaderMap, name: &str) -> Option<u64> {
    headers.get_last(name)?.as_str().trim().parse().ok()
}

#[cfg(test)]
mod tests {
    use async_nats::StatusCode;

    use super::*;

    fn message(status: Option<u16>, headers: &[(&str, u64)]) -> Message {
        let mut map = HeaderMap::new();
        headers.iter().for_each(|(name, value)| map.insert(*name, value.to_string()));
        Message {
            subject: "inbox".into(),
            reply: None,
            payload: "x".into(),
            headers: Some(map),
            status: status.map(|status| StatusCode::from_u16(status).unwrap()),
            description: None,
            length: 1,
        }
    }

    fn stored(sequence: u64, before: u64, pending: u64) -> Message {
        message(None, &[("Nats-Sequence", sequence), (BEFORE, before), (PENDING, pending)])
    }

    fn end(last: u64, pending: u64) -> Message {
        message(Some(204), &[(BEFORE, last), (PENDING, pending)])
    }

    /// Receives an answer without the messages at `lost`. Returns the sequence numbers, and whether
    /// the answer was complete.
    fn received(lost: &[usize]) -> (Vec<u64>, bool) {
        let sent = [stored(3, 0, 2), stored(7, 3, 1), stored(8, 7, 0), end(8, 0)];
        let mut answer = PageReceiver::default();
        for (at, message) in sent.into_iter().enumerate() {
            if !lost.contains(&at) && answer.receive(message) == Received::Complete {
                break;
            }
        }
        let page = answer.into_page();
        let sequences = page.messages.iter().filter_map(|message| message.headers.as_ref());
        (sequences.map(sequence).collect(), page.is_last)
    }

    #[test]
    fn an_answer_ends_before_the_first_message_that_was_lost() {
        assert_eq!(received(&[]), (vec![3, 7, 8], true));
        assert_eq!(received(&[0]), (vec![], false));
        assert_eq!(received(&[1]), (vec![3], false));
        assert_eq!(
            received(&[2]),
            (vec![3, 7], false),
            "the end contains the last sequence number"
        );
        assert_eq!(received(&[1, 2]), (vec![3], false));
        assert_eq!(received(&[3]), (vec![3, 7, 8], false), "there may be more");
    }

    #[test]
    fn an_answer_reports_whether_more_messages_follow() {
        let mut answer = PageReceiver::default();
        assert_eq!(answer.receive(stored(3, 0, 5)), Received::More);
        assert_eq!(answer.receive(end(3, 4)), Received::Complete);
        assert!(!answer.into_page().is_last);

        let mut nothing = PageReceiver::default();
        assert_eq!(nothing.receive(message(Some(404), &[])), Received::Complete);
        assert!(nothing.is_empty() && nothing.into_page().is_last);

        let mut alone = PageReceiver::default();
        assert_eq!(alone.receive(message(None, &[("Nats-Sequence", 9)])), Received::Complete);
        assert_eq!(alone.into_page().messages.len(), 1);

        let mut refused = PageReceiver::default();
        assert_eq!(refused.receive(message(Some(413), &[])), Received::Refused(413));
    }
}
