//! The two ways to run an actor: below its supervisor, or for a single message.

use streamkeeper_protocol::stream::StreamState;
use streamkeeper_supervisor::{ChildFailure, ChildStartError, Parent, TaskRef};

use super::actor::StreamActor;
use super::completions::CommitNotifier;
use super::handle::Handle;
use super::hooks::Environment;
use super::message::Message;

/// The initial state of an actor.
pub(crate) struct Start {
    /// The stream's state in the storage.
    pub(crate) state: Option<StreamState>,
    pub(crate) notifier: CommitNotifier,
}

/// Starts an actor as a task of its supervisor. Returns the task and a handle to the actor.
pub(crate) fn start(
    environment: Environment,
    start: Start,
    supervisor: &Parent,
) -> Result<(TaskRef, Handle), ChildStartError> {
    let pending = environment.runtime.stream_pool();
    let actor = StreamActor::new(environment, start);
    let mailbox = actor.mailbox();
    let view = actor.latest_view();
    let task = supervisor.spawn(|context| actor.run(context))?;
    Ok((task.clone(), Handle::new(mailbox, task, view, pending)))
}

/// Processes one message in the current task, with an actor that no other request can reach.
/// Returns whether the stream can still be read.
pub(crate) async fn serve_once(
    environment: Environment,
    start: Start,
    message: Message,
) -> Result<bool, ChildFailure> {
    StreamActor::new(environment, start).serve_once(message).await
}
