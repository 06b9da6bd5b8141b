//! All streams: those that have an actor in a table that can be searched and sorted, and the names
//! of all, page by page.

use axum::extract::{Request, State};
use axum::response::Response;
use http::request::Parts;
use maud::{Html, html};
use streamkeeper::{StreamName, StreamProcess, Timestamp};

use super::{Mounted, ObserverState, parameter, tree, unavailable};
use crate::table::{self, Column};
use crate::{ProcessOrder, ProcessQuery, ProcessTable, format, layout};

/// The number of rows on a page.
const ROWS: usize = 100;

/// The columns with figures: the value of `sort`, and the heading.
const COLUMNS: &[(&str, &str)] = &[
    ("bytes", "Size"),
    ("messages", "Messages"),
    ("used", "Last use"),
    ("readers", "Readers"),
    ("mailbox", "Queued"),
    ("pending", "Unsaved"),
    ("restarts", "Restarts"),
];

pub(super) async fn show(State((state, base)): State<Mounted>, request: Request) -> Response {
    let (request, _) = request.into_parts();
    let content = async {
        if parameter(&request, "all").is_some() {
            names(&state, &request).await
        } else {
            Ok(table(&state, &request))
        }
    };
    state.show(&request, &base, "Streams", content).await
}

fn table(state: &ObserverState, request: &Parts) -> Html {
    let search = parameter(request, "q").unwrap_or_default();
    let sort = parameter(request, "sort").unwrap_or_else(|| "name".to_owned());
    let descends = parameter(request, "descending").is_some();
    let page = parameter(request, "page").and_then(|page| page.parse().ok()).unwrap_or(0_usize);
    let order = ProcessOrder::named(&sort).unwrap_or_default();
    let skip = page.saturating_mul(ROWS);
    let query = ProcessQuery { contains: search, order, descending: descends, skip, limit: ROWS };
    let ProcessTable { streams, total } = query.run(&state.keeper);
    let search = query.contains;
    let sorting = |column: Column<'static>, value: &str| {
        let is_sorted = sort == value;
        let order = if descends { "descending" } else { "ascending" };
        // The largest figures are wanted first, but names in their order.
        let next = if is_sorted { !descends } else { value != "name" };
        column.sorted_by(link(&search, value, next, 0), is_sorted.then_some(order))
    };
    let mut columns = vec![sorting(Column::text("Name"), "name"), Column::text("State")];
    columns.extend(COLUMNS.iter().map(|(value, heading)| sorting(Column::number(heading), value)));
    columns.push(Column::text("Type"));
    let now = state.keeper.now();
    let found = if total == 1 {
        "1 active stream".to_owned()
    } else {
        format!("{} active streams", format::count(total as u64))
    };
    html! {
        h1 { "Streams" }
        (search_form(&search, false))
        p.muted { (found) @if !search.is_empty() { " with " code { (search) } " in the name. The search skips dormant streams." } }
        @if total > 0 { (table::render("Streams", &columns, streams.iter().map(|stream| row(stream, now)).collect())) }
        p.hint { "Active streams are in memory because they were used lately. Queued are requests that wait for the stream, unsaved are writes that are not on disk yet." }
        nav.pages aria-label="Pages" {
            @if page > 0 { a href=(link(&search, &sort, descends, page - 1)) { "Previous" } }
            @if total > page.saturating_add(1).saturating_mul(ROWS) { a href=(link(&search, &sort, descends, page + 1)) { "Next" } }
        }
    }
}

fn row(stream: &StreamProcess, now: Timestamp) -> Vec<Html> {
    let count = |count: u64| html! { (format::count(count)) };
    vec![
        html! { a href={ "streams/" (format::path(&stream.name)) } { (stream.name) } },
        tree::badge(&stream.state),
        html! { @if let Some(bytes) = stream.bytes { (format::bytes(bytes)) } },
        html! { @if stream.bytes.is_some() { (layout::message_count(stream.messages)) } },
        html! { @if let Some(at) = stream.last_used { (format::duration(now.since(at))) " ago" } },
        count(stream.readers() as u64),
        count(stream.mailbox),
        count(stream.pending_commits as u64),
        count(stream.restarts),
        html! { @if let Some(kind) = &stream.content_type { (layout::content_type(kind)) } },
    ]
}

fn search_form(search: &str, all: bool) -> Html {
    let query = form_urlencoded::Serializer::new(String::new()).append_pair("q", search).finish();
    html! {
        form.search action="streams" method="get" role="search" {
            @if all { input type="hidden" name="all" value="1"; }
            label for="q" { @if all { "Names that begin with" } @else { "Names that contain" } }
            div.row {
                input id="q" name="q" value=(search) autocomplete="off" spellcheck="false";
                button type="submit" { "Search" }
                @if all { a href={ "streams?" (query) } { "Active streams only" } } @else { a href={ "streams?all=1&" (query) } { "Names of all streams" } }
            }
        }
    }
}

fn link(search: &str, sort: &str, descends: bool, page: usize) -> String {
    let mut link = form_urlencoded::Serializer::new(String::new());
    link.append_pair("sort", sort);
    if descends {
        link.append_pair("descending", "1");
    }
    if !search.is_empty() {
        link.append_pair("q", search);
    }
    if page > 0 {
        link.append_pair("page", &page.to_string());
    }
    format!("streams?{}", link.finish())
}

async fn names(state: &ObserverState, request: &Parts) -> Result<Html, Response> {
    let prefix = parameter(request, "q").unwrap_or_default();
    let after = parameter(request, "after").and_then(|after| StreamName::new(&after).ok());
    let listing =
        state.keeper.list(&prefix, after.as_ref(), ROWS).await.map_err(|_| unavailable())?;
    let mut next = form_urlencoded::Serializer::new(String::from("streams?all=1&"));
    next.append_pair("q", &prefix);
    if let Some(after) = &listing.next {
        next.append_pair("after", after.as_str());
    }
    Ok(html! {
        h1 { "All streams" }
        (search_form(&prefix, true))
        ul.names {
            @for name in &listing.names { li { a href={ "streams/" (format::path(name)) } { (name) } } }
        }
        @if listing.names.is_empty() { p.muted { "No streams found." } }
        @if listing.next.is_some() { nav.pages aria-label="Pages" { a href=(next.finish()) { "Next" } } }
    })
}
