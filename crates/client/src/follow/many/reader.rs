//! The loop behind [`FollowMany`](super::FollowMany): one connection after the other.

use std::collections::BTreeSet;

use http::StatusCode;
use tokio::time::{Instant, sleep};

use super::StreamUpdates;
use crate::follow::fallback::Fallback;
use crate::listing::not_requested;
use crate::request::Call;
use crate::sse::{Events, Silence};
use crate::transport::{Expected, has_type};
use crate::{Client, RequestError, StreamOffset};

/// The error of a server without the extension.
const NOT_OFFERED: &str = "the server cannot follow many streams on one connection";

pub(super) struct Reader {
    client: Client,
    pub(super) prefix: Option<String>,
    pub(super) streams: Vec<String>,
    /// The position after the last updates.
    position: StreamOffset,
    connection: Option<(Events, Instant)>,
    ends: Fallback,
    /// Whether a proxy has held events back. There are no long-polls, so the reader then waits
    /// longer: the proxy passes the events on when the server ends the connection.
    is_buffered: bool,
    /// Whether the last returned updates were up to date, so that empty ones need not be returned.
    was_up_to_date: bool,
    /// The streams whose data was returned.
    known: BTreeSet<String>,
}

impl Reader {
    pub(super) fn new(client: Client, position: StreamOffset) -> Self {
        Self {
            client,
            prefix: None,
            streams: Vec::new(),
            position,
            connection: None,
            ends: Fallback::default(),
            is_buffered: false,
            was_up_to_date: false,
            known: BTreeSet::new(),
        }
    }

    /// The next updates. `None` if all streams are closed.
    pub(super) async fn next(&mut self) -> Result<Option<StreamUpdates>, RequestError> {
        loop {
            let Some((events, opened)) = &mut self.connection else {
                let Some(events) = self.connect().await? else { return Ok(None) };
                self.connection = Some((events, Instant::now()));
                continue;
            };
            let event = events.next().await;
            let opened = *opened;
            let silence = events.silence();
            let Some(event) = event.map_err(|error| self.broken(error))? else {
                self.connection = None;
                if let Some(silence) = silence {
                    self.client.note_silence(opened);
                    self.is_buffered |= silence == Silence::HeldBack;
                }
                self.ends.connection_ended(opened.elapsed());
                sleep(self.ends.pause(&self.client)).await;
                continue;
            };
            // Without `list` in the query, the URL of a folder is that of a single stream.
            if event.kind == "control" {
                return Err(self.broken(NOT_OFFERED));
            }
            // Others are not known, or about the connection.
            if event.kind != "message" {
                continue;
            }
            let mut updates = StreamUpdates::parse(&event).map_err(|error| self.broken(error))?;
            if let Some(other) = updates.updates.iter().find(|it| !self.is_selected(&it.stream)) {
                return Err(self.broken(not_requested(&other.stream)));
            }
            self.position = updates.next_offset.clone();
            updates.name_deleted(&mut self.known);
            let has_news = !updates.updates.is_empty() || updates.deleted_except.is_some();
            if has_news || updates.up_to_date && !self.was_up_to_date {
                self.was_up_to_date = updates.up_to_date;
                return Ok(Some(updates));
            }
        }
    }

    fn is_selected(&self, name: &str) -> bool {
        let is_below = match &self.prefix {
            Some(prefix) => name.starts_with(prefix),
            None => self.streams.is_empty(),
        };
        is_below || self.streams.iter().any(|stream| stream == name)
    }

    /// Opens a connection. `None` if all streams are closed, and the reader has all of their data.
    async fn connect(&mut self) -> Result<Option<Events>, RequestError> {
        let call = self.call();
        let response = match self.client.open(&call).await? {
            Ok(response) if response.status() == StatusCode::NO_CONTENT => return Ok(None),
            Ok(response) => response,
            Err(response) if [404, 405].contains(&response.status.as_u16()) => {
                return Err(self.broken(NOT_OFFERED));
            }
            Err(response) => return Err(RequestError::from_response(call.context(), &response)),
        };
        if !has_type(response.headers(), "text/event-stream") {
            return Err(self.broken(NOT_OFFERED));
        }
        let shared = &self.client.0;
        let events =
            Events::new(response.into_body(), shared.max_answer_bytes, shared.live_timeout);
        let patience = if self.is_buffered { 2 } else { 1 };
        Ok(Some(events.due_within(shared.live_timeout.saturating_mul(patience))))
    }

    fn call(&self) -> Call {
        let mut call = self.client.call_for_names();
        call.timeout = self.client.0.live_timeout;
        call.expected = Expected { is_live: true, is_endless: true, ..Expected::default() };
        call.parameters.push(("live", "sse".to_owned()));
        call.parameters.push(("offset", self.position.to_string()));
        call.parameters.extend(self.prefix.iter().map(|prefix| ("prefix", prefix.clone())));
        call.parameters.extend(self.streams.iter().map(|stream| ("stream", stream.clone())));
        call
    }

    fn broken(&self, reason: impl ToString) -> RequestError {
        RequestError::Protocol { context: self.call().context(), reason: reason.to_string() }
    }
}
