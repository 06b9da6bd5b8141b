//! The last supervision events, for operators who arrive after an incident.

use std::cmp::Reverse;
use std::collections::VecDeque;
use std::fmt;
use std::sync::{Mutex, PoisonError};

use futures::{FutureExt, StreamExt};
use streamkeeper::{Events, Timestamp};

use super::events::{CRASH, EventLine};

/// The number of events kept of each kind. Together they take about 120 KiB.
pub(super) const KEPT: usize = 300;

/// An event with its time.
#[derive(Debug, Clone)]
pub(super) struct RecentEvent {
    /// The time at which it was collected, up to a second after the event.
    pub(super) time: Timestamp,
    pub(super) line: EventLine,
}

/// A listener for events and the last ones that it received.
pub(super) struct RecentEvents(Mutex<Received>);

struct Received {
    listener: Events,
    /// The number of events so far, which orders those of both lists.
    count: u64,
    crashes: VecDeque<(u64, RecentEvent)>,
    /// Starts and stops. On a busy server they would displace the crashes from a common list.
    others: VecDeque<(u64, RecentEvent)>,
}

impl RecentEvents {
    pub(super) fn new(listener: Events) -> Self {
        let crashes = VecDeque::new();
        let others = VecDeque::new();
        Self(Mutex::new(Received { listener, count: 0, crashes, others }))
    }

    /// Takes the events that are waiting.
    pub(super) fn collect(&self, time: Timestamp) {
        let mut received = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let Received { listener, count, crashes, others } = &mut *received;
        // Bounded by the backlog of the listener.
        while let Some(Some(event)) = listener.next().now_or_never() {
            let Some(line) = EventLine::of(&event) else { continue };
            let kept = if line.kind == CRASH { &mut *crashes } else { &mut *others };
            *count += 1;
            kept.push_front((*count, RecentEvent { time, line }));
            kept.truncate(KEPT);
        }
    }

    pub(super) fn newest_first(&self) -> Vec<RecentEvent> {
        let received = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let mut all: Vec<_> = received.crashes.iter().chain(&received.others).collect();
        all.sort_by_key(|(number, _)| Reverse(*number));
        all.into_iter().map(|(_, event)| event.clone()).collect()
    }
}

impl fmt::Debug for RecentEvents {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RecentEvents").finish_non_exhaustive()
    }
}
