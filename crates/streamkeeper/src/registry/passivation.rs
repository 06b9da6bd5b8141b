//! The process that stops the actors of idle streams.
//!
//! The next request restarts a stream from storage. Beyond the active-stream limit, streams that
//! are not in use are stopped even before they are idle for long.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::sleep;

use super::Registry;
use super::active_limit::BUSY_MILLIS;
use crate::stream::{Handle, Message};

/// Number of sweeps per `dormant_after`.
const SWEEPS: u32 = 4;

/// Time between two sweeps that look for streams that are no longer busy.
const BUSY_CHECK: Duration = Duration::from_millis(BUSY_MILLIS / 2);

impl Registry {
    /// Stops idle actors until the process is killed.
    pub(crate) async fn run_passivation(self: Arc<Self>) {
        // The stream's actor decides whether it can stop.
        let passivate = |handle: &Handle| _ = handle.cast(Message::Passivate);
        let idle = self.runtime.config.dormant_after;
        let period = idle / SWEEPS;
        let mut sweep = pin!(sleep(period));
        loop {
            tokio::select! {
                biased;
                () = &mut sweep, if !period.is_zero() => {
                    sweep.set(sleep(period));
                    self.slots.for_each_idle(idle, passivate);
                }
                () = self.slots.over_limit() => self.slots.for_each_evictable(passivate),
                () = sleep(BUSY_CHECK), if self.slots.needs_sweep() => {
                    self.slots.for_each_evictable(passivate);
                }
            }
        }
    }
}
