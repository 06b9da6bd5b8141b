//! Starts a stream's actor below its supervisor.

use std::sync::Arc;
use std::time::Duration;

use streamkeeper_protocol::stream::StreamState;
use streamkeeper_supervisor::{ChildStartError, Parent, TaskRef};

use super::actor::{self, State};
use super::completions::CommitNotifier;
use super::handle::{Handle, mailbox};
use super::hooks::{Hooks, Host};
use super::key::StreamKey;
use super::last_access::LastAccessCell;
use super::view::View;
use super::views::Views;
use crate::runtime::Runtime;

/// Services that an actor uses.
pub(crate) struct Environment {
    pub(crate) runtime: Arc<Runtime>,
    pub(crate) host: Arc<dyn Host>,
    pub(crate) hooks: Box<dyn Hooks>,
    pub(crate) notifier: CommitNotifier,
}

/// Initial state of an actor.
pub(crate) struct Start {
    /// The stream's state in storage.
    pub(crate) state: Option<StreamState>,
    /// Whether the stream may be missing, because a creation follows.
    pub(crate) may_be_absent: bool,
    pub(crate) last_access: Arc<LastAccessCell>,
    /// Time during which passivation is refused. It would make the supervisor forget the crashes
    /// that the restart policy counts.
    pub(crate) wakeful: Option<Duration>,
}

/// Starts an actor as a task of its supervisor. Returns the task and a handle to it.
pub(crate) fn start(
    environment: Environment,
    key: StreamKey,
    start: Start,
    supervisor: &Parent,
) -> Result<(TaskRef, Handle), ChildStartError> {
    let (mailbox, inbox) = mailbox();
    let views = Views::new(View::of(None, None));
    let latest = views.reader();
    let pending = environment.runtime.stream_pool();
    let state = State::new(environment, key, start, mailbox.clone(), views);
    let task = supervisor.spawn(|context| actor::run(state, inbox, context))?;
    Ok((task.clone(), Handle::new(mailbox, task, latest, pending)))
}
