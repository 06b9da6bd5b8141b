//! The timer for the next deadline of a subscription.

use std::time::Duration;

use streamkeeper_protocol::Timestamp;
use tokio::task::AbortHandle;

use super::context::ActorContext;
use super::message::Message;

/// Minimum duration of a timer. Prevents a busy loop if the timer and the clock disagree.
const SHORTEST_TIMER: Duration = Duration::from_millis(1);

/// Sends [`Message::Deadline`] at one deadline at most.
#[derive(Default)]
pub(super) struct DeadlineTimer {
    armed: Option<(Timestamp, AbortHandle)>,
}

impl DeadlineTimer {
    /// Replaces the deadline, unless it is the same.
    pub(super) fn arm(&mut self, context: &ActorContext, deadline: Timestamp, now: Timestamp) {
        if self.armed.as_ref().is_some_and(|(armed, _)| *armed == deadline) {
            return;
        }
        self.disarm();
        let wait = deadline.since(now).max(SHORTEST_TIMER);
        self.armed = Some((deadline, context.send_after(wait, || Message::Deadline)));
    }

    pub(super) fn disarm(&mut self) {
        if let Some((_, timer)) = self.armed.take() {
            timer.abort();
        }
    }
}
