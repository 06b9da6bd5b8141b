//! `GET /streams/NAME`: a page for one stream. Its script reads the stream over the API, so the
//! page needs no reader of its own, and the API controls access.

use std::sync::Arc;

use axum::extract::{Request, State};
use axum::response::{IntoResponse, Response};
use http::StatusCode;
use http::request::Parts;
use maud::{Html, html};
use streamkeeper::{Expiry, Metadata, Offset, ReadError, StreamName};

use super::{Site, parameter};
use crate::layout::{self, Page};
use crate::{Wish, format, sign_in};

/// The bytes shown from the end of a stream, unless the URL gives an offset.
const RECENT_BYTES: u64 = 64 << 10;

/// The same for an answer or a chat, whose data is much larger than its text.
const ANSWER_BYTES: u64 = 16 << 20;

/// Parameters of the page itself; all others are credentials of the visitor and are passed on to
/// the stream.
const OWN: &[&str] =
    &["offset", "view", "live", "cursor", "page-size", "epochs", "message-offsets"];

pub(super) async fn show(State(site): State<Arc<Site>>, request: Request) -> Response {
    let (mut request, _) = request.into_parts();
    let tenant = site.gate.identify(&mut request).await;
    let path = request.uri.path();
    let tenant = match tenant {
        Ok(tenant) => tenant,
        Err(refused) => return sign_in::refusal(&*site.gate, &request, path, refused, "read"),
    };
    // The visitor knows the stream by its name without the tenant.
    let names = StreamName::from_path(path.strip_prefix("/streams/").unwrap_or_default())
        .and_then(|name| Ok((StreamName::new(&format!("{tenant}{name}"))?, name)));
    let (full, name) = match names {
        Ok(names) => names,
        Err(invalid) => {
            let mut page = layout::message(path, "Invalid name", html! { p { (invalid) "." } });
            *page.status_mut() = StatusCode::BAD_REQUEST;
            return page;
        }
    };
    for wish in [Wish::Visit, Wish::Read(&full)] {
        if let Err(refused) = site.gate.admit(&request, wish).await {
            return sign_in::refusal(&*site.gate, &request, path, refused, &format!("read:{name}"));
        }
    }
    let stream = match site.keeper.metadata(&full).await {
        Ok(stream) => stream,
        Err(ReadError::NotFound) => return missing(&site, &request, &name, &full).await,
        Err(ReadError::Gone) => {
            let content = html! { p { code { (name) } " was deleted. Its forks still exist." } };
            let mut page = layout::message(path, "Deleted", content);
            *page.status_mut() = StatusCode::GONE;
            return page;
        }
        Err(_) => return layout::refusal(path, StatusCode::SERVICE_UNAVAILABLE.into_response()),
    };
    let may_append = !stream.closed && site.gate.admit(&request, Wish::Append(&full)).await.is_ok();
    let root = layout::root_of(path);
    let view = View {
        site: &site,
        root: &root,
        name: &name,
        stream: &stream,
        request: &request,
        may_append,
    };
    let title = format!("{name} · Streamkeeper");
    Page {
        root: &root,
        title: &title,
        script: Some("stream.js"),
        navigation: html! {
            a href={ (root) "./" } { "All streams" }
            (sign_in::sign_out_button(&*site.gate, &request, path))
        },
        content: view.content(),
    }
    .render()
}

/// Renders the page of a stream that does not exist, with a form that creates it.
async fn missing(site: &Site, request: &Parts, name: &StreamName, full: &StreamName) -> Response {
    let root = layout::root_of(request.uri.path());
    let may_create = site.gate.admit(request, Wish::Create(full)).await.is_ok();
    let url = format!("{root}{}/{}", site.streams, format::path(name));
    let content = html! {
        section.narrow id="missing" data-url={ (url) (credentials(request)) } {
            h1 { "No such stream" }
            p { code { (name) } " does not exist. This page shows it as soon as it is created." }
            @if may_create {
                form id="create" {
                    label for="type" { "Create it with the content type" }
                    div.row {
                        select id="type" {
                            @for kind in ["text/plain", "application/json", "application/octet-stream"] { option { (kind) } }
                        }
                        button type="submit" { "Create" }
                        output id="answer" role="status" {}
                    }
                }
            }
            p { a href={ (root) "./" } { "Home" } }
        }
    };
    let script = Some("missing.js");
    let navigation = sign_in::sign_out_button(&*site.gate, request, request.uri.path());
    let page = Page { root: &root, title: "No such stream", script, navigation, content };
    let mut response = page.render();
    *response.status_mut() = StatusCode::NOT_FOUND;
    response
}

struct View<'a> {
    site: &'a Site,
    root: &'a str,
    name: &'a StreamName,
    stream: &'a Metadata,
    request: &'a Parts,
    may_append: bool,
}

impl View<'_> {
    fn content(&self) -> Html {
        let Self { name, stream, .. } = self;
        let kind = stream.content_type.as_str();
        let mode = self.mode();
        let is_text = ["text", "answer", "chat"].contains(&mode);
        let has_filter = ["json", "events"].contains(&mode);
        // A link from a page with the newest messages has a `cursor`, and keeps their order.
        let is_recent = self.parameter("offset").is_none();
        let newest_first = !is_text && (is_recent || self.parameter("cursor").is_some());
        // The script counts offsets from the lengths of the messages, so it must receive them all.
        let has_gaps =
            stream.folded || ["where", "fold"].iter().any(|name| self.parameter(name).is_some());
        let url = format!("{}{}/{}", self.root, self.site.streams, format::path(name));
        html! {
            div.stream data-url=(url) data-type=(kind) data-mode=(mode) data-offset=(self.start())
                data-query=(query_without(self.request, OWN)) data-earliest=(stream.earliest_offset.position()) data-recent[is_recent]
                data-folded[stream.folded] data-gaps[has_gaps] data-incarnation=(stream.id) id="stream" {
                div.title {
                    h1 { (name) }
                    p.status role="status" id="status" { "Connecting" }
                    a.button id="newest" href={ "?" (query_without(self.request, &["offset", "cursor"])) } { "Newest" }
                }
                dl.facts {
                    div { dt { "Type" } dd { (kind) } }
                    div { dt { "Size" } dd id="size" { (size(stream)) } }
                    div.wide { dt { "Created" } dd { time datetime=(stream.created_at.to_rfc3339()) { (format::utc(stream.created_at)) " UTC" } } }
                    div { dt { "Expires" } dd { (ends(stream)) } }
                    div.wide { dt { "Offset" } dd { code id="offset" { (stream.next_offset) } } }
                }
                div.bar {
                    nav aria-label="View" {
                        @for (value, label) in self.views() {
                            a href=(self.link("view", value)) data-view=(value) aria-current=[(*value == mode).then_some("true")] { (label) }
                        }
                    }
                    nav aria-label="Begin at" {
                        a href=(self.link("offset", "-1")) { "Beginning" }
                        a href=(self.link("offset", "now")) { "Now" }
                    }
                    @if has_filter {
                        input type="search" id="filter" aria-label="Filter" placeholder="Filter messages on this page"
                            autocomplete="off" spellcheck="false";
                    }
                    div.actions {
                        button type="button" id="pause" aria-pressed="false" { "Pause" }
                        button type="button" id="share" { "Copy link" }
                        button type="button" id="show-code" aria-expanded="false" aria-controls="code" { "QR code" }
                        a.button href=(self.whole_stream(&url)) { "Raw" }
                    }
                }
                figure.code id="code" hidden {
                    img id="code-image" alt="QR code of the link to this place of the stream" width="240" height="240";
                    figcaption { "Opens what this page shows. " span id="code-note" {} }
                }
                @if !newest_first { (self.older()) }
                noscript { p.notice { "This page needs JavaScript to follow the stream; the raw stream does not." } }
                // Where new messages appear.
                @if !is_text { (self.append_form()) }
                @if stream.folded {
                    p.muted id="folded" { "This is a folded table: changes of a row that later ones replace are left out." }
                } @else if !has_gaps && ["json", "events", "hex"].contains(&mode) { (layout::legend()) }
                @if has_filter { p.notice id="no-match" role="status" hidden { "No message on this page matches the filter." } }
                div.messages.newest-first[newest_first] id="messages" role="log" aria-label="Messages" aria-live="off" tabindex="0" {}
                @if newest_first { (self.older()) }
                @if is_text { (self.append_form()) }
            }
        }
    }

    /// Renders the notice for a page that does not begin with the first message. The script reveals
    /// it when it removes messages. An image is shown whole.
    fn older(&self) -> Html {
        let earliest = self.stream.earliest_offset.position();
        let is_whole = self.mode() == "image" || self.start().position() <= earliest;
        html! {
            p.muted id="older" hidden[is_whole] { "Older messages are not shown. " a href=(self.link("offset", "-1")) { "Show from the beginning" } }
        }
    }

    fn append_form(&self) -> Html {
        let kind = &self.stream.content_type;
        let takes_file = !self.is_text() && !kind.is_json();
        html! {
            // Other JSON than a record would break the chat.
            @if self.may_append && self.mode() != "chat" {
                form.append id="append" {
                    label for="text" { "Append " (kind) }
                    div.row {
                        @if takes_file {
                            input type="file" id="text" required;
                        } @else {
                            textarea id="text" rows="1" required spellcheck="false" placeholder=(example(self.stream)) {}
                        }
                        button type="submit" title="Ctrl+Enter" { "Append" }
                    }
                    output id="answer" for="text" role="status" {}
                }
            }
            p.muted id="closed" hidden[!self.stream.closed] { "The stream is closed: nothing can be appended any more." }
        }
    }

    fn is_text(&self) -> bool {
        let essence = self.stream.content_type.essence();
        essence.starts_with("text/")
            || ["application/ndjson", "application/x-ndjson", "application/xml"]
                .contains(&essence.as_str())
    }

    fn views(&self) -> &'static [(&'static str, &'static str)] {
        if self.stream.content_type.is_json() && self.name.as_str().ends_with("/history") {
            &[("chat", "Chat"), ("json", "JSON"), ("text", "Text"), ("hex", "Hex")]
        } else if self.stream.content_type.is_json() {
            &[("json", "JSON"), ("text", "Text"), ("hex", "Hex")]
        } else if self.stream.content_type.essence() == "text/event-stream" {
            &[("answer", "Answer"), ("events", "Events"), ("text", "Text"), ("hex", "Hex")]
        } else if self.stream.content_type.essence().starts_with("image/") {
            &[("image", "Image"), ("hex", "Hex")]
        } else {
            &[("text", "Text"), ("hex", "Hex")]
        }
    }

    /// Returns the display mode: from the URL, or else by content type.
    fn mode(&self) -> &'static str {
        let views = self.views();
        let asked = self.parameter("view");
        let found = views.iter().find(|(value, _)| Some(*value) == asked.as_deref());
        let is_binary = views[0].0 == "text" && !self.is_text();
        found.map_or(if is_binary { "hex" } else { views[0].0 }, |(value, _)| value)
    }

    /// Returns the offset at which the page begins.
    fn start(&self) -> Offset {
        let Metadata { earliest_offset, next_offset, .. } = self.stream;
        match self.parameter("offset").as_deref() {
            Some("now") => *next_offset,
            Some("-1") => *earliest_offset,
            given => given.and_then(|given| given.parse().ok()).unwrap_or_else(|| {
                let is_long = ["answer", "chat"].contains(&self.mode());
                let bytes = if is_long { ANSWER_BYTES } else { RECENT_BYTES };
                recent_offset(self.stream, bytes)
            }),
        }
    }

    fn parameter(&self, name: &str) -> Option<String> {
        parameter(self.request, name)
    }

    /// Returns a link to all data of the stream at `url`, in one response.
    fn whole_stream(&self, url: &str) -> String {
        let query = query_without(self.request, OWN);
        let mut query = form_urlencoded::Serializer::for_suffix(query, 0);
        format!("{url}?{}", query.append_pair("page-size", "all").finish())
    }

    /// Returns a link to this page with another value of one parameter. It omits `cursor`, the
    /// position to which a copied link scrolls.
    fn link(&self, name: &str, value: &str) -> String {
        let link = format!("?{}", query_without(self.request, &[name, "cursor"]));
        form_urlencoded::Serializer::for_suffix(link, 1).append_pair(name, value).finish()
    }
}

/// Returns the offset of the last `bytes` of a stream, or of all that it has.
fn recent_offset(stream: &Metadata, bytes: u64) -> Offset {
    let recent = stream.next_offset.position().saturating_sub(bytes);
    stream.epochs.offset(recent.max(stream.earliest_offset.position()))
}

/// Returns the query of a page without some parameters.
fn query_without(request: &Parts, names: &[&str]) -> String {
    let query = request.uri.query().unwrap_or_default();
    let kept = form_urlencoded::parse(query.as_bytes()).filter(|(key, _)| !names.contains(&&**key));
    form_urlencoded::Serializer::new(String::new()).extend_pairs(kept).finish()
}

/// Returns the visitor's credentials as the end of a URL.
fn credentials(request: &Parts) -> String {
    match query_without(request, OWN) {
        query if query.is_empty() => query,
        query => format!("?{query}"),
    }
}

/// Formats the size: `3 messages, 78 B`. The messages of a fork are not counted.
fn size(stream: &Metadata) -> String {
    let bytes = format::bytes(stream.bytes);
    // A folded table counts the changes that it no longer has, too.
    let written = if stream.folded { " written" } else { "" };
    match stream.message_count {
        Some(1) => format!("1 message{written}, {bytes}"),
        Some(count) => format!("{} messages{written}, {bytes}", format::count(count)),
        None => bytes,
    }
}

/// Renders the expiry. The script counts down to a fixed time. A TTL restarts with each read,
/// including those of the page.
fn ends(stream: &Metadata) -> Html {
    let text = match stream.expiry {
        Expiry::Never => "never".to_owned(),
        Expiry::Ttl(ttl) => format!("{} after its last use", format::duration(ttl.duration())),
        Expiry::At(time) => time.to_rfc3339(),
    };
    html! {
        @match stream.expiry {
            Expiry::At(time) => time datetime=(time.to_rfc3339()) id="ends" { (text) },
            _ => (text),
        }
    }
}

fn example(stream: &Metadata) -> &'static str {
    if stream.content_type.is_json() { "{\"hello\": \"world\"}" } else { "Type what to append" }
}
