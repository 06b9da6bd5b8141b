//! The messages of a dynamic supervisor.

use std::time::Duration;

use tokio::sync::oneshot;

use super::child::{AnyHandle, Found};
use super::error::{ForgetError, LiftError, TerminateError};
use crate::{
    ChildCounts, ChildInfo, ChildRef, ChildSample, ChildSpec, ChildStartError, ExitReason,
    ShutdownReport, TaskId,
};

pub(super) type StartReply = oneshot::Sender<Result<ChildRef, ChildStartError>>;
pub(super) type LiftReply = oneshot::Sender<Result<ChildRef, LiftError>>;
pub(super) type TerminateReply = oneshot::Sender<Result<(), TerminateError>>;

pub(super) enum Message<K> {
    // From the handle.
    StartChild {
        key: K,
        spec: ChildSpec,
        reply: StartReply,
    },
    Find {
        key: K,
        reply: oneshot::Sender<Option<Found>>,
    },
    /// `reply` is answered only if no child is found.
    FindOrStart {
        key: K,
        spec: ChildSpec,
        handle: AnyHandle,
        found: oneshot::Sender<Option<Found>>,
        reply: StartReply,
    },
    Terminate {
        key: K,
        reply: TerminateReply,
    },
    Lift {
        key: K,
        reply: LiftReply,
    },
    Forget {
        key: K,
        reply: oneshot::Sender<Result<(), ForgetError>>,
    },
    Count {
        reply: oneshot::Sender<ChildCounts>,
    },
    Which {
        reply: oneshot::Sender<Vec<ChildInfo<K>>>,
    },
    Sample {
        limit: usize,
        reply: oneshot::Sender<ChildSample<K>>,
    },
    Kill {
        key: K,
        reply: oneshot::Sender<bool>,
    },
    Shutdown {
        deadline: Duration,
        reply: oneshot::Sender<ShutdownReport>,
    },
    // From the supervisor's own tasks. A message with an old generation of its child is stale.
    StartDone {
        key: K,
        generation: u64,
        result: Result<ChildRef, ChildStartError>,
    },
    BackoffDone {
        key: K,
        generation: u64,
    },
    Reaped {
        key: K,
        generation: u64,
    },
    Swept {
        report: ShutdownReport,
    },
    Deadline,
    /// A task child has ended. Exits of actors arrive as supervision events.
    TaskExited {
        task: TaskId,
        reason: ExitReason,
    },
}

local_message!(Message<K>; K: crate::Key);
