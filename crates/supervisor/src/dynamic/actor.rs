//! The actor of a dynamic supervisor: passes each event to its children.

use ractor::ActorRef;

use super::children::{Arguments, Children};
use super::message::Message;
use super::shutdown::Sweeps;
use crate::life_cycle::{LifeCycle, Supervision};
use crate::{ChildFailure, ChildId, ChildStartError, ExitReason, Key, ShutdownReport};

impl<K: Key> Supervision for Children<K> {
    type Message = Message<K>;
    type Arguments = Arguments<K>;
    type Progress = Sweeps;

    async fn start(
        myself: ActorRef<Message<K>>,
        life_cycle: LifeCycle<Sweeps>,
        arguments: Arguments<K>,
    ) -> Result<Self, ChildStartError> {
        Ok(Self::new(myself, life_cycle, arguments))
    }

    fn life_cycle(&mut self) -> &mut LifeCycle<Sweeps> {
        &mut self.life_cycle
    }

    fn receive(&mut self, message: Message<K>) -> Result<(), ChildFailure> {
        match message {
            Message::StartChild { key, spec, reply } => self.start_child(key, spec, None, reply),
            Message::FindOrStart { key, spec, handle, found, reply } => {
                let existing = self.find(&key);
                if existing.is_none() {
                    self.start_child(key, spec, Some(handle), reply);
                }
                let _ = found.send(existing);
            }
            Message::Terminate { key, reply } => self.terminate(&key, reply),
            Message::Lift { key, reply } => self.lift(&key, reply),
            // The caller may have dropped its receiver, here and below.
            Message::Forget { key, reply } => drop(reply.send(self.forget(&key))),
            Message::Find { key, reply } => drop(reply.send(self.find(&key))),
            Message::Count { reply } => drop(reply.send(self.count())),
            Message::Which { reply } => drop(reply.send(self.which())),
            Message::Sample { limit, reply } => drop(reply.send(self.sample(limit))),
            Message::Kill { key, reply } => drop(reply.send(self.kill(&key))),
            Message::Shutdown { deadline, reply } => self.shutdown(deadline, reply),
            Message::StartDone { key, generation, result } => {
                self.start_done(&key, generation, result);
            }
            Message::BackoffDone { key, generation } => self.backoff_done(&key, generation),
            Message::Reaped { key, generation } => self.reaped(&key, generation),
            Message::Swept { report } => self.swept(report),
            Message::Deadline => self.deadline(),
            Message::TaskExited { task, reason } => self.exited(ChildId::Task(task), reason),
        }
        self.settle()
    }

    fn actor_exited(&mut self, actor: ChildId, reason: ExitReason) -> Result<(), ChildFailure> {
        self.exited(actor, reason);
        self.settle()
    }

    async fn stop_children(&mut self) -> ShutdownReport {
        self.close_now().await
    }
}
