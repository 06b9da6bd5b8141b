//! The life cycle that both kinds of supervisors share: start, ractor's callbacks, shutdown and
//! exit reason. The kinds differ only in how they keep their children ([`Supervision`]).
//!
//! ```text
//!       start              close              closed               stop
//! ----------> running ------------> closing ----------> closed ------------> ended
//!                |   (shutdown, escalation)                |  (by itself or by its parent)
//!                +-- stopped as an actor: stop_children ---+-- escalation: fails
//! ```

use std::marker::PhantomData;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};

use futures::future::BoxFuture;
use ractor::{Actor, ActorCell, ActorProcessingErr, ActorRef, SupervisionEvent};
use tokio::sync::oneshot;

use crate::end_watch::{EndReporter, end_watch};
use crate::handle::Handle;
use crate::panics::panic_message;
use crate::{ChildFailure, ChildId, ChildStartError, ExitReason, ShutdownReport};

/// The children of one kind of supervisor: the state of its actor.
pub(crate) trait Supervision: Send + Sized + 'static {
    type Message: ractor::Message;
    type Arguments: Send + 'static;
    /// The state of a shutdown in progress.
    type Progress;

    /// Creates the state. The supervisor is up when this completes.
    fn start(
        myself: ActorRef<Self::Message>,
        life_cycle: LifeCycle<Self::Progress>,
        arguments: Self::Arguments,
    ) -> impl Future<Output = Result<Self, ChildStartError>> + Send;

    fn life_cycle(&mut self) -> &mut LifeCycle<Self::Progress>;

    /// Processes a message. An error ends the supervisor.
    fn receive(&mut self, message: Self::Message) -> Result<(), ChildFailure>;

    /// Processes the exit of a linked actor. An error ends the supervisor.
    fn actor_exited(&mut self, actor: ChildId, reason: ExitReason) -> Result<(), ChildFailure>;

    /// Ends all children without the mailbox, which is closed when the actor stops.
    fn stop_children(&mut self) -> impl Future<Output = ShutdownReport> + Send;
}

/// The position of a supervisor in its life cycle.
pub(crate) struct LifeCycle<P> {
    myself: ActorCell,
    has_parent: bool,
    end: EndReporter,
    closing: Option<Closing<P>>,
}

/// A shutdown: no child is started any more, and the running ones are ended.
struct Closing<P> {
    progress: P,
    replies: Vec<oneshot::Sender<ShutdownReport>>,
    /// Set if the supervisor fails when the shutdown is complete.
    failure: Option<ChildFailure>,
    /// Set when the shutdown is complete.
    report: Option<ShutdownReport>,
}

impl<P> LifeCycle<P> {
    /// Whether a shutdown has begun. It may be complete.
    pub(crate) fn is_closing(&self) -> bool {
        self.closing.is_some()
    }

    /// Whether a shutdown is complete.
    pub(crate) fn is_closed(&self) -> bool {
        self.closing.as_ref().is_some_and(|closing| closing.report.is_some())
    }

    /// The progress of the shutdown, if one has begun.
    pub(crate) fn progress(&mut self) -> Option<&mut P> {
        self.closing.as_mut().map(|closing| &mut closing.progress)
    }

    /// Begins a shutdown. With a `failure`, the supervisor fails at its end.
    pub(crate) fn close(&mut self, progress: P, failure: Option<ChildFailure>) {
        self.closing = Some(Closing { progress, replies: Vec::new(), failure, report: None });
    }

    /// Sends the report of the shutdown that has begun, as soon as it is complete.
    pub(crate) fn reply_when_closed(&mut self, reply: oneshot::Sender<ShutdownReport>) {
        let Some(closing) = &mut self.closing else { return };
        match &closing.report {
            None => closing.replies.push(reply),
            // The caller may have dropped its receiver.
            Some(report) => drop(reply.send(report.clone())),
        }
    }

    /// Completes the shutdown. A supervisor without a parent then stops.
    ///
    /// # Errors
    ///
    /// The shutdown was an escalation.
    pub(crate) fn closed(&mut self, report: ShutdownReport) -> Result<(), ChildFailure> {
        let Some(closing) = &mut self.closing else { return Ok(()) };
        tracing::debug!(
            drained = report.drained,
            stopped = report.stopped.len(),
            killed = report.killed.len(),
            "supervisor shut down"
        );
        closing.complete(report);
        if let Some(failure) = closing.failure.take() {
            return Err(failure);
        }
        if !self.has_parent {
            self.myself.stop(None);
        }
        Ok(())
    }
}

impl<P> Closing<P> {
    fn complete(&mut self, report: ShutdownReport) {
        for reply in self.replies.drain(..) {
            let _ = reply.send(report.clone());
        }
        self.report = Some(report);
    }
}

/// Starts a supervisor, linked to `parent` if there is one.
///
/// Boxed, because the compiler cannot prove that a caller's future is `Send` if it contains this
/// one and the key of the children has a lifetime, as `&'static str` does.
pub(crate) fn start<S: Supervision>(
    arguments: S::Arguments,
    parent: Option<ActorCell>,
) -> BoxFuture<'static, Result<Handle<S::Message>, ChildStartError>> {
    let (end, watch) = end_watch();
    let actor = SupervisorActor::<S>(PhantomData);
    let start = Start { arguments, has_parent: parent.is_some(), end };
    Box::pin(async move {
        let (actor, _) = match parent {
            Some(parent) => Actor::spawn_linked(None, actor, start, parent).await?,
            None => Actor::spawn(None, actor, start).await?,
        };
        Ok(Handle::new(actor, watch))
    })
}

struct SupervisorActor<S>(PhantomData<fn() -> S>);

struct Start<A> {
    arguments: A,
    has_parent: bool,
    end: EndReporter,
}

#[async_trait]
impl<S: Supervision> Actor for SupervisorActor<S> {
    type Msg = S::Message;
    type State = S;
    type Arguments = Start<S::Arguments>;

    async fn pre_start(
        &self,
        myself: ActorRef<S::Message>,
        Start { arguments, has_parent, end }: Self::Arguments,
    ) -> Result<S, ActorProcessingErr> {
        let life_cycle = LifeCycle { myself: myself.get_cell(), has_parent, end, closing: None };
        Ok(S::start(myself, life_cycle, arguments).await?)
    }

    async fn handle(
        &self,
        _: ActorRef<S::Message>,
        message: S::Message,
        state: &mut S,
    ) -> Result<(), ActorProcessingErr> {
        Ok(recording_exit(state, |state| state.receive(message))?)
    }

    async fn handle_supervisor_evt(
        &self,
        _: ActorRef<S::Message>,
        event: SupervisionEvent,
        state: &mut S,
    ) -> Result<(), ActorProcessingErr> {
        let (Some(actor), Some(reason)) = (event.actor_id(), ExitReason::from_event(&event)) else {
            return Ok(());
        };
        Ok(recording_exit(state, |state| state.actor_exited(ChildId::Actor(actor), reason))?)
    }

    /// Runs when the supervisor is stopped or drained as an actor. Without this, ractor kills the
    /// children.
    async fn post_stop(
        &self,
        _: ActorRef<S::Message>,
        state: &mut S,
    ) -> Result<(), ActorProcessingErr> {
        let report = state.stop_children().await;
        let life_cycle = state.life_cycle();
        if let Some(closing) = &mut life_cycle.closing {
            closing.complete(report);
        }
        life_cycle.end.record(ExitReason::Shutdown);
        Ok(())
    }
}

/// Runs one step and records its panic or failure as the exit reason of the supervisor. A panic is
/// then resumed.
fn recording_exit<S: Supervision>(
    state: &mut S,
    step: impl FnOnce(&mut S) -> Result<(), ChildFailure>,
) -> Result<(), ChildFailure> {
    let result = catch_unwind(AssertUnwindSafe(|| step(state)));
    let end = &mut state.life_cycle().end;
    let result = result.unwrap_or_else(|payload| {
        end.record(ExitReason::Panicked(panic_message(payload.as_ref())));
        resume_unwind(payload)
    });
    result.inspect_err(|failure| end.record(ExitReason::Failed(failure.to_string())))
}
