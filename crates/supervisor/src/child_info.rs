//! The state of children, as supervisors report it.

use serde::Serialize;
use tokio::time::Instant;

use crate::ExitReason;

/// One child in the result of `which_children`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct ChildInfo<K> {
    /// The key.
    pub key: K,
    /// The current state.
    pub state: ChildState,
    /// The number of restarts so far.
    pub restarts: u64,
    /// The exit reason of the previous incarnation, if there was one.
    pub last_exit: Option<ExitReason>,
    /// The start of the current incarnation; `None` while the child is down. Not serialized.
    #[serde(skip)]
    pub up_since: Option<Instant>,
}

/// Some children of a dynamic supervisor, and the numbers of all of them.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct ChildSample<K> {
    /// The numbers of all children. Children that were asked to end still count as running.
    pub counts: ChildCounts,
    /// The children of the sample, in no particular order.
    pub children: Vec<ChildInfo<K>>,
}

impl<K> Default for ChildSample<K> {
    fn default() -> Self {
        Self { counts: ChildCounts::default(), children: Vec::new() }
    }
}

/// The state of a child.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[non_exhaustive]
#[serde(rename_all = "snake_case")]
pub enum ChildState {
    /// The start function runs for the first time, or because the quarantine was lifted.
    Starting,
    /// The child is up.
    Running,
    /// The child waits for its backoff, or its start function runs again.
    Restarting,
    /// The child was asked to end.
    Stopping,
    /// The child is down until its quarantine is lifted. The reason is that of its last exit.
    Quarantined(ExitReason),
    /// The child was ended by [`Supervisor::terminate_child`](crate::Supervisor::terminate_child).
    Terminated,
}

/// The number of children by state.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct ChildCounts {
    /// All children: the number of keys in use.
    pub total: usize,
    /// Children that are up.
    pub running: usize,
    /// Children that wait for a restart or are being restarted.
    pub restarting: usize,
    /// Children in quarantine.
    pub quarantined: usize,
}
