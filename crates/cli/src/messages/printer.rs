//! The form in which `read` and `tail` print messages: as they are, by a template, or as JSON
//! objects.

use std::str::FromStr;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use serde_json::json;
use streamkeeper_client::StreamOffset;

use super::items::Item;
use crate::terminal::exit::Failure;
use crate::terminal::output::Output;

/// The form of a message in the output.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) enum Form {
    /// The data as it is.
    #[default]
    Plain,
    Template(Template),
    /// A JSON object with `offset` and `data`.
    Object,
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

/// Prints the items of one or more streams.
pub(crate) struct Printer {
    pub(crate) out: Output,
    form: Form,
    /// Whether there are several streams, so that plain lines and objects have the name of theirs.
    has_names: bool,
    /// Whether the data in a template is escaped on a terminal. The template itself never is.
    pub(crate) escapes: bool,
    /// The stream whose last plain line has no line end yet.
    open: Option<String>,
}

impl Printer {
    pub(crate) fn new(out: Output, form: Form, has_names: bool) -> Self {
        Self { out, form, has_names, escapes: true, open: None }
    }

    pub(crate) fn print(&mut self, stream: &str, item: &Item) -> Result<(), Failure> {
        let is_named = self.has_names && self.form == Form::Plain;
        if is_named {
            if self.open.as_deref() != Some(stream) {
                self.end_line()?;
                self.out.text(format!("{stream}: ").as_bytes())?;
            }
            self.open = (!item.data.ends_with(b"\n")).then(|| stream.to_owned());
        }
        match &self.form {
            Form::Plain if item.is_json => self.out.json(&item.data),
            Form::Plain if is_named => self.out.text(&item.data),
            Form::Plain => self.out.bytes(&item.data),
            Form::Object => {
                self.out.json(object(self.has_names.then_some(stream), item).as_bytes())
            }
            Form::Template(Template(parts)) => {
                let end = item.offset();
                let end = end.as_ref().map_or("?", StreamOffset::as_str);
                for part in parts {
                    match part {
                        Part::Text(text) => self.out.bytes(text.as_bytes()),
                        Part::Stream => self.out.bytes(stream.as_bytes()),
                        Part::Offset => self.out.bytes(end.as_bytes()),
                        Part::Data if self.escapes => self.out.text(line(item)),
                        Part::Data => self.out.bytes(line(item)),
                    }?;
                }
                self.out.bytes(b"\n")
            }
        }
    }

    /// Ends a line that another stream, or a message, interrupts.
    pub(crate) fn end_line(&mut self) -> Result<(), Failure> {
        self.open.take().map_or(Ok(()), |_| self.out.bytes(b"\n"))
    }
}

/// The data of an item without its line end.
fn line(item: &Item) -> &[u8] {
    let line = item.data.trim_suffix(b"\n");
    line.trim_suffix(b"\r")
}

/// An item as a line with a JSON object.
fn object(stream: Option<&str>, item: &Item) -> String {
    let member = match std::str::from_utf8(line(item)) {
        // The text of a value keeps numbers of any length.
        Ok(value) if item.is_json => format!("\"data\":{value}"),
        Ok(text) => format!("\"data\":{}", json!(text)),
        Err(_) => format!("\"base64\":\"{}\"", BASE64_STANDARD.encode(&item.data)),
    };
    let stream = stream.map_or_default(|stream| format!("\"stream\":{},", json!(stream)));
    let offset = json!(item.offset().as_ref().map(StreamOffset::as_str));
    format!("{{{stream}\"offset\":{offset},{member}}}\n")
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
                                "`{{{name}}}` is not a placeholder; use {{stream}}, {{offset}} or {{data}}, and \\{{ is a brace"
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

#[cfg(test)]
mod tests {
    use super::*;

    fn printed(form: &Form, data: &'static [u8], is_json: bool) -> String {
        let file = tempfile::NamedTempFile::new().expect("a file");
        let mut printer =
            Printer::new(Output::to(file.path()).expect("an output"), form.clone(), false);
        let end = Some(StreamOffset::from("7").into());
        printer.print("a", &Item { data: data.into(), is_json, end }).expect("printed");
        printer.out.flush().expect("flushed");
        std::fs::read_to_string(file.path()).expect("text")
    }

    #[test]
    fn a_message_is_a_line_of_each_form() {
        let template = |text: &str| Form::Template(text.parse().expect("a template"));
        assert_eq!(printed(&Form::Plain, b"a\r\n", false), "a\r\n");
        assert_eq!(printed(&template("{offset} {data}"), b"a\r\n", false), "7 a\n");
        assert_eq!(printed(&template(r"\{{data}\t\\"), b"a", false), "{a\t\\\n");
        let object = Form::Object;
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
