//! The schedule: the streams with a policy or a rule, and the time at which each is due.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use parking_lot::RwLock;
use streamkeeper_protocol::{StreamName, Timestamp};

/// The number of streams checked before the scan yields to other tasks.
const PAGE: usize = 4096;

/// Streams ordered by name, so that all scans have the same order.
#[derive(Debug, Default)]
pub(crate) struct CompactionSchedule(RwLock<BTreeMap<StreamName, DueSlot>>);

/// A stream's slot in the schedule. The running actor holds it and updates it without a lock.
#[derive(Debug, Clone)]
pub(crate) struct DueSlot(Arc<Times>);

/// Times in milliseconds since 1970.
#[derive(Debug)]
struct Times {
    due: AtomicI64,
    /// The latest append that failed because the stream was unavailable.
    refused_append: AtomicI64,
}

impl DueSlot {
    /// Sets the time at which the stream has data to drop; `None` if none is foreseeable.
    pub(crate) fn set(&self, due: Option<Timestamp>) {
        self.0.due.store(due.map_or(i64::MAX, Timestamp::as_millis), Ordering::Relaxed);
    }

    fn due(&self) -> i64 {
        self.0.due.load(Ordering::Relaxed)
    }
}

impl Default for DueSlot {
    fn default() -> Self {
        Self(Arc::new(Times { due: i64::MAX.into(), refused_append: i64::MIN.into() }))
    }
}

impl CompactionSchedule {
    /// Returns the slot of a stream, for its actor.
    pub(crate) fn slot(&self, name: &StreamName) -> DueSlot {
        self.0.write().entry(name.clone()).or_default().clone()
    }

    /// Returns the streams that have a policy, sorted, after `after`, at most `limit` of them.
    pub(crate) fn names(&self, after: Option<&StreamName>, limit: usize) -> Vec<StreamName> {
        let from = after.map_or(Bound::Unbounded, Bound::Excluded);
        let slots = self.0.read();
        let names = slots.range::<StreamName, _>((from, Bound::Unbounded)).map(|(name, _)| name);
        names.take(limit).cloned().collect()
    }

    /// Adds a stream from storage. An existing slot only becomes due earlier, because an actor may
    /// have set it from newer state.
    pub(crate) fn restore(&self, name: &StreamName, due: Option<Timestamp>) {
        let due = due.map_or(i64::MAX, Timestamp::as_millis);
        self.0.write().entry(name.clone()).or_default().0.due.fetch_min(due, Ordering::Relaxed);
    }

    /// Records that an append has failed although its writer was not at fault.
    pub(crate) fn note_refused_append(&self, name: &StreamName, at: Timestamp) {
        if let Some(slot) = self.0.read().get(name) {
            slot.0.refused_append.fetch_max(at.as_millis(), Ordering::Relaxed);
        }
    }

    /// The time of the latest such append; the earliest possible time if there was none.
    pub(super) fn last_refused_append(&self, name: &StreamName) -> Timestamp {
        let millis =
            self.0.read().get(name).map(|slot| slot.0.refused_append.load(Ordering::Relaxed));
        millis.map_or(Timestamp::MIN, Timestamp::from_millis)
    }

    /// Removes a stream, unless an actor holds its slot: a new incarnation has then begun.
    pub(crate) fn forget(&self, name: &StreamName) {
        if !self.0.read().contains_key(name) {
            return;
        }
        let mut slots = self.0.write();
        if slots.get(name).is_some_and(|slot| Arc::strong_count(&slot.0) == 1) {
            slots.remove(name);
        }
    }

    /// Removes all streams selected by `unwanted`.
    pub(crate) fn forget_all(&self, unwanted: &dyn Fn(&StreamName) -> bool) {
        self.0.write().retain(|name, _| !unwanted(name));
    }

    /// Returns the number of streams that have a policy.
    pub(crate) fn len(&self) -> usize {
        self.0.read().len()
    }

    /// Returns the streams that are due.
    pub(crate) async fn due(&self, now: Timestamp) -> Vec<StreamName> {
        let mut due = Vec::new();
        let mut after = None;
        while let Some(last) = self.scan_page(after.as_ref(), now, &mut due) {
            after = Some(last);
            tokio::task::yield_now().await;
        }
        due
    }

    /// Scans one page and returns its last name; `None` if there are no more.
    fn scan_page(
        &self,
        after: Option<&StreamName>,
        now: Timestamp,
        due: &mut Vec<StreamName>,
    ) -> Option<StreamName> {
        let slots = self.0.read();
        let from = after.map_or(Bound::Unbounded, Bound::Excluded);
        let page = || slots.range((from, Bound::Unbounded)).take(PAGE);
        let is_due = |slot: &DueSlot| slot.due() <= now.as_millis();
        due.extend(page().filter(|(_, slot)| is_due(slot)).map(|(name, _)| name.clone()));
        page().nth(PAGE - 1).map(|(name, _)| name.clone())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn name(i: usize) -> StreamName {
        StreamName::new(&format!("s{i:06}")).unwrap()
    }

    #[tokio::test]
    async fn every_stream_that_is_due_is_found_once_and_in_order() {
        let schedule = CompactionSchedule::default();
        let slots: Vec<DueSlot> = (0..3 * PAGE).map(|i| schedule.slot(&name(i))).collect();
        for (i, slot) in slots.iter().enumerate() {
            slot.set((i % 2 == 0).then(|| Timestamp::from_millis(i as i64)));
        }
        let due = schedule.due(Timestamp::from_millis(2 * PAGE as i64)).await;
        let expected: Vec<_> = (0..=2 * PAGE).step_by(2).map(name).collect();
        assert_eq!(due, expected);
        assert_eq!(schedule.len(), 3 * PAGE);
    }

    #[test]
    fn a_place_that_an_actor_holds_is_not_forgotten() {
        let schedule = CompactionSchedule::default();
        let slot = schedule.slot(&name(1));
        schedule.forget(&name(1));
        assert_eq!(schedule.len(), 1);
        drop(slot);
        schedule.forget(&name(1));
        schedule.forget(&name(2));
        assert_eq!(schedule.len(), 0);
    }
}
