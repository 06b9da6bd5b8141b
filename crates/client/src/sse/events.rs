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
    /// The limit for data that the server has certainly sent: the first event, and the rest of one.
    due_limit: Duration,
    has_event: bool,
    silence: Option<Silence>,
}

/// The kind of silence that has ended a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Silence {
    BetweenEvents,
    /// An event was due, so a proxy may hold it back until its buffer is full.
    HeldBack,
}

impl Events {
    /// Reads events of at most `max_bytes`, until the server is silent for `idle_limit`.
    pub fn new(body: TransportBody, max_bytes: usize, idle_limit: Duration) -> Self {
        Self {
            body,
            parser: Parser::new(max_bytes),
            parsed: VecDeque::new(),
            idle_limit,
            due_limit: idle_limit,
            has_event: false,
            silence: None,
        }
    }

    /// Sets another limit for the first event, and for the rest of an event that has begun.
    pub(crate) fn due_within(self, due_limit: Duration) -> Self {
        Self { due_limit, ..self }
    }

    /// The next event, or `None` when the connection has ended, for whatever reason.
    pub async fn next(&mut self) -> Result<Option<Event>, TooLarge> {
        loop {
            if let Some(event) = self.parsed.pop_front() {
                self.has_event = true;
                return Ok(Some(event));
            }
            let (limit, silence) = if !self.has_event || self.parser.is_inside_event() {
                (self.due_limit, Silence::HeldBack)
            } else {
                (self.idle_limit, Silence::BetweenEvents)
            };
            let Ok(chunk) = timeout(limit, self.body.next()).await else {
                self.silence = Some(silence);
                return Ok(None);
            };
            let Some(Ok(chunk)) = chunk else { return Ok(None) };
            let mut events = Vec::new();
            self.parser.push(&chunk, &mut events)?;
            self.parsed.extend(events);
        }
    }

    /// The silence that has ended the connection, if that was the reason.
    pub(crate) fn silence(&self) -> Option<Silence> {
        self.silence
    }
}
