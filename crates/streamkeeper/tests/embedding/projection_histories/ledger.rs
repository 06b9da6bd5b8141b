//! The events of all streams, and the rows that a projection has made of them. Each change of a row
//! is checked when it is made:
//!
//! * Events are applied once and in order. One is skipped only if it was erased, or if it was
//!   trimmed and the gap was reported.
//! * A row contains events of only one incarnation.
//! * The row of a stream that still exists is never removed.

use std::collections::BTreeMap;

use serde::Deserialize;
use streamkeeper::Offset;

/// The content of a valid event.
#[derive(Debug, Clone, Copy, Deserialize)]
pub(super) struct EventId {
    /// The number of the incarnation, among those of all names.
    pub(super) stream: usize,
    pub(super) index: usize,
}

#[derive(Debug, Default)]
struct Event {
    is_valid: bool,
    is_erased: bool,
    is_trimmed: bool,
    is_applied: bool,
    /// Whether a gap that includes this event was reported.
    is_reported: bool,
    /// Known once the append has returned.
    end: Option<Offset>,
}

impl Event {
    fn may_be_skipped(&self) -> bool {
        self.is_erased || self.is_reported
    }

    fn blocks(&self) -> bool {
        !(self.is_valid || self.is_erased || self.is_trimmed)
    }
}

#[derive(Debug, Default)]
struct Row {
    /// The last applied event.
    last: Option<EventId>,
    offset: Offset,
}

#[derive(Debug, Default)]
pub(super) struct Ledger {
    /// The events of each incarnation.
    streams: Vec<Vec<Event>>,
    /// The incarnation that each name has now.
    living: BTreeMap<String, usize>,
    /// All incarnations of each name.
    incarnations: BTreeMap<String, Vec<usize>>,
    rows: BTreeMap<String, Row>,
    first_fault: Option<String>,
}

/// The changes of streams. Each is recorded before it is requested.
impl Ledger {
    pub(super) fn create(&mut self, name: &str) {
        self.living.insert(name.to_owned(), self.streams.len());
        self.incarnations.entry(name.to_owned()).or_default().push(self.streams.len());
        self.streams.push(Vec::new());
    }

    pub(super) fn delete(&mut self, name: &str) {
        self.living.remove(name);
    }

    pub(super) fn append(&mut self, name: &str, is_valid: bool) -> EventId {
        let stream = self.living[name];
        self.streams[stream].push(Event { is_valid, ..Event::default() });
        EventId { stream, index: self.streams[stream].len() - 1 }
    }

    pub(super) fn appended(&mut self, id: EventId, end: Offset) {
        self.streams[id.stream][id.index].end = Some(end);
    }

    /// Returns the index of the erased event, if the stream has an invalid one.
    pub(super) fn erase_invalid(&mut self, name: &str) -> Option<usize> {
        let events = &mut self.streams[self.living[name]];
        let index = events.iter().position(Event::blocks)?;
        events[index].is_erased = true;
        Some(index)
    }

    pub(super) fn trim(&mut self, name: &str, kept: usize) {
        for event in self.streams[self.living[name]].iter_mut().rev().skip(kept) {
            event.is_trimmed = true;
        }
    }
}

/// The calls of the projection.
impl Ledger {
    pub(super) fn stored_offset(&self, name: &str) -> Option<Offset> {
        self.rows.get(name).map(|row| row.offset)
    }

    pub(super) fn apply(&mut self, name: &str, events: &[EventId], next_offset: Offset) {
        let mut row = self.rows.remove(name).unwrap_or_default();
        for id in events {
            let last = row.last.replace(*id);
            let is_next = self.skipped_between(last, *id).is_some_and(are_all_skippable);
            self.require(is_next, || format!("{name}: {id:?} is applied after {last:?}"));
            self.streams[id.stream][id.index].is_applied = true;
        }
        row.offset = next_offset;
        self.rows.insert(name.to_owned(), row);
    }

    pub(super) fn forget(&mut self, name: &str) {
        if let Some(last) = self.rows.remove(name).and_then(|row| row.last) {
            let is_deleted = self.is_deleted(last);
            self.require(is_deleted, || format!("{name}: {last:?} exists, but is forgotten"));
        }
    }

    pub(super) fn report_gap(&mut self, name: &str, earliest: Offset) {
        for stream in &self.incarnations[name] {
            let events = &mut self.streams[*stream];
            // Unlike an offset, its text includes the incarnation.
            let is_last = |event: &Event| {
                event.is_trimmed && event.end.unwrap().to_string() == earliest.to_string()
            };
            if let Some(last) = events.iter().position(is_last) {
                events[..=last].iter_mut().for_each(|event| event.is_reported = true);
                return;
            }
        }
        self.require(false, || format!("{name}: there is no gap before {earliest}"));
    }

    /// Returns the events between two others; `None` if `next` cannot follow `last`.
    fn skipped_between(&self, last: Option<EventId>, next: EventId) -> Option<&[Event]> {
        let first = match last {
            Some(last) if last.stream != next.stream => return None,
            Some(last) => last.index + 1,
            None => 0,
        };
        self.streams[next.stream].get(first..next.index)
    }
}

fn are_all_skippable(events: &[Event]) -> bool {
    events.iter().all(Event::may_be_skipped)
}

/// Questions and checks.
impl Ledger {
    pub(super) fn exists(&self, name: &str) -> bool {
        self.living.contains_key(name)
    }

    pub(super) fn is_deleted(&self, id: EventId) -> bool {
        !self.living.values().any(|stream| *stream == id.stream)
    }

    /// Whether this event or an earlier one stops the projection.
    pub(super) fn is_blocked(&self, id: EventId) -> bool {
        self.streams[id.stream][..=id.index].iter().any(Event::blocks)
    }

    pub(super) fn was_handled(&self, id: EventId) -> bool {
        let event = &self.streams[id.stream][id.index];
        event.is_applied || event.may_be_skipped()
    }

    pub(super) fn end_of(&self, id: EventId) -> Offset {
        self.streams[id.stream][id.index].end.unwrap()
    }

    pub(super) fn require(&mut self, is_right: bool, fault: impl FnOnce() -> String) {
        if !is_right {
            self.first_fault.get_or_insert_with(fault);
        }
    }

    /// Checks that each row is complete, and returns the first fault of the history.
    pub(super) fn close(&mut self, has_seen_all_deletions: bool) -> Option<String> {
        for (name, stream) in self.living.clone() {
            let events = &self.streams[stream];
            let index = events.iter().position(Event::blocks).unwrap_or(events.len());
            let last = self.rows.get(&name).and_then(|row| row.last);
            let rest = self.skipped_between(last, EventId { stream, index });
            let is_complete = rest.is_some_and(are_all_skippable);
            self.require(is_complete, || format!("{name}: ends with {last:?} of {index} events"));
        }
        let deleted = self.rows.keys().find(|name| !self.exists(name)).cloned();
        if let Some(name) = deleted.filter(|_| has_seen_all_deletions) {
            self.require(false, || format!("{name}: is deleted, but still has its row"));
        }
        self.first_fault.take()
    }
}
