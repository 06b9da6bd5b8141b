//! Splits stream data into items: the messages of a JSON stream, or lines. Pure.

use std::fmt::Display;

use bytes::{Bytes, BytesMut};
use serde_json::value::RawValue;
use streamkeeper_client::StreamOffset;
use streamkeeper_protocol::ContentType;

use super::conditions::Conditions;
use super::epochs::EpochEnds;
use super::offsets::End;
use crate::terminal::exit::Failure;

/// The member to which the server adds the offset of a message of the State Protocol.
const HEADERS: &str = "\"headers\"";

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

/// A value of a JSON stream, a line, or a piece of other data.
#[derive(Debug)]
pub(crate) struct Item {
    /// The data. A JSON value ends with a line end.
    pub(crate) data: Bytes,
    pub(crate) is_json: bool,
    /// The position behind the item, if it is known.
    pub(crate) end: Option<End>,
}

impl Item {
    /// The offset behind the item, if it is known.
    pub(crate) fn offset(&self) -> Option<StreamOffset> {
        self.end.as_ref()?.offset()
    }
}

/// Splits batches into items.
#[derive(Debug)]
pub(crate) struct Items {
    pub(crate) split: Split,
    /// Whether offsets count the bytes of the data. Otherwise only the last item of a batch has
    /// one.
    pub(crate) counts_bytes: bool,
    /// Whether the server may have added offsets to the messages, which makes them longer.
    pub(crate) has_offsets: bool,
    /// The epochs that the next batch may span.
    pub(crate) epochs: EpochEnds,
    /// Conditions for the values of a JSON stream.
    conditions: Option<Conditions>,
    /// The last line while it has no line end, and the end of the last batch.
    partial: Vec<u8>,
    end: Option<StreamOffset>,
}

impl Items {
    pub(crate) fn new(split: Split, counts_bytes: bool, conditions: Option<Conditions>) -> Self {
        Self {
            split,
            counts_bytes,
            has_offsets: true,
            epochs: EpochEnds::default(),
            conditions,
            partial: Vec::new(),
            end: None,
        }
    }

    /// Returns the items that a batch completes. `end` is the position behind the batch.
    pub(crate) fn push(
        &mut self,
        data: &Bytes,
        end: Option<&StreamOffset>,
    ) -> Result<Vec<Item>, Failure> {
        self.end = end.cloned();
        match self.split {
            _ if data.is_empty() => Ok(Vec::new()),
            Split::Values => self.values(data),
            Split::Lines => Ok(self.lines(data)),
            Split::Batches => Ok(vec![self.item(data.clone(), Some(0))]),
        }
    }

    /// Returns the last line, if it has no line end.
    pub(crate) fn rest(&mut self) -> Option<Item> {
        let rest = std::mem::take(&mut self.partial);
        (!rest.is_empty()).then(|| self.item(rest.into(), Some(0)))
    }

    /// An item that is some bytes before the end of its batch, if they can be computed.
    fn item(&self, data: Bytes, behind: Option<usize>) -> Item {
        let behind = behind.filter(|behind| *behind == 0 || self.counts_bytes);
        let end = self
            .end
            .clone()
            .zip(behind)
            .map(|(end, behind)| End::of_batch(end, self.epochs.ends.clone()).earlier(behind));
        Item { data, is_json: self.split == Split::Values, end }
    }

    fn values(&self, data: &[u8]) -> Result<Vec<Item>, Failure> {
        let invalid = |error: &dyn Display| {
            Failure::general(format!("the server sent invalid JSON: {error}"))
        };
        let page = str::from_utf8(data).map_err(|error| invalid(&error))?;
        let values: Vec<&RawValue> = serde_json::from_str(page).map_err(|error| invalid(&error))?;
        let has_offsets = self.has_offsets && page.contains(HEADERS);
        let mut behind = Some(0);
        let mut selected = Vec::with_capacity(values.len());
        // The closing bracket stands for the comma that the stream has behind each value.
        let mut end = data.as_ptr_range().end.addr();
        for text in values.iter().rev().map(|value| value.get()) {
            if self.conditions.as_ref().is_none_or(|conditions| conditions.hold(text)) {
                selected.push((text, behind));
            }
            // Up to the next value, because spaces follow an erased one.
            let stored = std::mem::replace(&mut end, text.as_ptr().addr()) - end;
            let is_original = !(has_offsets && text.contains(HEADERS));
            behind = behind.filter(|_| is_original).map(|behind| behind + stored);
        }
        // One allocation for all items of the batch.
        let mut lines = BytesMut::with_capacity(selected.iter().map(|it| it.0.len() + 1).sum());
        let items = selected.into_iter().rev().map(|(text, behind)| {
            lines.extend_from_slice(text.as_bytes());
            lines.extend_from_slice(b"\n");
            self.item(lines.split().freeze(), behind)
        });
        Ok(items.collect())
    }

    fn lines(&mut self, data: &Bytes) -> Vec<Item> {
        let mut items = Vec::new();
        let mut start = 0;
        for end in memchr::memchr_iter(b'\n', data).map(|at| at + 1) {
            let mut line = data.slice(start..end);
            if !self.partial.is_empty() {
                self.partial.extend_from_slice(&line);
                line = std::mem::take(&mut self.partial).into();
            }
            items.push(self.item(line, Some(data.len() - end)));
            start = end;
        }
        self.partial.extend_from_slice(&data[start..]);
        items
    }
}

/// Whether a content type is JSON, ignoring its parameters.
pub(crate) fn is_json(content_type: &str) -> bool {
    ContentType::parse(content_type).is_ok_and(|parsed| parsed.is_json())
}

/// Whether a content type is NDJSON, with a JSON value in each line.
pub(crate) fn is_json_lines(content_type: &str) -> bool {
    ContentType::parse(content_type).is_ok_and(|parsed| parsed.is_json_lines())
}

/// Whether a content type is text, which has lines.
pub(crate) fn has_lines(content_type: &str) -> bool {
    ContentType::parse(content_type).is_ok_and(|parsed| parsed.has_lines())
}

/// Adds a line end to a text that has none.
pub(crate) fn with_line_end(text: Bytes) -> Bytes {
    if text.ends_with(b"\n") { text } else { [&text[..], b"\n"].concat().into() }
}
