//! The offsets up to which streams are projected, and the callers that wait for them. A change
//! wakes only the callers whose result it can change.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::ops::RangeBounds;
use std::sync::Arc;

use streamkeeper_protocol::{Offset, StreamName};
use tokio::sync::Notify;

/// The offset that a caller waits for, and a number that is unique to the caller.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct WaiterId(Offset, u64);

#[derive(Debug, Default)]
pub(super) struct Offsets {
    /// An offset may belong to a deleted stream of that name.
    projected: HashMap<StreamName, Offset>,
    waiters: BTreeMap<StreamName, BTreeMap<WaiterId, Arc<Notify>>>,
    /// The streams that have waiters but no offset, until the task takes them.
    wanted: BTreeSet<StreamName>,
    last_number: u64,
}

impl Offsets {
    pub(super) fn get(&self, name: &StreamName) -> Option<Offset> {
        self.projected.get(name).copied()
    }

    /// Moves an offset forward within one incarnation.
    pub(super) fn advance(&mut self, name: &StreamName, offset: Offset) {
        self.projected.insert(name.clone(), offset);
        self.wake(name, ..=WaiterId(offset, u64::MAX));
    }

    /// Sets or removes an offset. It may be of another incarnation, so all waiters must check.
    pub(super) fn replace(&mut self, name: &StreamName, offset: Option<Offset>) {
        match offset {
            Some(offset) => self.projected.insert(name.clone(), offset),
            None => self.projected.remove(name),
        };
        self.wanted.remove(name);
        self.wake(name, ..);
    }

    pub(super) fn clear(&mut self) {
        self.projected = HashMap::new();
        self.waiters.keys().for_each(|name| self.wake(name, ..));
    }

    fn wake(&self, name: &StreamName, ids: impl RangeBounds<WaiterId>) {
        if let Some(waiters) = self.waiters.get(name) {
            waiters.range(ids).for_each(|(_, wake_up)| wake_up.notify_one());
        }
    }

    pub(super) fn add_waiter(
        &mut self,
        name: &StreamName,
        offset: Offset,
        wake_up: Arc<Notify>,
    ) -> WaiterId {
        self.last_number += 1;
        let id = WaiterId(offset, self.last_number);
        self.waiters.entry(name.clone()).or_default().insert(id, wake_up);
        id
    }

    pub(super) fn remove_waiter(&mut self, name: &StreamName, id: WaiterId) {
        let Some(waiters) = self.waiters.get_mut(name) else { return };
        waiters.remove(&id);
        if waiters.is_empty() {
            self.waiters.remove(name);
            self.wanted.remove(name);
        }
    }

    /// Asks the task for the stored offset of a stream. Returns whether that is a new request.
    pub(super) fn want_if_unknown(&mut self, name: &StreamName) -> bool {
        !self.projected.contains_key(name) && self.wanted.insert(name.clone())
    }

    pub(super) fn take_wanted(&mut self) -> Option<StreamName> {
        self.wanted.pop_first()
    }
}
