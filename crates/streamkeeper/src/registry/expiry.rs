//! The process that manages the deadlines of streams without an actor.
//!
//! An active stream has its own timer. A passivated stream leaves its deadline here. When it is
//! due, the stream is started and expires. An earlier request starts the stream anyway, so a coarse
//! tick is enough.

mod deadlines;

use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use streamkeeper_protocol::StreamName;
use streamkeeper_protocol::stream::Expiry;

pub(crate) use self::deadlines::Deadlines;
use super::{Intent, Registry, Source};
use crate::stream::{CallError, Message};

/// Interval between checks of the deadlines.
const TICK: Duration = Duration::from_secs(1);
/// Maximum number of expired streams that are started concurrently.
const STARTS_AT_ONCE: usize = 64;

impl Registry {
    /// Checks the deadlines, and stores the uses and the steps of the clock that move them, until
    /// the process is killed.
    pub(crate) async fn run_expiry(self: Arc<Self>) {
        futures::join!(
            self.check_deadlines(),
            self.store_refused_uses(),
            self.runtime.keep_clock_history()
        );
    }

    async fn check_deadlines(self: &Arc<Self>) {
        let clock = &self.runtime.clock;
        let mut suspended = clock.suspended_millis();
        loop {
            tokio::time::sleep(TICK).await;
            let registry = self.clone();
            let mut due = self.deadlines.due(clock.now());
            if suspended != clock.suspended_millis() {
                suspended = clock.suspended_millis();
                self.catch_up();
            }
            // These streams remain dormant, and are due again when the rules change.
            due.retain(|name| !self.runtime.rules.suspend_expiry(name));
            // In a task, so that a panic of the storage does not count towards the restart limit of
            // the top supervisor. The scope reports it.
            let _ =
                self.runtime.tasks.run("expiry", async move { registry.expire(due).await }).await;
        }
    }

    /// Fires the timers that have stood still during a suspension of the machine.
    fn catch_up(&self) {
        self.missed_check.notify_one();
        self.slots.for_each_running(|handle| {
            if handle.view().live().is_some_and(|live| live.config.expiry != Expiry::Never) {
                handle.cast(Message::Expire);
            }
        });
    }

    /// Starts streams whose deadline has passed; they then expire by themselves. A stream that
    /// is suspended or cannot be started is due again at the next tick.
    async fn expire(&self, due: Vec<StreamName>) {
        futures::stream::iter(due)
            .for_each_concurrent(STARTS_AT_ONCE, async |name| {
                match self.source(&name, Intent::Inspect).await {
                    Ok(Source::Actor(_)) => {}
                    Ok(Source::Storage(_)) => {
                        self.send(&name, Message::Expire);
                        self.deadlines.requeue(&name);
                    }
                    Err(CallError::NotFound) => self.deadlines.forget(&name),
                    Err(CallError::Unavailable(_)) => self.deadlines.requeue(&name),
                }
            })
            .await;
    }
}
