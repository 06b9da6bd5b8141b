//! The expiry deadlines of dormant streams.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use parking_lot::Mutex;
use streamkeeper_protocol::stream::{Expiry, StreamId, StreamState};
use streamkeeper_protocol::{StreamName, Timestamp};

use crate::stream::LastAccess;

/// Deadlines of streams without an actor, indexed by time and by name.
#[derive(Debug, Default)]
pub(crate) struct Deadlines {
    index: Mutex<DeadlineIndex>,
}

#[derive(Debug, Default)]
struct DeadlineIndex {
    by_time: BTreeSet<(Timestamp, StreamName)>,
    by_name: HashMap<StreamName, Deadline>,
}

#[derive(Debug)]
struct Deadline {
    id: StreamId,
    /// The last use. It may still change: a reader may have looked the stream up just before it
    /// went dormant.
    access: Arc<LastAccess>,
    expiry: Expiry,
    at: Timestamp,
}

impl Deadlines {
    /// Stores the deadline of a stream that goes dormant, if it has one.
    pub(crate) fn keep(&self, name: &StreamName, state: &StreamState, access: &Arc<LastAccess>) {
        self.index.lock().insert(name, state, access);
    }

    /// Stores the deadline of a stream that was dormant before this system started. An existing
    /// deadline is newer and stays.
    pub(crate) fn restore(&self, name: &StreamName, state: &StreamState, access: &Arc<LastAccess>) {
        let mut index = self.index.lock();
        if !index.by_name.contains_key(name) {
            index.insert(name, state, access);
        }
    }

    /// Returns the last access of a dormant stream; `None` if it belongs to another incarnation.
    pub(crate) fn last_access(&self, name: &StreamName, id: StreamId) -> Option<Arc<LastAccess>> {
        let index = self.index.lock();
        index.by_name.get(name).filter(|deadline| deadline.id == id).map(|d| d.access.clone())
    }

    /// Returns the last access and the expiry of a stream without an actor.
    pub(crate) fn access_of(&self, name: &StreamName) -> Option<(Arc<LastAccess>, Expiry)> {
        let index = self.index.lock();
        index.by_name.get(name).map(|deadline| (deadline.access.clone(), deadline.expiry))
    }

    /// Calls `each` for the streams whose deadline may be at `time` or earlier.
    pub(crate) fn for_each_until(&self, time: Timestamp, each: impl Fn(&LastAccess, Expiry)) {
        let index = self.index.lock();
        for deadline in index.by_name.values().filter(|deadline| deadline.at <= time) {
            each(&deadline.access, deadline.expiry);
        }
    }

    /// Removes a deadline, because the stream has its own timer again or no longer exists.
    pub(crate) fn forget(&self, name: &StreamName) {
        self.index.lock().remove(name);
    }

    /// Removes the deadlines of all streams that are `unwanted`.
    pub(crate) fn forget_all(&self, unwanted: &dyn Fn(&StreamName) -> bool) {
        let mut index = self.index.lock();
        index.by_name.retain(|name, _| !unwanted(name));
        index.by_time.retain(|(_, name)| !unwanted(name));
    }

    /// Returns the streams whose deadline has passed. They keep their entry until they are started.
    pub(super) fn due(&self, now: Timestamp) -> Vec<StreamName> {
        let mut index = self.index.lock();
        let mut due = Vec::new();
        while let Some((at, _)) = index.by_time.first().filter(|(at, _)| *at <= now) {
            let at = *at;
            let Some((_, name)) = index.by_time.pop_first() else { break };
            let Some(deadline) = index.by_name.get_mut(&name).filter(|d| d.at == at) else {
                continue;
            };
            let later = deadline.expiry.deadline(deadline.access.latest());
            match later.filter(|later| *later > now) {
                Some(later) => {
                    deadline.at = later;
                    index.by_time.insert((later, name));
                }
                None => due.push(name),
            }
        }
        due
    }

    /// Makes a stream due again at the next tick.
    pub(super) fn requeue(&self, name: &StreamName) {
        let mut index = self.index.lock();
        if let Some(at) = index.by_name.get(name).map(|deadline| deadline.at) {
            index.by_time.insert((at, name.clone()));
        }
    }

    /// Makes all streams whose deadline has passed due again at the next tick.
    pub(crate) fn requeue_overdue(&self, now: Timestamp) {
        let DeadlineIndex { by_time, by_name, .. } = &mut *self.index.lock();
        let overdue = by_name.iter().filter(|(_, deadline)| deadline.at <= now);
        by_time.extend(overdue.map(|(name, deadline)| (deadline.at, name.clone())));
    }
}

impl DeadlineIndex {
    fn insert(&mut self, name: &StreamName, state: &StreamState, access: &Arc<LastAccess>) {
        self.remove(name);
        if state.soft_deleted {
            return;
        }
        let expiry = state.config.expiry;
        let Some(at) = expiry.deadline(state.touched_at.max(access.latest())) else { return };
        let deadline = Deadline { id: state.id, access: access.clone(), expiry, at };
        self.by_time.insert((at, name.clone()));
        self.by_name.insert(name.clone(), deadline);
    }

    fn remove(&mut self, name: &StreamName) -> Option<Deadline> {
        let deadline = self.by_name.remove(name)?;
        self.by_time.remove(&(deadline.at, name.clone()));
        Some(deadline)
    }
}
