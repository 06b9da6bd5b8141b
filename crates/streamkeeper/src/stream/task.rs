//! The task of a stream: its event loop and its end.

use std::task::{Context, Poll};

use futures::StreamExt;
use streamkeeper_supervisor::{ChildFailure, TaskContext};

use super::actor::State;
use super::handle::Inbox;
use super::message::Message;

/// Number of events that a stream processes before it yields to other tasks.
const TURN: u8 = 64;

/// The next event for a stream's task.
enum Event {
    Message(Message),
    /// Storage has reported outcomes of commits in flight.
    Committed,
    /// The timer has fired.
    Due,
    /// Appends that wait for earlier ones are due for a check.
    Early,
    /// The supervisor requests that the stream drains or stops.
    Asked,
    /// The mailbox is closed and empty.
    Over,
}

/// The state of a stream's task between two events.
struct StreamTask {
    state: State,
    inbox: Inbox,
    context: TaskContext,
    /// Whether draining was requested.
    is_asked: bool,
    /// Number of events left before the task yields.
    left: u8,
}

/// Processes messages until the mailbox is closed and empty, or the supervisor requests a stop.
///
/// In both cases, all accepted requests get an answer; the supervisor's deadline bounds the wait.
pub(super) fn run(
    state: State,
    inbox: Inbox,
    context: TaskContext,
) -> impl Future<Output = Result<(), ChildFailure>> {
    let mut task = StreamTask { state, inbox, context, is_asked: false, left: TURN };
    // An `async fn` would store its arguments twice.
    async move {
        while !task.context.is_stop_requested() {
            match std::future::poll_fn(|context| task.poll_event(context)).await {
                Event::Message(message) => task.state.receive(message)?,
                Event::Committed => task.state.committed()?,
                Event::Due => task.state.receive(Message::Expire)?,
                Event::Early => task.state.early_appends_due()?,
                Event::Asked => {
                    task.is_asked = true;
                    task.state.myself.close();
                }
                Event::Over => break,
            }
        }
        // Requests that remain in the mailbox are retried with the stream's next actor.
        task.state.myself.close();
        drop(task.inbox);
        task.state.finish().await
    }
}

impl StreamTask {
    fn poll_event(&mut self, context: &mut Context<'_>) -> Poll<Event> {
        if self.left == 0 {
            self.left = TURN;
            // Reschedule behind all tasks that are ready now.
            context.waker().wake_by_ref();
            return Poll::Pending;
        }
        self.left -= 1;
        if self.state.poll_outcomes(context).is_ready() {
            return Poll::Ready(Event::Committed);
        }
        if let Poll::Ready(message) = self.inbox.poll_next_unpin(context) {
            return Poll::Ready(message.map_or(Event::Over, Event::Message));
        }
        if self.state.poll_timer(context).is_ready() {
            return Poll::Ready(Event::Due);
        }
        if self.state.poll_early(context).is_ready() {
            return Poll::Ready(Event::Early);
        }
        if !self.is_asked && self.context.poll_drain_requested(context).is_ready() {
            return Poll::Ready(Event::Asked);
        }
        // No event is ready, so the task yields anyway: reset the budget.
        self.left = TURN;
        Poll::Pending
    }
}
