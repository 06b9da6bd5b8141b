//! The last log lines, and a form that changes the log filter without a restart.

use axum::extract::{Request, State};
use axum::response::{IntoResponse, Redirect, Response};
use maud::{Html, html};

use super::{Buttons, Mounted, ObserverState, act};

/// Suggested filters; others can be typed.
const OFFERED: &[&str] = &["error", "warn", "info", "info,streamkeeper=debug", "debug"];

pub(super) async fn show(State((state, base)): State<Mounted>, request: Request) -> Response {
    let (request, _) = request.into_parts();
    let content = async { Ok(content(&state, &Buttons::of(&state, &request))) };
    state.show(&request, &base, "Log", content).await
}

fn content(state: &ObserverState, buttons: &Buttons<'_>) -> Html {
    let filter = state.source.log_filter();
    html! {
        h1 { "Log" }
        @match &filter {
            None => p.muted { "The log belongs to the program around this system." },
            Some(filter) => {
                (lines(&state.source.log_lines()))
                section {
                    h2 { "Level" }
                    dl.facts { div { dt { "Logged now" } dd { code { (filter) } } } }
                    @if let Buttons::Offered { token } = buttons { (form(token, filter)) }
                    @else if state.acts { p.muted { (buttons.hint()) } }
                    @else { p.muted { "Operators can change it if the server runs with " code { "--admin-actions" } "." } }
                }
            }
        }
    }
}

/// Renders lines of the log, newest first.
fn lines(lines: &[String]) -> Html {
    html! {
        section {
            h2 { "Last lines" }
            div.messages.log role="log" aria-label="Last lines" aria-live="off" tabindex="0" id="lines" {
                @for line in lines.iter().rev() {
                    pre.warn[has_level(line, "WARN")].bad[has_level(line, "ERROR")] { (line) }
                }
                @if lines.is_empty() { p.muted.pad { "Nothing was logged yet." } }
            }
            p.hint { "Newest first. Earlier lines are where the server writes its log: on standard error, or in the journal of systemd." }
        }
    }
}

/// Whether a line has a level. It follows the time in text, and a quote in JSON.
fn has_level(line: &str, level: &str) -> bool {
    line.get(..100.min(line.len())).unwrap_or(line).contains(level)
}

fn form(token: &str, filter: &str) -> Html {
    html! {
        form action="log" method="post" {
            label for="filter" { "Log from now on" }
            div.row {
                input type="hidden" name="token" value=(token);
                input id="filter" name="name" value=(filter) list="filters" required autocomplete="off" spellcheck="false";
                datalist id="filters" { @for offered in OFFERED { option value=(offered) {} } }
                button type="submit" { "Change" }
            }
        }
        p.hint {
            "A level, or directives such as " code { "info,streamkeeper=debug" }
            ". It holds until the server restarts, which then logs by " code { "--log-level" } " again."
        }
    }
}

/// `POST /log`: changes the log filter.
pub(super) async fn change(State((state, _)): State<Mounted>, request: Request) -> Response {
    let form = match act::admit(&state, request).await {
        Ok(form) => form,
        Err(refused) => return refused,
    };
    let act = "log";
    let filter = form.name.trim();
    // Logged before the change, because the new filter may exclude it.
    tracing::warn!(target: "streamkeeper::audit", act, filter, "an operator acts");
    match state.source.set_log_filter(filter) {
        Ok(()) => Redirect::to("log").into_response(),
        Err(error) => {
            tracing::warn!(target: "streamkeeper::audit", act, filter, error, "an operator's act failed");
            act::failed(&error, "log")
        }
    }
}
