//! A stream as server-sent events, and the script that shows them in a page.
//!
//! Each page has its own `Listener`, which returns messages with their offsets. The offset is the
//! event's id, so a page that lost its connection continues where it was.

use std::convert::Infallible;

use axum::http::request::Parts;
use axum::response::sse::{Event, KeepAlive, Sse};
use axum::response::{IntoResponse, Response};
use futures::StreamExt;
use streamkeeper::{Message, ReadError, ReadFrom, Streamkeeper, Update};
use streamkeeper_http::Problem;

/// The response for `/follow.js`.
pub(crate) const SCRIPT: ([(&str, &str); 1], &str) =
    ([("content-type", "text/javascript")], include_str!("follow.js"));

/// Sends the messages of a stream. A new page begins at `first`.
pub(crate) fn respond(
    keeper: &Streamkeeper,
    name: &str,
    first: ReadFrom,
    request: &Parts,
) -> Response {
    let seen = last_event_id(request).and_then(|id| id.parse().ok());
    let mut listener = keeper.listener();
    listener.listen(name, seen.map_or(first, ReadFrom::At));
    let events = listener.flat_map(|update| futures::stream::iter(events(update)));
    Sse::new(events.map(Ok::<_, Infallible>)).keep_alive(KeepAlive::default()).into_response()
}

/// An `EventSource` that reconnects by itself sends a header. A new one can only use its URL.
fn last_event_id(request: &Parts) -> Option<&str> {
    match request.headers.get("last-event-id") {
        Some(id) => id.to_str().ok(),
        None => request.uri.query()?.split('&').find_map(|pair| pair.strip_prefix("offset=")),
    }
}

fn events(update: Update) -> Vec<Event> {
    // A browser ignores an event without data.
    let named = |name: &str, data: &str| Event::default().event(name).data(data);
    match update {
        Update::Data(messages) => messages.iter().map(event).collect(),
        Update::Status(status) => vec![named("status", &format!("{status:?}"))],
        Update::Complete => vec![named("complete", "complete")],
        // The page's offset no longer exists. The empty id makes it reconnect as a new page.
        Update::Error(ReadError::Stale(_) | ReadError::Trimmed(_)) => {
            vec![named("reset", "reset").id("")]
        }
        // Unlike the error, a `Problem` contains no paths or stored data.
        Update::Error(error) => vec![named("error", &Problem::from(error).to_string())],
    }
}

fn event(message: &Message) -> Event {
    Event::default().id(message.offset.to_string()).data(message.text())
}
