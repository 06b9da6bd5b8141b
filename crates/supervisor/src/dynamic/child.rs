//! One child of a dynamic supervisor: its spec, restart history and phase.

use std::any::Any;
use std::sync::Arc;

use super::error::LiftError;
use super::message::{LiftReply, StartReply, TerminateReply};
use crate::history::History;
use crate::stopping::StopTarget;
use crate::{ChildRef, ChildSpec, ChildStartError, ChildState, ExitReason, TaskRef};

/// The value by which the application uses a child, such as the monitor of a consumer.
pub(super) type AnyHandle = Arc<dyn Any + Send + Sync>;

pub(super) struct Child {
    pub(super) spec: ChildSpec,
    pub(super) handle: Option<AnyHandle>,
    pub(super) generation: u64,
    pub(super) phase: Phase,
    pub(super) history: History,
}

pub(super) enum Phase {
    Starting { task: TaskRef, purpose: Purpose, terminate: Vec<TerminateReply> },
    Running { child: ChildRef },
    Restarting,
    Stopping { child: ChildRef, replies: Vec<TerminateReply> },
    Quarantined { reason: ExitReason },
}

/// The reason for a start in progress, with the reply channel of its caller.
pub(super) enum Purpose {
    Start(StartReply),
    Restart,
    Lift(LiftReply),
}

impl Purpose {
    pub(super) fn answer(self, result: Result<ChildRef, ChildStartError>) {
        // The caller may have dropped its receiver.
        match self {
            Self::Start(reply) => drop(reply.send(result)),
            Self::Lift(reply) => drop(reply.send(result.map_err(LiftError::from))),
            Self::Restart => {}
        }
    }
}

/// A child that was found by its key.
pub(super) enum Found {
    Settled {
        running: Option<ChildRef>,
        handle: Option<AnyHandle>,
    },
    /// Its key may be free once its start or the child itself has ended.
    Unsettled {
        until: ChildRef,
    },
}

impl Found {
    pub(super) fn handle<H: Clone + 'static>(&self) -> Option<H> {
        let Self::Settled { handle: Some(handle), .. } = self else { return None };
        handle.downcast_ref().cloned()
    }
}

/// Confirms the end of a child to all callers of `terminate_child`.
pub(super) fn terminated(replies: Vec<TerminateReply>) {
    for reply in replies {
        let _ = reply.send(Ok(()));
    }
}

impl Child {
    pub(super) fn state(&self) -> ChildState {
        match &self.phase {
            Phase::Starting { purpose: Purpose::Restart, .. } | Phase::Restarting => {
                ChildState::Restarting
            }
            Phase::Starting { .. } => ChildState::Starting,
            Phase::Running { .. } => ChildState::Running,
            Phase::Stopping { .. } => ChildState::Stopping,
            Phase::Quarantined { reason } => ChildState::Quarantined(reason.clone()),
        }
    }

    pub(super) fn found(&self) -> Found {
        let settled = |running| Found::Settled { running, handle: self.handle.clone() };
        match &self.phase {
            Phase::Starting { task, purpose, terminate }
                if matches!(purpose, Purpose::Start(_)) || !terminate.is_empty() =>
            {
                Found::Unsettled { until: task.clone().into() }
            }
            Phase::Stopping { child, .. } => Found::Unsettled { until: child.clone() },
            Phase::Running { child } => settled(Some(child.clone())),
            Phase::Starting { .. } | Phase::Restarting | Phase::Quarantined { .. } => settled(None),
        }
    }

    /// The child and its shutdown settings, if it is up.
    pub(super) fn target(&self, key: &impl ToString) -> Option<StopTarget> {
        match &self.phase {
            Phase::Running { child } | Phase::Stopping { child, .. } => Some(StopTarget {
                name: key.to_string(),
                child: child.clone(),
                shutdown: self.spec.shutdown,
            }),
            _ => None,
        }
    }
}
