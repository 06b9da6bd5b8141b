//! Crash reports: the cause of each crash of a stream, its circumstances and its consequence.

use axum::extract::{Request, State};
use axum::response::{IntoResponse, Response};
use http::StatusCode;
use maud::{Html, html};
use streamkeeper::supervisor::ExitReason;
use streamkeeper::{CrashReport, CrashVerdict, StreamName};

use super::{Mounted, ObserverState, parameter};
use crate::format;

/// The maximum number of reports on the page.
const SHOWN: usize = 30;

pub(super) async fn show(State((state, base)): State<Mounted>, request: Request) -> Response {
    let (request, _) = request.into_parts();
    let content = async {
        let name = parameter(&request, "stream").map(|name| StreamName::new(&name)).transpose();
        let name = name.map_err(|_| StatusCode::BAD_REQUEST.into_response())?;
        Ok(content(&state, name.as_ref()))
    };
    state.show(&request, &base, "Crashes", content).await
}

/// Returns the link to the reports of one stream.
pub(super) fn link(root: &str, name: &str) -> String {
    format!("{root}crashes?stream={}", format::path_of(name))
}

fn content(state: &ObserverState, name: Option<&StreamName>) -> Html {
    let reports = match name {
        Some(name) => state.keeper.crash_reports_of(name),
        None => state.keeper.crash_reports(),
    };
    html! {
        div.title {
            h1 { "Crash reports" @if let Some(name) = name { " of " (name) } }
            @if name.is_some() { a href="crashes" { "All streams" } }
        }
        p.hint { "The latest crashes of the actors of streams, newest first. A report never contains the data of a stream." }
        @if reports.is_empty() { p.muted { "There are no reports." } }
        @for report in reports.iter().take(SHOWN) { (card(state, "", report)) }
        @if reports.len() > SHOWN { p.hint { "Older reports: " (reports.len() - SHOWN) ". The admin API returns all of them." } }
    }
}

/// Renders one report.
pub(super) fn card(state: &ObserverState, root: &str, report: &CrashReport) -> Html {
    let (class, verdict) = verdict(report);
    let (cause, message) = cause(&report.cause);
    let age = state.keeper.now().since(report.at);
    let uptime = match report.uptime.as_secs() {
        ..60 => format::time(report.uptime),
        _ => format::duration(report.uptime),
    };
    html! {
        article.report data-state=(class) {
            header {
                a.name href={ (root) "streams/" (format::path(&report.name)) } { (report.name) }
                strong { (cause) }
                time datetime=(report.at.to_rfc3339()) title={ (format::utc(report.at)) " UTC" } { (format::duration(age)) " ago" }
            }
            @if message.is_some() || report.location.is_some() {
                pre {
                    @if let Some(message) = message { (message) "\n" }
                    @if let Some(location) = &report.location { span.muted { "at\u{a0}" (location) } }
                }
            }
            dl.facts {
                div { dt { "In progress" } dd { @match &report.request { Some(request) => (request), None => "no request" } } }
                div { dt { "Queued requests" } dd { (format::count(report.queue_length as u64)) } }
                div { dt { "Commits in flight" } dd { (format::count(report.commits_in_flight as u64)) } }
                div { dt { "Uptime" } dd { (uptime) } }
                div { dt { "Restarts" } dd { (format::count(report.restarts)) } }
                div { dt { "Verdict" } dd class=(class) { (verdict) } }
            }
        }
    }
}

/// Returns the kind of a cause as a predicate, and its message.
fn cause(cause: &ExitReason) -> (&'static str, Option<&str>) {
    match cause {
        ExitReason::Panicked(message) => ("panicked", Some(message)),
        ExitReason::Failed(message) => ("failed", Some(message)),
        ExitReason::StartFailed(message) => ("could not be started", Some(message)),
        ExitReason::Killed => ("was killed", None),
        ExitReason::Cancelled => ("was cancelled", None),
        _ => ("ended", None),
    }
}

/// Returns the class and the text of the policy's verdict.
fn verdict(report: &CrashReport) -> (&'static str, String) {
    match &report.verdict {
        CrashVerdict::Restart { after } if after.is_zero() => ("good", "restart at once".into()),
        CrashVerdict::Restart { after } => ("good", format!("restart in {}", format::time(*after))),
        CrashVerdict::Stop => ("warn", "stop until the next request".into()),
        verdict => ("bad", verdict.to_string()),
    }
}
