//! The form in which `read` and `tail` print messages: as they are, by a template, or as JSON
//! objects.

use std::io::{self, IsTerminal};
use std::str::FromStr;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use serde_json::json;
use serde_json::value::RawValue;
use streamkeeper_client::StreamOffset;

use crate::remote::connection::Format;
use crate::terminal::exit::Failure;
use crate::terminal::output::escaped;

/// The form of a message in the output.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Form {
    /// The data as it is.
    Plain,
    Template(Template),
    /// A JSON object with `offset` and `data`, and the name of one of several streams.
    Object {
        stream: Option<String>,
    },
}

/// A text with placeholders, such as `{offset} {data}`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Template(Vec<Part>);

#[derive(Debug, Clone, PartialEq, Eq)]
enum Part {
    Text(String),
    Stream,
    Offset,
    Data,
}

impl Form {
    /// The form that the flags choose.
    pub(crate) fn chosen(template: Option<&Template>, format: Format) -> Result<Self, Failure> {
        match (template, format) {
            (Some(_), Format::Json) => Err(Failure::usage(
                "--format and --output json exclude each other: the first prints text, the second JSON objects",
            )),
            (Some(template), Format::Text) => Ok(Self::Template(template.clone())),
            (None, Format::Json) => Ok(Self::Object { stream: None }),
            (None, Format::Text) => Ok(Self::Plain),
        }
    }

    /// Fills in the name of the stream.
    pub(crate) fn named(self, stream: &str) -> Self {
        let Self::Template(Template(parts)) = self else { return self };
        let parts = parts.into_iter().map(|part| match part {
            Part::Stream => Part::Text(stream.to_owned()),
            part => part,
        });
        Self::Template(Template(parts.collect()))
    }

    /// The form of messages of one of several streams.
    pub(crate) fn of_one(&self, stream: &str) -> Self {
        match self {
            Self::Object { .. } => Self::Object { stream: Some(stream.to_owned()) },
            form => form.clone().named(stream),
        }
    }

    /// Whether a message is JSON in this form.
    pub(crate) fn is_json(&self, of_json: bool) -> bool {
        matches!(self, Self::Object { .. }) || of_json && *self == Self::Plain
    }

    /// The text of a message. `offset` is the position from which a read continues after it.
    pub(crate) fn of(&self, data: &Bytes, offset: Option<&StreamOffset>, is_json: bool) -> Bytes {
        let offset = offset.map(StreamOffset::as_str);
        let line = data.strip_suffix(b"\n").unwrap_or(data);
        let line = line.strip_suffix(b"\r").unwrap_or(line);
        match self {
            Self::Plain => data.clone(),
            Self::Template(Template(parts)) => {
                let mut text = Vec::with_capacity(data.len() + 64);
                for part in parts {
                    text.extend_from_slice(match part {
                        Part::Text(text) => text.as_bytes(),
                        Part::Stream => b"?",
                        Part::Offset => offset.unwrap_or("?").as_bytes(),
                        Part::Data => line,
                    });
                }
                text.push(b'\n');
                text.into()
            }
            Self::Object { stream } => {
                let value = std::str::from_utf8(line).ok();
                // A raw value keeps numbers of any length.
                let raw = value
                    .filter(|_| is_json)
                    .and_then(|text| RawValue::from_string(text.to_owned()).ok());
                let member = match (&raw, value) {
                    (Some(raw), _) => format!("\"data\":{}", raw.get()),
                    (None, Some(text)) => format!("\"data\":{}", json!(text)),
                    (None, None) => format!("\"base64\":\"{}\"", BASE64_STANDARD.encode(data)),
                };
                let stream = stream.as_ref().map(|stream| format!("\"stream\":{},", json!(stream)));
                let stream = stream.unwrap_or_default();
                format!("{{{stream}\"offset\":{},{member}}}\n", json!(offset)).into()
            }
        }
    }
}

impl Template {
    /// A line that begins with the name of its stream.
    pub(crate) fn with_name() -> Self {
        Self(vec![Part::Stream, Part::Text(": ".to_owned()), Part::Data])
    }
}

impl FromStr for Template {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let mut parts = Vec::new();
        let mut plain = String::new();
        let mut rest = text.chars();
        while let Some(letter) = rest.next() {
            match letter {
                '\\' => plain.push(match rest.next() {
                    Some('n') => '\n',
                    Some('t') => '\t',
                    Some('0') => '\0',
                    Some(other) => other,
                    None => '\\',
                }),
                '{' => {
                    let name: String = rest.by_ref().take_while(|letter| *letter != '}').collect();
                    let part = match name.as_str() {
                        "stream" => Part::Stream,
                        "offset" => Part::Offset,
                        "data" => Part::Data,
                        _ => {
                            return Err(format!(
                                "`{{{name}}}` is not known; there are {{stream}}, {{offset}} and {{data}}, and \\{{ is a brace"
                            ));
                        }
                    };
                    parts.push(Part::Text(std::mem::take(&mut plain)));
                    parts.push(part);
                }
                letter => plain.push(letter),
            }
        }
        parts.push(Part::Text(plain));
        Ok(Self(parts))
    }
}

/// The data of a message for a template. It is escaped on a terminal, and the template is not.
pub(crate) fn for_template(form: &Form, data: &Bytes) -> Bytes {
    match form {
        Form::Template(_) if io::stdout().is_terminal() => escaped(data).into(),
        _ => data.clone(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn printed(form: &Form, data: &'static [u8], is_json: bool) -> String {
        let offset = StreamOffset::from("7");
        let text = form.of(&Bytes::from_static(data), Some(&offset), is_json);
        String::from_utf8(text.to_vec()).expect("text")
    }

    #[test]
    fn a_message_is_a_line_of_each_form() {
        let template = |text: &str| Form::Template(text.parse().expect("a template"));
        assert_eq!(printed(&Form::Plain, b"a\r\n", false), "a\r\n");
        assert_eq!(printed(&template("{offset} {data}"), b"a\r\n", false), "7 a\n");
        assert_eq!(printed(&template(r"\{{data}\t\\"), b"a", false), "{a\t\\\n");
        let object = Form::Object { stream: None };
        assert_eq!(
            printed(&object, b"a \"b\"\n", false),
            "{\"offset\":\"7\",\"data\":\"a \\\"b\\\"\"}\n"
        );
        assert_eq!(
            printed(&object, b"12345678901234567890.10\n", true),
            "{\"offset\":\"7\",\"data\":12345678901234567890.10}\n"
        );
        assert_eq!(printed(&object, b"\xff\n", false), "{\"offset\":\"7\",\"base64\":\"/wo=\"}\n");
    }

    #[test]
    fn an_unknown_placeholder_is_refused_with_the_known_ones() {
        let error = "{key} {data}".parse::<Template>().expect_err("no such placeholder");
        assert!(error.contains("{key}") && error.contains("{offset}"), "{error}");
    }
}
