//! Snapshots of the slots for observers: pages of streams, quarantined streams and counts.

use std::collections::BTreeMap;
use std::sync::Arc;

use streamkeeper_protocol::{StreamName, Timestamp};
use streamkeeper_supervisor::{ChildCounts, ExitReason};

use super::crashes::Crashes;
use super::{Slot, SlotState, Slots};
use crate::stream::Handle;

/// The state of one slot at one moment.
#[derive(Debug)]
pub(crate) struct SlotSnapshot {
    pub(crate) state: SlotActivity,
    pub(crate) restarts: u64,
    pub(crate) last_crash: Option<Arc<ExitReason>>,
}

#[derive(Debug)]
pub(crate) enum SlotActivity {
    Starting,
    Restarting,
    Running(Arc<Handle>),
    Leaving,
    Quarantined(Arc<str>),
}

impl SlotSnapshot {
    fn of(slot: &Slot) -> Self {
        let state = match &slot.state {
            SlotState::Starting if slot.has_run => SlotActivity::Restarting,
            SlotState::Starting => SlotActivity::Starting,
            SlotState::Leaving => SlotActivity::Leaving,
            SlotState::Running(handle) => SlotActivity::Running(handle.clone()),
            SlotState::Quarantined(reason) => SlotActivity::Quarantined(reason.clone()),
        };
        let crashes = slot.crashes.as_deref();
        let restarts = crashes.map_or(0, Crashes::restarts);
        Self { state, restarts, last_crash: crashes.and_then(|it| it.last_cause.clone()) }
    }
}

impl Slots {
    /// Returns the actor of a stream, if it has one. Does not count as a use of the stream.
    pub(crate) fn peek(&self, name: &StreamName) -> Option<Arc<Handle>> {
        match &self.slots.get(name)?.state {
            SlotState::Running(handle) => Some(handle.clone()),
            SlotState::Starting | SlotState::Leaving | SlotState::Quarantined(_) => None,
        }
    }

    /// Returns a snapshot of one slot, if it exists.
    pub(crate) fn inspect(&self, name: &StreamName) -> Option<SlotSnapshot> {
        self.slots.get(name).map(|slot| SlotSnapshot::of(slot.value()))
    }

    /// Number of live readers of all streams.
    pub(crate) fn readers(&self) -> usize {
        let readers = |slot: &Slot| match &slot.state {
            SlotState::Running(handle) => handle.gauge().waiters() + handle.gauge().followers(),
            SlotState::Starting | SlotState::Leaving | SlotState::Quarantined(_) => 0,
        };
        self.slots.iter().map(|slot| readers(slot.value())).sum()
    }

    /// Returns the first `limit` slots after `after`, sorted by name, and whether there are more.
    ///
    /// Scans all names but keeps and sorts only one page.
    pub(crate) fn snapshot(
        &self,
        after: Option<&StreamName>,
        limit: usize,
    ) -> (BTreeMap<StreamName, SlotSnapshot>, bool) {
        let mut page: BTreeMap<StreamName, SlotSnapshot> = BTreeMap::new();
        let mut more = false;
        for slot in self.slots.iter().filter(|slot| after.is_none_or(|after| slot.key() > after)) {
            if page.len() == limit {
                more = true;
                if page.last_key_value().is_none_or(|(last, _)| slot.key() > last) {
                    continue;
                }
                page.pop_last();
            }
            page.insert(slot.key().clone(), SlotSnapshot::of(slot.value()));
        }
        (page, more)
    }

    /// All quarantined streams with the reason and the planned end, sorted by name.
    pub(crate) fn in_quarantine(&self) -> BTreeMap<StreamName, (Arc<str>, Option<Timestamp>)> {
        let reason = |slot: &Slot| match &slot.state {
            SlotState::Quarantined(reason) => {
                Some((reason.clone(), slot.crashes.as_ref()?.released_at()))
            }
            SlotState::Starting | SlotState::Running(_) | SlotState::Leaving => None,
        };
        self.slots.iter().filter_map(|slot| Some((slot.key().clone(), reason(&slot)?))).collect()
    }

    /// Number of streams with a slot, by state.
    pub(crate) fn count(&self) -> ChildCounts {
        let mut counts = ChildCounts::default();
        for slot in &self.slots {
            counts.total += 1;
            match &slot.state {
                SlotState::Running(_) => counts.running += 1,
                SlotState::Starting if slot.has_run => counts.restarting += 1,
                SlotState::Starting | SlotState::Leaving => {}
                SlotState::Quarantined(_) => counts.quarantined += 1,
            }
        }
        counts
    }
}
