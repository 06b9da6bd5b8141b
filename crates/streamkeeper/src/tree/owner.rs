//! The owner of a system, which starts its activations and stops them: its handles, a parent actor,
//! or a supervisor of the application.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use ractor::ActorCell;
use streamkeeper_supervisor::{
    ChildFailure, ChildSpec, ChildStartError, ExitReason, NoObserver, Shutdown, StandardPolicy,
    Supervisor, SupervisorFlags, TaskContext,
};
use tokio::sync::{mpsc, oneshot};

use super::life_cycle::CLOSE_TIMEOUT;
use crate::error::{StartError, Unavailable};

/// The deadline of the streams when the owner stops an activation.
pub(super) const STOP_DEADLINE: Duration = Duration::from_secs(5);

/// The shutdown method of a child that owns an activation. Its time covers all steps of a stop.
const SHUTDOWN: Shutdown =
    Shutdown::Drain { timeout: CLOSE_TIMEOUT.saturating_add(STOP_DEADLINE.saturating_mul(2)) };

/// The kind of a system's owner.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Owner {
    /// The handles share one activation, which stops with the last of them.
    Handles,
    /// One activation stops with the parent actor.
    Parent,
    /// A supervisor starts another activation after each end, as its policy says.
    Supervisor,
}

impl Owner {
    /// The error of requests after the owner has stopped an activation.
    pub(super) fn error_after_stop(self) -> Unavailable {
        match self {
            Self::Handles => Unavailable::ShuttingDown,
            Self::Parent | Self::Supervisor => self.error_after_failure(),
        }
    }

    /// The error of requests after an activation has failed.
    pub(super) fn error_after_failure(self) -> Unavailable {
        match self {
            Self::Handles | Self::Parent => Unavailable::Stopped,
            Self::Supervisor => Unavailable::Restarting,
        }
    }
}

/// A request to start an activation: the task's ends of the channels of a [`Activation`].
pub(super) struct ActivationRequest {
    pub(super) started: oneshot::Sender<Result<(), StartError>>,
    /// Completes, with a value or an error, when the activation is to stop.
    pub(super) stop: oneshot::Receiver<()>,
    pub(super) ended: oneshot::Sender<ExitReason>,
}

/// Starts the activations of a system, one after the other.
#[derive(Clone)]
pub(crate) struct Starter(mpsc::Sender<ActivationRequest>);

/// An activation of a system. Dropping it stops the activation in order, in the background.
pub(crate) struct Activation {
    stop: oneshot::Sender<()>,
    ended: oneshot::Receiver<ExitReason>,
}

impl Starter {
    pub(super) fn new() -> (Self, mpsc::Receiver<ActivationRequest>) {
        let (sender, requests) = mpsc::channel(1);
        (Self(sender), requests)
    }

    /// Starts an activation once the previous one has ended. Fails with
    /// [`ChildStartError::Ignored`] if the system has ended for good. If the future is dropped, the
    /// activation stops again.
    pub(crate) async fn start(self) -> Result<Activation, StartError> {
        let (started, result) = oneshot::channel();
        let (stop, stop_requested) = oneshot::channel();
        let (report_end, ended) = oneshot::channel();
        // A request that is not delivered is dropped, which the next line notices.
        let _ = self
            .0
            .send(ActivationRequest { started, stop: stop_requested, ended: report_end })
            .await;
        result.await.unwrap_or(Err(ChildStartError::Ignored.into()))?;
        Ok(Activation { stop, ended })
    }

    /// Returns the spec of a child that starts an activation at each of its own starts.
    pub(crate) fn into_child_spec(self, id: String) -> ChildSpec {
        let spec = ChildSpec::with_parent(id, StandardPolicy::permanent(), move |supervisor| {
            let starter = self.clone();
            async move {
                let activation = starter.start().await.map_err(|error| match error {
                    StartError::Tree(error) => error,
                    error => ChildStartError::failed(error),
                })?;
                let task = supervisor.spawn(|context| activation.into_child(context))?;
                // All streams are unavailable until the restart.
                task.fit_restart_delays();
                Ok(task.into())
            }
        });
        spec.shutdown(SHUTDOWN)
    }
}

impl Activation {
    /// The body of a task child: it ends with the activation, and stops the activation on request.
    async fn into_child(self, context: TaskContext) -> Result<(), ChildFailure> {
        let Self { stop, mut ended } = self;
        let reason = tokio::select! {
            biased;
            reason = &mut ended => reason,
            () = context.drain_requested() => {
                let _ = stop.send(());
                ended.await
            }
        };
        match reason.unwrap_or(ExitReason::Cancelled) {
            reason if reason.is_abnormal() => Err(ChildFailure::new(reason)),
            _ => Ok(()),
        }
    }

    /// Links the activation to a parent actor, through a supervisor that stands in for the tree.
    ///
    /// ractor kills all descendants of an actor that ends, even after a drain. The kill reaches
    /// only the stand-in, and the tree stops in order, as an OTP supervisor does after the exit of
    /// its parent.
    pub(crate) async fn link(self, parent: ActorCell) -> Result<(), ChildStartError> {
        let activation = Mutex::new(Some(self));
        let escalate = StandardPolicy::transient().intensity(0, Duration::ZERO);
        let spec = ChildSpec::with_parent("stream_system", escalate, move |stand_in| {
            let activation = activation.lock().take();
            async move {
                let activation = activation.ok_or(ChildStartError::Ignored)?;
                let cell = stand_in.cell();
                let task = stand_in.spawn(|context| async move {
                    activation.into_child(context).await.inspect(|()| cell.stop(None))
                });
                Ok(task?.into())
            }
        });
        let children = vec![spec.shutdown(SHUTDOWN)];
        let flags = SupervisorFlags::default();
        Supervisor::start(flags, children, Arc::new(NoObserver), Some(parent)).await.map(drop)
    }
}
