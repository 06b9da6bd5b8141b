//! Subscriptions: their delivery method and their progress.

use axum::extract::{Request, State};
use axum::response::{IntoResponse, Response};
use http::StatusCode;
use http::request::Parts;
use maud::{Html, html};
use streamkeeper::SubscriptionError;
use streamkeeper::protocol::subscription::{
    Backlog, Delivery, Description, LinkPage, LinkType, Status, SubscriptionId,
};

use super::{Mounted, ObserverState, parameter, unavailable};
use crate::table::{self, Column};
use crate::{format, layout};

/// The number of subscriptions on a page. Each one is queried.
const ROWS: usize = 50;

/// The number of streams on the page of a subscription.
const LINKS: usize = 100;

pub(super) async fn list(State((state, base)): State<Mounted>, request: Request) -> Response {
    let (request, _) = request.into_parts();
    state.show(&request, &base, "Subscriptions", table(&state, &request)).await
}

async fn table(state: &ObserverState, request: &Parts) -> Result<Html, Response> {
    let after = parameter(request, "after").and_then(|after| SubscriptionId::new(&after).ok());
    let subscriptions = state.keeper.subscriptions();
    let ids = subscriptions.list(after.as_ref(), ROWS).await.map_err(|_| unavailable())?;
    let mut rows = Vec::new();
    for id in &ids {
        let page = LinkPage { after: None, limit: 1 };
        // A subscription deleted meanwhile has no row.
        let Ok(found) = subscriptions.get_page(id, page).await else { continue };
        rows.push(row(
            &found,
            subscriptions.backlog(id).await.ok(),
            failure(state, id).unwrap_or_default(),
        ));
    }
    let columns = [
        Column::text("Id"),
        Column::text("State"),
        Column::number("Behind"),
        Column::text("Wakes workers by"),
        Column::text("Streams"),
        Column::text("Last webhook error"),
    ];
    let next = ids.last().filter(|_| ids.len() == ROWS);
    Ok(html! {
        h1 { "Subscriptions" }
        @if rows.is_empty() { p.muted { "There are no subscriptions. They wake workers when streams have new data." } }
        @else { (table::render("Subscriptions", &columns, rows)) }
        @if let Some(next) = next {
            nav.pages aria-label="Pages" { a href={ "subscriptions?after=" (format::segment(next.as_str())) } { "Next" } }
        }
    })
}

fn row(found: &Description, backlog: Option<Backlog>, failure: Html) -> Vec<Html> {
    let config = &found.config;
    vec![
        html! { a href={ "subscriptions/" (format::segment(found.id.as_str())) } { (found.id) } },
        status(found.status),
        html! { (behind(backlog)) },
        delivery(found),
        html! {
            @if let Some(pattern) = &config.pattern { code { (pattern) } " " }
            @if !config.streams.is_empty() { (format::count(config.streams.len() as u64)) " by name" }
        },
        failure,
    ]
}

/// Formats the work that is not processed yet: `1.2 KiB in 3 streams`.
fn behind(backlog: Option<Backlog>) -> String {
    match backlog {
        None => "unknown".to_owned(),
        Some(Backlog { is_full: true, streams, .. }) => {
            format!("full: {} streams, and more are waiting", format::count(streams as u64))
        }
        Some(Backlog { streams: 0, .. }) => "up to date".to_owned(),
        Some(Backlog { streams: 1, bytes, .. }) => format!("{} in 1 stream", format::bytes(bytes)),
        Some(Backlog { streams, bytes, .. }) => {
            format!("{} in {} streams", format::bytes(bytes), format::count(streams as u64))
        }
    }
}

/// Renders the last failed webhook call; nothing if there was none.
fn failure(state: &ObserverState, id: &SubscriptionId) -> Option<Html> {
    let failure = state.keeper.subscriptions().last_webhook_failure(id)?;
    Some(html! {
        (failure.cause) ", " (format::duration(state.keeper.now().since(failure.at))) " ago"
    })
}

fn delivery(subscription: &Description) -> Html {
    html! {
        @match &subscription.config.delivery {
            Delivery::Webhook { url } => { "webhook " (url) },
            Delivery::PullWake { wake_stream: Some(stream) } => { "events in " (stream) },
            Delivery::PullWake { wake_stream: None } => "workers ask",
        }
    }
}

fn status(status: Status) -> Html {
    match status {
        Status::Active => html! { span.badge.good { "active" } },
        Status::Failed => html! { span.badge.bad { "failing" } },
    }
}

pub(super) async fn show(State((state, base)): State<Mounted>, request: Request) -> Response {
    let (request, _) = request.into_parts();
    let path = request.uri.path().strip_prefix(&*base).unwrap_or_default();
    let Ok(id) =
        SubscriptionId::from_path(path.strip_prefix("/subscriptions/").unwrap_or_default())
    else {
        return layout::refusal(path, StatusCode::BAD_REQUEST.into_response());
    };
    state.show(&request, &base, id.as_str(), one(&state, &request, &id)).await
}

async fn one(
    state: &ObserverState,
    request: &Parts,
    id: &SubscriptionId,
) -> Result<Html, Response> {
    let after = parameter(request, "after").and_then(|after| after.parse().ok());
    let page = LinkPage { after, limit: LINKS };
    let found = state.keeper.subscriptions().get_page(id, page).await;
    let found = found.map_err(|error| match error {
        SubscriptionError::NotFound => StatusCode::NOT_FOUND.into_response(),
        _ => unavailable(),
    })?;
    Ok(html! {
        div.title { h1 { (id) } (status(found.status)) }
        @if let Some(description) = &found.config.description { p { (description) } }
        dl.facts {
            div { dt { "Wakes workers by" } dd { (delivery(&found)) } }
            @if let Some(pattern) = &found.config.pattern { div { dt { "Pattern" } dd { code { (pattern) } } } }
            div { dt { "Behind" } dd { (behind(state.keeper.subscriptions().backlog(id).await.ok())) } }
            div { dt { "Lease" } dd { (format::duration(found.config.lease_ttl)) } }
            div { dt { "Created" } dd { (format::utc(found.created_at)) " UTC" } }
        }
        @if let Some(failure) = failure(state, id) { p.notice { "Last webhook error: " (failure) } }
        section {
            h2 { "Streams" }
            @if found.links.is_empty() { p.muted { "No stream belongs to it." } }
            @else { (links(state, &found).await) }
            @if let Some(next) = &found.next {
                nav.pages aria-label="Pages" { a href={ "?after=" (format::segment(next.as_str())) } { "Next" } }
            }
        }
    })
}

async fn links(state: &ObserverState, found: &Description) -> Html {
    let mut ends = Vec::with_capacity(found.links.len());
    for link in &found.links {
        ends.push(state.keeper.metadata(&link.path).await.ok().map(|stream| stream.next_offset));
    }
    let columns = [
        Column::text("Stream"),
        Column::text("Linked by"),
        Column::number("Processed bytes"),
        Column::number("Behind"),
    ];
    let rows = found.links.iter().zip(ends).map(|(link, end)| {
        let by = match link.link_type {
            LinkType::Glob => "the pattern",
            LinkType::Explicit => "its name",
        };
        let behind = end.map(|end| end.position().saturating_sub(link.acked_offset.position()));
        let behind = match behind {
            Some(0) => "up to date".to_owned(),
            Some(bytes) => format::bytes(bytes),
            None => "no such stream".to_owned(),
        };
        let name = html! { a href={ "../streams/" (format::path(&link.path)) } { (link.path) } };
        let processed = format::count(link.acked_offset.position());
        vec![name, html! { (by) }, html! { (processed) }, html! { (behind) }]
    });
    table::render("Streams", &columns, rows.collect())
}
