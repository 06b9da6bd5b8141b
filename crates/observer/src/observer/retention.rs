//! The status of retention.

use axum::extract::{Request, State};
use axum::response::Response;
use maud::{Html, html};
use streamkeeper::{RetentionStatus, Timestamp};

use super::{Buttons, Mounted, ObserverState, stream, unavailable};
use crate::format;
use crate::table::{self, Column};

/// The number of streams with a policy that are listed.
const SHOWN: usize = 100;

pub(super) async fn show(State((state, base)): State<Mounted>, request: Request) -> Response {
    let (request, _) = request.into_parts();
    let content = async {
        let status = state.keeper.retention().status().await.map_err(|_| unavailable())?;
        Ok(content(&state, &Buttons::of(&state, &request), &status).await)
    };
    state.show(&request, &base, "Retention", content).await
}

async fn content(state: &ObserverState, buttons: &Buttons<'_>, status: &RetentionStatus) -> Html {
    let listing = state.keeper.retention().streams(None, SHOWN);
    let mut rows = Vec::with_capacity(listing.names.len());
    for name in &listing.names {
        let stream = state.keeper.metadata(name).await.ok();
        let limits = stream.as_ref().map(|it| state.keeper.retention().limits_of(name, it));
        rows.push(vec![
            html! { a href={ "streams/" (format::path(name)) } { (name) } },
            html! { @if let Some(limits) = &limits { (stream::keeps(limits)) } },
            html! { @if let Some(rule) = state.keeper.retention().rule_of(name) { code { (rule) } } },
            html! { @if let Some(stream) = &stream { (format::bytes(stream.bytes)) } },
        ]);
    }
    let columns =
        [Column::text("Name"), Column::text("Keeps"), Column::text("Rule"), Column::number("Size")];
    let rules = state.keeper.retention().rules();
    let findings = state.source.findings();
    let ago = |at: Timestamp| format!("{} ago", format::duration(state.keeper.now().since(at)));
    html! {
        h1 { "Retention" }
        @for finding in findings.iter().filter(|finding| finding.code.starts_with("retention_")) {
            p.notice { (finding.detail) }
        }
        dl.facts {
            div { dt { "Checked every" } dd { (format::duration(status.interval)) } }
            div { dt { "Last check" } dd { (status.last_run.map_or_else(|| "none yet".to_owned(), ago)) } }
            div { dt { "Streams with a policy" } dd { (format::count(status.streams as u64)) } }
            div { dt { "Due" } dd { (status.due) } }
            div { dt { "Running" } dd { (status.running.len()) } }
            div { dt { "Tasks that dropped data" } dd { (format::count(status.compactions)) } }
            div { dt { "Dropped" } dd { (format::count(status.dropped_messages)) " messages, " (format::bytes(status.dropped_bytes)) } }
            div { dt { "Streams deleted by rules" } dd { (format::count(status.deleted_streams)) } }
            div { dt { "Failures" } dd { (status.failures) } }
        }
        @if let Some(failure) = &status.last_failure {
            p.notice { "The last failure, " (ago(failure.at)) ": " (failure.stream) ": " (failure.cause) }
        }
        div.acts { (buttons.render("", "check", "", "Check now", "Drop now what streams need not keep any more?")) }
        section {
            h2 { "Rules" }
            @if rules.is_empty() { p.muted { "There are no retention rules." } }
            @else { ul.names { @for rule in &rules { li { code { (rule) } } } } }
        }
        section {
            h2 { "Streams with a policy" }
            @if rows.is_empty() { p.muted { "Every stream keeps all its messages." } }
            @else { (table::render("Streams with a policy", &columns, rows)) }
            @if listing.next.is_some() { p.muted { "There are more." } }
        }
    }
}
