//! The life cycle of a stream's actor: recovery, the TTL timer, passivation and retirement.

use std::time::Duration;

use streamkeeper_protocol::Timestamp;
use tokio::time::{Instant, sleep};

use super::actor::State;
use super::message::Message;
use super::tail_cache::TailCache;
use super::view::{Incarnation, View};
use crate::runtime::SupervisionEvent;

/// Time for which an actor that was started to create a stream waits for the creation request.
const CREATION_PATIENCE: Duration = Duration::from_secs(5);

impl State {
    /// Restores the stream from its stored state.
    pub(super) fn recover(&mut self) {
        self.note_restore();
        if let Some(state) = &mut self.pending {
            let access = self.last_access.of_incarnation(state.id);
            access.recover(state, self.runtime.clock.now());
            state.touch(access.latest());
            self.incarnation = Some(Incarnation::of(state, TailCache::new(&self.runtime), access));
        }
        let view = View::of(self.pending.as_ref(), self.incarnation.as_ref());
        self.hooks.published(&view, None);
        self.views.publish(view);
        self.views.notify();
        self.arm();
        self.notify_retention();
    }

    /// Makes the offsets of a lost tail stale, in a state that was just loaded.
    pub(super) fn note_restore(&mut self) {
        if let Some((state, restore)) =
            self.pending.as_mut().zip(self.runtime.storage.last_restore())
        {
            state.note_restore(restore);
        }
    }

    /// Ends an actor without a stream: at once, or after a timeout if a creation request is
    /// expected. The request may never arrive, because its sender has given up.
    pub(super) fn check_exists(&mut self, may_be_absent: bool) {
        match (&self.pending, may_be_absent) {
            (Some(_), _) => {}
            (None, true) => self.timer = Some(Box::pin(sleep(CREATION_PATIENCE))),
            // Send a message, because an actor cannot end before it has started.
            (None, false) => {
                self.myself.cast(Message::Expire);
            }
        }
    }

    /// Ends the actor if its stream is durably gone.
    pub(super) fn retire_if_gone(&mut self) {
        if self.retired
            || self.degraded.is_some()
            || self.pending.is_some()
            || !self.pipeline.is_empty()
        {
            return;
        }
        self.retire();
    }

    /// Ends the actor once all commits in flight have their outcomes, and frees the name.
    pub(super) fn retire(&mut self) {
        if std::mem::replace(&mut self.retired, true) {
            return;
        }
        // Publish the event before the name is free, so that it precedes all events of a successor.
        self.runtime.events.publish(SupervisionEvent::Stopped { name: self.key.name.clone() });
        self.host.vacate(&self.key);
        // The task drains the closed mailbox, then ends.
        self.myself.close();
    }

    /// Stops the actor of an idle stream. Its state is in storage and its deadline in the
    /// directory. The next request starts another actor.
    pub(super) fn passivate(&mut self) {
        let needed = !self.pipeline.is_empty()
            || self.degraded.is_some()
            || self.wakeful_until.is_some_and(|until| Instant::now() < until)
            || self.waiters.any()
            || self.views.gauge().followers() > 0;
        if needed {
            return;
        }
        let (Some(state), Some(incarnation)) = (&self.pending, &self.incarnation) else { return };
        if self.host.passivate(&self.key, state, &incarnation.access) {
            self.disarm();
            self.retired = true;
            self.myself.close();
        }
    }

    /// Wakes the stream's next actor to record an access that arrives after passivation.
    pub(super) fn forward_access(&self, message: &Message) {
        if matches!(message, Message::RecordAccess) && self.pending.is_some() {
            self.host.wake(&self.key.name);
        }
    }

    /// Starts the TTL timer if there is a deadline and no timer is running.
    pub(super) fn arm(&mut self) {
        let Some(state) = self.pending.as_ref().filter(|state| !state.soft_deleted) else { return };
        let deadline = state.config.expiry.deadline(self.last_use());
        let Some(deadline) = deadline.filter(|_| self.timer.is_none()) else { return };
        let wait = deadline.since(self.runtime.clock.now());
        self.timer = Some(Box::pin(sleep(wait)));
    }

    /// Time of the last use, recorded or in memory.
    pub(super) fn last_use(&self) -> Timestamp {
        let recorded = self.pending.as_ref().map_or(Timestamp::MIN, |state| state.touched_at);
        let noted = self
            .incarnation
            .as_ref()
            .map_or(Timestamp::MIN, |incarnation| incarnation.access.latest());
        recorded.max(noted)
    }

    pub(super) fn disarm(&mut self) {
        self.timer = None;
    }
}
