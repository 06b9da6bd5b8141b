//! Visits many slots: to stop idle actors, to notify all actors, or to hand streams over.

use std::time::Duration;

use streamkeeper_protocol::StreamName;

use super::{SlotState, Slots, has_readers};
use crate::registry::active_limit::BUSY_MILLIS;
use crate::stream::{Handle, StreamKey};

impl Slots {
    /// Waits until there are more actors than the limit. Cancellation safe.
    pub(crate) fn over_limit(&self) -> impl Future<Output = ()> {
        self.active.exceeded.notified()
    }

    /// Whether [`for_each_evictable`](Self::for_each_evictable) has work even if no further actor
    /// starts.
    pub(crate) fn needs_sweep(&self) -> bool {
        self.active.needs_sweep()
    }

    /// Calls `each` for every actor that was idle for at least `time`. `each` must not block: it
    /// runs under the lock of a map shard, which avoids taking a lease on the actor.
    pub(crate) fn for_each_idle(&self, time: Duration, each: impl Fn(&Handle)) {
        let now = self.active.tick();
        let millis = u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
        self.for_each_running(|handle| {
            if now.saturating_sub(handle.used()) >= millis {
                each(handle);
            }
        });
    }

    /// Calls `each` for the actors to evict: the excess over the limit plus a margin. They are
    /// chosen from those that have no reader, are not busy, and were not looked up since the last
    /// sweep.
    pub(crate) fn for_each_evictable(&self, each: impl Fn(&Handle)) {
        let before = self.active.now();
        self.active.tick();
        let mut left = self.active.excess();
        let mut just_used = 0;
        for slot in &self.slots {
            if left == 0 {
                return;
            }
            let SlotState::Running(handle) = &slot.state else { continue };
            let idle = before.saturating_sub(handle.used());
            if has_readers(handle) || (slot.is_busy && idle < BUSY_MILLIS) {
                continue;
            }
            if idle == 0 {
                just_used += 1;
                continue;
            }
            self.active.note_eviction(self.slots.hash_usize(slot.key()));
            each(handle);
            left -= 1;
        }
        self.active.fell_short(just_used);
    }

    /// Calls `each` for every running actor.
    pub(crate) fn for_each_running(&self, each: impl Fn(&Handle)) {
        for slot in &self.slots {
            if let SlotState::Running(handle) = &slot.state {
                each(handle);
            }
        }
    }

    /// The keys of the streams that are `wanted`, in any state. `wanted` must not block: it runs
    /// under the lock of a map shard.
    pub(crate) fn keys(&self, wanted: &dyn Fn(&StreamName) -> bool) -> Vec<StreamKey> {
        let wanted = self.slots.iter().filter(|slot| wanted(slot.key()));
        wanted.map(|slot| slot.value().key(slot.key())).collect()
    }
}
