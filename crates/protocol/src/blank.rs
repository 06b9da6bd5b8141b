//! Blanks: messages whose content was removed in place. A blank has the length of its message, so
//! offsets and message numbers do not change.
//!
//! Readers get the blank of an *erased* message. They do not get that of a message that is *left
//! out* of a folded table: it is `null`, tabs and the comma. Stored JSON has no other tabs.

use bytes::Bytes;
use serde::de::DeserializeOwned;

use crate::stream::StreamConfig;
use crate::{ContentType, SseEncoding, json};

const NULL: &[u8] = b"null";
const TAB: u8 = b'\t';

/// The length of the shortest message that can be left out, in stored form.
pub const MIN_LEFT_OUT_BYTES: usize = NULL.len() + 2;

/// Overwrites a stored message of a stream.
///
/// JSON becomes `null` and spaces, or `0` and spaces if it has at most four bytes. So does each
/// line of newline-delimited JSON.
/// Text becomes spaces and keeps the line breaks at its ends, which separate it from other
/// messages. Other data becomes zeros. In a folded table the message is left out.
///
/// ```
/// use streamkeeper_protocol::{ContentType, blank, stream::StreamConfig};
///
/// let config = StreamConfig { content_type: ContentType::json(), ..Default::default() };
/// let mut message = *b"\"secret\",";
/// blank::erase(&mut message, &config);
/// assert_eq!(&message, b"null    ,");
/// ```
pub fn erase(message: &mut [u8], config: &StreamConfig) {
    match config.content_type.sse_encoding() {
        SseEncoding::Json if config.folded && message.len() >= MIN_LEFT_OUT_BYTES => {
            leave_out(message);
        }
        SseEncoding::Json => write_stored_null(message, b' '),
        SseEncoding::Text => between_breaks(message).fill(b' '),
        SseEncoding::Base64 if config.content_type.is_json_lines() => {
            let lines = message.split_mut(|byte| *byte == b'\n');
            lines.for_each(|line| write_null(between_breaks(line), b' '));
        }
        SseEncoding::Base64 => message.fill(0),
    }
}

/// Whether readers could tell the blank of a message from a value. The blank of a single digit is
/// `0` without padding, in JSON and in a line of newline-delimited JSON.
///
/// ```
/// use streamkeeper_protocol::{ContentType, blank};
///
/// assert!(blank::fits(b"10", &ContentType::json()));
/// assert!(!blank::fits(b"7", &ContentType::json()));
/// ```
pub fn fits(message: &[u8], content_type: &ContentType) -> bool {
    let is_digit = |line: &[u8]| matches!(line, [b'0'..=b'9'] | [b'0'..=b'9', b'\r']);
    !(is_json_value(content_type) && message.split(|byte| *byte == b'\n').any(is_digit))
}

/// Whether the blanks of a stream are JSON values, and so may not [fit](fits).
pub fn is_json_value(content_type: &ContentType) -> bool {
    content_type.is_json() || content_type.is_json_lines()
}

/// Overwrites a stored change of a table with a *placeholder*: a deletion of the same `type`, whose
/// key consists of spaces. StreamDB needs a change of each type before a `reset`. Other messages
/// are [erased](erase) as usual.
///
/// ```
/// use streamkeeper_protocol::{blank, stream::StreamConfig};
///
/// let mut change = *br#"{"type":"user","key":"ada","headers":{"operation":"delete"}},"#;
/// blank::erase_keeping_type(&mut change, &StreamConfig::default());
/// assert_eq!(&change, br#"{"type":"user","key":"   ","headers":{"operation":"delete"}},"#);
/// ```
pub fn erase_keeping_type(message: &mut [u8], config: &StreamConfig) {
    match message.strip_suffix(b",").and_then(json::placeholder) {
        Some(placeholder) => message[..placeholder.len()].copy_from_slice(&placeholder),
        None => erase(message, config),
    }
}

/// Overwrites a stored JSON message of at least [`MIN_LEFT_OUT_BYTES`], so that readers skip it.
pub fn leave_out(message: &mut [u8]) {
    write_stored_null(message, TAB);
}

/// Overwrites a JSON value with `null` and padding, or with `0` if `null` would leave no room for
/// the padding, by which readers recognize a blank.
fn write_null(value: &mut [u8], padding: u8) {
    let null = if value.len() > NULL.len() { NULL } else { b"0" };
    value.fill(padding);
    value.iter_mut().zip(null).for_each(|(byte, null)| *byte = *null);
}

/// Like [`write_null`], with the comma of the stored form.
fn write_stored_null(message: &mut [u8], padding: u8) {
    let Some((comma, value)) = message.split_last_mut() else { return };
    *comma = b',';
    write_null(value, padding);
}

/// A text without the line breaks at its ends.
fn between_breaks(mut text: &mut [u8]) -> &mut [u8] {
    while let [b'\r' | b'\n', ..] = text {
        text = &mut text[1..];
    }
    let breaks = text.iter().rev().take_while(|byte| b"\r\n".contains(byte)).count();
    text.split_at_mut(text.len() - breaks).0
}

/// Deserializes a JSON message without its comma; `None` if it was [erased](erase).
///
/// Stored JSON has no spaces outside of strings, so padding identifies a blank. A `null`
/// or `0` without padding counts as erased only if it is no valid `T`: earlier releases have
/// stored such blanks.
///
/// ```
/// use streamkeeper_protocol::blank;
///
/// assert_eq!(blank::value::<u64>(b"0  ").unwrap(), None);
/// assert_eq!(blank::value::<u64>(b"null").unwrap(), None);
/// assert_eq!(blank::value::<u64>(b"0").unwrap(), Some(0));
/// ```
pub fn value<T: DeserializeOwned>(message: &[u8]) -> Result<Option<T>, serde_json::Error> {
    let may_be_blank = matches!(message.trim_ascii_end(), NULL | b"0");
    if may_be_blank && message.contains(&b' ') {
        return Ok(None);
    }
    match serde_json::from_slice(message) {
        Err(_) if may_be_blank => Ok(None),
        parsed => parsed.map(Some),
    }
}

/// Whether a stored JSON message, with or without its comma, is left out.
pub fn is_left_out(message: &[u8]) -> bool {
    message.starts_with(b"null\t")
}

/// Whether any of some stored JSON messages is left out.
pub fn has_left_out(stored: &[u8]) -> bool {
    memchr::memchr(TAB, stored).is_some()
}

/// Returns stored JSON messages without those that are left out. Shares the bytes if there are
/// none.
pub fn without_left_out(stored: &Bytes) -> Bytes {
    if !has_left_out(stored) {
        return stored.clone();
    }
    let mut kept = Vec::new();
    let mut rest = &stored[..];
    while let Some(tab) = memchr::memchr(TAB, rest) {
        kept.extend_from_slice(&rest[..tab.saturating_sub(NULL.len())]);
        let end = memchr::memchr(b',', &rest[tab..]).map_or(rest.len(), |comma| tab + comma + 1);
        rest = &rest[end..];
    }
    kept.extend_from_slice(rest);
    kept.into()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn erased(content_type: &str, folded: bool, message: &str) -> String {
        let content_type = content_type.parse().unwrap();
        let mut message = message.as_bytes().to_vec();
        erase(&mut message, &StreamConfig { content_type, folded, ..Default::default() });
        String::from_utf8(message).unwrap()
    }

    #[test]
    fn an_erased_message_keeps_its_length_and_stays_valid() {
        for (message, blank) in
            [("7,", "0,"), ("123,", "0  ,"), ("true,", "0   ,"), ("{\"a\":1},", "null   ,")]
        {
            assert_eq!(erased("application/json", false, message), blank);
        }
        assert_eq!(erased("text/plain", false, "é\nb\r\n"), "    \r\n");
        assert_eq!(erased("text/event-stream", false, "data: x\n\n"), "       \n\n");
        assert_eq!(erased("image/png", false, "ab\n"), "\0\0\0");
    }

    #[test]
    fn the_blank_of_any_length_is_no_value() {
        for length in 2..20 {
            let blank = erased("application/json", false, &format!("{},", "1".repeat(length)));
            let read = value::<serde_json::Value>(blank.trim_suffix(',').as_bytes());
            assert_eq!(read.unwrap(), None, "{blank:?}");
        }
        assert_eq!(value::<serde_json::Value>(b"null").unwrap(), Some(serde_json::Value::Null));
    }

    #[test]
    fn the_lines_around_an_erased_message_stay_apart() {
        for lines in ["application/x-ndjson", "Application/NDJSON; a=b", "application/jsonl"] {
            for (message, blank) in [
                ("{\"a\":1}\n", "null   \n"),
                ("\n[1,\r2]", "\nnull  "),
                ("true\r\n\r\n12\r\n", "0   \r\n\r\n0 \r\n"),
            ] {
                assert_eq!(erased(lines, false, message), blank, "{lines}");
            }
        }
        assert_eq!(erased("text/event-stream", false, "\n\ndata: x"), "\n\n       ");
        assert_eq!(erased("text/plain", false, "\n"), "\n");
    }

    #[test]
    fn only_a_single_digit_of_json_has_no_room_for_a_blank() {
        for (content_type, message, has_room) in [
            ("application/json", "7", false),
            ("application/json", "-7", true),
            ("application/json", "[7]", true),
            ("application/x-ndjson", "10\n7\r\n", false),
            ("application/x-ndjson", "10\n70\n", true),
            ("text/plain", "7", true),
        ] {
            let content_type = content_type.parse().unwrap();
            assert_eq!(fits(message.as_bytes(), &content_type), has_room, "{message:?}");
        }
    }

    #[test]
    fn an_erased_change_of_a_folded_table_is_left_out() {
        assert!(is_left_out(erased("application/json", true, "{\"a\":1},").as_bytes()));
        assert!(!is_left_out(erased("application/json", false, "{\"a\":1},").as_bytes()));
        assert_eq!(erased("application/json", true, "true,"), "0   ,");
    }

    #[test]
    fn only_messages_that_are_left_out_are_removed() {
        for (stored, kept) in [
            ("1,null,\"a\\t\",null ,", "1,null,\"a\\t\",null ,"),
            ("null\t,1,null\t\t\t,null\t,[2,3],null\t\t,", "1,[2,3],"),
            ("null\t\t,", ""),
        ] {
            assert_eq!(without_left_out(&Bytes::from(stored)), kept);
        }
    }
}
