//! Quarantined streams with their reasons, and a live log of supervision events.

use std::convert::Infallible;

use axum::body::Body;
use axum::extract::{Request, State};
use axum::response::{IntoResponse, Response};
use futures::{StreamExt, future};
use http::header::CONTENT_TYPE;
use maud::{Html, html};
use streamkeeper::{QuarantinedStream, SupervisionEvent};

use super::recent_events::{self, RecentEvent};
use super::{Mounted, ObserverState, tree};
use crate::{Wish, format, layout};

/// The kind of crashes, restarts and quarantines.
pub(super) const CRASH: &str = "crash";

/// The kind of starts and stops.
const LIFE_CYCLE: &str = "life";

pub(super) async fn show(State((state, base)): State<Mounted>, request: Request) -> Response {
    let (request, _) = request.into_parts();
    state.show(&request, &base, "Events", async { Ok(content(&state)) }).await
}

fn content(state: &ObserverState) -> Html {
    let quarantined = state.keeper.quarantined();
    html! {
        h1 { "Events" }
        section {
            h2 { "Quarantined streams" }
            @if quarantined.is_empty() { p.muted { "No stream is quarantined." } }
            @else { p.hint { "A stream that crashes too often rests for a while: appends fail with 503, while reading and deleting work." } }
            ul.findings {
                @for stream in &quarantined {
                    li.bad {
                        a href={ "streams/" (format::path(&stream.name)) } { (stream.name) }
                        " is quarantined" (quarantine_end(state, stream)) ": " (stream.reason)
                        (state.button("", "lift", stream.name.as_str(), "Restart now", "End the quarantine and restart the stream now?"))
                    }
                }
            }
        }
        section {
            h2 { "Crashes and restarts" }
            label.refresh { "Show " select id="kinds" data-keep {
                option value="" { "all" }
                option value="crash" { "crashes and what follows" }
                option value="life" { "starts and stops" }
            } }
            div.messages role="log" aria-label="Crashes and restarts" tabindex="0" data-feed="feed" id="feed" data-keep {
                @for RecentEvent { time, line } in state.events.newest_first() {
                    p class={ "event " (CRASH) } {
                        time datetime=(time.to_rfc3339()) { (format::utc(time)) }
                        a href=(line.link) { (line.subject) } " " (line.text)
                    }
                }
                p.muted.pad.empty { "Nothing has crashed since the server started. New events appear here." }
            }
            p.hint { "The last " (recent_events::KEPT) " crashes, restarts and quarantines, newest first, and all new events. Times are in UTC. " a href="crashes" { "Crash reports" } " have the details." }
        }
    }
}

/// Returns the end of a quarantine, as a part of a sentence: ` for another 48 s`.
pub(super) fn quarantine_end(state: &ObserverState, stream: &QuarantinedStream) -> String {
    match stream.until {
        Some(until) => {
            format!(" for another {}", format::duration(until.since(state.keeper.now())))
        }
        None => " until an operator restarts it".to_owned(),
    }
}

/// Sends the supervision events as server-sent events, named by their kind.
pub(super) async fn feed(State((state, _)): State<Mounted>, request: Request) -> Response {
    let (request, _) = request.into_parts();
    if let Err(refused) = state.gate.admit(&request, Wish::Observe).await {
        return refused;
    }
    let lines = state.keeper.events().filter_map(|event| future::ready(EventLine::of(&event)));
    let events = lines.map(|line| Ok::<_, Infallible>(line.encode()));
    let mut response = Body::from_stream(events).into_response();
    layout::protect(response.headers_mut());
    response
        .headers_mut()
        .insert(CONTENT_TYPE, http::HeaderValue::from_static("text/event-stream"));
    response
}

/// An event as it is shown.
#[derive(Debug, Clone)]
pub(super) struct EventLine {
    /// [`CRASH`] or [`LIFE_CYCLE`].
    pub(super) kind: &'static str,
    /// The name of a stream, or the path of another node.
    subject: String,
    /// The page of the subject.
    link: String,
    /// A text of one line.
    text: String,
}

impl EventLine {
    /// Returns `None` for a crash report: it repeats earlier events, and has a page of its own.
    pub(super) fn of(event: &SupervisionEvent) -> Option<Self> {
        let (subject, link) = match event {
            SupervisionEvent::CrashReported { .. } => return None,
            SupervisionEvent::NodeCrashed { path, .. }
            | SupervisionEvent::NodeRestarted { path } => (path.clone(), tree::link(path)),
            _ => {
                let name = event.name().map_or_default(ToString::to_string);
                let link = format!("streams/{}", format::path_of(&name));
                (name, link)
            }
        };
        let (kind, text) = describe(event);
        Some(Self { kind, subject, link, text })
    }

    /// Encodes the line for the feed.
    fn encode(&self) -> String {
        let Self { kind, subject, link, text } = self;
        format!("event: {kind}\ndata: {link}\ndata: {subject}\ndata: {text}\n\n")
    }
}

/// Returns the kind of an event, `crash` or `life`, and a text of one line.
fn describe(event: &SupervisionEvent) -> (&'static str, String) {
    use SupervisionEvent as Event;
    let (kind, text) = match event {
        Event::Started { .. } => (LIFE_CYCLE, "started".to_owned()),
        Event::Crashed { cause, .. } | Event::NodeCrashed { cause, .. } => {
            (CRASH, format!("crashed: {cause}"))
        }
        Event::NodeRestarted { .. } => (CRASH, "restarted".to_owned()),
        Event::Restarting { after, restarts, .. } => {
            let when = if after.is_zero() {
                "at once".to_owned()
            } else {
                format!("in {}", format::time(*after))
            };
            (CRASH, format!("restarts {when} (restart {restarts})"))
        }
        Event::Quarantined { reason, .. } => (CRASH, format!("quarantined: {reason}")),
        Event::Degraded { reason, .. } => (CRASH, format!("degraded: {reason}")),
        Event::Resumed { .. } => (CRASH, "resumed".to_owned()),
        Event::Released { .. } => (CRASH, "restarts after its quarantine".to_owned()),
        Event::Escalated { reason, .. } => (CRASH, format!("escalated: {reason}")),
        Event::Dormant { .. } => (LIFE_CYCLE, "stopped, because it was not used".to_owned()),
        Event::Woken { .. } => (LIFE_CYCLE, "used again".to_owned()),
        Event::Stopped { .. } => (LIFE_CYCLE, "stopped".to_owned()),
        Event::Missed { events } => (CRASH, format!("{events} events were missed")),
        _ => (LIFE_CYCLE, "another event".to_owned()),
    };
    // Names contain no control characters; causes may contain line breaks.
    (kind, text.replace(['\r', '\n'], " "))
}

#[cfg(test)]
mod tests {
    use super::*;
    use streamkeeper::StreamName;

    #[test]
    fn an_event_is_its_kind_its_stream_and_what_happened() {
        let name = StreamName::new("chat/1").expect("a name");
        let event = SupervisionEvent::Degraded { name, reason: "no\nroom".to_owned() };
        let line = EventLine::of(&event).expect("a line").encode();
        assert_eq!(
            line,
            "event: crash\ndata: streams/chat/1\ndata: chat/1\ndata: degraded: no room\n\n"
        );
    }
}
