//! Interfaces through which a stream notifies other parts of the system, without depending on them.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use streamkeeper_protocol::stream::{Origin, StreamId, StreamState};
use streamkeeper_protocol::{StreamName, Timestamp};

use super::commits::EndedFork;
use super::last_access::{LastAccess, LastAccessCell};
use super::message::Message;
use super::orphans::OrphanedCommits;
use super::view::View;
use crate::crash::RequestKind;
use crate::runtime::Runtime;
use crate::trace_parent::TraceContext;

/// The name of an actor's stream, and the services that the actor uses.
pub(crate) struct Environment {
    pub(crate) name: StreamName,
    pub(crate) runtime: Arc<Runtime>,
    pub(crate) host: Arc<dyn Host>,
    pub(crate) hooks: Box<dyn Hooks>,
}

/// Callbacks for changes of one stream, owned by its actor.
///
/// The actor calls them while it processes a message, so they must neither block nor wait.
pub(crate) trait Hooks: Send {
    /// Called before a view is published and visible to readers. `_trace` is the trace of the
    /// request that caused the change, if there is one.
    fn published(&mut self, _view: &View, _trace: Option<&Arc<TraceContext>>) {}

    /// Called when the pending state has changed, which may change the time at which retention is
    /// due.
    fn due(&mut self, _state: Option<&StreamState>) {}
}

/// Creates the hooks of each stream.
pub(crate) trait HookFactory: Send + Sync {
    /// Creates the hooks of a stream whose actor starts.
    fn attach(&self, name: &StreamName) -> Box<dyn Hooks>;

    /// Called when a stream without an actor is found in storage.
    fn found(&self, name: &StreamName, state: &StreamState);
}

/// The stream's place in the registry, as its actor sees it.
pub(crate) trait Host: Send + Sync {
    /// The time of the stream's last use, which outlasts a crash.
    fn last_access(&self) -> &LastAccessCell;

    /// Takes over a use that the storage has refused, to store it later.
    fn use_not_stored(&self, at: Timestamp);

    /// Keeps the deadline and the last use of a stream whose actor ends.
    fn keep_deadline(&self, state: &StreamState, access: &Arc<LastAccess>);

    /// Announces that the stream was durably deleted or created. One actor can do both in turn.
    fn incarnation_changed(&self);

    /// Announces that the stream is durably gone, or belongs to another system.
    fn stream_ended(&self);

    /// Announces that the stream becomes dormant, and keeps its deadline. Returns `false` and does
    /// nothing if a caller holds a lease.
    fn passivate(&self, state: &StreamState, access: &Arc<LastAccess>) -> bool;

    /// Frees the name after one of these announcements. `requests` go to the next actor.
    fn vacate(&self, requests: VecDeque<Message>);

    /// Takes over the unfinished work of an actor that has ended. Must not panic.
    fn actor_ended(&self, remains: Remains);

    /// Releases the stream's references for forks that do not exist.
    fn check_forks(&self, state: &StreamState);

    /// Releases the reference that a source holds for a fork, which has durably ended.
    fn fork_ended(&self, origin: Origin, fork: StreamId);
}

/// The unfinished work of an actor that has ended.
pub(crate) struct Remains {
    /// The requests that the actor has not begun, in order of arrival.
    pub(crate) requests: VecDeque<Message>,
    pub(crate) orphans: Option<OrphanedCommits>,
    /// The forks whose end was submitted, and may or may not be durable.
    pub(crate) ending_forks: Vec<EndedFork>,
    /// `None` after an orderly end.
    pub(crate) crash: Option<CrashContext>,
}

/// The part of a crash report that only the actor knows.
#[derive(Debug, Default)]
pub(crate) struct CrashContext {
    pub(crate) location: Option<String>,
    pub(crate) request: Option<RequestKind>,
    pub(crate) queue_length: usize,
    pub(crate) commits_in_flight: usize,
    pub(crate) uptime: Duration,
}

/// Combines two sets of hooks, called in order.
impl<A: Hooks, B: Hooks> Hooks for (A, B) {
    fn published(&mut self, view: &View, trace: Option<&Arc<TraceContext>>) {
        self.0.published(view, trace);
        self.1.published(view, trace);
    }

    fn due(&mut self, state: Option<&StreamState>) {
        self.0.due(state);
        self.1.due(state);
    }
}
