//! Details of one stream: its producers, source, forks and subscriptions.

use maud::{Html, html};
use streamkeeper::{ProducerInfo, StreamDetails, StreamName};

use super::ObserverState;
use crate::format;
use crate::table::{self, Column};

/// Renders the sections that are not empty.
pub(super) fn sections(
    state: &ObserverState,
    root: &str,
    name: &StreamName,
    of: &StreamDetails,
) -> Html {
    html! {
        @if of.producer_count > 0 { (producers(state, of)) }
        @if of.forked_from.is_some() || of.fork_count > 0 { (forks(root, name, of)) }
        @if !of.subscriptions.is_empty() {
            section {
                h2 { "Subscriptions" }
                ul.names { @for id in &of.subscriptions {
                    li { a href={ (root) "subscriptions/" (format::segment(id.as_str())) } { (id) } }
                } }
            }
        }
    }
}

fn producers(state: &ObserverState, of: &StreamDetails) -> Html {
    let left_out = of.producer_count - of.producers.len();
    let columns = [
        Column::text("Id"),
        Column::number("Epoch"),
        Column::number("Last sequence number"),
        Column::number("Last append"),
    ];
    let row = |producer: &ProducerInfo| {
        let ago = format::duration(state.keeper.now().since(producer.last_seen));
        vec![
            html! { (producer.id) },
            html! { (producer.epoch) },
            html! { (producer.last_seq) },
            html! { (ago) " ago" },
        ]
    };
    html! {
        section {
            h2 { "Producers" }
            (table::render("Producers", &columns, of.producers.iter().map(row).collect()))
            @if left_out > 0 { p.muted { (format::count(left_out as u64)) " more" } }
        }
    }
}

/// Renders the fork tree.
fn forks(root: &str, name: &StreamName, of: &StreamDetails) -> Html {
    let link =
        |name: &StreamName| html! { a href={ (root) "streams/" (format::path(name)) } { (name) } };
    let left_out = of.fork_count - of.forks.len();
    let here = html! {
        li {
            div.process {
                strong { (name) }
                @if let Some((_, point)) = &of.forked_from { span.muted { "forked at " (point.position()) } }
            }
            ul {
                @for fork in &of.forks {
                    li { div.process { @match &fork.name { Some(name) => (link(name)), None => code { (fork.id) } } } }
                }
                @if left_out > 0 { li.muted { (format::count(left_out as u64)) " more" } }
            }
        }
    };
    html! {
        section {
            h2 { "Forks" }
            ul.tree {
                @match &of.forked_from {
                    Some((source, _)) => li { div.process { (link(source)) } ul { (here) } },
                    None => (here),
                }
            }
        }
    }
}
