//! The data below a prefix as bars, one for each next path segment. A folder opens the next level.

use axum::extract::{Request, State};
use axum::response::Response;
use maud::{Html, html};
use streamkeeper::{DiskUsage, StreamName, UsageEntry, UsageTotals};

use super::{Mounted, unavailable};
use crate::format;
use crate::pages::parameter;
use crate::table::{self, Column};

/// Maximum number of bars.
const BARS: usize = 100;

/// Maximum number of levels with a link. Each link contains all levels above it.
const LEVELS: usize = 16;

const COLUMNS: [Column<'static>; 5] = [
    Column::text("Name"),
    Column::text("Share"),
    Column::number("Size"),
    Column::number("Streams"),
    Column::number("Messages"),
];

pub(super) async fn show(State((state, base)): State<Mounted>, request: Request) -> Response {
    let (request, _) = request.into_parts();
    let prefix = parameter(&request, "prefix").unwrap_or_default();
    let page = async {
        let of_cluster = state.source.disk_usage(&prefix, BARS);
        // The page of a stream exists only on its own node.
        let links_streams = of_cluster.is_none();
        let usage = match of_cluster {
            Some(usage) => usage.await,
            None => state.keeper.disk_usage(&prefix, BARS).await,
        };
        usage.map(|usage| content(&usage, links_streams)).map_err(|_| unavailable())
    };
    state.show(&request, &base, "Disk usage", page).await
}

fn content(usage: &DiskUsage, links_streams: bool) -> Html {
    let DiskUsage { prefix, total, entries, others, .. } = usage;
    let named = |entry: &UsageEntry| row(name(prefix, entry, links_streams), entry.totals, *total);
    let mut rows: Vec<_> = entries.iter().map(named).collect();
    if others.streams > 0 {
        rows.push(row(html! { span.muted { "All others" } }, *others, *total));
    }
    html! {
        // Counting looks at every stream, so the page does not refresh itself.
        div.disk-usage data-still {
            h1 { "Disk usage" }
            (levels(prefix))
            dl.facts {
                div { dt { "Size" } dd { (format::bytes(total.bytes)) } }
                div { dt { "Streams" } dd { (format::count(total.streams)) } }
                div { dt { "Messages" } dd { (format::count(total.messages)) } }
            }
            @if rows.is_empty() { p.muted { "There are no streams here." } }
            @else { (table::render("Disk usage", &COLUMNS, rows)) }
            p.hint {
                "Sizes are those of the messages. " a href="storage" { "Storage" }
                " shows the files, which also contain overhead and garbage. Reload to count again."
            }
        }
    }
}

/// Renders links to the nearest levels above the prefix.
fn levels(prefix: &str) -> Html {
    let mut end = 0;
    let segments = prefix.split_inclusive('/').map(|segment| {
        end += segment.len();
        (segment, &prefix[..end])
    });
    let omitted = prefix.split_inclusive('/').count().saturating_sub(LEVELS);
    html! {
        nav.levels aria-label="Levels" {
            @for (label, level) in [("All streams", "")].into_iter().chain(segments.skip(omitted)) {
                @if level == prefix { strong aria-current="location" { (label) } }
                @else { a href=(link(level)) { (label) } }
            }
        }
    }
}

/// Renders the name of an entry: a link to the next level, or to the page of its stream.
fn name(prefix: &str, entry: &UsageEntry, links_streams: bool) -> Html {
    let segment = entry.name.strip_prefix(prefix).unwrap_or_default();
    let label = if segment.is_empty() { &entry.name } else { segment };
    let target = if segment.ends_with('/') {
        Some(link(&entry.name))
    } else {
        let stream = StreamName::new(&entry.name).ok().filter(|_| links_streams);
        stream.map(|stream| format!("streams/{}", format::path(&stream)))
    };
    html! {
        @match target {
            Some(target) => a.name href=(target) { (label) },
            None => span.name { (label) },
        }
    }
}

fn link(prefix: &str) -> String {
    format!("disk-usage?prefix={}", format::path_of(prefix))
}

fn row(name: Html, part: UsageTotals, total: UsageTotals) -> Vec<Html> {
    let size = format::bytes(part.bytes);
    let label = format!("{size} of {}", format::bytes(total.bytes));
    vec![
        name,
        html! { meter min="0" max=(total.bytes.max(1)) value=(part.bytes) aria-label=(label) {} },
        html! { (size) },
        html! { (format::count(part.streams)) },
        html! { (format::count(part.messages)) },
    ]
}
