//! The crashes of a slot's actors, and the suspension that can follow.

use std::sync::Arc;
use std::time::Duration;

use streamkeeper_protocol::{StreamName, Timestamp};
use streamkeeper_supervisor::ExitReason;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::queue::{Signal, Suspension};
use super::{Slot, SlotState, Slots};
use crate::crash::{CrashReport, CrashVerdict};
use crate::error::Unavailable;
use crate::stream::{CrashContext, StreamKey};

/// The crash history of a slot. Most slots have none.
#[derive(Default)]
pub(super) struct Crashes {
    /// Number of restarts before the stream last became dormant.
    earlier_restarts: u64,
    /// Number of restarts since then.
    restarts: u64,
    pub(super) last_cause: Option<Arc<ExitReason>>,
    /// Whether the last crash still waits for the verdict of the policy.
    awaits_verdict: bool,
    /// The state of the actor at the last crash.
    pub(super) context: CrashContext,
    /// The beginning and the length of the wait before a restart.
    delay: Option<(Instant, Duration)>,
    /// The planned end of the current quarantine. Dropping the signal stops its timer.
    release: Option<(Timestamp, Signal)>,
}

impl Crashes {
    pub(super) fn restarts(&self) -> u64 {
        self.earlier_restarts.saturating_add(self.restarts)
    }

    /// Ends the delay or the quarantine, because an actor has started.
    pub(super) fn actor_started(&mut self) {
        self.delay = None;
        self.release = None;
    }

    pub(super) fn released_at(&self) -> Option<Timestamp> {
        self.release.as_ref().map(|(time, _)| *time)
    }

    fn remaining_delay(&self) -> Duration {
        self.delay.map_or(Duration::ZERO, |(since, delay)| delay.saturating_sub(since.elapsed()))
    }
}

impl Slot {
    /// The error for new data, if the stream is suspended.
    fn refusal(&self, timeout: Duration) -> Option<Unavailable> {
        match &self.state {
            SlotState::Quarantined(reason) => {
                Some(Unavailable::Quarantined { reason: reason.clone() })
            }
            SlotState::Starting => {
                let is_delayed = self.crashes.as_ref()?.remaining_delay() > timeout;
                is_delayed.then_some(Unavailable::Restarting)
            }
            SlotState::Running(_) | SlotState::Leaving => None,
        }
    }

    pub(super) fn suspension(&mut self, timeout: Duration) -> Option<Box<Suspension>> {
        let refusal = self.refusal(timeout)?;
        Some(Box::new(Suspension {
            refusal,
            changed: self.next_change(),
            guard: self.guard.clone(),
        }))
    }

    fn crashes(&mut self) -> &mut Crashes {
        self.crashes.get_or_insert_default()
    }
}

impl Slots {
    /// Continues the history of a stream that was dormant.
    pub(in crate::registry) fn recall_crash(&self, key: &StreamKey, report: &CrashReport) {
        self.change(key, |slot| {
            slot.crashes().earlier_restarts = report.restarts;
            slot.crashes().last_cause = Some(Arc::new(report.cause.clone()));
        });
    }

    /// Records a crash. The supervisor reports its verdict next.
    pub(in crate::registry) fn crashed(&self, key: &StreamKey, cause: &ExitReason) {
        self.change(key, |slot| {
            slot.crashes().last_cause = Some(Arc::new(cause.clone()));
            slot.crashes().awaits_verdict = true;
        });
    }

    /// Creates the report of the last crash; `None` if no crash waits for a verdict.
    pub(in crate::registry) fn report_crash(
        &self,
        key: &StreamKey,
        verdict: CrashVerdict,
        at: Timestamp,
    ) -> Option<CrashReport> {
        self.change(key, |slot| {
            let crashes = slot.crashes.as_mut().filter(|crashes| crashes.awaits_verdict)?;
            crashes.awaits_verdict = false;
            let cause = ExitReason::clone(crashes.last_cause.as_ref()?);
            let context = std::mem::take(&mut crashes.context);
            Some(CrashReport {
                name: key.name.clone(),
                at,
                location: context.location.filter(|_| matches!(cause, ExitReason::Panicked(_))),
                cause,
                request: context.request,
                queue_length: context.queue_length,
                commits_in_flight: context.commits_in_flight,
                uptime: context.uptime,
                restarts: crashes.restarts(),
                verdict,
            })
        })?
    }

    /// Marks a stream as restarting after a delay.
    pub(in crate::registry) fn restarting(&self, key: &StreamKey, restarts: u64, after: Duration) {
        self.change(key, |slot| {
            slot.crashes().restarts = restarts;
            slot.crashes().delay = Some((Instant::now(), after));
            slot.enter(SlotState::Starting);
        });
        if after > self.restart_timeout {
            let mut delayed = self.delayed.lock();
            delayed.insert(key.name.clone());
            if delayed.len().is_power_of_two() {
                delayed.retain(|name| self.long_delay(name).is_some());
            }
        }
    }

    /// The streams that refuse appends until their restart, each with its last crash and the time
    /// that is left. The cost does not grow with the number of other streams.
    pub(crate) fn delayed(&self) -> Vec<(StreamName, Arc<str>, Duration)> {
        let mut found = Vec::new();
        self.delayed.lock().retain(|name| {
            let Some((cause, left)) = self.long_delay(name) else { return false };
            found.push((name.clone(), cause, left));
            true
        });
        found
    }

    fn long_delay(&self, name: &StreamName) -> Option<(Arc<str>, Duration)> {
        let slot = self.slots.get(name)?;
        slot.refusal(self.restart_timeout).filter(|why| *why == Unavailable::Restarting)?;
        let crashes = slot.crashes.as_ref()?;
        Some((crashes.last_cause.as_ref()?.to_string().into(), crashes.remaining_delay()))
    }

    /// Marks a stream as quarantined.
    pub(in crate::registry) fn quarantined(&self, key: &StreamKey, reason: &str) {
        self.change(key, |slot| {
            slot.enter(SlotState::Quarantined(reason.into()));
            slot.crashes().release = None;
        });
    }

    /// Records when a stream will be restarted after its quarantine. Returns a token that is
    /// cancelled if the quarantine ends in another way.
    pub(in crate::registry) fn release_at(
        &self,
        key: &StreamKey,
        time: Timestamp,
    ) -> Option<CancellationToken> {
        self.change(key, |slot| slot.crashes().release.insert((time, Signal::default())).1.token())
    }

    /// The key of a suspended stream, and the error with which it refuses new data.
    pub(in crate::registry) fn suspended(
        &self,
        name: &StreamName,
    ) -> Option<(StreamKey, Unavailable)> {
        let slot = self.slots.get(name)?;
        Some((slot.value().key(name), slot.refusal(self.restart_timeout)?))
    }
}
