//! The restart histories of streams. They are kept by name, so they outlast the actors and slots.
//!
//! A stream that has crashed keeps its history for as long as it has that slot. Otherwise a fault of
//! many streams at once could displace each history before it reaches a limit. Afterwards the
//! history is *idle*, and the oldest idle ones are dropped beyond [`IDLE_RESTARTS`].

use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

use parking_lot::Mutex;
use streamkeeper_protocol::StreamName;
use streamkeeper_supervisor::{Incident, PastRestarts, RestartPolicy, Verdict};
use tokio::time::Instant;

/// Number of restarts that all idle histories keep together.
const IDLE_RESTARTS: usize = 100_000;

/// The histories of the streams that have crashed.
pub(super) struct Histories {
    began: Instant,
    table: Mutex<Table>,
}

#[derive(Default)]
struct Table {
    by_name: HashMap<StreamName, Box<History>>,
    /// The idle histories with their sizes, by a number that increases.
    idle: BTreeMap<u64, (StreamName, usize)>,
    /// The sum of these sizes.
    idle_size: usize,
}

#[derive(Default)]
struct History {
    restarts: PastRestarts,
    /// The time since which the stream has accepted requests, with or without an actor. `None`
    /// between a crash and the restart.
    up_since: Option<Instant>,
    /// Number of quarantines in a row.
    quarantines: u32,
    /// The time at which the latest quarantine ended; `None` while it lasts.
    quarantine_ended: Option<Instant>,
    /// Its key in [`Table::idle`].
    idle: Option<u64>,
}

impl Histories {
    pub(super) fn new() -> Self {
        Self { began: Instant::now(), table: Mutex::default() }
    }

    /// Asks the policy about a crash, with the stream's history in place of its actor's.
    pub(super) fn decide(
        &self,
        name: &StreamName,
        policy: &dyn RestartPolicy,
        mut incident: Incident<'_>,
    ) -> Verdict {
        let mut table = self.table.lock();
        let history = table.in_use(name);
        let uptime = history.up_since.take().map_or(incident.uptime, |since| since.elapsed());
        incident.restarts = history.restarts.total();
        let verdict = history.restarts.decide(policy, &incident, uptime, self.began.elapsed());
        if verdict == Verdict::Stop {
            history.mark_up();
        }
        verdict
    }

    /// Records the start of an actor after a crash or a quarantine.
    pub(super) fn restarted(&self, name: &StreamName) {
        if let Some(history) = self.table.lock().by_name.get_mut(name) {
            history.mark_up();
        }
    }

    /// Records a quarantine. Returns the number of quarantines in a row before this one. A whole
    /// `period` without a quarantine ends a row.
    pub(super) fn quarantined(&self, name: &StreamName, period: Duration) -> u32 {
        let mut table = self.table.lock();
        let history = table.in_use(name);
        let ended = history.quarantine_ended.take();
        let has_recovered = ended.is_some_and(|ended| ended.elapsed() >= period);
        let earlier = if has_recovered { 0 } else { history.quarantines };
        history.quarantines = earlier.saturating_add(1);
        earlier
    }

    /// Forgets the restarts of a stream that is released by hand. Its row of quarantines continues.
    pub(super) fn released(&self, name: &StreamName) {
        if let Some(history) = self.table.lock().by_name.get_mut(name) {
            history.restarts = PastRestarts::default();
        }
    }

    /// Makes the history of a stream idle, because its slot ends.
    pub(super) fn vacated(&self, name: &StreamName) {
        self.table.lock().make_idle(name);
    }

    pub(super) fn forget(&self, name: &StreamName) {
        self.table.lock().remove(name);
    }

    pub(super) fn forget_all(&self, wanted: &dyn Fn(&StreamName) -> bool) {
        let mut table = self.table.lock();
        let names: Vec<_> = table.by_name.keys().filter(|name| wanted(name)).cloned().collect();
        names.iter().for_each(|name| table.remove(name));
    }
}

impl History {
    fn mark_up(&mut self) {
        let now = Instant::now();
        self.up_since = Some(now);
        self.quarantine_ended.get_or_insert(now);
    }
}

impl Table {
    /// Returns the history of a stream, which is no longer idle.
    fn in_use(&mut self, name: &StreamName) -> &mut History {
        let history = self.by_name.entry(name.clone()).or_default();
        if let Some((_, size)) = history.idle.take().and_then(|key| self.idle.remove(&key)) {
            self.idle_size -= size;
        }
        history
    }

    fn make_idle(&mut self, name: &StreamName) {
        let Some(history) = self.by_name.get_mut(name) else { return };
        if history.idle.is_some() {
            return;
        }
        let key = self.idle.last_key_value().map_or(0, |(last, _)| last + 1);
        let size = history.restarts.compact().max(1);
        history.idle = Some(key);
        self.idle.insert(key, (name.clone(), size));
        self.idle_size += size;
        // The newest remains. Only a policy's own limit can make one history larger than the total.
        while self.idle_size > IDLE_RESTARTS
            && self.idle.len() > 1
            && let Some((_, (oldest, size))) = self.idle.pop_first()
        {
            self.idle_size -= size;
            self.by_name.remove(&oldest);
        }
    }

    fn remove(&mut self, name: &StreamName) {
        let idle = self.by_name.remove(name).and_then(|history| history.idle);
        if let Some((_, size)) = idle.and_then(|key| self.idle.remove(&key)) {
            self.idle_size -= size;
        }
    }
}

#[cfg(test)]
mod tests {
    use streamkeeper_supervisor::ExitReason;

    use super::*;

    fn name(text: impl ToString) -> StreamName {
        StreamName::new(&text.to_string()).unwrap()
    }

    fn crash(histories: &Histories, name: &StreamName, times: usize) {
        let policy = |_: &Incident<'_>| Verdict::Restart { after: Duration::ZERO };
        for _ in 0..times {
            histories.decide(name, &policy, Incident::first("", &ExitReason::Killed));
        }
    }

    #[test]
    fn beyond_the_total_only_the_oldest_idle_histories_are_dropped() {
        let histories = Histories::new();
        let crash_and_leave = |name: StreamName| {
            crash(&histories, &name, 100);
            histories.vacated(&name);
            histories.vacated(&name);
        };
        crash_and_leave(name("woken"));
        crash(&histories, &name("woken"), 1);
        crash_and_leave(name("deleted"));
        histories.forget(&name("deleted"));
        let fitting = IDLE_RESTARTS / 100;
        (0..fitting + 2).map(name).for_each(crash_and_leave);

        let table = histories.table.lock();
        let restarts = |name| table.by_name.get(&name).map(|history| history.restarts.total());
        assert_eq!([0, 1, 2].map(name).map(restarts), [None, None, Some(100)]);
        assert_eq!(restarts(name("woken")), Some(101));
        assert_eq!((table.by_name.len(), table.idle_size), (fitting + 1, IDLE_RESTARTS));
    }
}
