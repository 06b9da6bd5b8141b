//! The actor of a static supervisor: passes each event to its slots.

use ractor::ActorRef;

use super::message::Message;
use super::shutdown::Deadline;
use super::slots::{Arguments, Slots};
use crate::life_cycle::{LifeCycle, Supervision};
use crate::{ChildFailure, ChildId, ChildStartError, ExitReason, ShutdownReport};

impl Supervision for Slots {
    type Message = Message;
    type Arguments = Arguments;
    type Progress = Deadline;

    /// Starts the children: as in OTP, the supervisor is up once its children are. If this is
    /// interrupted, ractor kills the children linked so far.
    async fn start(
        myself: ActorRef<Message>,
        life_cycle: LifeCycle<Deadline>,
        arguments: Arguments,
    ) -> Result<Self, ChildStartError> {
        let mut slots = Self::new(myself, life_cycle, arguments)?;
        slots.start_all().await?;
        Ok(slots)
    }

    fn life_cycle(&mut self) -> &mut LifeCycle<Deadline> {
        &mut self.life_cycle
    }

    fn receive(&mut self, message: Message) -> Result<(), ChildFailure> {
        match message {
            Message::Which { reply } => {
                // The caller may have dropped its receiver.
                let _ = reply.send(self.which());
            }
            Message::Find { id, reply } => drop(reply.send(self.running(&id))),
            Message::Request { id, request } => self.request(&id, request),
            Message::Kill { id, reply } => drop(reply.send(self.kill(&id))),
            Message::Shutdown { deadline, reply } => self.shutdown(deadline, reply),
            Message::ChildStarted { index, generation, child } => {
                self.child_started(index, generation, child);
            }
            Message::StartFailed { index, error } => self.start_failed(index, error),
            Message::JobDone { job, indices } => self.job_done(job, &indices),
            Message::DelayEnded { index } => self.launch(index),
            Message::Terminated { index, reply } => self.terminated(index, reply),
            Message::StartedAgain { index, generation, result, reply } => {
                self.started_again(index, generation, result, reply);
            }
            Message::JobsEnded => self.jobs_ended(),
            Message::Closed { report } => self.closed(report)?,
            Message::TaskExited { task, reason } => self.exited(ChildId::Task(task), reason),
        }
        Ok(())
    }

    fn actor_exited(&mut self, actor: ChildId, reason: ExitReason) -> Result<(), ChildFailure> {
        self.exited(actor, reason);
        Ok(())
    }

    async fn stop_children(&mut self) -> ShutdownReport {
        self.close_now().await
    }
}
