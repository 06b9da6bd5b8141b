//! One stream: its configuration, its process and its newest messages.

use axum::extract::{Request, State};
use axum::response::{IntoResponse, Response};
use http::StatusCode;
use http::header::HOST;
use http::request::Parts;
use http::uri::Authority;
use maud::{Html, html};
use streamkeeper::server::ServerExt;
use streamkeeper::{
    Expiry, Limits, Message, Metadata, Offset, ReadError, ReadFrom, Retention, StreamDetails,
    StreamName, StreamProcess,
};

use super::{
    Buttons, Mounted, ObserverState, crashes, details, events, parameter, tree, unavailable,
};
use crate::{format, layout};

/// The bytes of the messages on the page, unless a single message is larger.
const READ_BYTES: u64 = 64 << 10;

/// The maximum number of messages on the page.
const SHOWN: u32 = 50;

/// The maximum number of characters in the line of a JSON message, which opens on a click.
const LINE: usize = 300;

/// The maximum number of bytes shown of each message.
const SHOWN_BYTES: usize = 20 << 10;

pub(super) async fn show(State((state, base)): State<Mounted>, request: Request) -> Response {
    let (request, _) = request.into_parts();
    let path = request.uri.path().strip_prefix(&*base).unwrap_or_default().to_owned();
    let name = StreamName::from_path(path.strip_prefix("/streams/").unwrap_or_default());
    let Ok(name) = name else {
        return layout::refusal(&path, StatusCode::BAD_REQUEST.into_response());
    };
    let root = layout::root_of(&path);
    state.show(&request, &base, name.as_str(), content(&state, &request, &root, &name)).await
}

async fn content(
    state: &ObserverState,
    request: &Parts,
    root: &str,
    name: &StreamName,
) -> Result<Html, Response> {
    let stream = state.keeper.metadata(name).await.map_err(|error| match error {
        ReadError::NotFound => StatusCode::NOT_FOUND.into_response(),
        ReadError::Gone => StatusCode::GONE.into_response(),
        _ => unavailable(),
    })?;
    let details = state.keeper.details(name).await.map_err(|_| unavailable())?;
    let limits = state.keeper.retention().limits_of(name, &stream);
    let process = state.keeper.process(name);
    let quarantined = state.keeper.quarantined().into_iter().find(|stream| stream.name == *name);
    let reports = state.keeper.crash_reports_of(name);
    let messages = messages(state, request, name, &stream).await?;
    let buttons = Buttons::of(state, request);
    Ok(html! {
        div.title {
            h1 { (name) }
            @if let Some(process) = &process { (tree::badge(&process.state)) }
            @if let Some(pages) = host_of(request).and_then(|host| state.source.stream_pages(&host)) {
                a href={ (pages) (format::path(name)) } { "Public page" }
            }
        }
        @if let Some(stream) = &quarantined {
            p.notice.bad { "Quarantined" (events::quarantine_end(state, stream)) ". Appends fail with 503; reading and deleting work." }
        }
        (facts(state, &stream, &limits, &details, quarantined.is_some()))
        @if let Some(process) = &process { (process_facts(state, process)) }
        (identifiers(&stream))
        div.row.acts {
            @if quarantined.is_some() {
                (buttons.render(root, "lift", name.as_str(), "End the quarantine", "Restart the stream now?"))
            } @else {
                (buttons.render(root, "kill", name.as_str(), "Kill and restart", "Ends the actor of the stream as a crash does. Its restart policy decides what follows."))
            }
            @if limits.removes_data() {
                (buttons.render(root, "compact", name.as_str(), "Apply retention now", "Remove the messages that its retention policy does not keep?"))
            }
            (buttons.render(root, "delete", name.as_str(), "Delete", "The stream and its messages cannot be restored."))
            span.hint { (buttons.hint()) }
        }
        @if let Some(report) = reports.first() {
            section {
                div.heading {
                    h2 { "Last crash" }
                    @if reports.len() > 1 { a href=(crashes::link(root, name.as_str())) { "All " (reports.len()) " reports" } }
                }
                (crashes::card(state, root, report))
            }
        }
        (messages)
        (details::sections(state, root, name, &details))
    })
}

/// Returns the host name in the address of a page, without the port.
fn host_of(request: &Parts) -> Option<String> {
    let header = request.headers.get(HOST).and_then(|host| host.to_str().ok());
    let host = header.and_then(|host| host.parse::<Authority>().ok());
    let host = host.as_ref().or(request.uri.authority())?;
    Some(host.host().to_owned())
}

fn facts(
    state: &ObserverState,
    stream: &Metadata,
    limits: &Limits,
    details: &StreamDetails,
    is_quarantined: bool,
) -> Html {
    let now = state.keeper.now();
    let left = details.expires_at.map(|at| format::duration(at.since(now)));
    let ends = match (stream.expiry, left) {
        (_, None) => "never".to_owned(),
        (Expiry::Ttl(ttl), Some(left)) => {
            format!("in {left}, {} after its last use", format::duration(ttl.duration()))
        }
        (_, Some(left)) => format!("in {left}"),
    };
    html! {
        dl.facts {
            div { dt { "Type" } dd { (stream.content_type) } }
            div { dt { "Size" } dd { (format::bytes(stream.bytes)) @if let Some(limit) = stream.size_limit { " of at most " (format::bytes(limit.get())) } } }
            div { dt { "Messages" } dd { (layout::message_count(stream.message_count)) @if stream.folded { " written" } } }
            div { dt { "Accepts messages" } dd { @if stream.closed { "no, it is closed" } @else if is_quarantined { "no, it is quarantined" } @else { "yes" } } }
            div { dt { "Keeps" } dd { @if stream.folded { "the newest changes of each row" } @else { (keeps(limits)) } } }
            @if let Some(settings) = limits.rule_settings() { div { dt { "Retention rule" } dd { (settings) } } }
            div { dt { "Expires" } dd { (ends) } }
            div { dt { "Created" } dd { time datetime=(stream.created_at.to_rfc3339()) { (format::duration(now.since(stream.created_at))) " ago" } } }
        }
    }
}

/// Renders what clients and logs call the stream, folded.
fn identifiers(stream: &Metadata) -> Html {
    html! {
        details.more id="identifiers" {
            summary { "Offsets and identifiers" }
            dl.facts {
                div { dt { "First offset" } dd { code { (stream.earliest_offset) } } }
                div { dt { "Next offset" } dd { code { (stream.next_offset) } } }
                div { dt { "Stream id" } dd { code { (stream.id) } } }
                div { dt { "Created" } dd { (stream.created_at.to_rfc3339()) } }
            }
        }
    }
}

/// Formats a retention policy: `at most 1 h, 1 000 messages`.
pub(super) fn keeps(limits: &Limits) -> String {
    let messages = keeps_messages(&limits.retention());
    match limits.delete_after {
        Some(time) => format!(
            "{messages}, until it has had no append for {}",
            format::duration(time.duration())
        ),
        None => messages,
    }
}

fn keeps_messages(retention: &Retention) -> String {
    if retention.is_unlimited() {
        return "everything".to_owned();
    }
    let age = retention.max_age.map(|age| format::duration(age.duration()));
    let messages =
        retention.max_messages.map(|count| format!("{} messages", format::count(count.get())));
    let bytes = retention.max_bytes.map(|bytes| format::bytes(bytes.get()));
    let limits: Vec<String> = [age, messages, bytes].into_iter().flatten().collect();
    format!("at most {}", limits.join(", "))
}

fn process_facts(state: &ObserverState, process: &StreamProcess) -> Html {
    html! {
        dl.facts {
            div { dt { "Live readers" } dd { (format::count(process.readers() as u64)) } }
            div { dt { "Queued requests" } dd { (format::count(process.mailbox)) } }
            div { dt { "Unsaved writes" } dd { (format::count(process.pending_commits as u64)) } }
            div { dt { "Restarts" } dd { (format::count(process.restarts)) } }
            div { dt { "Restart policy" } dd { (state.keeper.describe_policy(&process.name)) } }
        }
    }
}

/// Renders the newest messages, or those from a given offset. Reading renews a TTL, so a stream
/// with a TTL is read on request only.
async fn messages(
    state: &ObserverState,
    request: &Parts,
    name: &StreamName,
    stream: &Metadata,
) -> Result<Html, Response> {
    let asked = parameter(request, "offset").and_then(|offset| offset.parse::<Offset>().ok());
    if matches!(stream.expiry, Expiry::Ttl(_)) && asked.is_none() {
        let earliest = stream.earliest_offset;
        return Ok(html! {
            p.notice { "Reading this stream postpones its expiry. " a href={ "?offset=" (earliest) } { "Read its messages" } }
        });
    }
    let from = asked.map_or(ReadFrom::Last(SHOWN), ReadFrom::At);
    let page = match state.keeper.read_messages(name, from, READ_BYTES).await {
        Ok(page) => page,
        // Retention may have dropped the messages meanwhile, or the offset is invalid.
        Err(error) => return Ok(html! { p.notice { "No messages from there: " (error) } }),
    };
    let mut shown: Vec<&Message> = page.messages.iter().take(SHOWN as usize).collect();
    let earliest = stream.earliest_offset.position();
    let has_older = shown.first().is_some_and(|oldest| oldest.start.position() > earliest);
    if asked.is_none() {
        shown.reverse();
    }
    let is_json = stream.content_type.is_json();
    let next = page.messages.get(SHOWN as usize).map_or(page.next_offset, |message| message.start);
    Ok(html! {
        section {
            h2 { @if asked.is_some() { "Messages from an offset" } @else { "Newest messages first" } }
            @if !page.messages.is_empty() { (layout::legend()) }
            div.messages role="log" aria-label="Messages" aria-live="off" {
                @for message in &shown { (row(message, is_json)) }
                @if page.messages.is_empty() { p.muted.pad { "There are none from here on." } }
            }
            nav.pages aria-label="Messages" {
                @if has_older { span.muted { "Older messages are not shown." } }
                a href={ "?offset=" (stream.earliest_offset) } { "Beginning" }
                @if asked.is_some() {
                    @if next != stream.next_offset { a href={ "?offset=" (next) } { "Next" } }
                    a href="?" { "Newest, live" }
                }
            }
        }
    })
}

fn row(message: &Message, is_json: bool) -> Html {
    let shown = &message.data[..message.data.len().min(SHOWN_BYTES)];
    let cut = message.data.len() - shown.len();
    let text = std::str::from_utf8(shown).ok().map(str::to_owned);
    // The text may be cut inside a character, so it is decoded lossily.
    let text =
        text.or_else(|| (is_json || cut > 0).then(|| String::from_utf8_lossy(shown).into_owned()));
    let start = message.start.position();
    html! {
        article.message {
            span.beginning {
                a.offset href={ "?offset=" (message.start) } { (start) }
                button.copy type="button" value=(message.start) title={ "Copy the offset " (message.start) } { "copy" }
            }
            @match text {
                Some(text) if is_json && is_erased(&text) => span.erased { "erased" },
                Some(text) if is_json => details id={ "message-" (start) } {
                    summary.json { (text.chars().take(LINE).collect::<String>()) @if text.len() > LINE { " …" } }
                    pre.json { (text) }
                },
                Some(text) => pre { (text) },
                None => (hex(shown)),
            }
            @if cut > 0 { span.cut { (format::bytes(cut as u64)) " more" } }
        }
    }
}

/// Whether a JSON message is the blank of an erased one: `null` or `0`, filled up with spaces.
fn is_erased(text: &str) -> bool {
    text.ends_with(' ') && ["null", "0"].contains(&text.trim_end())
}

/// Renders 16 bytes a line, in two columns that can wrap on a narrow screen.
fn hex(bytes: &[u8]) -> Html {
    let column = |show: fn(&u8) -> String, between: &str| {
        let line = |row: &[u8]| row.iter().map(show).collect::<Vec<_>>().join(between);
        bytes.chunks(16).map(line).collect::<Vec<_>>().join("\n")
    };
    let digits = column(|byte| format!("{byte:02x}"), " ");
    let characters =
        column(|byte| if (32..127).contains(byte) { char::from(*byte) } else { '.' }.into(), "");
    html! { div.hex { pre.digits { (digits) } pre.characters { (characters) } } }
}
