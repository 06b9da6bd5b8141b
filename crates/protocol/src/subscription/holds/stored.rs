//! The durable part of holds, and the effect of events on it.

use std::collections::{BTreeMap, VecDeque};

use serde::{Deserialize, Serialize};

use crate::subscription::SubscriptionState;
use crate::{Offset, StreamName, Timestamp};

/// Number of expired holds at one offset that make a stream a suspect.
const EXPIRIES_OF_SUSPECT: u32 = 2;

/// Maximum number of notices that a subscription keeps. Without workers, nothing ends them.
const MAX_NOTICES: usize = 10_000;

/// The right of one worker to process the next batch of a stream.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Hold {
    /// The worker.
    pub worker: String,
    /// The number of the hold among those of the worker.
    pub fence: u64,
    /// The lease of the worker in milliseconds.
    pub lease_ms: u64,
    /// Whether the worker excludes all others.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub exclusive: bool,
    /// The offset at which the batch or the removed data begins.
    pub offset: Offset,
    /// What the result of the hold applies to.
    pub subject: Subject,
    /// Whether messages of the stream were erased during the hold. It then ends with the stream.
    #[serde(rename = "erased", default, skip_serializing_if = "std::ops::Not::not")]
    pub is_erased: bool,
}

/// What the result of a hold applies to.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Subject {
    /// The batch at the stream's cursor.
    Batch,
    /// The stream's first notice, which the worker reports.
    Notice {
        /// The number of streams without a notice that this one also reports.
        others: u64,
    },
    /// A batch whose stream was deleted since. The result shortens the stream's first notice.
    Removed,
    /// A batch whose cursor no longer exists. The result is ignored.
    Nothing,
}

impl Subject {
    /// Whether it is a batch whose stream has ended, or is no longer linked.
    pub(super) fn is_orphaned(self) -> bool {
        matches!(self, Self::Removed | Self::Nothing)
    }
}

/// The failed attempts at the cursor of a stream.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Failures {
    /// Their number, including the expired holds.
    pub count: u32,
    /// The number of expired holds.
    pub expiries: u32,
    /// The end of the pause.
    pub retry_at: Timestamp,
}

/// Pending data that has ended with its stream.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Removal {
    /// The cursor.
    pub offset: Offset,
    /// The last tail. `None` if the subscription did not know it, as after a crash.
    pub end: Option<Offset>,
}

/// The notices of removed data that no worker has reported yet.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Removals {
    /// The notices of each name, oldest first.
    notices: BTreeMap<StreamName, VecDeque<Removal>>,
    count: usize,
    /// Number of removals for which there was no room.
    others: u64,
}

impl Removals {
    /// Whether there is nothing to report.
    pub fn is_empty(&self) -> bool {
        self.count == 0 && self.others == 0
    }

    pub(super) fn streams(&self) -> impl Iterator<Item = &StreamName> {
        self.notices.keys()
    }

    pub(super) fn first(&self, stream: &StreamName) -> Option<&Removal> {
        self.notices.get(stream)?.front()
    }

    pub(super) fn others(&self) -> u64 {
        self.others
    }

    /// Adds a notice, and returns whether there was room for it.
    fn add(&mut self, stream: &StreamName, removal: Removal) -> bool {
        if self.count >= MAX_NOTICES {
            self.others = self.others.saturating_add(1);
            return false;
        }
        self.notices.entry(stream.clone()).or_default().push_back(removal);
        self.count += 1;
        true
    }

    fn drop_first(&mut self, stream: &StreamName) {
        let Some(notices) = self.notices.get_mut(stream) else { return };
        notices.pop_front();
        self.count = self.count.saturating_sub(1);
        if notices.is_empty() {
            self.notices.remove(stream);
        }
    }

    /// Omits from the first notice what a worker has processed before it learned of the removal.
    fn shorten_first(&mut self, stream: &StreamName, offset: Offset) {
        let Some(first) = self.notices.get_mut(stream).and_then(VecDeque::front_mut) else {
            return;
        };
        if first.end.is_some_and(|end| end <= offset) {
            self.drop_first(stream);
        } else if first.offset < offset {
            first.offset = offset;
        }
    }
}

impl SubscriptionState {
    /// The number of failed attempts at the cursor of a stream.
    pub(super) fn failures_of(&self, stream: &StreamName) -> u32 {
        self.failing.get(stream).map_or(0, |failures| failures.count)
    }

    /// Whether the next message of a stream may kill processes.
    pub(super) fn is_suspect(&self, stream: &StreamName) -> bool {
        self.failing.get(stream).is_some_and(|it| it.expiries >= EXPIRIES_OF_SUSPECT)
    }

    /// The end of the last pause at the cursor of a stream, after a failure or a deferral.
    pub(super) fn pause_end(&self, stream: &StreamName) -> Option<Timestamp> {
        let retry_at = self.failing.get(stream).map(|failures| failures.retry_at);
        retry_at.max(self.links.get(stream).and_then(|link| link.deferred_until))
    }

    /// The end of a stream's deferral, unless an attempt has failed since.
    pub(in crate::subscription) fn deferral(&self, stream: &StreamName) -> Option<Timestamp> {
        let until = self.links.get(stream)?.deferred_until?;
        self.failing.get(stream).is_none_or(|it| it.retry_at <= until).then_some(until)
    }

    fn set_deferral(&mut self, stream: &StreamName, until: Option<Timestamp>) {
        if let Some(link) = self.links.get_mut(stream) {
            link.deferred_until = until;
        }
    }

    pub(in crate::subscription) fn begin_hold(&mut self, stream: &StreamName, hold: &Hold) {
        if let Subject::Notice { others } = hold.subject {
            self.removed.others = self.removed.others.saturating_sub(others);
        }
        self.holds.insert(stream.clone(), hold.clone());
    }

    pub(in crate::subscription) fn return_hold(
        &mut self,
        stream: &StreamName,
        until: Option<Timestamp>,
    ) {
        if until.is_some() {
            self.set_deferral(stream, until);
        }
        if let Some(Hold { subject: Subject::Notice { others }, .. }) = self.holds.remove(stream) {
            self.removed.others = self.removed.others.saturating_add(others);
        }
    }

    /// Ends the hold, the failures and the deferral at a cursor that has advanced.
    pub(in crate::subscription) fn finish_batch(&mut self, stream: &StreamName) {
        self.failing.remove(stream);
        self.set_deferral(stream, None);
        if self.holds.get(stream).is_some_and(|hold| hold.subject == Subject::Batch) {
            self.holds.remove(stream);
        }
    }

    pub(in crate::subscription) fn finish_notice(&mut self, stream: &StreamName, offset: Offset) {
        match self.holds.remove(stream).map(|hold| hold.subject) {
            Some(Subject::Notice { .. }) => self.removed.drop_first(stream),
            Some(Subject::Removed) => self.removed.shorten_first(stream, offset),
            _ => {}
        }
    }

    pub(in crate::subscription) fn fail_batch(
        &mut self,
        stream: &StreamName,
        expired: bool,
        retry_at: Timestamp,
    ) {
        self.holds.remove(stream);
        let none = Failures { count: 0, expiries: 0, retry_at };
        let failures = self.failing.entry(stream.clone()).or_insert(none);
        failures.count = failures.count.saturating_add(1);
        failures.expiries = failures.expiries.saturating_add(expired.into());
        failures.retry_at = retry_at;
    }

    /// Ends what belongs to the cursor of a stream. A hold remains until its worker has finished.
    pub(in crate::subscription) fn drop_cursor(
        &mut self,
        stream: &StreamName,
        removal: Option<Removal>,
    ) {
        self.failing.remove(stream);
        self.set_deferral(stream, None);
        let removal = removal.filter(|_| !self.config.is_webhook());
        let has_notice = removal.is_some_and(|removal| self.removed.add(stream, removal));
        if let Some(hold) = self.holds.get_mut(stream).filter(|it| it.subject == Subject::Batch) {
            // A batch is granted only after all notices of its name, so this one is the first.
            hold.subject = if has_notice { Subject::Removed } else { Subject::Nothing };
        }
    }
}
