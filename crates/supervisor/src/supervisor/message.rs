//! The messages of a static supervisor.

use std::time::Duration;

use tokio::sync::oneshot;

use super::requests::{Request, RestartReply, TerminateReply};
use crate::{ChildInfo, ChildRef, ChildStartError, ExitReason, ShutdownReport, TaskId};

pub(super) enum Message {
    // From the handle.
    Which {
        reply: oneshot::Sender<Vec<ChildInfo<String>>>,
    },
    Find {
        id: String,
        reply: oneshot::Sender<Option<ChildRef>>,
    },
    Request {
        id: String,
        request: Request,
    },
    Kill {
        id: String,
        reply: oneshot::Sender<bool>,
    },
    Shutdown {
        deadline: Duration,
        reply: oneshot::Sender<ShutdownReport>,
    },
    // From the supervisor's own tasks.
    ChildStarted {
        index: usize,
        generation: u64,
        child: ChildRef,
    },
    StartFailed {
        index: usize,
        error: ChildStartError,
    },
    JobDone {
        job: u64,
        indices: Vec<usize>,
    },
    DelayEnded {
        index: usize,
    },
    Terminated {
        index: usize,
        reply: TerminateReply,
    },
    StartedAgain {
        index: usize,
        generation: u64,
        result: Result<ChildRef, ChildStartError>,
        reply: RestartReply,
    },
    JobsEnded,
    Closed {
        report: ShutdownReport,
    },
    /// A task child has ended. Exits of actors arrive as supervision events.
    TaskExited {
        task: TaskId,
        reason: ExitReason,
    },
}

local_message!(Message);
