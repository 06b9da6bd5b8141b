//! The streams with the highest figures: they usually cause the load of a system.

use maud::{Html, html};
use streamkeeper::StreamProcess;

use super::ObserverState;
use crate::table::{self, Column};
use crate::{ProcessOrder, format};

/// A figure: the value of `sort` on the page of streams, and a description.
const FIGURES: &[(&str, &str)] = &[
    ("readers", "Most live readers"),
    ("mailbox", "Most queued requests"),
    ("pending", "Most unsaved writes"),
    ("restarts", "Most restarts"),
    ("bytes", "Largest"),
];

/// Renders the stream with the highest value of each figure, unless that is zero.
pub(super) fn section(state: &ObserverState) -> Html {
    let streams = state.keeper.processes(None, usize::MAX).streams;
    let highest = |(sort, title): &(&str, &str)| {
        let order = ProcessOrder::named(sort)?;
        let stream = streams.iter().max_by_key(|stream| order.key(stream))?;
        let value = order.key(stream);
        (value > 0).then(|| row(sort, title, stream, value))
    };
    let rows: Vec<_> = FIGURES.iter().filter_map(highest).collect();
    let columns = [Column::text("Highest"), Column::text("Stream"), Column::number("Value")];
    html! {
        @if !rows.is_empty() {
            section {
                h2 { "Streams with the highest figures" }
                (table::render("Streams with the highest figures", &columns, rows))
            }
        }
    }
}

fn row(sort: &str, title: &str, stream: &StreamProcess, value: u64) -> Vec<Html> {
    let value = if sort == "bytes" { format::bytes(value) } else { format::count(value) };
    vec![
        html! { a href={ "streams?sort=" (sort) "&descending=1" } { (title) } },
        html! { a href={ "streams/" (format::path(&stream.name)) } { (stream.name) } },
        html! { (value) },
    ]
}
