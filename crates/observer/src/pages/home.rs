//! `GET /`: general information and links, for people and for programs.

use std::sync::Arc;

use axum::extract::{Request, State};
use axum::response::{IntoResponse, Redirect, Response};
use http::HeaderMap;
use http::header::{ACCEPT, HOST};
use http::request::Parts;
use maud::{Html, html};
use streamkeeper::{Metadata, StreamName};

use super::{Site, parameter};
use crate::layout::{self, Page};
use crate::table::{self, Column};
use crate::{Wish, format, sign_in};

/// The stream of the commands to try.
const EXAMPLE: &str = "hello";

/// The number of rows from which a page is full, and of names that are listed at once.
const ROWS: usize = 50;

/// The maximum number of listings for a page. Each skips a large folder.
const LISTINGS: usize = 10;

/// Shows the page. Programs that do not accept HTML get text.
pub(super) async fn show(State(site): State<Arc<Site>>, request: Request) -> Response {
    let (mut request, _) = request.into_parts();
    if let Err(refused) = site.gate.admit(&request, Wish::Visit).await {
        return sign_in::refusal(&*site.gate, &request, "/", refused, "read");
    }
    if !wants_html(&request.headers) {
        let mut response = text(&site).into_response();
        layout::protect(response.headers_mut());
        return response;
    }
    // A visitor who is refused gets the page without streams.
    let tenant = site.gate.identify(&mut request).await.unwrap_or_default();
    let prefix = trimmed(&parameter(&request, "prefix").unwrap_or_default()).to_owned();
    let listing = match site.gate.admit(&request, Wish::List(&format!("{tenant}{prefix}"))).await {
        Ok(()) => listing(&site, &request, &tenant, prefix).await.map_or(List::None, List::Shown),
        Err(refused) if refused.status() == http::StatusCode::NOT_FOUND => List::None,
        Err(_) => List::Refused { prefix },
    };
    let is_open = match StreamName::new(&format!("{tenant}{EXAMPLE}")) {
        Ok(name) => site.gate.admit(&request, Wish::Create(&name)).await.is_ok(),
        Err(_) => true,
    };
    Page {
        root: "",
        title: "Streamkeeper",
        script: Some("home.js"),
        navigation: sign_in::sign_out_button(&*site.gate, &request, "/"),
        content: content(&site, &request, &listing, is_open),
    }
    .render()
}

/// `GET /streams?name=NAME`: redirects from the form to a stream.
pub(super) async fn go(request: Request) -> Response {
    let (request, _) = request.into_parts();
    if let Some(refusal) = super::refuse_long_names(&request, request.uri.path()) {
        return refusal;
    }
    let name = parameter(&request, "name").or_else(|| parameter(&request, "prefix"));
    let name = name.map(|name| StreamName::new(trimmed(&name)));
    // Relative, so that it works below any path of a proxy.
    let up = if request.uri.path().ends_with('/') { "../" } else { "" };
    match name {
        Some(Ok(name)) => {
            Redirect::to(&format!("{up}streams/{}", format::path(&name))).into_response()
        }
        Some(Err(invalid)) => {
            let mut page =
                layout::message(request.uri.path(), "Invalid name", html! { p { (invalid) "." } });
            *page.status_mut() = http::StatusCode::BAD_REQUEST;
            page
        }
        None => Redirect::to(if up.is_empty() { "./" } else { up }).into_response(),
    }
}

/// Removes what typing or pasting adds around a name.
fn trimmed(name: &str) -> &str {
    name.trim().trim_start_matches('/')
}

fn wants_html(headers: &HeaderMap) -> bool {
    headers
        .get_all(ACCEPT)
        .iter()
        .any(|accept| accept.to_str().is_ok_and(|accept| accept.contains("text/html")))
}

fn text(site: &Site) -> String {
    let version = env!("CARGO_PKG_VERSION");
    let streams = &site.streams;
    format!(
        "Streamkeeper {version}: a server of Durable Streams.\n\n\
         PUT    /{streams}/NAME    create a stream\n\
         POST   /{streams}/NAME    append to it\n\
         GET    /{streams}/NAME    read it; ?offset=-1&live=sse follows it\n\
         GET    /streams/NAME      the same, as a page for people\n\
         GET    /healthz, /readyz  whether the server does its work\n\n\
         Each stream is a supervised actor. The observer shows the supervision tree: start the\n\
         server with --admin-listen 127.0.0.1:4438, or run `streamkeeper demo`.\n"
    )
}

/// The list of streams that a visitor receives.
enum List {
    Shown(Streams),
    /// The visitor may not list this prefix, but perhaps a longer one.
    Refused {
        prefix: String,
    },
    /// The server lists no streams.
    None,
}

/// A part of the list of streams.
struct Streams {
    /// The names begin with this text.
    prefix: String,
    rows: Vec<Row>,
    next: Option<StreamName>,
}

enum Row {
    /// The common start of several names, up to a slash.
    Folder(String),
    /// No metadata if the visitor may not read the stream, or if it was deleted meanwhile.
    Stream(StreamName, Option<Box<Metadata>>),
}

/// The start of a name up to the first slash after `skip` bytes.
fn folder(name: &StreamName, skip: usize) -> Option<&str> {
    Some(&name.as_str()[..=skip + name.as_str().get(skip..)?.find('/')?])
}

/// Returns the requested part of the list; `None` if the storage fails.
async fn listing(site: &Site, request: &Parts, tenant: &str, prefix: String) -> Option<Streams> {
    let full = |name: &str| format!("{tenant}{name}");
    let shown = |name: &StreamName| StreamName::new(name.as_str().strip_prefix(tenant)?).ok();
    let start = full(&prefix);
    let mut next =
        parameter(request, "after").and_then(|after| StreamName::new(&full(&after)).ok());
    let mut rows = Vec::new();
    for _ in 0..LISTINGS {
        let listing = site.keeper.list(&start, next.as_ref(), ROWS).await.ok()?;
        next = listing.next;
        let skip = start.len();
        for names in listing
            .names
            .chunk_by(|a, b| folder(a, skip).is_some_and(|a| Some(a) == folder(b, skip)))
        {
            let name = &names[0];
            if let Some(folder) = folder(name, skip).filter(|_| names.len() > 1) {
                rows.push(Row::Folder(folder[tenant.len()..].to_owned()));
                let end = StreamName::new(&format!("{folder}{}", char::MAX)).ok();
                next = next.and_then(|next| Some(next).max(end));
            } else {
                let may_read = site.gate.admit(request, Wish::Read(name)).await.is_ok();
                let found = if may_read { site.keeper.metadata(name).await.ok() } else { None };
                rows.extend(shown(name).map(|name| Row::Stream(name, found.map(Box::new))));
            }
        }
        if next.is_none() || rows.len() >= ROWS {
            break;
        }
    }
    Some(Streams { prefix, rows, next: next.as_ref().and_then(shown) })
}

fn content(site: &Site, request: &Parts, list: &List, is_open: bool) -> Html {
    let (streams, prefix) = match list {
        List::Shown(streams) => (Some(streams), Some(&streams.prefix)),
        List::Refused { prefix } => (None, Some(prefix)),
        List::None => (None, None),
    };
    // Commands to try come first until there are streams.
    let is_new =
        prefix.is_none_or(String::is_empty) && streams.is_none_or(|list| list.rows.is_empty());
    html! {
        section.hero {
            h1 { "This is a server of durable streams" }
            p.lead {
                "A stream is an append-only log with a URL. Writers append, readers catch up from any offset and then follow live. "
                "Acknowledged data survives crashes."
            }
        }
        @if is_new { (commands(site, request, is_open)) }
        section id="list" {
            h2 { "Streams" }
            form.search action="./" method="get" role="search" {
                label for="prefix" { @if prefix.is_some() { "Name, or its beginning" } @else { "Name" } }
                div.row {
                    input id="prefix" name="prefix" value=[prefix] placeholder="chat/1" autocomplete="off" spellcheck="false";
                    @if streams.is_some() { button type="submit" { "Search" } }
                    button formaction="streams" { "Open" }
                    @if let List::Refused { .. } = list { button type="submit" { "Search" } }
                }
            }
            @match list {
                List::Shown(streams) => (table(site, streams)),
                List::Refused { prefix } => p.hint {
                    "You may not list " @if prefix.is_empty() { "all streams" } @else { "the streams that begin with " code { (prefix) } }
                    ". If you have a grant for a prefix, such as " code { "team/" } ", search for that prefix."
                },
                List::None => {},
            }
        }
        @if !is_new { (commands(site, request, is_open)) }
        section {
            h2 { "Supervision" }
            p {
                "Each stream is a supervised actor, which restarts after a crash. To watch the supervision tree, start the server with "
                code { "--admin-listen 127.0.0.1:4438" } " and open the observer at that address. "
                code { "streamkeeper demo" } " shows it with a temporary server."
            }
        }
        footer.muted {
            "Streamkeeper " (env!("CARGO_PKG_VERSION")) ". Health: "
            a href="healthz" { "alive" } ", " a href="readyz" { "ready" } "."
        }
    }
}

/// Renders commands that can be pasted into a shell. The script replaces the address by that of the
/// page, which a proxy may have changed. Unless the server is open to everyone, they need a key.
fn commands(site: &Site, request: &Parts, is_open: bool) -> Html {
    let host = request.headers.get(HOST).and_then(|host| host.to_str().ok());
    let host = host.or(request.uri.authority().map(|host| host.as_str()));
    let address = html! {
        span.address { "http://" (host.unwrap_or("localhost:4437")) } "/" (site.streams) "/" (EXAMPLE)
    };
    let key = if is_open { "" } else { " -H \"Authorization: Bearer $KEY\"" };
    html! {
        section {
            div.heading {
                h2 { "Try it" }
                button type="button" data-copy="commands" hidden { "Copy" }
            }
            pre.code id="commands" tabindex="0" {
                @if !is_open { "KEY=...  # an API key; `streamkeeper key create` makes one\n" }
                "curl -X PUT " (address) " -H 'Content-Type: text/plain'" (key) "\n"
                "curl -X POST " (address) " -H 'Content-Type: text/plain'" (key) " -d 'hi there'\n"
                "curl " (address) (key)
            }
            p { "Then open " a href={ "streams/" (EXAMPLE) } { "the page of that stream" } " and append more." }
        }
    }
}

fn table(site: &Site, streams: &Streams) -> Html {
    let Streams { prefix, rows, next } = streams;
    let now = site.keeper.now();
    let link = |prefix: &str, after: Option<&StreamName>| {
        let mut query = form_urlencoded::Serializer::new(String::new());
        let query = query.append_pair("prefix", prefix);
        format!("./?{}", query.extend_pairs(after.map(|name| ("after", name.as_str()))).finish())
    };
    let [name, kind] = ["Name", "Type"].map(Column::text);
    let [messages, size, created] = ["Messages", "Size", "Created"].map(Column::number);
    let row = |row: &Row| {
        let (title, stream) = match row {
            Row::Folder(name) => (html! { a.folder href=(link(name, None)) { (name) } }, None),
            Row::Stream(name, stream) => {
                (html! { a href={ "streams/" (format::path(name)) } { (name) } }, stream.as_deref())
            }
        };
        vec![
            html! { (title) @if stream.is_some_and(|stream| stream.closed) { " " span.badge.muted { "closed" } } },
            html! { @if let Some(stream) = stream { (layout::content_type(&stream.content_type)) } },
            html! { @if let Some(stream) = stream { (layout::message_count(stream.message_count)) @if stream.folded { " written" } } },
            html! { @if let Some(stream) = stream { (format::bytes(stream.bytes)) } },
            html! { @if let Some(stream) = stream { (format::duration(now.since(stream.created_at))) " ago" } },
        ]
    };
    html! {
        @if rows.is_empty() && prefix.is_empty() { p.muted { "No streams found." } }
        @else if rows.is_empty() { p.notice { "No stream's name begins with " code { (prefix) } ". The search does not look inside names." } }
        @else { (table::render("Streams", &[name, kind, messages, size, created], rows.iter().map(row).collect())) }
        @if next.is_some() { nav.pages aria-label="Pages" { a href=(link(prefix, next.as_ref())) { "Next" } } }
    }
}
