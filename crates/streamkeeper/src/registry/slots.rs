//! The slot table: a DashMap with one slot for each stream that is not dormant.
//!
//! ```text
//!          enqueue             actor_started            leave              vacate
//! (vacant) ------> Starting -----------------> Running -------> Leaving ----------> (vacant)
//!                   ^  ^  |                      |                  |
//!                   |  +--|---- actor_ended -----+                  | vacate, while
//!                   |     +-- quarantined --> Quarantined           | requests wait
//!                   +-----------------------------------------------+
//! ```
//!
//! A slot without a running actor has a queue. Its requests move to the mailbox of the next actor
//! under the lock of the map, so no later request can overtake them.

mod crashes;
mod queue;
mod snapshot;
mod sweep;
mod visits;

use std::collections::{BTreeSet, VecDeque};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use dashmap::DashMap;
use dashmap::mapref::entry::Entry;
use parking_lot::Mutex;
use streamkeeper_protocol::StreamName;
use tokio::sync::oneshot;
use tokio_util::sync::CancellationToken;

use self::crashes::Crashes;
use self::queue::Signal;
pub(crate) use self::queue::{Intent, Source, Suspension};
pub(super) use self::queue::{Visitor, WaitQueue};
pub(crate) use self::snapshot::{SlotActivity, SlotSnapshot};
pub(super) use self::visits::Route;
use super::active_limit::ActiveLimit;
use super::guard::SlotGuard;
use crate::runtime::Seeded;
use crate::stream::{CrashContext, Handle, Message, StreamKey};

/// Slots by name. No guard of the map outlives a method.
pub(crate) struct Slots {
    slots: DashMap<StreamName, Slot, Seeded>,
    generations: AtomicU64,
    active: ActiveLimit,
    /// A stream whose restart is further away than this is suspended.
    restart_timeout: Duration,
    /// Includes all such streams. Never locked under the lock of the map.
    delayed: Mutex<BTreeSet<StreamName>>,
}

struct Slot {
    generation: u64,
    state: SlotState,
    /// Whether the slot has ever had an actor.
    has_run: bool,
    /// Whether the stream needed this slot soon after an eviction. See [`ActiveLimit`].
    is_busy: bool,
    /// Set with the first actor. Never upgraded under the lock, because its drop takes the lock.
    guard: Weak<SlotGuard>,
    queue: Option<Box<WaitQueue>>,
    /// Fires at the next change of the slot. Exists only while someone waits for that.
    changed: Option<Signal>,
    /// Ends a load that has stalled.
    kill_load: Option<oneshot::Sender<()>>,
    crashes: Option<Box<Crashes>>,
}

enum SlotState {
    /// An actor is being started, for the first time or again.
    Starting,
    /// The slot holds one lease. Each other lease belongs to a reader.
    Running(Arc<Handle>),
    /// The slot will have no further actor.
    Leaving,
    Quarantined(Arc<str>),
}

/// Whether a reader holds a lease on the actor of a running slot.
fn has_readers(handle: &Arc<Handle>) -> bool {
    Arc::strong_count(handle) > 1
}

impl Slot {
    fn key(&self, name: &StreamName) -> StreamKey {
        StreamKey { name: name.clone(), generation: self.generation }
    }

    fn enter(&mut self, state: SlotState) {
        self.state = state;
        self.changed = None;
    }

    /// Returns a token that is cancelled at the next change of the slot.
    fn next_change(&mut self) -> CancellationToken {
        self.changed.get_or_insert_default().token()
    }

    fn queue(&mut self) -> &mut WaitQueue {
        self.queue.get_or_insert_default()
    }
}

impl Slots {
    pub(super) fn new(active: ActiveLimit, restart_timeout: Duration, seed: u64) -> Self {
        Self {
            slots: DashMap::with_hasher(Seeded(seed)),
            generations: AtomicU64::new(0),
            active,
            restart_timeout,
            delayed: Mutex::default(),
        }
    }

    fn new_slot(&self, name: &StreamName, queue: Box<WaitQueue>) -> Slot {
        Slot {
            generation: self.generations.fetch_add(1, Ordering::Relaxed),
            state: SlotState::Starting,
            has_run: false,
            is_busy: self.active.begin_busy(self.slots.hash_usize(name)),
            guard: Weak::new(),
            queue: Some(queue),
            changed: None,
            kill_load: None,
            crashes: None,
        }
    }

    /// Changes a slot; `None` if the key is outdated.
    fn change<T>(&self, key: &StreamKey, change: impl FnOnce(&mut Slot) -> T) -> Option<T> {
        let slot = self.slots.get_mut(&key.name);
        slot.filter(|slot| slot.generation == key.generation).map(|mut slot| change(&mut slot))
    }

    pub(super) fn contains(&self, key: &StreamKey) -> bool {
        self.change(key, |_| ()).is_some()
    }

    /// Passes the waiting requests and readers to a new actor.
    pub(super) fn actor_started(
        &self,
        key: &StreamKey,
        handle: &Arc<Handle>,
        guard: Weak<SlotGuard>,
    ) {
        handle.use_at(self.active.now());
        self.change(key, |slot| {
            // An actor whose start was abandoned receives nothing.
            if matches!(slot.state, SlotState::Leaving) {
                return;
            }
            slot.has_run = true;
            slot.guard = guard;
            slot.kill_load = None;
            if let Some(crashes) = &mut slot.crashes {
                crashes.actor_started();
            }
            // The actor may have been killed already.
            if slot.queue.as_mut().is_none_or(|queue| queue.pass_to(handle)) && !handle.is_closed()
            {
                slot.queue = None;
                slot.enter(SlotState::Running(handle.clone()));
            } else {
                slot.enter(SlotState::Starting);
            }
        });
    }

    /// Keeps the requests of an actor for the next one. Returns a timer if they need one.
    pub(super) fn actor_ended(
        &self,
        key: &StreamKey,
        requests: VecDeque<Message>,
        crash: Option<CrashContext>,
    ) -> Option<CancellationToken> {
        self.change(key, |slot| {
            if matches!(slot.state, SlotState::Running(_)) {
                slot.state = SlotState::Starting;
            }
            slot.changed = None;
            if let Some(crash) = crash {
                slot.crashes.get_or_insert_default().context = crash;
            }
            if requests.is_empty() || matches!(slot.state, SlotState::Quarantined(_)) {
                return None;
            }
            slot.queue().prepend(requests);
            slot.queue().start_timer()
        })?
    }

    /// Marks a slot as leaving if no reader holds a lease on its actor; `false` otherwise.
    pub(super) fn leave_if_unused(&self, key: &StreamKey) -> bool {
        self.leave_if(
            key,
            |slot| matches!(&slot.state, SlotState::Running(handle) if !has_readers(handle)),
        )
    }

    /// Marks a slot as leaving if it has never had an actor; `false` otherwise.
    pub(super) fn abandon_start(&self, key: &StreamKey) -> bool {
        self.leave_if(key, |slot| !slot.has_run)
    }

    /// Marks a slot as leaving; `false` if it is leaving or gone already.
    pub(super) fn leave(&self, key: &StreamKey) -> bool {
        self.leave_if(key, |slot| !matches!(slot.state, SlotState::Leaving))
    }

    fn leave_if(&self, key: &StreamKey, may_leave: impl FnOnce(&Slot) -> bool) -> bool {
        let leave = |slot: &mut Slot| may_leave(slot).then(|| slot.enter(SlotState::Leaving));
        self.change(key, leave).flatten().is_some()
    }

    /// Ends a slot. If `requests` or others wait, a new slot takes its place at once, and the
    /// caller must start an actor for the returned key.
    pub(super) fn vacate(&self, key: &StreamKey, requests: VecDeque<Message>) -> Option<StreamKey> {
        let Entry::Occupied(mut entry) = self.slots.entry(key.name.clone()) else { return None };
        let slot = entry.get_mut();
        if slot.generation != key.generation {
            return None;
        }
        if slot.is_busy {
            self.active.end_busy();
        }
        if !requests.is_empty() {
            slot.queue().prepend(requests);
        }
        let Some(mut queue) = slot.queue.take().filter(|queue| !queue.is_empty()) else {
            entry.remove();
            self.active.decrement();
            return None;
        };
        // The first start has a deadline of its own.
        queue.stop_timer();
        *slot = self.new_slot(&key.name, queue);
        Some(slot.key(&key.name))
    }

    /// Returns a token that is cancelled when a starting or leaving slot changes; `None` in other
    /// states.
    pub(super) fn unsettled(&self, key: &StreamKey) -> Option<CancellationToken> {
        self.change(key, |slot| match slot.state {
            SlotState::Starting | SlotState::Leaving => Some(slot.next_change()),
            SlotState::Running(_) | SlotState::Quarantined(_) => None,
        })?
    }

    /// Registers the way to end a stalled load.
    pub(super) fn load_stalled(&self, key: &StreamKey, kill: oneshot::Sender<()>) {
        self.change(key, |slot| slot.kill_load = Some(kill));
    }

    /// Ends the stalled load of a stream; `false` if it has none.
    pub(super) fn kill_load(&self, name: &StreamName) -> bool {
        let kill = self.slots.get_mut(name).and_then(|mut slot| slot.kill_load.take());
        kill.is_some_and(|kill| kill.send(()).is_ok())
    }

    /// Removes all slots at the end of the system. Waiting requests fail.
    pub(crate) fn clear(&self) {
        // Counted one by one, because callers add and remove slots meanwhile.
        self.slots.retain(|_, slot| {
            if slot.is_busy {
                self.active.end_busy();
            }
            self.active.decrement();
            false
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_count_stays_exact_while_slots_are_cleared() {
        let slots = Slots::new(ActiveLimit::new(0, 0), Duration::ZERO, 1);
        let name = StreamName::new("a").unwrap();
        std::thread::scope(|threads| {
            let caller = threads.spawn(|| {
                for _ in 0..100_000 {
                    let route = slots.enqueue(&name, Visitor::Request(Message::Expire));
                    let Route::Start(key) = route else { panic!("the name is vacant") };
                    drop(slots.take_queue(&key));
                    slots.vacate(&key, VecDeque::new());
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
