//! JSON mode: converts request bodies to messages and back (PROTOCOL.md section 9.1).
//!
//! Messages are stored without insignificant white space, each followed by a comma. Any run of them
//! becomes an array by adding a bracket on each side. Numbers, keys and escapes stay byte for byte
//! as they were written, except that half of a surrogate pair becomes `\ufffd`.

mod fold;
mod members;
mod scanner;
mod state_message;
mod surrogates;
mod table_erasure;

use bytes::Bytes;

use crate::{Batch, Lengths};
use scanner::Scanner;

pub(crate) use members::{members, string_length, text};
pub(crate) use state_message::placeholder;

pub use fold::Fold;
pub use scanner::MAX_DEPTH;
pub use state_message::{has_transaction, may_have_offsets, offset_place};
#[doc(hidden)]
pub use surrogates::replace_lone_halves;
#[doc(hidden)]
pub use table_erasure::{Blank, TableErasure, TableView};

/// Error for a body that is not JSON or that a stream cannot hold.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("invalid JSON at byte {at}: {reason}")]
pub struct InvalidJson {
    /// Position of the invalid byte, from zero.
    pub at: usize,
    /// Description of the error.
    pub reason: &'static str,
}

/// Strips a UTF-8 byte order mark. Windows programs write one, but it is not part of JSON (RFC
/// 8259, section 8.1).
///
/// ```
/// use streamkeeper_protocol::json::without_mark;
///
/// assert_eq!(without_mark(b"\xef\xbb\xbf[1]"), b"[1]");
/// assert_eq!(without_mark(b"[1]"), b"[1]");
/// ```
pub fn without_mark(text: &[u8]) -> &[u8] {
    text.trim_prefix("\u{feff}".as_bytes())
}

/// Frames a request body: one JSON value. Exactly one level of array is flattened.
///
/// Returns `None` if the body is an empty array, which holds no message.
pub fn frame(body: &[u8]) -> Result<Option<Batch>, InvalidJson> {
    let mut framer = Framer::new(body)?;
    framer.step(usize::MAX)?;
    framer.finish()
}

/// Checks that [`frame`] accepts `element` as one message inside an array.
#[doc(hidden)]
pub fn check_element(element: &[u8]) -> Result<(), InvalidJson> {
    Scanner::check(utf8(element)?)
}

/// Incremental [`frame`]: a large body takes up to a second, so other tasks can use the thread
/// between steps.
pub struct Framer<'a> {
    scanner: Scanner<'a>,
    lengths: Lengths,
    is_array: bool,
    is_done: bool,
}

impl<'a> Framer<'a> {
    /// Starts framing a body.
    ///
    /// # Errors
    ///
    /// The body is not UTF-8.
    pub fn new(body: &'a [u8]) -> Result<Self, InvalidJson> {
        let mut scanner = Scanner::new(utf8(body)?);
        let is_array = scanner.skip(b'[');
        let is_done = is_array && scanner.skip(b']');
        Ok(Self { scanner, lengths: Lengths::default(), is_array, is_done })
    }

    /// Starts framing a line of newline-delimited JSON: one message, even if it is an array. An
    /// empty line has none.
    ///
    /// # Errors
    ///
    /// The line is not UTF-8.
    pub fn line(line: &'a [u8]) -> Result<Self, InvalidJson> {
        let scanner = Scanner::new(utf8(line)?);
        let is_done = without_mark(line).trim_ascii().is_empty();
        Ok(Self { scanner, lengths: Lengths::default(), is_array: false, is_done })
    }

    /// Frames about `bytes` more bytes of the body. Returns whether all messages are framed.
    ///
    /// # Errors
    ///
    /// The bytes read so far are not valid JSON.
    pub fn step(&mut self, bytes: usize) -> Result<bool, InvalidJson> {
        let until = self.scanner.position().saturating_add(bytes);
        while !self.is_done {
            let Some(length) = self.scanner.message(until)? else { return Ok(false) };
            self.lengths.push(length);
            self.is_done = !self.is_array || self.scanner.skip(b']');
            if !self.is_done && !self.scanner.skip(b',') {
                return Err(self.scanner.error("a comma or the end of the array is expected"));
            }
        }
        Ok(true)
    }

    /// Returns the messages once all are framed; `None` if there are none.
    ///
    /// # Errors
    ///
    /// The JSON text is followed by other data.
    pub fn finish(self) -> Result<Option<Batch>, InvalidJson> {
        let payload = self.scanner.finish()?;
        Ok(Batch::many(Bytes::from(payload), self.lengths))
    }
}

/// Wraps stored messages into an array without a copy: the segments of a response body.
pub fn wrap(chunks: &[Bytes]) -> Vec<Bytes> {
    let mut segments = Vec::with_capacity(chunks.len() + 2);
    segments.push(Bytes::from_static(b"["));
    segments.extend(chunks.iter().filter(|chunk| !chunk.is_empty()).cloned());
    if let Some(last) = segments.last_mut().filter(|last| last.ends_with(b",")) {
        last.truncate(last.len() - 1);
    }
    segments.push(Bytes::from_static(b"]"));
    segments
}

/// Wraps stored messages into an array, copied to one buffer.
pub fn wrap_to_vec(chunks: &[Bytes]) -> Vec<u8> {
    wrap(chunks).concat()
}

fn utf8(body: &[u8]) -> Result<&str, InvalidJson> {
    std::str::from_utf8(body)
        .map_err(|error| InvalidJson { at: error.valid_up_to(), reason: "this is not UTF-8" })
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use serde_json::Value;

    /// Frames a body and splits the result into messages, each with its comma.
    fn messages(body: &str) -> Result<Vec<String>, InvalidJson> {
        let Some(batch) = frame(body.as_bytes())? else { return Ok(Vec::new()) };
        let mut start = 0;
        let payload = std::str::from_utf8(batch.payload()).unwrap();
        let message = |end: u64| {
            let message = payload[start..end as usize].to_owned();
            start = end as usize;
            message
        };
        Ok(batch.ends().map(message).collect())
    }

    #[test]
    fn exactly_one_level_of_array_is_flattened() {
        for (body, expected) in [
            (r#"{"event": "created"}"#, &[r#"{"event":"created"},"#][..]),
            (r#" [{"event": "a"}, 2 ,"" ] "#, &[r#"{"event":"a"},"#, "2,", r#""","#]),
            ("[[1,2], [3,4]]", &["[1,2],", "[3,4],"]),
            ("[[[1, 2, 3]]]", &["[[1,2,3]],"]),
            ("[[]]", &["[],"]),
            ("\n[ ]\n", &[]),
            ("\u{feff}[1,2]", &["1,", "2,"]),
            ("\u{feff} \"\u{feff}\"", &["\"\u{feff}\","]),
            (" 12345678901234567890 ", &["12345678901234567890,"]),
        ] {
            assert_eq!(messages(body).unwrap(), expected, "{body:?}");
        }
    }

    #[test]
    fn a_body_is_framed_in_parts_of_any_size() {
        let body = br#" [{"a": [1, {"b": "c, ]"}]}, 2 , "", [[]], {} ] "#;
        let whole = frame(body).unwrap();
        for bytes in 1..body.len() {
            let mut framer = Framer::new(body).unwrap();
            let mut steps = 1;
            while !framer.step(bytes).unwrap() {
                steps += 1;
            }
            assert!(bytes > 1 || steps > 5, "{steps} steps");
            assert_eq!(framer.finish().unwrap(), whole, "{bytes}");
        }
    }

    #[test]
    fn a_line_is_one_message() {
        let line = |text: &str| {
            let mut framer = Framer::line(text.as_bytes())?;
            framer.step(usize::MAX)?;
            framer.finish()
        };
        for (text, expected) in [(" [1, 2]\r\n", "[1,2],"), ("[]\n", "[],"), ("\u{feff}\n 1", "1,")]
        {
            let batch = line(text).unwrap().unwrap();
            assert_eq!((batch.count(), &**batch.payload()), (1, expected.as_bytes()));
        }
        assert_eq!(line(" \r\n"), Ok(None));
        assert!(line("1 2\n").is_err() && line("[1\n").is_err() && line("1,2").is_err());
    }

    #[test]
    fn a_body_is_one_json_text() {
        for (body, at) in [
            (&b""[..], 0),
            (b"[", 1),
            (b"[1,", 3),
            (b"[1,]", 3),
            (b"[,1]", 1),
            (b"[1 2]", 3),
            (b"[1]]", 3),
            (b"[1][2]", 3),
            (b"1,2", 1),
            (b"[\"\xff\"]", 2),
            (b"\xef\xbb\xbf[1 2]", 6),
            (b"\xef\xbb\xbf\xef\xbb\xbf1", 3),
        ] {
            assert_eq!(frame(body).unwrap_err().at, at, "{}", body.escape_ascii());
        }
        let error = frame(b"[1 2]").unwrap_err().to_string();
        assert_eq!(error, "invalid JSON at byte 3: a comma or the end of the array is expected");
        let lines = frame(b"{\"n\":1}\n{\"n\":2}\n").unwrap_err().to_string();
        assert!(
            lines.starts_with("invalid JSON at byte 8: ") && lines.contains("an array"),
            "{lines}"
        );
    }

    #[test]
    fn stored_messages_become_an_array() {
        let chunks = |texts: &[&'static str]| -> Vec<Bytes> {
            texts.iter().map(|text| Bytes::from_static(text.as_bytes())).collect()
        };
        assert_eq!(wrap_to_vec(&[]), b"[]");
        assert_eq!(wrap_to_vec(&chunks(&["", ""])), b"[]");
        assert_eq!(wrap_to_vec(&chunks(&["1,2,", "", "3,", ""])), b"[1,2,3]");
        let stored = chunks(&["1,2,", "3,"]);
        let segments = wrap(&stored);
        assert_eq!(segments, chunks(&["[", "1,2,", "3", "]"]));
        assert_eq!(segments[1].as_ptr(), stored[0].as_ptr());
    }

    /// Generates text that is JSON or nearly so, often with white space in odd places.
    fn nearly_json() -> impl Strategy<Value = String> {
        let scalar = prop_oneof![
            Just("null".to_owned()),
            "true|false",
            "-?(0|[1-9][0-9]{0,25})(\\.[0-9]{1,3})?([eE][+-]?[0-9]{1,3})?",
            "\"([ -!#-\\[\\]-~é\u{2028}😀]|\\\\[\"\\\\/bfnrt]|\\\\u[0-9a-fA-F]{4}|\\\\ud83d\\\\ude0[0-9]){0,6}\"",
        ];
        let value = scalar.prop_recursive(5, 40, 5, |inner| {
            let element = (inner, "[ \t\r\n]{0,2}").prop_map(|(text, space)| text + &space);
            let member =
                ("\"[a-c \\\\n]{0,2}\" {0,2}: {0,2}", element.clone()).prop_map(|(k, v)| k + &v);
            prop_oneof![
                prop::collection::vec(element, 0..5)
                    .prop_map(|all| format!("[{}]", all.join(", "))),
                prop::collection::vec(member, 0..5)
                    .prop_map(|all| format!("{{{}}}", all.join(","))),
            ]
        });
        let damage = prop::option::weighted(0.3, (any::<prop::sample::Index>(), "[\\PC\t\n]?"));
        (value, damage).prop_map(|(text, damage)| match damage {
            None => text,
            Some((at, other)) => {
                let mut characters: Vec<String> = text.chars().map(String::from).collect();
                *at.get_mut(&mut characters) = other;
                characters.concat()
            }
        })
    }

    /// Parses a body with serde_json as the reference. Returns `None` if serde_json cannot decide,
    /// because it limits the size of numbers and we do not.
    fn reference(body: &str) -> Option<Result<Vec<Value>, ()>> {
        match serde_json::from_str(body) {
            Ok(Value::Array(elements)) => Some(Ok(elements)),
            Ok(value) => Some(Ok(vec![value])),
            Err(error) if error.to_string().starts_with("number out of range") => None,
            Err(_) => Some(Err(())),
        }
    }

    /// Drops white space outside strings, by the simplest method.
    fn minified(json: &str) -> String {
        let mut in_string = false;
        let mut escaped = false;
        let mut keep = |c: char| {
            let kept = in_string || !c.is_ascii_whitespace();
            in_string ^= c == '"' && !escaped;
            escaped = c == '\\' && in_string && !escaped;
            kept
        };
        json.chars().filter(|c| keep(*c)).collect()
    }

    fn check(body: &str) -> Result<(), TestCaseError> {
        let framed = messages(body);
        let body = replace_lone_halves(body.as_bytes());
        let body = str::from_utf8(&body).unwrap();
        if let Some(reference) = reference(body) {
            let values = framed.clone().map_err(|_| ()).map(|messages| {
                messages
                    .iter()
                    .map(|m| serde_json::from_str(m.trim_end_matches(',')).unwrap())
                    .collect()
            });
            prop_assert_eq!(values, reference);
        }
        if let Ok(messages) = framed {
            let array = String::from_utf8(wrap_to_vec(&[Bytes::from(messages.concat())])).unwrap();
            let body = minified(body);
            let expected = if body.starts_with('[') { body } else { format!("[{body}]") };
            prop_assert_eq!(array, expected);
        }
        Ok(())
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(2000))]

        #[test]
        fn serde_json_agrees_about_json(body in nearly_json()) {
            check(&body)?;
        }

        #[test]
        fn serde_json_agrees_about_token_soup(body in "[\\[\\]{},:\"\\\\ \n0-2.eE+tru-]{0,12}") {
            check(&body)?;
        }

        #[test]
        fn an_element_is_checked_as_it_is_framed(element in nearly_json(), start in "\u{feff}? ?") {
            let element = start + &element;
            let is_one_message = messages(&format!("[{element}]")).is_ok_and(|all| all.len() == 1);
            prop_assert_eq!(check_element(element.as_bytes()).is_ok(), is_one_message);
        }

        #[test]
        fn framing_never_panics(body: Vec<u8>) {
            prop_assert_eq!(frame(&body).is_ok(), serde_json::from_slice::<Value>(&body).is_ok());
        }
    }
}
