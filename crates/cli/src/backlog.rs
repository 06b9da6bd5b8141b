//! The backlog of a subscription as text and as JSON, for `sub` and `doctor`. Pure.

use std::time::Duration;

use bytesize::ByteSize;
use serde_json::{Value, json};
use streamkeeper_client::subscriptions::{Backlog, BacklogEntry, ListedSubscription};

use crate::terminal::notes::{counted, plain_line};
use crate::terminal::table::table;

/// The cell for a value that does not exist.
const NONE: &str = "-";

/// The summary in one line, without the workers.
pub(crate) fn summary(backlog: &Backlog) -> String {
    let Backlog { streams, bytes, running, runnable, failing, oldest, is_full, .. } = *backlog;
    if streams == 0 {
        return "none".to_owned();
    }
    let bound = if is_full { "more than " } else { "" };
    let streams = counted(streams as u64, "stream");
    let bytes = ByteSize::b(bytes);
    let oldest = rounded(oldest);
    let states = format!("{runnable} runnable, {running} running, {failing} failing");
    format!("{bound}{streams}, {bytes}; {states}; oldest {oldest}")
}

pub(crate) fn summary_json(backlog: &Backlog) -> Value {
    json!({
        "streams": backlog.streams, "bytes": backlog.bytes, "running": backlog.running,
        "runnable": backlog.runnable, "failing": backlog.failing, "workers": backlog.workers,
        "oldestMs": millis(backlog.oldest), "full": backlog.is_full,
    })
}

pub(crate) fn entry_json(entry: &BacklogEntry) -> Value {
    json!({
        "path": entry.path, "ackedOffset": entry.acked_offset.as_str(),
        "tailOffset": entry.tail_offset.as_str(), "bytes": entry.bytes,
        "waitedMs": millis(entry.waited), "running": entry.is_running, "worker": entry.worker,
        "failures": entry.failures, "error": entry.error, "retryInMs": entry.retry_in.map(millis),
        "deferred": entry.is_deferred,
    })
}

/// A table of subscriptions.
pub(crate) fn subscriptions(found: &[ListedSubscription]) -> Vec<String> {
    let row = |found: &ListedSubscription| {
        let cell = |text: fn(Backlog) -> String| found.backlog.map_or(NONE.to_owned(), text);
        [
            plain_line(&found.id),
            plain_line(&found.kind),
            plain_line(&found.status),
            cell(|backlog| {
                format!("{}{}", backlog.streams, if backlog.is_full { "+" } else { "" })
            }),
            cell(|backlog| ByteSize::b(backlog.bytes).to_string()),
            cell(|backlog| rounded(backlog.oldest)),
            cell(|backlog| backlog.runnable.to_string()),
            cell(|backlog| backlog.running.to_string()),
            cell(|backlog| backlog.failing.to_string()),
            cell(|backlog| backlog.workers.to_string()),
            plain_line(found.pattern.as_deref().unwrap_or(NONE)),
        ]
    };
    let headings = [
        "ID", "TYPE", "STATUS", "PENDING", "SIZE", "OLDEST", "RUNNABLE", "RUNNING", "FAILING",
        "WORKERS", "PATTERN",
    ];
    table(headings, found.iter().map(row))
}

/// A table of pending streams. An error is too long for a column, so it has the line below its row.
pub(crate) fn entries(entries: &[BacklogEntry]) -> Vec<String> {
    let row = |entry: &BacklogEntry| {
        // The call of a webhook has no worker's name.
        let unnamed = if entry.is_running { "(running)" } else { NONE };
        let cause = if entry.is_deferred { " (deferred)" } else { "" };
        [
            plain_line(&entry.path),
            rounded(entry.waited),
            ByteSize::b(entry.bytes).to_string(),
            plain_line(entry.worker.as_deref().unwrap_or(unnamed)),
            entry.failures.to_string(),
            entry.retry_in.map_or(NONE.to_owned(), |pause| format!("in {}{cause}", rounded(pause))),
            plain_line(entry.acked_offset.as_str()),
        ]
    };
    let headings = ["STREAM", "WAITING", "SIZE", "WORKER", "FAILURES", "NEXT ATTEMPT", "OFFSET"];
    let mut rows = table(headings, entries.iter().map(row)).into_iter();
    let mut lines = Vec::from_iter(rows.next());
    for (row, entry) in rows.zip(entries) {
        lines.push(row);
        lines.extend(entry.error.as_deref().map(|error| format!("  error: {}", plain_line(error))));
    }
    lines
}

/// A duration in its two largest units, such as `2h 5m`.
fn rounded(duration: Duration) -> String {
    let exact = humantime::format_duration(Duration::from_secs(duration.as_secs())).to_string();
    exact.split(' ').take(2).collect::<Vec<_>>().join(" ")
}

fn millis(duration: Duration) -> u64 {
    duration.as_millis().try_into().unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use serde_json::from_value;

    use super::*;

    #[test]
    fn a_full_subscription_reports_a_lower_bound() {
        let backlog = json!({
            "streams": 100_000, "bytes": 2048, "running": 2, "failing": 1, "workers": 1,
            "runnable": 7, "oldest_ms": 7_509_999, "full": true,
        });
        let expected =
            "more than 100000 streams, 2.0 KiB; 7 runnable, 2 running, 1 failing; oldest 2h 5m";
        assert_eq!(summary(&from_value(backlog).expect("a backlog")), expected);
        assert_eq!(summary(&Backlog::default()), "none");
    }

    #[test]
    fn a_deferred_stream_is_listed_with_its_time() {
        let pending = json!({
            "path": "a", "acked_offset": "1", "tail_offset": "2", "bytes": 1, "waited_ms": 0,
            "running": false, "failures": 0, "deferred": true, "retry_in_ms": 600_000,
        });
        let row = entries(&[from_value(pending).expect("an entry")]).remove(1);
        assert!(row.contains("  in 10m (deferred)  "), "{row}");
    }

    #[test]
    fn an_error_or_a_name_can_neither_add_a_row_nor_control_a_terminal() {
        let pending = json!([
            { "path": "a", "acked_offset": "1", "tail_offset": "2", "bytes": 1, "waited_ms": 61_000,
              "running": false, "failures": 3, "error": "no\nb  1s\u{1b}[2K", "retry_in_ms": 4000 },
            { "path": "b", "acked_offset": "3", "tail_offset": "4", "bytes": 1, "waited_ms": 0,
              "running": true, "failures": 0, "worker": "w\n\u{202e}" },
        ]);
        let expected = [
            "STREAM  WAITING  SIZE  WORKER    FAILURES  NEXT ATTEMPT  OFFSET",
            "a       1m 1s    1 B   -         3         in 4s         1",
            r"  error: no b  1s\u001b[2K",
            r"b       0s       1 B   w \u202e  0         -             3",
        ];
        let pending: Vec<BacklogEntry> = from_value(pending).expect("entries");
        assert_eq!(entries(&pending), expected);
    }
}
