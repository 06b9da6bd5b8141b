//! Subscriptions: their delivery method and their backlog.

mod attention;
mod backlog;
mod history;
mod skip;

use std::str::FromStr;

use axum::extract::{Request, State};
use axum::response::{IntoResponse, Response};
use http::StatusCode;
use http::request::Parts;
use maud::{Html, html};
use streamkeeper::SubscriptionError;
use streamkeeper::protocol::subscription::{
    Backlog, BacklogQuery, Delivery, Description, LinkPage, LinkType, SubscriptionId,
};

pub(super) use self::attention::Attention;
pub(super) use self::history::BacklogHistory;
pub use self::skip::NextMessage;
use super::{Buttons, Mounted, ObserverState, parameter, unavailable};
use crate::table::{self, Column};
use crate::{format, layout};

/// The number of subscriptions on a page. Each one is queried.
const ROWS: usize = 50;

/// The number of rows in each table of streams.
const STREAMS: usize = 50;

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
        Column::text("Pending"),
        Column::number("Longest wait"),
        Column::number("Workers"),
        Column::text("Wakes workers by"),
        Column::text("Streams"),
        Column::text("Last webhook error"),
    ];
    let next = ids.last().filter(|_| ids.len() == ROWS);
    Ok(html! {
        h1 { "Subscriptions" }
        @if rows.is_empty() { p.muted { "There are no subscriptions. They wake workers when streams have new data." } }
        @else { (table::render("Subscriptions", &columns, rows)) }
        @if state.source.cluster().is_some() { p.hint { "These are the subscriptions of this node. " code { "streamkeeper sub list" } " shows those of all nodes." } }
        @if let Some(next) = next {
            nav.pages aria-label="Pages" { a href={ "subscriptions?after=" (format::segment(next.as_str())) } { "Next" } }
        }
    })
}

fn row(found: &Description, backlog: Option<Backlog>, failure: Html) -> Vec<Html> {
    let config = &found.config;
    vec![
        html! { a href={ "subscriptions/" (format::segment(found.id.as_str())) } { (found.id) } },
        backlog::badges(found, backlog),
        html! { @if let Some(backlog) = backlog { (backlog::amount(backlog)) } },
        html! { @if let Some(backlog) = backlog.filter(|it| it.streams > 0) { (format::duration(backlog.oldest)) } },
        html! { @if let Some(backlog) = backlog { (format::count(backlog.workers as u64)) } },
        delivery(found),
        html! {
            @if let Some(pattern) = &config.pattern { code { (pattern) } " " }
            @if !config.streams.is_empty() { (format::count(config.streams.len() as u64)) " by name" }
        },
        failure,
    ]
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
            Delivery::PullWake { wake_stream: None } => "answering their requests",
        }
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
    let content = async {
        let buttons = Buttons::of(&state, &request);
        match parsed(&request, "skip").zip(parsed(&request, "from")) {
            Some((name, from)) => skip::content(&state, &buttons, &id, &name, from).await,
            None => one(&state, &request, &buttons, &id).await,
        }
    };
    state.show(&request, &base, id.as_str(), content).await
}

fn parsed<T: FromStr>(request: &Parts, name: &str) -> Option<T> {
    parameter(request, name)?.parse().ok()
}

fn refusal(error: SubscriptionError) -> Response {
    match error {
        SubscriptionError::NotFound => StatusCode::NOT_FOUND.into_response(),
        _ => unavailable(),
    }
}

async fn one(
    state: &ObserverState,
    request: &Parts,
    buttons: &Buttons<'_>,
    id: &SubscriptionId,
) -> Result<Html, Response> {
    let subscriptions = state.keeper.subscriptions();
    let page = LinkPage { after: parsed(request, "after"), limit: STREAMS };
    let found = subscriptions.get_page(id, page).await.map_err(refusal)?;
    let after = parsed(request, "pending-after");
    let query = BacklogQuery { stream: None, after, limit: STREAMS };
    let pending = subscriptions.backlog_page(id, query).await.map_err(refusal)?;
    let lease = format::duration(found.config.lease_ttl);
    Ok(html! {
        div.title { h1 { (id) } (backlog::badges(&found, Some(pending.backlog))) }
        @if let Some(description) = &found.config.description { p { (description) } }
        dl.facts {
            div { dt { "Wakes workers by" } dd { (delivery(&found)) } }
            @if let Some(pattern) = &found.config.pattern { div { dt { "Pattern" } dd { code { (pattern) } } } }
            @if found.config.is_webhook() { div { dt { "Lease" } dd { (lease) } } }
            @else { div { dt { "Default lease" } dd { (lease) ", unless a worker sets its own" } } }
            div.wide { dt { "Created" } dd { (format::utc(found.created_at)) " UTC" } }
        }
        @if let Some(failure) = failure(state, id) { p.notice { "Last webhook error: " (failure) } }
        (backlog::figures(pending.backlog))
        (backlog::charts(&state.backlogs.until(id, pending.backlog)))
        (backlog::pending(id, &pending, buttons))
        details.more id="linked" open[parameter(request, "after").is_some()] {
            summary { "All linked streams" }
            @if found.links.is_empty() { p.muted { "No stream belongs to it." } }
            @else { (links(&found)) }
            @if let Some(next) = &found.next {
                nav.pages aria-label="Pages of linked streams" { a href={ "?after=" (format::segment(next.as_str())) "#linked" } { "Next" } }
            }
        }
    })
}

fn links(found: &Description) -> Html {
    let columns =
        [Column::text("Stream"), Column::text("Linked by"), Column::number("Processed bytes")];
    let rows = found.links.iter().map(|link| {
        let by = match link.link_type {
            LinkType::Glob => "the pattern",
            LinkType::Explicit => "its name",
        };
        let name = html! { a href={ "../streams/" (format::path(&link.path)) } { (link.path) } };
        vec![name, html! { (by) }, html! { (format::count(link.acked_offset.position())) }]
    });
    table::render("Linked streams", &columns, rows.collect())
}
