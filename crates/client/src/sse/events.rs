//! The events of one connection.

use std::collections::VecDeque;
use std::time::Duration;

use futures::StreamExt;
use tokio::time::timeout;

use super::parser::{Event, Parser, TooLarge};
use crate::transport::TransportBody;

/// The events of a response, which end with it.
pub struct Events {
    body: TransportBody,
    parser: Parser,
    parsed: VecDeque<Event>,
    idle_limit: Duration,
}

impl Events {
    /// Reads events of at most `max_bytes`, until the server is silent for `idle_limit`.
    pub fn new(body: TransportBody, max_bytes: usize, idle_limit: Duration) -> Self {
        Self { body, parser: Parser::new(max_bytes), parsed: VecDeque::new(), idle_limit }
    }

    /// The next event, or `None` when the connection has ended, for whatever reason.
    pub async fn next(&mut self) -> Result<Option<Event>, TooLarge> {
        loop {
            if let Some(event) = self.parsed.pop_front() {
                return Ok(Some(event));
            }
            let Ok(Some(Ok(chunk))) = timeout(self.idle_limit, self.body.next()).await else {
                return Ok(None);
            };
            let mut events = Vec::new();
            self.parser.push(&chunk, &mut events)?;
            self.parsed.extend(events);
        }
    }
}

/// Whether a response has events.
pub(crate) fn has_events(headers: &http::HeaderMap) -> bool {
    let value = headers.get(http::header::CONTENT_TYPE).and_then(|value| value.to_str().ok());
    value.is_some_and(|value| {
        let essence = value.split(';').next().unwrap_or_default().trim();
        essence.eq_ignore_ascii_case("text/event-stream")
    })
}
