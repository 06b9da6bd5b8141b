//! Storage statistics: files, compaction backlog, cache, and commit latency.

use std::collections::BTreeMap;
use std::time::Duration;

use axum::extract::{Request, State};
use axum::response::Response;
use maud::{Html, html};
use streamkeeper::storage::{CacheStats, DurationCounts, FileStats, StorageStats};

use super::{Mounted, ObserverState};
use crate::format;

pub(super) async fn show(State((state, base)): State<Mounted>, request: Request) -> Response {
    let (request, _) = request.into_parts();
    state.show(&request, &base, "Storage", async { Ok(content(&state)) }).await
}

fn content(state: &ObserverState) -> Html {
    html! {
        h1 { "Storage" }
        dl.facts {
            @for (name, value) in state.source.facts() { div { dt { (name) } dd { (value) } } }
        }
        @match state.keeper.storage_stats() {
            Some(stats) => (figures(&stats)),
            None => p.muted { "This storage has no figures, because it keeps no files." },
        }
    }
}

fn figures(stats: &StorageStats) -> Html {
    let garbage = share(stats.garbage_bytes, stats.segments.bytes);
    html! {
        section {
            h2 { "Files" }
            dl.facts {
                div { dt { "Streams" } dd { (format::count(stats.streams)) } }
                div { dt { "Journal" } dd { (files(stats.journal)) } }
                div { dt { "Not compacted yet" } dd { (files(stats.uncompacted)) } }
                div { dt { "Segments" } dd { (files(stats.segments)) } }
                div { dt { "Garbage in segments" } dd { (format::bytes(stats.garbage_bytes)) @if let Some(share) = garbage { ", " (share) } } }
            }
            p.hint { "Commits go to the journal. Compaction sorts them by stream into segments, and merges segments." }
        }
        section {
            h2 { "Read cache" }
            (cache(stats.cache))
        }
        section {
            h2 { "Time to write and sync a batch of commits" }
            (histogram(&stats.commits))
        }
    }
}

fn files(files: FileStats) -> String {
    match files.files {
        0 => "nothing".to_owned(),
        1 => format!("1 file, {}", format::bytes(files.bytes)),
        count => format!("{} files, {}", format::count(count), format::bytes(files.bytes)),
    }
}

fn cache(cache: CacheStats) -> Html {
    let reads = cache.hits + cache.misses;
    html! {
        dl.facts {
            div { dt { "Size" } dd { (format::bytes(cache.bytes)) } }
            div { dt { "Block reads" } dd { (format::count(reads)) } }
            div { dt { "Hit rate" } dd { (share(cache.hits, reads).unwrap_or_else(|| "nothing was read yet".to_owned())) } }
        }
    }
}

/// Formats a percentage: `97 %`; `None` if the whole is zero.
fn share(part: u64, whole: u64) -> Option<String> {
    let percent = u128::from(part) * 100 / u128::from(whole).max(1);
    (whole > 0).then(|| format!("{percent} %"))
}

/// Renders a bar for each doubling of the time.
fn histogram(counts: &DurationCounts) -> Html {
    let mut bars = BTreeMap::<u64, u64>::new();
    for (bound, count) in counts.buckets() {
        let micros = u64::try_from(bound.as_micros()).unwrap_or(u64::MAX);
        *bars.entry(micros.next_power_of_two()).or_default() += count;
    }
    let most = bars.values().copied().max().unwrap_or_default();
    let quantile = |share| counts.quantile(share).map_or_default(format::time);
    html! {
        @if most == 0 { p.muted { "Nothing was written yet." } }
        @else {
            p { "Median " strong { (quantile(0.5)) } ", 99 of 100 within " strong { (quantile(0.99)) } "." }
            div.meters {
                @for (micros, count) in &bars {
                    @let time = |micros| format::time(Duration::from_micros(micros));
                    @let bound = format!("{} to {}", time(micros / 2), time(*micros));
                    div.meter {
                        span { (bound) }
                        meter min="0" max=(most) value=(count) aria-label={ (bound) ": " (count) } {}
                        span.muted { (format::count(*count)) }
                    }
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use streamkeeper::storage::Durations;

    #[test]
    fn a_bar_is_a_doubling() {
        let durations = Durations::default();
        for micros in [100, 120, 900, 1000] {
            durations.record(Duration::from_micros(micros));
        }
        let shown = histogram(&durations.counts()).into_string();
        for bar in ["64 µs to 128 µs: 2", "512 µs to 1.0 ms: 2"] {
            assert!(shown.contains(bar), "{shown}");
        }
    }

    #[test]
    fn a_share_of_nothing_is_none() {
        assert_eq!((share(0, 0), share(1, 3)), (None, Some("33 %".to_owned())));
    }
}
