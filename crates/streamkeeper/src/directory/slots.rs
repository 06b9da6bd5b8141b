//! The slots of the directory: the state of each stream's actor, and its changes.
//!
//! ```text
//!           claim              running            begin_leaving            remove
//! (vacant) -------> Starting ----------> Running ---------------> Leaving --------> (vacant)
//!                    ^   ^                 |  |     (unused only)
//!                    |   +-- restarting ---+  +---- quarantined --> Quarantined
//!                    +------------------------------ lifted ------------+
//! ```

mod snapshot;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use dashmap::DashMap;
use dashmap::mapref::entry::Entry;
use streamkeeper_protocol::{StreamName, Timestamp};
use streamkeeper_supervisor::ExitReason;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

pub(crate) use self::snapshot::{SlotActivity, SlotSnapshot};
use super::active_limit::ActiveLimit;
use crate::runtime::Seeded;
use crate::stream::{Handle, StreamKey};

/// Slots by name. No guard of the map outlives a method.
#[derive(Debug)]
pub(crate) struct Slots {
    pub(super) slots: DashMap<StreamName, Slot, Seeded>,
    generations: AtomicU64,
    pub(super) active: ActiveLimit,
}

#[derive(Debug)]
pub(super) struct Slot {
    generation: u64,
    pub(super) state: SlotState,
    /// Whether the slot's actor has ever run.
    ran: bool,
    restarts: u64,
    /// The beginning and the length of the wait before a restart.
    delay: Option<Box<(Instant, Duration)>>,
    /// Number of quarantines in a row.
    trips: u32,
    last_crash: Option<Arc<ExitReason>>,
    /// The planned end of the latest quarantine.
    released_at: Option<Timestamp>,
}

impl Slot {
    fn new(generation: u64) -> Self {
        Self {
            generation,
            state: SlotState::starting(),
            ran: false,
            restarts: 0,
            delay: None,
            trips: 0,
            last_crash: None,
            released_at: None,
        }
    }
}

#[derive(Debug)]
pub(super) enum SlotState {
    /// The actor is being started, for the first time or again. Callers wait for the gate, which
    /// opens when it is dropped with this state.
    Starting(Gate),
    /// The slot holds one lease; each other lease belongs to a caller.
    Running(Arc<Handle>),
    /// The idle actor is ending. Callers wait for the gate and then find the name vacant.
    Leaving(Gate),
    Quarantined(Arc<str>),
}

impl SlotState {
    pub(super) fn starting() -> Self {
        Self::Starting(Gate::default())
    }
}

/// Dropping the gate wakes its waiters in order of arrival.
#[derive(Debug, Default)]
pub(super) struct Gate(CancellationToken);

impl Gate {
    /// A token that is cancelled when the gate opens.
    pub(super) fn opened(&self) -> CancellationToken {
        self.0.clone()
    }
}

impl Drop for Gate {
    fn drop(&mut self) {
        self.0.cancel();
    }
}

impl Slots {
    /// Creates slots with a soft limit of `limit` actors.
    pub(crate) fn new(limit: usize, seed: u64) -> Self {
        let slots = DashMap::with_hasher(Seeded(seed));
        Self { slots, generations: AtomicU64::new(0), active: ActiveLimit::new(limit) }
    }

    /// Waits until there are more actors than the limit. Cancellation safe.
    pub(crate) fn over_limit(&self) -> impl Future<Output = ()> {
        self.active.exceeded.notified()
    }

    /// Calls `each` for every actor that was idle for at least `time`. `each` must not block: it
    /// runs under the lock of a map shard, which avoids taking a lease on the actor.
    pub(crate) fn for_each_idle(&self, time: Duration, each: impl Fn(&Handle)) {
        let now = self.active.tick();
        let millis = u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
        let is_idle = |handle: &Handle| now.saturating_sub(handle.used()) >= millis;
        self.for_each(usize::MAX, is_idle, each);
    }

    /// Calls `each` for the actors to evict: the excess over the limit plus a margin, chosen from
    /// those that were not looked up since the last sweep.
    pub(crate) fn for_each_evictable(&self, each: impl Fn(&Handle)) {
        let before = self.active.now();
        self.active.tick();
        self.for_each(self.active.excess(), |handle| handle.used() < before, each);
    }

    /// Calls `each` for every running actor.
    pub(crate) fn for_each_running(&self, each: impl Fn(&Handle)) {
        self.for_each(usize::MAX, |_| true, each);
    }

    fn for_each(&self, most: usize, wanted: impl Fn(&Handle) -> bool, each: impl Fn(&Handle)) {
        let mut left = most;
        for slot in &self.slots {
            if left == 0 {
                return;
            }
            if let SlotState::Running(handle) = &slot.state
                && wanted(handle)
            {
                each(handle);
                left -= 1;
            }
        }
    }

    /// Claims a vacant name for a start; `None` if the name is no longer vacant.
    pub(crate) fn claim(&self, name: &StreamName) -> Option<StreamKey> {
        match self.slots.entry(name.clone()) {
            Entry::Occupied(_) => None,
            Entry::Vacant(slot) => {
                let generation = self.generations.fetch_add(1, Ordering::Relaxed);
                // Counted before another thread can remove it.
                self.active.increment();
                slot.insert(Slot::new(generation));
                Some(StreamKey { name: name.clone(), generation })
            }
        }
    }

    /// Marks the stream as running, for the first time or again.
    pub(crate) fn running(&self, key: &StreamKey, handle: Arc<Handle>) {
        handle.use_at(self.active.now());
        self.change(key, |slot| {
            slot.state = SlotState::Running(handle);
            slot.ran = true;
            slot.delay = None;
        });
    }

    /// Marks the stream as restarting after a crash.
    pub(crate) fn restarting(&self, key: &StreamKey, restarts: u64, after: Duration) {
        self.change(key, |slot| {
            slot.state = SlotState::starting();
            slot.restarts = restarts;
            slot.delay = Some(Box::new((Instant::now(), after)));
        });
    }

    /// Records a crash. The supervisor reports the consequence separately.
    pub(crate) fn crashed(&self, key: &StreamKey, cause: &ExitReason) {
        self.change(key, |slot| slot.last_crash = Some(Arc::new(cause.clone())));
    }

    /// Marks the stream as quarantined. Returns the number of quarantines in a row before this one.
    pub(crate) fn quarantined(&self, key: &StreamKey, reason: &str) -> u32 {
        let mut trips = 0;
        self.change(key, |slot| {
            slot.state = SlotState::Quarantined(reason.into());
            trips = slot.trips;
            slot.trips = slot.trips.saturating_add(1);
        });
        trips
    }

    /// Records when the stream will be restarted after its quarantine.
    pub(crate) fn release_at(&self, key: &StreamKey, time: Timestamp) {
        self.change(key, |slot| slot.released_at = Some(time));
    }

    /// The key of a quarantined stream.
    pub(crate) fn quarantined_key(&self, name: &StreamName) -> Option<StreamKey> {
        let slot = self.slots.get(name)?;
        let quarantined = matches!(slot.state, SlotState::Quarantined(_));
        quarantined.then(|| StreamKey { name: name.clone(), generation: slot.generation })
    }

    /// The key of a stream whose restart is more than `time` away.
    pub(crate) fn delayed_key(&self, name: &StreamName, time: Duration) -> Option<StreamKey> {
        let slot = self.slots.get(name)?;
        let (since, after) = **slot.delay.as_ref()?;
        let is_delayed = after.saturating_sub(since.elapsed()) > time;
        is_delayed.then(|| StreamKey { name: name.clone(), generation: slot.generation })
    }

    /// Marks an actor as leaving if the slot's lease is the only one; `false` otherwise.
    pub(crate) fn begin_leaving(&self, key: &StreamKey) -> bool {
        let Some(mut slot) = self.slots.get_mut(&key.name) else { return false };
        let unused =
            matches!(&slot.state, SlotState::Running(handle) if Arc::strong_count(handle) == 1);
        let may_leave = unused && slot.generation == key.generation;
        if may_leave {
            slot.state = SlotState::Leaving(Gate::default());
        }
        may_leave
    }

    /// Removes the slot of an actor that has ended; `false` if it was removed already.
    pub(crate) fn remove(&self, key: &StreamKey) -> bool {
        let removed = self.slots.remove_if(&key.name, |_, slot| slot.generation == key.generation);
        removed.inspect(|_| self.active.decrement()).is_some()
    }

    /// The keys of the streams that are `wanted`, in any state. `wanted` must not block: it runs
    /// under the lock of a map shard.
    pub(crate) fn keys(&self, wanted: &dyn Fn(&StreamName) -> bool) -> Vec<StreamKey> {
        let wanted = self.slots.iter().filter(|slot| wanted(slot.key()));
        let key = |name: &StreamName, slot: &Slot| StreamKey {
            name: name.clone(),
            generation: slot.generation,
        };
        wanted.map(|slot| key(slot.key(), slot.value())).collect()
    }

    /// The gate to wait for while an actor starts or leaves; `None` in other states.
    pub(crate) fn unsettled(&self, key: &StreamKey) -> Option<CancellationToken> {
        let slot = self.slots.get(&key.name).filter(|slot| slot.generation == key.generation)?;
        match &slot.state {
            SlotState::Starting(gate) | SlotState::Leaving(gate) => Some(gate.opened()),
            SlotState::Running(_) | SlotState::Quarantined(_) => None,
        }
    }

    /// Removes all slots after the supervisor has ended with its streams.
    pub(crate) fn clear(&self) {
        // Counted one by one, because callers claim and remove slots meanwhile.
        self.slots.retain(|_, _| {
            self.active.decrement();
            false
        });
    }

    fn change(&self, key: &StreamKey, change: impl FnOnce(&mut Slot)) {
        if let Some(mut slot) = self.slots.get_mut(&key.name)
            && slot.generation == key.generation
        {
            change(&mut slot);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_count_stays_exact_while_slots_are_cleared() {
        let slots = Slots::new(0, 1);
        let name = StreamName::new("a").unwrap();
        std::thread::scope(|threads| {
            let caller = threads.spawn(|| {
                for _ in 0..100_000 {
                    slots.remove(&slots.claim(&name).unwrap());
                    assert!(slots.active.excess() <= 1);
                }
            });
            while !caller.is_finished() {
                slots.clear();
            }
        });
        assert_eq!(slots.active.excess(), 0);
    }
}
