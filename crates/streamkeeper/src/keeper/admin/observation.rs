//! The supervision tree as data, for monitoring.

use std::sync::Arc;

use serde::Serialize;
use streamkeeper_protocol::{ContentType, StreamName, Timestamp};
use streamkeeper_supervisor::{ChildCounts, ChildState, ExitReason};

use super::node::TreeNode;
use crate::registry::{SlotActivity, SlotSnapshot};
use crate::stream::View;

/// A snapshot of a system's supervision tree. It counts all streams, but contains only some;
/// [`Streamkeeper::processes`] lists all of them.
///
/// [`Streamkeeper::processes`]: crate::Streamkeeper::processes
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Tree {
    /// The children of the top supervisor, in start order; empty when the system has stopped.
    pub processes: Vec<Process>,
    /// The streams known to the stream supervisor, by state. Dormant streams are not included.
    pub streams: ChildCounts,
    /// The top supervisor, with all levels below it.
    pub root: TreeNode,
}

/// A child of the top supervisor.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Process {
    /// Its id in the list of child specs.
    pub name: String,
    /// Its current state.
    pub state: ChildState,
    /// The number of restarts so far.
    pub restarts: u64,
    /// The reason of its last exit, if there was one.
    pub last_exit: Option<ExitReason>,
}

/// A page of the streams that have an actor, or would have one if it had not crashed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct ProcessPage {
    /// The streams, sorted by name.
    pub streams: Vec<StreamProcess>,
    /// The `after` of the next page; `None` if this is the last.
    pub next: Option<StreamName>,
}

/// One stream as a process.
///
/// The numbers are read one after the other without asking the actor, so they may be a few messages
/// apart.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct StreamProcess {
    /// The stream.
    pub name: StreamName,
    /// The state of its actor.
    pub state: StreamActivity,
    /// The number of messages in its mailbox.
    pub mailbox: u64,
    /// The number of decided requests whose records are not durable yet.
    pub pending_commits: usize,
    /// The number of waiting long-polls; some clients may have disconnected since.
    pub waiters: usize,
    /// The number of followers: SSE connections, [`Follower`](crate::server::Follower)s and
    /// [`Listener`](crate::Listener)s. It includes those that follow many streams, by name or by
    /// prefix.
    pub followers: usize,
    /// Readable bytes, including those of a fork's source; `None` without an actor.
    pub bytes: Option<u64>,
    /// Readable messages; `None` without an actor, and for a fork that inherits messages.
    pub messages: Option<u64>,
    /// Its content type; `None` without an actor.
    pub content_type: Option<ContentType>,
    /// The time of the last read or write; `None` without an actor.
    pub last_used: Option<Timestamp>,
    /// The number of restarts since the stream was first used.
    pub restarts: u64,
    /// The reason of its last crash, if there was one.
    pub last_crash: Option<Arc<ExitReason>>,
}

/// The state of a stream's actor.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[non_exhaustive]
#[serde(rename_all = "snake_case")]
pub enum StreamActivity {
    /// The actor starts because the stream is used.
    Starting,
    /// The actor is up.
    Running,
    /// The actor stops because the stream was idle.
    Stopping,
    /// The actor has crashed and will be restarted.
    Restarting,
    /// The actor has crashed too often and is quarantined.
    Quarantined {
        /// The reason of the last crash.
        reason: Arc<str>,
    },
}

/// A stream that is quarantined, or whose restart is [delayed](crate::Streamkeeper::delayed).
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct QuarantinedStream {
    /// The stream.
    pub name: StreamName,
    /// The reason of its last crash.
    pub reason: Arc<str>,
    /// The time at which it is restarted; `None` if it stays in quarantine until it is lifted.
    pub until: Option<Timestamp>,
}

impl Process {
    pub(crate) fn of(node: &TreeNode) -> Self {
        Self {
            name: node.id.clone(),
            state: node.state.clone(),
            restarts: node.restarts,
            last_exit: node.last_exit.clone(),
        }
    }
}

impl StreamProcess {
    /// Returns the number of live readers: long-polls and followers.
    pub fn readers(&self) -> usize {
        self.waiters.saturating_add(self.followers)
    }

    pub(crate) fn of(name: StreamName, slot: SlotSnapshot) -> Self {
        let SlotSnapshot { state, restarts, last_crash } = slot;
        let mut info = Self {
            name,
            state: StreamActivity::Starting,
            mailbox: 0,
            pending_commits: 0,
            waiters: 0,
            followers: 0,
            bytes: None,
            messages: None,
            content_type: None,
            last_used: None,
            restarts,
            last_crash,
        };
        match state {
            SlotActivity::Starting => {}
            SlotActivity::Leaving => info.state = StreamActivity::Stopping,
            SlotActivity::Restarting => info.state = StreamActivity::Restarting,
            SlotActivity::Quarantined(reason) => {
                info.state = StreamActivity::Quarantined { reason };
            }
            SlotActivity::Running(handle) => {
                info.state = StreamActivity::Running;
                let gauge = handle.gauge();
                info.mailbox = handle.mailbox() as u64;
                info.pending_commits = gauge.commits();
                info.waiters = gauge.waiters();
                info.followers = gauge.followers();
                if let View::Live(live) = &*handle.view() {
                    info.bytes = Some(live.tail.saturating_sub(live.earliest));
                    info.messages = live.messages;
                    info.content_type = Some(live.config.content_type.clone());
                    info.last_used = Some(live.last_used());
                }
            }
        }
        info
    }
}
