//! Requests to terminate or restart one child of a static supervisor.
//!
//! As in OTP, a request waits while the supervisor stops or starts children. It then runs as a job
//! of its child's group. A shutdown drops the requests, and the handle reports that as an error.

use std::mem;

use tokio::sync::oneshot;

use super::message::Message;
use super::restarts::stop_completely;
use super::slot::Phase;
use super::slots::Slots;
use crate::starting;
use crate::{ChildEvent, ChildRef, ChildStartError, TerminateError};

pub(super) type TerminateReply = oneshot::Sender<Result<(), TerminateError>>;
pub(super) type RestartReply = oneshot::Sender<Result<ChildRef, RestartError>>;

/// Error of [`restart_child`](crate::Supervisor::restart_child).
#[derive(Debug, Clone, thiserror::Error)]
#[non_exhaustive]
pub enum RestartError {
    /// There is no such child, or it was removed.
    #[error("no such child")]
    NotFound,
    /// The child is up.
    #[error("the child is running")]
    Running,
    /// The child waits for a restart, its own or a sibling's, and the supervisor will start it.
    #[error("the child is waiting for a restart")]
    Restarting,
    /// The child could not be started.
    #[error(transparent)]
    Start(#[from] ChildStartError),
}

pub(super) enum Request {
    Terminate(TerminateReply),
    Restart(RestartReply),
}

impl Request {
    fn answer_not_found(self) {
        // The caller may have dropped its receiver.
        match self {
            Self::Terminate(reply) => drop(reply.send(Err(TerminateError::NotFound))),
            Self::Restart(reply) => drop(reply.send(Err(RestartError::NotFound))),
        }
    }
}

impl Slots {
    pub(super) fn request(&mut self, id: &str, request: Request) {
        let Some(index) = self.index_of(id) else { return request.answer_not_found() };
        self.requests.push((index, request));
        self.launch(index);
    }

    /// Serves, in their order, the requests whose groups have no job.
    pub(super) fn serve_requests(&mut self) {
        for (index, request) in mem::take(&mut self.requests) {
            match request {
                _ if self.has_job(index) => self.requests.push((index, request)),
                _ if matches!(self.slots[index].phase, Phase::Ended) => request.answer_not_found(),
                Request::Terminate(reply) => self.terminate(index, reply),
                Request::Restart(reply) => self.start_again(index, reply),
            }
        }
    }

    fn terminate(&mut self, index: usize, reply: TerminateReply) {
        let slot = &mut self.slots[index];
        slot.due = None;
        slot.busy = true;
        let stop = stop_completely(slot.begin_stop().into_iter().collect());
        self.spawn_job("stop of a child", stop, move |_| Message::Terminated { index, reply });
    }

    pub(super) fn terminated(&mut self, index: usize, reply: TerminateReply) {
        self.release(index);
        let slot = &mut self.slots[index];
        // A shutdown has cancelled the job, and ends the child itself.
        if self.life_cycle.is_closing() {
            return self.launch(index);
        }
        if slot.spec.policy.is_temporary() {
            self.remove_child(index);
        } else {
            slot.keep_down();
        }
        let _ = reply.send(Ok(()));
        self.launch(index);
    }

    fn start_again(&mut self, index: usize, reply: RestartReply) {
        if self.slots[index].child().is_some() {
            return drop(reply.send(Err(RestartError::Running)));
        }
        if self.is_part_of_a_restart(index) {
            self.slots[index].join_restart();
            return drop(reply.send(Err(RestartError::Restarting)));
        }
        let generation = self.next_number();
        self.early.begin(generation);
        let slot = &mut self.slots[index];
        slot.phase = Phase::Down;
        slot.busy = true;
        let start = starting::start(slot.spec.clone(), self.parent());
        self.spawn_job("start of a child", start, move |result| {
            let result = result.unwrap_or(Err(ChildStartError::ShuttingDown));
            Message::StartedAgain { index, generation, result, reply }
        });
    }

    /// Whether the child is due, or would have to wait for a sibling that is.
    fn is_part_of_a_restart(&self, index: usize) -> bool {
        let count = self.slots.len();
        (0..count).any(|other| {
            self.slots[other].due.is_some() && self.strategy.affected(other, count).contains(&index)
        })
    }

    pub(super) fn started_again(
        &mut self,
        index: usize,
        generation: u64,
        result: Result<ChildRef, ChildStartError>,
        reply: RestartReply,
    ) {
        match &result {
            Ok(child) => self.child_started(index, generation, child.clone()),
            Err(_) if self.life_cycle.is_closing() => {}
            Err(ChildStartError::Ignored) => self.remove_child(index),
            Err(error) => {
                let key = self.slots[index].spec.id.clone();
                self.emit(ChildEvent::StartFailed { key, error: error.clone() });
                self.slots[index].keep_down();
            }
        }
        self.early.end(generation);
        self.release(index);
        let _ = reply.send(result.map_err(RestartError::from));
        self.launch(index);
    }
}
