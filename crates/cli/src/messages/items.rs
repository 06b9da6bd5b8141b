//! Splits stream data into items: the messages of a JSON stream, or lines. Pure.

use bytes::Bytes;
use serde_json::value::RawValue;
use streamkeeper_client::StreamOffset;

use super::conditions::Conditions;
use super::position;
use crate::terminal::exit::Failure;

/// The unit into which data is split.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Split {
    /// The values of a JSON stream.
    Values,
    /// Lines, which keep their line ends.
    Lines,
    /// Not at all.
    Batches,
}

/// A part of a batch.
#[derive(Debug)]
pub(crate) struct Item {
    /// The data. A JSON value ends with a line end.
    pub(crate) data: Bytes,
    /// Bytes of the stream between the item and the end of its batch, if they can be computed.
    pub(crate) behind: Option<usize>,
}

impl Item {
    /// The position behind the item, for the end of its batch. Without `counts_bytes`, only the
    /// last item has one.
    pub(crate) fn end(&self, batch: &StreamOffset, counts_bytes: bool) -> Option<StreamOffset> {
        match self.behind? {
            0 => Some(batch.clone()),
            behind if counts_bytes => position::earlier(batch, behind),
            _ => None,
        }
    }
}

/// Splits batches into items.
#[derive(Debug)]
pub(crate) struct Items {
    split: Split,
    /// Whether the server may have added offsets to the messages.
    has_offsets: bool,
    /// Conditions for the values of a JSON stream.
    conditions: Option<Conditions>,
    partial: Vec<u8>,
}

impl Items {
    pub(crate) fn new(split: Split) -> Self {
        Self { split, has_offsets: true, conditions: None, partial: Vec::new() }
    }

    /// Items of a stream that is read with `message-offsets=false`.
    pub(crate) fn original(split: Split) -> Self {
        Self { has_offsets: false, ..Self::new(split) }
    }

    /// Leaves out values that do not meet the conditions.
    pub(crate) fn selected(self, conditions: Option<Conditions>) -> Self {
        Self { conditions, ..self }
    }

    /// Whether the stream is read with `message-offsets=false`.
    pub(crate) fn are_original(&self) -> bool {
        !self.has_offsets
    }

    /// Returns the items that the data of a batch completes.
    pub(crate) fn push(&mut self, data: &Bytes) -> Result<Vec<Item>, Failure> {
        match self.split {
            Split::Values => self.values(data),
            Split::Lines => Ok(self.lines(data)),
            Split::Batches if data.is_empty() => Ok(Vec::new()),
            Split::Batches => Ok(vec![Item { data: data.clone(), behind: Some(0) }]),
        }
    }

    fn values(&self, data: &[u8]) -> Result<Vec<Item>, Failure> {
        if data.is_empty() {
            return Ok(Vec::new());
        }
        let values: Vec<&RawValue> = serde_json::from_slice(data)
            .map_err(|error| Failure::general(format!("the server sent invalid JSON: {error}")))?;
        let mut behind = Some(0);
        let mut items: Vec<Item> = Vec::with_capacity(values.len());
        // The closing bracket stands for the comma that the stream has behind each value.
        let mut end = data.as_ptr_range().end.addr();
        for value in values.iter().rev() {
            let text = value.get();
            if self.conditions.as_ref().is_none_or(|conditions| conditions.hold(text)) {
                items.push(Item { data: Bytes::from(format!("{text}\n")), behind });
            }
            // Up to the next value, because spaces follow an erased one.
            let stored = std::mem::replace(&mut end, text.as_ptr().addr()) - end;
            let is_original = !(self.has_offsets && text.contains("\"headers\""));
            behind = behind.filter(|_| is_original).map(|behind| behind + stored);
        }
        items.reverse();
        Ok(items)
    }

    fn lines(&mut self, data: &[u8]) -> Vec<Item> {
        let mut items = Vec::new();
        let mut behind = data.len();
        for line in data.split_inclusive(|byte| *byte == b'\n') {
            self.partial.extend_from_slice(line);
            behind -= line.len();
            if line.ends_with(b"\n") {
                let data = std::mem::take(&mut self.partial).into();
                items.push(Item { data, behind: Some(behind) });
            }
        }
        items
    }

    /// Returns the last line, if it has no line break.
    pub(crate) fn rest(&mut self) -> Option<Item> {
        let rest = std::mem::take(&mut self.partial);
        (!rest.is_empty()).then(|| Item { data: rest.into(), behind: Some(0) })
    }
}

/// Whether a content type is JSON, ignoring its parameters.
pub(crate) fn is_json(content_type: &str) -> bool {
    essence(content_type) == "application/json"
}

/// Whether a content type is text, which has lines.
pub(crate) fn has_lines(content_type: &str) -> bool {
    let lower = content_type.to_ascii_lowercase();
    // A line end has two or four bytes there.
    let is_wide = ["utf-16", "utf-32", "ucs-"].iter().any(|charset| lower.contains(charset));
    let of_json = ["application/x-ndjson", "application/ndjson", "application/jsonl"];
    let essence = essence(content_type);
    !is_wide && (essence.starts_with("text/") || of_json.contains(&essence.as_str()))
}

/// Adds a line end to a text that has none.
pub(crate) fn with_line_end(text: Bytes) -> Bytes {
    if text.ends_with(b"\n") { text } else { [&text[..], b"\n"].concat().into() }
}

fn essence(content_type: &str) -> String {
    content_type.split(';').next().unwrap_or_default().trim().to_ascii_lowercase()
}
