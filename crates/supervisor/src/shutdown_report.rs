//! The result of a shutdown, of a supervisor or of a scope.

use std::time::Duration;

use serde::Serialize;

/// The time to wait for a killed child. Only a child that blocks its thread takes longer.
pub(crate) const KILL_GRACE: Duration = Duration::from_secs(1);

/// The result of a shutdown: how the children of a supervisor ended.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct ShutdownReport {
    /// The number of children that ended in time, as their specs say.
    pub drained: usize,
    /// Children that missed the deadline and stopped on request: `post_stop` ran, queued messages
    /// are lost.
    pub stopped: Vec<String>,
    /// Children that had to be killed, or were still starting at the deadline.
    pub killed: Vec<String>,
}

impl ShutdownReport {
    /// Whether every child ended in time.
    pub fn is_clean(&self) -> bool {
        self.stopped.is_empty() && self.killed.is_empty()
    }

    pub(crate) fn merge(&mut self, other: Self) {
        self.drained += other.drained;
        self.stopped.extend(other.stopped);
        self.killed.extend(other.killed);
    }
}
