//! The search for the messages of a request, in a stream and in its sources.

use std::collections::BTreeMap;
use std::mem::take;
use std::ops::Range;

use streamkeeper_protocol::json::Blank;
use streamkeeper_protocol::stream::StreamId;
use streamkeeper_protocol::{Filter, Offset, ReadFrom, blank};

use super::forks::{Source, first_own};
use super::{EraseError, EraseReport, EraseRequest};
use crate::stream::Live;
use crate::{ReadError, Streamkeeper};

/// Number of bytes that are examined without a pause.
pub(super) const PAGE_BYTES: u64 = 64 << 10;

/// Maximum number of separate ranges per call of the storage. Each takes 16 bytes, and each call
/// rewrites the files that its ranges touch.
const MAX_RANGES: usize = if cfg!(test) { 2 } else { 1 << 21 };

/// Takes the positions and the data of a message. Returns whether to continue.
pub(super) type Visitor<'a> = dyn FnMut(Range<u64>, &[u8]) -> bool + Send + 'a;

/// The offset from which a position counts back, and the number of messages.
fn distance(live: &Live, from: ReadFrom) -> Option<(Offset, u32)> {
    match from {
        ReadFrom::Last(count) => Some((live.offset(live.tail), count)),
        ReadFrom::Before(end, count) => Some((end, count)),
        _ => None,
    }
}

/// The messages that a request names.
pub(super) struct Search<'a> {
    pub(super) keeper: &'a Streamkeeper,
    live: &'a Live,
    filter: Option<&'a Filter>,
    /// Sorted, and without overlaps.
    parts: Vec<Range<u64>>,
}

impl<'a> Search<'a> {
    pub(super) async fn new(
        keeper: &'a Streamkeeper,
        live: &'a Live,
        request: &'a EraseRequest,
    ) -> Result<Self, EraseError> {
        for (from, until) in &request.parts {
            live.check(*from).and(live.check(until.unwrap_or(*from))).map_err(ReadError::from)?;
        }
        let counted = Self::count_back(keeper, live, request).await?;
        let begins = Self::find_beginnings(keeper, live, request).await?;
        let position = async |from| match (from, distance(live, from)) {
            (ReadFrom::Since(_), _) => Err(EraseError::InexactPosition),
            (_, Some(distance)) => Ok(counted[&distance]),
            (ReadFrom::At(_), None) => Ok(begins[&live.start(from).map_err(ReadError::from)?]),
            (from, None) => Ok(keeper.beginning(live, from).await?),
        };
        let mut parts = Vec::with_capacity(request.parts.len());
        for (from, until) in &request.parts {
            let start = position(*from).await?;
            // Reads move a position outside of the stream to the nearest message, which must not be
            // erased instead.
            let is_message = distance(live, *from).map_or(start < live.tail, |(end, count)| {
                end.position() <= live.tail && start < counted[&(end, count.saturating_sub(1))]
            });
            let end = match until {
                None if is_message => start + 1,
                None => return Err(EraseError::NoMessage),
                Some(until) => position(*until).await?,
            };
            if end < start {
                return Err(EraseError::ReversedRange);
            }
            parts.push(start..end);
        }
        parts.sort_by_key(|part| part.start);
        let mut covered = 0;
        parts.retain_mut(|part| {
            (part.start, covered) = (part.start.max(covered), part.end.max(covered));
            part.start < part.end
        });
        Ok(Self { keeper, live, filter: request.filter.as_ref(), parts })
    }

    /// Finds the beginning of the message at each offset of a request, by the offset's position.
    /// Offsets that are near each other share a read.
    async fn find_beginnings(
        keeper: &Streamkeeper,
        live: &Live,
        request: &EraseRequest,
    ) -> Result<BTreeMap<u64, u64>, ReadError> {
        let named = request.parts.iter().flat_map(|(from, until)| until.iter().chain([from]));
        let mut open = BTreeMap::new();
        for from in named.filter(|from| matches!(from, ReadFrom::At(_))) {
            open.insert(live.start(*from)?, *from);
        }
        let mut begins = BTreeMap::new();
        while let Some((first, from)) = open.pop_first() {
            let is_shared = open.range(..first.saturating_add(PAGE_BYTES)).next().is_some();
            let page = keeper.page(live, from, if is_shared { PAGE_BYTES } else { 1 }).await?;
            begins.insert(first, page.start.position());
            for (begin, end) in page.chunks.iter().flat_map(|shared| shared.chunk.messages()) {
                while let Some(inside) = open.first_entry().filter(|next| *next.key() < end) {
                    begins.insert(inside.remove_entry().0, begin);
                }
            }
        }
        Ok(begins)
    }

    /// Finds the position of each [`distance`] in a request, and of the message after it. All that
    /// count back from one offset share one scan.
    async fn count_back(
        keeper: &Streamkeeper,
        live: &Live,
        request: &EraseRequest,
    ) -> Result<BTreeMap<(Offset, u32), u64>, ReadError> {
        let mut counted = BTreeMap::new();
        for (from, until) in &request.parts {
            for (end, count) in until.iter().chain([from]).filter_map(|at| distance(live, *at)) {
                // The map compares only positions, so it may not keep a stale offset.
                live.start(ReadFrom::At(end))?;
                counted.extend([((end, count), 0), ((end, count.saturating_sub(1)), 0)]);
            }
        }
        let mut last = None;
        for (&(end, count), position) in &mut counted {
            let from = match last {
                Some((same, known, at)) if same == end => ReadFrom::Before(at, count - known),
                _ => ReadFrom::Before(end, count),
            };
            *position = keeper.beginning(live, from).await?;
            last = Some((end, count, live.offset(*position)));
        }
        Ok(counted)
    }

    /// The first named position from another one on; the tail if there is none.
    pub(super) fn first_from(&self, from: u64) -> u64 {
        let part = self.parts.get(self.parts.partition_point(|part| part.end <= from));
        part.map_or(self.live.tail, |part| part.start.max(from))
    }

    /// The position up to which the searched stream has the messages that a stream stores.
    pub(super) fn shares_until(&self, owner: StreamId) -> u64 {
        if owner == self.live.id {
            return self.live.tail;
        }
        let mut ancestors = self.live.lineage.iter().flat_map(|lineage| lineage.iter());
        ancestors.find(|ancestor| ancestor.id == owner).map_or(0, |ancestor| ancestor.until)
    }

    /// Whether the request names a message of the searched stream.
    pub(super) fn names(&self, message: &Range<u64>, data: &[u8]) -> bool {
        self.first_from(message.start) < message.end
            && self.filter.is_none_or(|filter| filter.matches(data))
    }

    /// Whether the request names any message between two positions.
    pub(super) async fn names_any(&self, positions: Range<u64>) -> Result<bool, ReadError> {
        let mut is_found = false;
        let mut visit = |message, data: &[u8]| {
            is_found = self.names(&message, data);
            !is_found
        };
        self.scan(positions, false, &mut visit).await?;
        Ok(is_found)
    }

    /// Refuses the request if it names a message whose blank readers would take for a value.
    pub(super) async fn check_room_for_blanks(&self) -> Result<(), EraseError> {
        let content_type = &self.live.config.content_type;
        if !blank::is_json_value(content_type) {
            return Ok(());
        }
        let mut too_short = None;
        let mut visit = |message: Range<u64>, data: &[u8]| {
            if !blank::fits(data, content_type) && self.names(&message, data) {
                too_short = Some(self.live.offset(message.start));
            }
            too_short.is_none()
        };
        self.scan(0..self.live.tail, false, &mut visit).await?;
        too_short.map_or(Ok(()), |start| Err(EraseError::TooShort { start }))
    }

    /// Erases the named messages that a stream stores, oldest first, and counts them.
    pub(super) async fn erase_in(
        &self,
        stream: &Source,
        found: &mut EraseReport,
    ) -> Result<(), EraseError> {
        let Source { name, state, until, .. } = stream;
        // Other streams may read earlier changes of a row that this one has trimmed.
        let first = first_own(state).max(state.kept());
        let mut from = first;
        let mut ranges = Vec::<Range<u64>>::new();
        let mut placeholders = Vec::new();
        while self.first_from(from) < *until {
            let (erasure, end) = self.plan(stream, from).await?;
            let has_rows = state.config.folded && erasure.bytes() > 0;
            let mut at = if has_rows { first } else { from };
            while at < end {
                let mut visit = |message: Range<u64>, data: &[u8]| {
                    let is_named = message.start >= from && self.names(&message, data);
                    let Some(blank) = erasure.blank_for(message.start, data, is_named) else {
                        return true;
                    };
                    found.messages += 1;
                    found.bytes += message.end - message.start;
                    placeholders.extend((blank == Blank::Placeholder).then_some(message.start));
                    match ranges.last_mut() {
                        Some(last) if last.end == message.start => last.end = message.end,
                        _ => ranges.push(message),
                    }
                    ranges.len() < MAX_RANGES
                };
                at = self.scan(at..end, has_rows, &mut visit).await?;
                if at < *until && !ranges.is_empty() {
                    let placeholders = take(&mut placeholders);
                    let ranges = take(&mut ranges);
                    self.keeper.erase_ranges(name, state.id, ranges, placeholders).await?;
                }
            }
            from = end;
        }
        // Without ranges, the storage may still have copies of messages that the stream has
        // dropped.
        if !ranges.is_empty() || state.id == self.live.id {
            self.keeper.erase_ranges(name, state.id, ranges, placeholders).await?;
        }
        Ok(())
    }

    /// Visits the messages between two positions: `all`, or at least those of the named parts.
    /// Returns the position at which to continue.
    pub(super) async fn scan(
        &self,
        Range { start: mut at, end }: Range<u64>,
        all: bool,
        visit: &mut Visitor<'_>,
    ) -> Result<u64, ReadError> {
        let live = self.live;
        loop {
            at = if all { at } else { self.first_from(at) };
            if at >= end {
                return Ok(end);
            }
            let max_bytes = PAGE_BYTES.min(end - at);
            let page = if at < live.earliest {
                self.keeper.trimmed_page(live, at..live.earliest.min(end), max_bytes).await?
            } else {
                self.keeper.page(live, ReadFrom::At(live.offset(at)), max_bytes).await?
            };
            for message in page.messages() {
                let start = message.start.position();
                let next = message.offset.position();
                if !visit(start..next, &message.data) {
                    return Ok(next);
                }
            }
            at = page.next_offset.position();
            drop(page);
            tokio::task::yield_now().await;
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::CreateRequest;

    #[tokio::test]
    async fn rows_and_ranges_beyond_the_limits_are_erased_in_several_passes() {
        let change = |n: u64| {
            let value = json!({ "n": n, "odd": n % 2 });
            let headers = json!({ "operation": "upsert" });
            json!({ "type": "t", "key": (n % 20).to_string(), "value": value, "headers": headers })
        };
        let keeper = Streamkeeper::builder().memory().start().await.unwrap();
        let body = Value::from_iter((0..60).map(change)).to_string();
        keeper.create("table", CreateRequest::json().folded().body(body)).await.unwrap();

        let all = EraseRequest::new().range(ReadFrom::Start, ReadFrom::Now);
        let newest = all.matching("value.odd=1,value.n>=40".parse().unwrap());
        assert_eq!(keeper.erase("table", newest).await.unwrap().messages, 30);
        let left = keeper.read_all("table").await.unwrap();
        let left: Vec<Value> = left.iter().filter_map(|message| message.value().unwrap()).collect();
        assert_eq!(left, Vec::from_iter((0..60).step_by(2).map(change)));
    }
}
