//! Quarantined streams with their reasons, and the last supervision events.

use axum::extract::{Request, State};
use axum::response::Response;
use http::request::Parts;
use maud::{Html, html};
use streamkeeper::{QuarantinedStream, SupervisionEvent};

use super::recent_events::{self, RecentEvent};
use super::{Buttons, Mounted, ObserverState, parameter, tree};
use crate::format;

/// The kind of crashes, restarts and quarantines.
pub(super) const CRASH: &str = "crash";

/// The kind of starts and stops.
const LIFE_CYCLE: &str = "life";

/// The choices of the page: the value of `kind`, and its name.
const KINDS: [(&str, &str); 3] =
    [("", "All"), (CRASH, "Crashes and restarts"), (LIFE_CYCLE, "Starts and stops")];

pub(super) async fn show(State((state, base)): State<Mounted>, request: Request) -> Response {
    let (request, _) = request.into_parts();
    state.show(&request, &base, "Events", async { Ok(content(&state, &request)) }).await
}

fn content(state: &ObserverState, request: &Parts) -> Html {
    let quarantined = state.keeper.quarantined();
    let buttons = Buttons::of(state, request);
    let kind = parameter(request, "kind").unwrap_or_default();
    // The page may follow a change sooner than the next sample.
    state.events.collect(state.keeper.now());
    let mut events = state.events.newest_first();
    events.retain(|event| kind.is_empty() || event.line.kind == kind);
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
                        (buttons.render("", "lift", stream.name.as_str(), "Restart now", "End the quarantine and restart the stream now?"))
                    }
                }
            }
        }
        section {
            h2 { "Last events" }
            div.bar { nav aria-label="Show" {
                @for (value, name) in KINDS {
                    a href={ "?kind=" (value) } aria-current=[(value == kind).then_some("true")] { (name) }
                }
            } }
            div.messages role="log" aria-label="Last events" aria-live="off" tabindex="0" id="feed" {
                @for RecentEvent { time, line } in &events {
                    p class={ "event " (line.kind) } {
                        time datetime=(time.to_rfc3339()) { (format::utc(*time)) }
                        a href=(line.link) { (line.subject) } " " (line.text)
                    }
                }
                @if events.is_empty() { p.muted.pad { "There were none since the server started." } }
            }
            p.hint { "The last " (recent_events::KEPT) " events of each kind, newest first. Times are in UTC. " a href="crashes" { "Crash reports" } " have the details." }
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
        let EventLine { kind, subject, link, text } = EventLine::of(&event).expect("a line");
        assert_eq!([kind, &subject, &link], [CRASH, "chat/1", "streams/chat/1"]);
        assert_eq!(text, "degraded: no room");
    }
}
