//! Turns the events of a model into the blocks that are stored. Pure.

use serde_json::Value;

use super::ending::first_data;

/// The fields of server-sent events. A comment has no name.
const FIELDS: [&str; 5] = ["", "data", "event", "id", "retry"];

/// Whole events with LF as line end, and one empty line after each.
pub(super) fn blocks(events: &[u8]) -> String {
    let text = String::from_utf8_lossy(events).replace("\r\n", "\n").replace('\r', "\n");
    // Clients skip a byte order mark only at the start of a body, and ours starts with a comment.
    let blocks = text.split("\n\n").map(|it| it.trim_start_matches('\u{feff}').trim_matches('\n'));
    blocks.filter(|block| !block.is_empty()).flat_map(|block| [block, "\n\n"]).collect()
}

/// The text after the last whole event of a body. Fails unless it lacks only its line ends.
pub(super) fn last_blocks(rest: &[u8]) -> Result<String, &'static str> {
    let text = blocks(rest);
    if !text.lines().all(|line| FIELDS.contains(&line.split(':').next().unwrap_or_default())) {
        return Err("the body ends with text that is not an event. Check the provider's status");
    }
    let line = text.trim_end().lines().next_back().unwrap_or_default();
    let is_whole = matches!(rest.last(), Some(b'\n' | b'\r'))
        || !line.starts_with("data")
        || matches!(line, "data: [DONE]" | "data:[DONE]")
        || matches!(first_data(text.as_bytes()), Some(Value::Object(_) | Value::Array(_)));
    if is_whole { Ok(text) } else { Err("the body ends inside a `data` line") }
}
