//! The last lines of several streams. The server counts messages, and a message of a text stream
//! can be many lines, or a part of one. With `--where`, only the messages that match count.

use std::mem;

use bytes::Bytes;
use futures::{StreamExt, stream};
use serde_json::value::RawValue;
use streamkeeper_client::{Client, ReadError, Stream, StreamOffset, StreamUpdate};

use crate::messages::conditions::Conditions;

/// Number of streams whose lines are read at the same time.
const CONCURRENT_READS: usize = 8;

/// Bytes per line after which the search for line ends stops: binary data may have none.
const MAX_LINE_BYTES: usize = 64 << 10;

/// Holds back the updates whose lines have to be counted until the end of all streams is reached.
pub(super) struct Backlog {
    client: Client,
    /// Lines to print of each stream; `None` if all updates pass.
    lines: Option<usize>,
    conditions: Option<Conditions>,
    held: Vec<StreamUpdate>,
}

impl Backlog {
    pub(super) fn new(
        client: Client,
        lines: Option<usize>,
        conditions: Option<Conditions>,
    ) -> Self {
        Self { client, lines, conditions, held: Vec::new() }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.held.is_empty()
    }

    /// Takes the updates of a batch, and returns those to print now.
    pub(super) async fn pass(
        &mut self,
        updates: Vec<StreamUpdate>,
        up_to_date: bool,
    ) -> Vec<StreamUpdate> {
        let Some(lines) = self.lines else { return updates };
        let mut passed = Vec::new();
        let selects = self.conditions.is_some();
        let is_counted =
            |update: &StreamUpdate| update.is_json == selects && !update.data.is_empty();
        for update in updates {
            let last = self.held.iter_mut().rfind(|held| held.stream == update.stream);
            match last {
                None if update.is_json != selects => passed.push(update),
                Some(last) if last.status.is_none() && is_counted(last) && is_counted(&update) => {
                    *last = update;
                }
                _ => self.held.push(update),
            }
        }
        if up_to_date {
            self.lines = None;
            let held = stream::iter(mem::take(&mut self.held));
            let held = held.map(async |update| match &self.conditions {
                _ if !is_counted(&update) => vec![update],
                None => vec![with_last_lines(&self.client, update, lines).await],
                // The stream may have been deleted meanwhile. Then the update is all that is left.
                Some(conditions) => last_matches(&self.client, &update, conditions, lines)
                    .await
                    .unwrap_or(vec![update]),
            });
            passed.extend(held.buffered(CONCURRENT_READS).concat().await);
        }
        passed
    }
}

/// Reads backwards from an update until `count` messages meet the conditions. Returns the pages
/// that have them. Other messages stay, because offsets are counted from the end of each page.
async fn last_matches(
    client: &Client,
    update: &StreamUpdate,
    conditions: &Conditions,
    mut count: usize,
) -> Option<Vec<StreamUpdate>> {
    let (stream, mut end) = (client.stream(&update.stream), update.offset.clone()?);
    let mut messages = u32::try_from(count).unwrap_or(u32::MAX);
    let mut pages = vec![update.clone()];
    pages[0].data = Bytes::new();
    while count > 0 {
        let page = stream.read(end.back(messages)).await.ok()?;
        if page.data.is_empty() {
            break;
        }
        let values: Vec<&RawValue> = serde_json::from_slice(&page.data).ok()?;
        let matches = values.iter().rev().filter(|value| conditions.hold(value.get()));
        if let Some((later, first)) = matches.take(count).enumerate().last() {
            count -= later + 1;
            let begin = first.get().as_ptr().addr() - page.data.as_ptr().addr();
            let mut part = update.clone();
            part.data = [b"[", &page.data[begin..]].concat().into();
            (part.offset, part.status) = (Some(end.clone()), None);
            pages.push(part);
        }
        let Some(start) = page.start_offset.filter(|start| *start < end) else { break };
        (end, messages) = (start, messages.saturating_mul(8));
    }
    pages.reverse();
    Some(pages)
}

/// Replaces the data of an update by the last lines before its offset.
async fn with_last_lines(client: &Client, mut update: StreamUpdate, lines: usize) -> StreamUpdate {
    if let (None, Some(end)) = (start_of_last(&update.data, lines), &update.offset) {
        // The stream may have been deleted meanwhile. Then the update is all that is left.
        let read = read_back(&client.stream(&update.stream), end.clone(), lines).await;
        if let Some(data) = read.ok().filter(|data| !data.is_empty()) {
            update.data = data;
        }
    }
    update.data = update.data.slice(start_of_last(&update.data, lines).unwrap_or(0)..);
    update
}

/// Reads backwards from an offset until the data has the last lines, or the stream begins.
async fn read_back(
    stream: &Stream,
    mut end: StreamOffset,
    lines: usize,
) -> Result<Bytes, ReadError> {
    let mut messages = u32::try_from(lines).unwrap_or(u32::MAX).saturating_add(1);
    let mut data = Bytes::new();
    loop {
        let page = stream.read(end.back(messages)).await?;
        data = [&page.data[..], &data[..]].concat().into();
        let is_enough = start_of_last(&data, lines).is_some()
            || data.len() > lines.saturating_mul(MAX_LINE_BYTES);
        match page.start_offset {
            Some(start) if !is_enough && !page.data.is_empty() => end = start,
            _ => return Ok(data),
        }
        messages = messages.saturating_mul(8);
    }
}

/// The index at which the last lines begin, if a line end precedes them.
fn start_of_last(data: &[u8], lines: usize) -> Option<usize> {
    let data = data.strip_suffix(b"\n").unwrap_or(data);
    let mut ends = data.iter().enumerate().rev().filter(|(_, byte)| **byte == b'\n');
    ends.nth(lines.checked_sub(1)?).map(|(index, _)| index + 1)
}
