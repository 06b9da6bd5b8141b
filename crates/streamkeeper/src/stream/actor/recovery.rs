//! The actor's reactions to errors of the storage.
//!
//! After a temporary error, writes fail at once and reads continue. The actor reloads its state at
//! growing intervals until that succeeds, and then resumes. Every other error is a crash.

use std::time::Duration;

use streamkeeper_protocol::stream::{Record, StreamState};
use streamkeeper_storage::StorageError;
use streamkeeper_supervisor::ChildFailure;

use super::{Step, StreamActor};
use crate::crash::RequestKind;
use crate::runtime::SupervisionEvent;
use crate::stream::commits::Effect;
use crate::stream::message::Message;
use crate::stream::outage::{is_outage, is_passing, is_refusal, wait_before};
use crate::stream::pending_reply::PendingReply;

/// Delay after which an actor tries again to end its expired stream.
const EXPIRY_RETRY: Duration = Duration::from_secs(1);

impl StreamActor {
    /// Handles a record that the storage has rejected at once, before the actor applied it.
    pub(super) fn refused(
        &mut self,
        error: StorageError,
        record: &Record,
        reply: PendingReply,
    ) -> Step {
        match record {
            Record::Appended { .. } if !matches!(error, StorageError::TooLarge { .. }) => {
                self.note_failure(Some(RequestKind::Append));
            }
            Record::Touched { .. } => self.use_not_stored(),
            _ => {}
        }
        if matches!(reply, PendingReply::Expired) && is_refusal(&error) {
            // No reload follows a refusal, so nothing else would end the stream.
            self.timer.start(EXPIRY_RETRY);
        }
        reply.fail(error.clone().into());
        if is_outage(&error) {
            self.degrade(error);
        } else if !is_refusal(&error) {
            return self.handle_permanent_failure(&error);
        }
        Ok(())
    }

    /// Handles a commit in flight that has failed. The pending state contains its record, so it
    /// must be reloaded.
    pub(super) fn not_written(&mut self, error: StorageError, effect: Effect, reply: PendingReply) {
        // Only the record of a use has no view.
        if effect.view.is_none() || reply.kind() == Some(RequestKind::Append) {
            self.use_not_stored();
        }
        reply.fail(error.clone().into());
        self.commits.fail_dependent_replies(&error.clone().into());
        self.outage.note_fork(effect.ended_fork);
        self.degrade(error);
    }

    /// Keeps a request that the storage cannot take from counting as idleness, if it is a use.
    pub(super) fn note_failure(&self, request: Option<RequestKind>) {
        if request == Some(RequestKind::Append) {
            self.pending.note_refused_use(self.now());
        }
        if matches!(request, Some(RequestKind::Append | RequestKind::Read)) {
            self.use_not_stored();
        }
    }

    fn use_not_stored(&self) {
        if self.pending.has_sliding_expiry() {
            self.environment.host.use_not_stored(self.pending.last_use());
        }
    }

    fn degrade(&mut self, error: StorageError) {
        if self.outage.error().is_some() {
            return;
        }
        if is_outage(&error) && self.outage.failures() == 0 {
            let name = self.environment.name.clone();
            let event = SupervisionEvent::Degraded { name, reason: error.to_string() };
            self.environment.runtime.events.publish(event);
        }
        self.outage.begin(error);
        self.reload(self.outage.failures().saturating_sub(1));
    }

    /// Loads the state in a task, which sends it to the actor.
    fn reload(&self, attempt: u32) {
        let runtime = self.environment.runtime.clone();
        let name = self.environment.name.clone();
        let wait = wait_before(attempt, runtime.next_u64());
        let load = async move {
            if !wait.is_zero() {
                tokio::time::sleep(wait).await;
            }
            crate::stream::load(&runtime, &name).await
        };
        let mailbox = self.mailbox();
        self.environment.runtime.tasks.spawn_then("stream_reload", load, move |loaded| {
            let state = loaded.unwrap_or_else(|reason| {
                Err(StorageError::Unavailable(format!("loading the stream: {reason}")))
            });
            // The actor may have ended.
            mailbox.cast(Message::Reloaded(Box::new(state)));
        });
    }

    pub(super) fn reloaded(&mut self, state: Result<Option<StreamState>, StorageError>) -> Step {
        // The storage returns the state only after the outcomes of all earlier commits.
        self.take_outcomes()?;
        match state {
            Ok(state) if self.commits.is_empty() => self.resume(state),
            Ok(_) => Err(ChildFailure::new(
                "storage returned a state before the outcome of an earlier commit",
            )),
            Err(error) if is_passing(&error) => {
                self.outage.count_failure();
                self.reload(self.outage.failures());
                Ok(())
            }
            Err(error) => self.handle_permanent_failure(&error),
        }
    }

    /// Continues with the stored state.
    fn resume(&mut self, state: Option<StreamState>) -> Step {
        let ended = self.outage.end();
        if ended.may_have_written {
            // The tail cache is replaced too, because its chunks must be consecutive.
            self.pending.replace(state, None, &self.environment);
            let id = self.pending.get().map(|state| state.id);
            let ended_fork = ended.fork.filter(|(_, fork)| id != Some(*fork));
            let effect =
                Effect { view: Some(self.pending.view()), ended_fork, ..Effect::default() };
            self.publish(effect, PendingReply::None);
            self.check_forks();
        } else {
            let published = self.readers.view().live().map(|live| live.incarnation.clone());
            self.pending.replace(state, published, &self.environment);
        }
        // The stored state lacks the uses that only memory knows.
        self.pending.apply_reads();
        self.notify_retention();
        // The timer may have fired while the state was loaded.
        self.expire()
    }

    /// Records that the storage works, after a durable commit.
    pub(super) fn storage_works(&mut self) {
        if self.outage.forget_failures() {
            let name = self.environment.name.clone();
            self.environment.runtime.events.publish(SupervisionEvent::Resumed { name });
        }
    }

    /// Handles a permanent error. If another system has taken the stream over, the actor ends.
    /// Otherwise it crashes on purpose, because the pending and the stored state may differ.
    pub(super) fn handle_permanent_failure(&mut self, error: &StorageError) -> Step {
        if *error != StorageError::Fenced {
            return Err(ChildFailure::new(error));
        }
        self.retire();
        Ok(())
    }
}
