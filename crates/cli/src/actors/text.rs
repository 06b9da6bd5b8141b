//! Turns the JSON of the admin API into lines for people. Pure.
//!
//! The server may be newer than this program, so unknown states and events are printed as they are.

use std::time::Duration;

use bytesize::ByteSize;
use serde_json::Value;
use streamkeeper_server::Timestamp;

use crate::terminal::notes::counted;
use crate::terminal::table::table;

/// Formats a page of `GET /processes`.
pub(super) fn processes(page: &Value) -> Vec<String> {
    let row = |stream: &Value| {
        let state = variant(&stream["state"]);
        // Only an actor counts readers, but a stream without one can have readers too.
        let readers = match state.as_str() {
            "running" => (number(&stream["waiters"]) + number(&stream["followers"])).to_string(),
            _ => "-".to_owned(),
        };
        let size = stream["bytes"].as_u64().map(|bytes| ByteSize::b(bytes).to_string());
        [
            plain(&stream["name"]),
            state,
            plain(&stream["restarts"]),
            plain(&stream["mailbox"]),
            readers,
            size.unwrap_or_else(|| "-".to_owned()),
            plain(&stream["policy"]),
        ]
    };
    let headings = ["STREAM", "STATE", "RESTARTS", "MAILBOX", "READERS", "SIZE", "POLICY"];
    table(headings, items(&page["streams"]).iter().map(row))
}

/// Formats the quarantined streams in the response of `GET /quarantine`.
pub(super) fn quarantined(list: &Value) -> Vec<String> {
    suspended(&list["streams"])
}

/// Formats the streams with a delayed restart in the response of `GET /quarantine`.
pub(super) fn delayed(list: &Value) -> Vec<String> {
    suspended(&list["delayed"])
}

fn suspended(streams: &Value) -> Vec<String> {
    let row = |stream: &Value| {
        let until = timestamp(&stream["until"]).map_or_else(|| "released".to_owned(), utc);
        [plain(&stream["name"]), until, plain(&stream["reason"])]
    };
    table(["STREAM", "UNTIL", "LAST CRASH"], items(streams).iter().map(row))
}

/// Formats the response of `GET /disk-usage`.
pub(super) fn disk_usage(usage: &Value) -> Vec<String> {
    let row = |name: String, sum: &Value| {
        let size = ByteSize::b(number(&sum["bytes"])).to_string();
        [size, plain(&sum["streams"]), plain(&sum["messages"]), name]
    };
    let entries = items(&usage["entries"]).iter();
    let mut rows: Vec<_> = entries.map(|entry| row(plain(&entry["name"]), entry)).collect();
    if number(&usage["others"]["streams"]) > 0 {
        rows.push(row("(others)".to_owned(), &usage["others"]));
    }
    rows.push(row("(total)".to_owned(), &usage["total"]));
    table(["SIZE", "STREAMS", "MESSAGES", "NAME"], rows)
}

/// Formats a supervision tree.
pub(super) fn tree(root: &Value) -> Vec<String> {
    let mut rows = Vec::new();
    add_node(&mut rows, root, "", "");
    table(["NODE", "STATE", "UPTIME", "RESTARTS", "POLICY"], rows)
}

/// Adds the rows of a subtree. `branch` precedes the node's id, and `indent` the rows below it.
fn add_node(rows: &mut Vec<[String; 5]>, node: &Value, branch: &str, indent: &str) {
    let uptime = seconds(&node["uptime"]).map(|time| Duration::from_secs(time.as_secs()));
    rows.push([
        format!("{branch}{}", plain(&node["id"])),
        variant(&node["state"]),
        uptime.map_or_else(|| "-".to_owned(), |time| humantime::format_duration(time).to_string()),
        plain(&node["restarts"]),
        rules(node),
    ]);
    let children = items(&node["children"]);
    let total = number(&node["supervisor"]["counts"]["total"]);
    let hidden = total.saturating_sub(children.len() as u64);
    for (index, child) in children.iter().enumerate() {
        let is_last = hidden == 0 && index + 1 == children.len();
        let (branch, below) = if is_last { ("└─ ", "   ") } else { ("├─ ", "│  ") };
        add_node(rows, child, &format!("{indent}{branch}"), &format!("{indent}{below}"));
    }
    if hidden > 0 {
        let mut row = <[String; 5]>::default();
        row[0] = format!("{indent}└─ and {hidden} more");
        rows.push(row);
    }
}

/// The strategy and the limit of a supervisor, or the policy of another node.
fn rules(node: &Value) -> String {
    let supervisor = &node["supervisor"];
    let Some(strategy) = supervisor["strategy"].as_str() else {
        return node["policy"].as_str().map_or_default(one_line);
    };
    let limit = &supervisor["limit"];
    let Some(period) = seconds(&limit["period"]) else { return one_line(strategy) };
    let restarts = counted(number(&limit["restarts"]), "restart");
    format!("{}, {restarts} in {period:?}", one_line(strategy))
}

/// Formats a supervision event. Only a crash report has a time of its own.
pub(super) fn event(event: &Value, received: Timestamp) -> String {
    let time = timestamp(&event["report"]["at"]).unwrap_or(received);
    let subject = if event["path"].is_string() { &event["path"] } else { &event["name"] };
    let kind = plain(&event["event"]);
    let text = match kind.as_str() {
        "crash_reported" => report(&event["report"]),
        "crashed" | "node_crashed" => format!("crashed: {}", cause(&event["cause"])),
        "node_restarted" => "restarted".to_owned(),
        "restarting" => format!("restarting {}", delay(&event["after"])),
        "missed" => format!("{} were missed", counted(number(&event["events"]), "event")),
        _ if event["reason"].is_null() => kind,
        _ => format!("{kind}: {}", cause(&event["reason"])),
    };
    format!("{}  {}  {text}", utc(time), plain(subject))
}

fn report(report: &Value) -> String {
    let mut text = format!("crash report: {}", cause(&report["cause"]));
    if let Some(location) = report["location"].as_str() {
        text += &format!(" at {}", one_line(location));
    }
    let request = report["request"].as_str().map_or_else(|| "none".to_owned(), one_line);
    let queue = number(&report["queue_length"]);
    let commits = number(&report["commits_in_flight"]);
    let uptime = seconds(&report["uptime"]).unwrap_or_default();
    let verdict = verdict(&report["verdict"]);
    format!(
        "{text}; request: {request}; queued: {queue}; commits in flight: {commits}; uptime: {uptime:.1?}; \
         verdict: {verdict}"
    )
}

fn verdict(verdict: &Value) -> String {
    let kind = plain(&verdict["kind"]);
    if verdict["after"].is_null() { kind } else { format!("{kind} {}", delay(&verdict["after"])) }
}

fn delay(after: &Value) -> String {
    match seconds(after).unwrap_or_default() {
        Duration::ZERO => "at once".to_owned(),
        delay => format!("in {delay:.1?}"),
    }
}

/// Formats an exit reason, or a reason that is only a text.
fn cause(reason: &Value) -> String {
    match (reason["kind"].as_str(), reason["message"].as_str()) {
        (Some(kind), Some(message)) => one_line(&format!("{kind}: {message}")),
        (Some(kind), None) => one_line(kind),
        (None, _) => plain(reason),
    }
}

/// The name of a variant, which is a text or the only key of an object.
fn variant(value: &Value) -> String {
    let key = value.as_object().and_then(|object| object.keys().next());
    key.map_or_else(|| plain(value), |key| one_line(key))
}

fn plain(value: &Value) -> String {
    match value {
        Value::Null => "-".to_owned(),
        Value::String(text) => one_line(text),
        other => other.to_string(),
    }
}

/// The message of a panic may have several lines.
fn one_line(text: &str) -> String {
    text.replace(['\r', '\n'], " ")
}

fn items(list: &Value) -> &[Value] {
    list.as_array().map_or(&[], Vec::as_slice)
}

fn number(value: &Value) -> u64 {
    value.as_u64().unwrap_or_default()
}

fn seconds(value: &Value) -> Option<Duration> {
    Duration::try_from_secs_f64(value.as_f64()?).ok()
}

fn timestamp(value: &Value) -> Option<Timestamp> {
    value.as_i64().map(Timestamp::from_millis)
}

/// Formats a time with whole seconds.
fn utc(time: Timestamp) -> String {
    let text = time.to_rfc3339();
    format!("{}Z", text.split(['.', 'Z']).next().unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn an_event_is_one_line_even_if_it_is_unknown() {
        let line = |value: Value| event(&value, Timestamp::from_millis(1500));
        let cause = json!({ "kind": "panicked", "message": "two\nlines" });
        assert_eq!(
            line(json!({ "event": "crashed", "name": "a", "cause": cause })),
            "1970-01-01T00:00:01Z  a  crashed: panicked: two lines"
        );
        assert_eq!(line(json!({ "event": "moved" })), "1970-01-01T00:00:01Z  -  moved");
    }

    #[test]
    fn a_tree_counts_the_children_that_it_lacks() {
        let stream = json!({ "id": "a", "state": { "quarantined": {} }, "restarts": 5 });
        let supervisor = json!({ "strategy": "one_for_one", "counts": { "total": 3 } });
        let root = json!({
            "id": "top", "state": "running", "uptime": 61.5, "restarts": 0,
            "supervisor": supervisor, "children": [stream],
        });
        let expected = [
            "NODE           STATE        UPTIME  RESTARTS  POLICY",
            "top            running      1m 1s   0         one_for_one",
            "├─ a           quarantined  -       5",
            "└─ and 2 more",
        ];
        assert_eq!(tree(&root), expected);
    }
}
