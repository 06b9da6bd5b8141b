//! Compares the messages of one stream with those that a subject has handled.

use std::collections::BTreeSet;
use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};

use super::faults::Faults;

/// The first message. Messages are consecutive numbers, long enough for the blank `null`.
pub(super) const FIRST: u64 = 1000;

/// The history of a stream and of its handlers.
pub(super) struct Ledger {
    faults: Arc<Faults>,
    entries: Mutex<Entries>,
}

#[derive(Debug, Default)]
pub(super) struct Entries {
    /// The next message to be appended.
    pub(super) next: u64,
    pub(super) trimmed_before: u64,
    pub(super) erased: BTreeSet<u64>,
    pub(super) is_gap_reported: bool,
    /// The first message that the subject must not skip, once it has shown where it starts.
    due_from: Option<u64>,
    finished: Vec<u64>,
    /// The length of `finished` at the last save of an offset.
    recorded: usize,
    running_handlers: usize,
}

/// A handler that runs until this is dropped.
pub(super) struct Running<'a>(&'a Ledger);

impl Drop for Running<'_> {
    fn drop(&mut self) {
        self.0.entries().running_handlers -= 1;
    }
}

impl Ledger {
    pub(super) fn new(faults: Arc<Faults>) -> Self {
        Self { faults, entries: Mutex::new(Entries { next: FIRST, ..Entries::default() }) }
    }

    pub(super) fn entries(&self) -> MutexGuard<'_, Entries> {
        self.entries.lock()
    }

    /// Notes that the subject must handle all later messages, and `message` itself.
    pub(super) fn due_from(&self, message: u64) {
        let mut entries = self.entries();
        entries.due_from = Some(entries.due_from.map_or(message, |due| due.min(message)));
    }

    /// Notes that the subject must handle all messages that are appended from now on.
    pub(super) fn due_from_now(&self) {
        let next = self.entries().next;
        self.due_from(next);
    }

    /// Notes that a handler has received messages.
    pub(super) fn begin(&self, messages: &[u64]) -> Running<'_> {
        if let Some(first) = messages.first() {
            self.due_from(*first);
        }
        let mut entries = self.entries();
        entries.running_handlers += 1;
        if entries.running_handlers > 1 {
            self.faults.report("one handler runs at a time", format!("a second has {messages:?}"));
        }
        Running(self)
    }

    /// Notes that the work for some messages is finished.
    pub(super) fn finish(&self, messages: &[u64]) {
        let mut entries = self.entries();
        if entries.finished.last().zip(messages.first()).is_some_and(|(last, new)| new <= last) {
            let detail = format!("{messages:?} after {:?}", entries.finished);
            self.faults.report("finished work is not repeated", detail);
        }
        entries.finished.extend(messages);
    }

    /// Notes that the offset after the finished work is stored.
    pub(super) fn record(&self) {
        let mut entries = self.entries();
        entries.recorded = entries.finished.len();
    }

    /// Notes that the subject has died, so that it must repeat the work that it has not recorded.
    pub(super) fn forget_unrecorded(&self) {
        let entries = &mut *self.entries();
        entries.finished.truncate(entries.recorded);
    }

    /// Allows the subject to repeat some messages, and those after them.
    pub(super) fn forget(&self, messages: &[u64]) {
        if let Some(first) = messages.first() {
            self.entries().finished.retain(|finished| finished < first);
        }
    }

    /// Whether the subject has handled every message that is due.
    pub(super) fn is_complete(&self) -> bool {
        let entries = self.entries();
        let is_settled = |message: u64| {
            entries.finished.contains(&message)
                || entries.erased.contains(&message)
                || (message < entries.trimmed_before && entries.is_gap_reported)
        };
        entries.due_from.is_some_and(|first| (first..entries.next).all(is_settled))
    }
}
