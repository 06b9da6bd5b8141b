//! The backlog of a subscription: its state, its figures, its charts and its pending streams.

use maud::{Html, html};
use streamkeeper::protocol::subscription::{
    Backlog, BacklogPage, Description, PendingStream, Status, SubscriptionId,
};

use super::history::Sample;
use super::skip;
use crate::format;
use crate::observer::Buttons;
use crate::observer::chart::Chart;
use crate::table::{self, Column};

pub(super) fn is_failing(subscription: &Description, backlog: Backlog) -> bool {
    subscription.status == Status::Failed || backlog.failing > 0
}

/// Whether work is pending, and nothing will call a worker for it.
pub(super) fn lacks_worker(subscription: &Description, backlog: Backlog) -> bool {
    let is_due = backlog.runnable > 0 || is_failing(subscription, backlog);
    !backlog.is_empty() && is_due && backlog.workers == 0 && !subscription.config.is_webhook()
}

/// Renders the state of a subscription. It is green only while a worker lives and nothing fails.
pub(super) fn badges(subscription: &Description, backlog: Option<Backlog>) -> Html {
    let Some(backlog) = backlog else { return html! { span.badge.warn { "unknown" } } };
    let is_failing = is_failing(subscription, backlog);
    let has_worker = backlog.workers > 0;
    html! {
        @if is_failing { span.badge.bad { "failing" } " " }
        @match (backlog.is_empty(), has_worker) {
            (false, _) if backlog.runnable == 0 && !is_failing => span.badge.muted { "nothing due" },
            _ if lacks_worker(subscription, backlog) => span.badge.warn { "no worker" },
            _ if is_failing => {},
            (false, false) => span.badge.warn { "waiting" },
            (false, true) => span.badge.good { "working" },
            (true, true) => span.badge.good { "up to date" },
            (true, false) => span.badge.muted { "idle" },
        }
    }
}

/// Formats the work that is not processed yet: `1.2 KiB in 3 streams`.
pub(super) fn amount(backlog: Backlog) -> String {
    let streams = format::count(backlog.streams as u64);
    let bytes = format::bytes(backlog.bytes);
    match backlog {
        Backlog { is_full: true, .. } => format!("full: {streams} streams, and more are waiting"),
        Backlog { streams: 0, .. } => "nothing".to_owned(),
        Backlog { streams: 1, .. } => format!("{bytes} in 1 stream"),
        _ => format!("{bytes} in {streams} streams"),
    }
}

pub(super) fn figures(backlog: Backlog) -> Html {
    let count = |count: usize| format::count(count as u64);
    html! {
        @if backlog.is_full {
            p.notice { "The subscription is full. Further streams wait to be linked, and these figures omit them." }
        }
        dl.facts.figures {
            div { dt { "Pending streams" } dd { (count(backlog.streams)) } }
            div { dt { "Pending data" } dd { (format::bytes(backlog.bytes)) } }
            div { dt { "Longest wait" } dd { (format::duration(backlog.oldest)) } }
            div { dt { "Workers" } dd { (count(backlog.workers)) } }
            div { dt { "Runnable" } dd { (count(backlog.runnable)) } }
            div { dt { "Running" } dd { (count(backlog.running)) } }
            div { dt { "Failing" } dd.bad[backlog.failing > 0] { (count(backlog.failing)) } }
        }
    }
}

pub(super) fn charts(samples: &[Sample]) -> Html {
    let values = |value: fn(&Sample) -> f32| samples.iter().map(value).map(f64::from).collect();
    let streams = [("pending", values(|at| at.streams)), ("failing", values(|at| at.failing))];
    let waits = [("", values(|at| at.waited.floor()))];
    let chart = |title, unit, lines| Chart { title, cause: "#pending", unit, idle: None, lines };
    html! {
        section.charts {
            (chart("Streams", "", &streams[..]).render())
            (chart("Longest wait", "s", &waits[..]).render())
        }
    }
}

/// Renders the pending streams. Their errors may quote messages, which every visitor of the observer
/// may read.
pub(super) fn pending(id: &SubscriptionId, page: &BacklogPage, buttons: &Buttons<'_>) -> Html {
    let columns = [
        Column::text("Stream"),
        Column::number("Pending"),
        Column::number("Waited"),
        Column::text("Next attempt"),
        Column::number("Failures"),
        Column::text("Last error"),
        Column::text("Actions"),
    ];
    let is_offered = matches!(buttons, Buttons::Offered { .. });
    let columns = if is_offered { &columns[..] } else { &columns[..columns.len() - 1] };
    let row = |stream: &PendingStream| {
        vec![
            html! { a href={ "../streams/" (format::path(&stream.path)) "?offset=" (stream.acked_offset) } { (stream.path) } },
            html! { (format::bytes(stream.bytes)) },
            html! { (format::duration(stream.waited)) },
            next_attempt(stream),
            html! { @if stream.failures > 0 { (stream.failures) } },
            html! { @if let Some(error) = &stream.error { samp.bad { (error) } } },
            actions(id, stream, buttons),
        ]
    };
    html! {
        section id="pending" {
            h2 { "Pending streams, oldest first" }
            @if page.backlog.streams == 0 { p.muted { "Nothing is pending." } }
            @else if page.streams.is_empty() { p.muted { "There are no further ones. " a href="?" { "Show the oldest" } } }
            @else {
                (table::render("Pending streams", columns, page.streams.iter().map(row).collect()))
                p.hint { "A name leads to the stream's next message. " (buttons.hint()) }
            }
            @if let Some(next) = &page.next {
                nav.pages aria-label="Pages of pending streams" {
                    a href={ "?pending-after=" (format::segment(&next.to_string())) } { "Next" }
                }
            }
        }
    }
}

fn next_attempt(stream: &PendingStream) -> Html {
    html! {
        @match (&stream.worker, stream.retry_in) {
            (Some(worker), _) => { "running on " code { (worker) } },
            _ if stream.is_running => "running",
            (None, Some(pause)) if stream.is_deferred => { "deferred, in " (format::duration(pause)) },
            (None, Some(pause)) => { "in " (format::duration(pause)) },
            (None, None) => "when a worker is free",
        }
    }
}

fn actions(id: &SubscriptionId, stream: &PendingStream, buttons: &Buttons<'_>) -> Html {
    let PendingStream { path, acked_offset, .. } = stream;
    let question = if stream.is_running {
        format!("Abort the running attempt at {path}, and deliver its message again now?")
    } else {
        format!("End the pause of {path}, and deliver its message again now?")
    };
    let from = acked_offset.to_string();
    let fields = [("name", path.as_str()), ("subscription", id.as_str()), ("from", &from)];
    html! {
        div.row {
            @if stream.is_running || stream.is_deferred || stream.failures > 0 {
                (buttons.with_fields("../", "retry", &fields, "Retry", &question))
            }
            a.button href=(skip::link(path, *acked_offset)) { "Skip…" }
        }
    }
}
