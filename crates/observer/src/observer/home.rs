//! The front page: health, use of limits, and traffic.

use axum::extract::{Request, State};
use axum::response::Response;
use maud::{Html, html};
use streamkeeper::server::ServerExt;

use super::chart::Chart;
use super::history::Point;
use super::subscriptions::Attention;
use super::{Mounted, ObservedCluster, ObservedNode, ObserverState, Usage, events, standouts};
use crate::format;
use crate::table::{self, Column};

/// The maximum number of quarantined streams on the page.
const SHOWN: usize = 5;

pub(super) async fn show(State((state, base)): State<Mounted>, request: Request) -> Response {
    let (request, _) = request.into_parts();
    state.show(&request, &base, "Home", async { Ok(content(&state).await) }).await
}

async fn content(state: &ObserverState) -> Html {
    let attention = Attention::find(&state.keeper).await;
    let tree = state.keeper.tree().await;
    let readers = state.keeper.reader_count();
    let uptime = state.keeper.now().since(state.started);
    let streams = tree.streams;
    html! {
        (health(state, &attention))
        dl.facts.figures {
            @if let Some(stats) = state.keeper.storage_stats() {
                div { dt { "Streams" } dd { a href="streams?all=1" { (format::count(stats.streams)) } } }
            }
            div { dt { "Active streams" } dd { a href="streams" { (format::count(streams.total as u64)) } } }
            div { dt { "Live readers" } dd { a href="streams?sort=readers&descending=1" { (format::count(readers as u64)) } } }
            @if streams.restarting > 0 { div { dt { "Restarting" } dd { a.warn href="tree" { (streams.restarting) } } } }
            @if streams.quarantined > 0 { div { dt { "Quarantined" } dd { a.bad href="events" { (streams.quarantined) } } } }
            div { dt { "Up for" } dd { (format::duration(uptime)) } }
        }
        @if let Some(found) = state.source.cluster() { (cluster(&found)) }
        section {
            h2 { "Traffic" }
            (charts(state))
        }
        div.columns {
            section {
                h2 { "Limits" }
                div.usages {
                    (meter(&Usage {
                        name: "Pending requests".to_owned(),
                        used: state.keeper.pending_bytes() as u64,
                        limit: state.keeper.config().pending_bytes as u64,
                        bytes: true,
                    }))
                    (meter(&Usage {
                        name: "Active streams".to_owned(),
                        used: streams.total as u64,
                        limit: state.keeper.config().awake_streams as u64,
                        bytes: false,
                    }))
                    @for usage in state.source.usage() { (meter(&usage)) }
                }
            }
            (standouts::section(state))
        }
    }
}

fn charts(state: &ObserverState) -> Html {
    let points = state.history.points();
    let values = |value: fn(&Point) -> f64| points.iter().map(value).collect::<Vec<f64>>();
    let rate = |title, cause, value| {
        let lines = [("", values(value))];
        Chart { title, cause, unit: "per second", idle: None, lines: &lines }.render()
    };
    let times = |title, idle, median, p99| {
        let lines = [("median", values(median)), ("p99", values(p99))];
        Chart { title, cause: "storage", unit: "ms", idle: Some(idle), lines: &lines }.render()
    };
    html! {
        div.charts {
            (rate("Writes", "streams?sort=used&descending=1", |at| at.writes))
            (rate("Reads", "streams?sort=used&descending=1", |at| at.reads))
            (rate("Live reads", "streams?sort=readers&descending=1", |at| at.live_reads))
            (rate("Failed requests (status 5xx)", "log", |at| at.failures))
            (times("Write time", "no writes", |at| at.write_times.median, |at| at.write_times.p99))
            (times("Read time", "no reads", |at| at.read_times.median, |at| at.read_times.p99))
        }
    }
}

fn health(state: &ObserverState, attention: &Attention) -> Html {
    let findings = state.source.findings();
    let system = state.keeper.health().err();
    let is_well = system.is_none() && !findings.iter().any(|finding| finding.stops_work);
    let quarantined = state.keeper.quarantined();
    html! {
        section.health {
            div.title {
                h1 { "Observer" }
                @if !is_well { p.badge.bad { "Unhealthy: some requests fail" } }
                @else if !quarantined.is_empty() || !findings.is_empty() || attention.is_needed() { p.badge.warn { "Working, with warnings" } }
                @else { p.badge.good { "Healthy" } }
                @for (name, value) in state.source.facts() { span.muted { (name) ": " (value) } }
            }
            ul.findings {
                @for stream in quarantined.iter().take(SHOWN) {
                    li.warn {
                        a href={ "streams/" (format::path(&stream.name)) } { (stream.name) }
                        " is quarantined" (events::quarantine_end(state, stream)) ": writes to it fail with 503"
                    }
                }
                @if quarantined.len() > SHOWN {
                    li.warn { a href="events" { "All " (format::count(quarantined.len() as u64)) " quarantined streams" } }
                }
                @if let Some(error) = &system { li.bad { (error) } }
                @for finding in &findings {
                    li.bad[finding.stops_work].warn[!finding.stops_work] { code { (finding.code) } " " (finding.detail) }
                }
                (attention.items())
            }
        }
    }
}

fn cluster(cluster: &ObservedCluster) -> Html {
    let list =
        |shards: &[u32]| shards.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ");
    let columns = [Column::text("Node"), Column::text("Reached at"), Column::text("Shards")];
    let row = |node: &ObservedNode| {
        let name = html! { (node.name) @if node.drains { " " span.muted { "is handing its shards over" } } };
        vec![name, html! { (node.url) }, html! { (list(&node.shards)) }]
    };
    html! {
        section {
            h2 { "Cluster" }
            (table::render("Nodes", &columns, cluster.nodes.iter().map(row).collect()))
            @if !cluster.without_owner.is_empty() {
                p.badge.bad { "Served by no node: " (list(&cluster.without_owner)) }
            }
        }
    }
}

fn meter(usage: &Usage) -> Html {
    let show = |value: u64| if usage.bytes { format::bytes(value) } else { format::count(value) };
    let text = format!("{} of {}", show(usage.used), show(usage.limit));
    let percent = u128::from(usage.used) * 100 / u128::from(usage.limit).max(1);
    html! {
        div.usage {
            span { (usage.name) }
            span.muted { (text) " " strong { (percent) " %" } }
            meter min="0" max=(usage.limit.max(1)) low=(usage.limit / 4 * 3) high=(usage.limit / 10 * 9) optimum="0"
                value=(usage.used) aria-label={ (usage.name) ": " (text) } {}
        }
    }
}
