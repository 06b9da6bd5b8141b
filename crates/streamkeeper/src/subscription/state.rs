//! The state machine of a subscription's actor: the order of messages, lookups and commits.

use std::time::Duration;

use ractor::ActorProcessingErr;
use streamkeeper_protocol::StreamName;
use streamkeeper_protocol::subscription::SubscriptionState;
use streamkeeper_storage::{Entry, StorageError};
use streamkeeper_supervisor::ChildFailure;

use super::commit::{CommitOutcome, Committer};
use super::context::ActorContext;
use super::decider::Decider;
use super::degraded::{Degradation, Loaded};
use super::handle::EndGuard;
use super::inbox::Inbox;
use super::log::{EventLog, LogPosition};
use super::message::{Message, Request};
use super::operations::{AwaitingTails, NextStep, PendingReply};
use super::tail_lookup::TailLookup;
use crate::error::Unavailable;
use crate::stream::is_passing;

/// Time for which an actor that was started to create a subscription waits for the creation
/// request.
const CREATION_TIMEOUT: Duration = Duration::from_secs(5);

/// State of the actor.
pub(crate) struct State {
    context: ActorContext,
    activity: Activity,
    inbox: Inbox,
    decider: Decider,
    log: EventLog,
    committer: Committer,
    degradation: Degradation,
    /// Dropped last, when every reply that the actor holds is answered or dropped.
    end: EndGuard,
}

/// What the actor does. It processes messages only while it is idle.
enum Activity {
    Idle,
    AwaitingTails(AwaitingTails),
    Committing(Commit),
    /// The state is being reloaded after a storage failure.
    Reloading,
    /// The stored state is loaded, and a timer will retry writing.
    Degraded,
    /// The subscription is gone. The actor only drains its mailbox.
    Retired,
}

/// A commit in flight, with the step that follows when it is durable.
enum Commit {
    Decision(PendingReply),
    /// A part of the snapshot that begins at `start`. Another follows if `next` names a stream.
    Snapshot {
        start: LogPosition,
        next: Option<StreamName>,
    },
    Truncation,
    Deletion(PendingReply),
}

impl State {
    pub(super) fn new(
        context: ActorContext,
        loaded: Option<(EventLog, SubscriptionState)>,
        end: EndGuard,
    ) -> Self {
        let (log, stored) = loaded.unzip();
        let new_log = || EventLog::new(context.id(), context.system().runtime.next_id());
        Self {
            activity: Activity::Idle,
            inbox: Inbox::default(),
            decider: Decider::new(&context, stored),
            log: log.unwrap_or_else(new_log),
            committer: Committer::new(),
            degradation: Degradation::default(),
            context,
            end,
        }
    }

    /// Starts to follow the streams of the subscription, or waits for its creation.
    pub(super) fn begin(&mut self, may_be_absent: bool) {
        if self.decider.exists() {
            self.decider.follow_streams(&self.context);
            self.activity = Activity::AwaitingTails(AwaitingTails::Load);
        } else if may_be_absent {
            self.context.send_after(CREATION_TIMEOUT, || Message::CreationTimeout);
        } else {
            // Send a message, because an actor cannot end before it has started.
            self.context.send(Message::CreationTimeout);
        }
    }

    pub(super) fn handle(&mut self, message: Message) -> Result<(), ActorProcessingErr> {
        match (message, &self.activity) {
            (Message::Request(request, _), Activity::Retired) => {
                // For a creation the reply is dropped, so its sender looks the name up again.
                drop(request.not_found());
            }
            (_, Activity::Retired) => {}
            (Message::Committed(outcome), Activity::Committing(_)) => self.committed(outcome)?,
            (Message::TailsFound(tails), Activity::AwaitingTails(_)) => self.tails_found(tails)?,
            (Message::RefreshTails, _) => self.decider.outdate_tails(),
            // Neither a full disk nor a long lookup delays an erasure that concerns no hold.
            (Message::Request(Request::Erased { erasure, reply }, _), activity)
                if !matches!(activity, Activity::Reloading)
                    && !self.decider.has_hold_in(&erasure) =>
            {
                reply.send(Ok(()));
            }
            (message, Activity::Reloading | Activity::Degraded) => self.handle_degraded(message)?,
            (work @ Message::Request(Request::Work { .. }, _), _) => self.inbox.push(work),
            (Message::Request(Request::Scope { reply }, _), _) if self.decider.exists() => {
                self.decider.send_scope(reply);
            }
            (message, Activity::Idle) => self.process(message)?,
            // The operation in progress handles new tails and deadlines when it ends, so these need
            // not be queued.
            (Message::TailsMoved, _) => {}
            (Message::Deadline, _) => self.decider.timer_fired(),
            (message, _) => self.inbox.push(message),
        }
        while matches!(self.activity, Activity::Idle) {
            if let Some(message) = self.inbox.pop() {
                self.process(message)?;
            } else if self.decider.look_up_due_tails(&self.context) {
                // Before the requests of workers, which a busy fleet never stops sending.
                self.activity = Activity::AwaitingTails(AwaitingTails::Load);
            } else if self.inbox.has_work() {
                self.process(Message::TailsMoved)?;
            } else {
                self.decider.on_idle(&self.context);
                break;
            }
        }
        Ok(())
    }

    fn process(&mut self, message: Message) -> Result<(), ActorProcessingErr> {
        self.decider.apply_tail_updates();
        self.decider.accept_work(&self.context, self.inbox.take_work());
        match message {
            Message::Request(request, _permit) => {
                let step = self.decider.request(&self.context, request, self.log.incarnation());
                return self.take_step(step);
            }
            Message::CallPermit(permit) => self.decider.take_permit(permit),
            Message::Called { attempt, outcome } => {
                self.decider.called(&self.context, &attempt, outcome);
            }
            Message::Notified { generation, written } => {
                self.decider.notified(&self.context, generation, written);
            }
            Message::Deadline => self.decider.timer_fired(),
            Message::CreationTimeout if !self.decider.exists() => {
                self.retire();
                return Ok(());
            }
            Message::TailsMoved if self.decider.verify_idle(&self.context) => {
                return self.take_step(NextStep::AwaitTails(AwaitingTails::Load));
            }
            Message::TailsMoved | Message::CreationTimeout => {}
            // Obsolete: the actor no longer waits for these.
            Message::Committed(_)
            | Message::RefreshTails
            | Message::TailsFound(_)
            | Message::Reloaded(_)
            | Message::Resume => return Ok(()),
        }
        self.decide(PendingReply::None)
    }

    fn tails_found(
        &mut self,
        tails: Result<TailLookup, StorageError>,
    ) -> Result<(), ActorProcessingErr> {
        let Activity::AwaitingTails(then) = std::mem::replace(&mut self.activity, Activity::Idle)
        else {
            return Ok(());
        };
        match tails {
            Ok(tails) => {
                let step =
                    self.decider.continue_after_lookup(&self.context, &mut self.inbox, then, tails);
                self.take_step(step)
            }
            Err(error) => {
                then.fail(&error.clone().into());
                self.failed(error)
            }
        }
    }

    fn take_step(&mut self, step: NextStep) -> Result<(), ActorProcessingErr> {
        match step {
            NextStep::None => {}
            NextStep::AwaitTails(then) => self.activity = Activity::AwaitingTails(then),
            NextStep::Decide(answer) => return self.decide(answer),
            NextStep::Delete(answer) => return self.delete(answer),
            NextStep::Retire(answer) => {
                self.retire();
                answer.send();
            }
        }
        Ok(())
    }

    /// Updates the subscription to the current time and commits the resulting events. The answer
    /// follows when they are durable.
    fn decide(&mut self, answer: PendingReply) -> Result<(), ActorProcessingErr> {
        let Some(events) = self.decider.decide(&self.context, self.log.incarnation()) else {
            return Ok(());
        };
        if events.is_empty() {
            return self.decided(answer);
        }
        let entry = self.log.append(&events, self.context.now());
        self.commit(entry, Commit::Decision(answer))
    }

    fn delete(&mut self, answer: PendingReply) -> Result<(), ActorProcessingErr> {
        let entry = self.log.delete();
        self.commit(entry, Commit::Deletion(answer))
    }

    fn commit(&mut self, entry: Entry, then: Commit) -> Result<(), ActorProcessingErr> {
        self.activity = Activity::Committing(then);
        match self.committer.start(&self.context, entry) {
            Some(outcome) => self.committed(outcome),
            None => Ok(()),
        }
    }

    fn committed(&mut self, outcome: CommitOutcome) -> Result<(), ActorProcessingErr> {
        let Activity::Committing(commit) = std::mem::replace(&mut self.activity, Activity::Idle)
        else {
            return Ok(());
        };
        if let Err(error) = outcome {
            self.decider.fail_decided(&error.clone().into());
            match commit {
                Commit::Decision(PendingReply::Description(page, reply)) if is_passing(&error) => {
                    self.degradation.describe_when_loaded(page, reply);
                }
                Commit::Decision(answer) | Commit::Deletion(answer) => {
                    answer.fail(&error.clone().into());
                }
                Commit::Snapshot { .. } | Commit::Truncation => {}
            }
            return self.failed(error);
        }
        self.degradation.reset();
        match commit {
            Commit::Decision(answer) => self.decided(answer),
            Commit::Snapshot { start, next: Some(after) } => self.snapshot(start, Some(&after)),
            Commit::Snapshot { start, next: None } => {
                let entry = self.log.truncate(start, self.decider.link_count());
                self.commit(entry, Commit::Truncation)
            }
            Commit::Truncation => Ok(()),
            Commit::Deletion(answer) => self.take_step(NextStep::Retire(answer)),
        }
    }

    /// Sends the answer to a durable decision and runs its side effects.
    fn decided(&mut self, answer: PendingReply) -> Result<(), ActorProcessingErr> {
        self.decider.decided(&self.context, answer, self.log.incarnation());
        if self.log.is_long(self.decider.link_count()) {
            return self.snapshot(self.log.tail(), None);
        }
        Ok(())
    }

    /// Commits the part of a snapshot that starts after a stream.
    fn snapshot(
        &mut self,
        start: LogPosition,
        after: Option<&StreamName>,
    ) -> Result<(), ActorProcessingErr> {
        let Some(part) = self.decider.snapshot_part(after) else { return Ok(()) };
        let entry = self.log.append_batch(part.batch, self.context.now());
        self.commit(entry, Commit::Snapshot { start, next: part.next })
    }

    /// Handles a storage failure. The decided and the stored state may differ now.
    fn failed(&mut self, error: StorageError) -> Result<(), ActorProcessingErr> {
        if error == StorageError::Fenced {
            // Another system owns the subscription now, with all its durable state.
            self.stop(&error.into());
            self.retire();
            return Ok(());
        }
        if !is_passing(&error) {
            return Err(ChildFailure::new(&error).into());
        }
        self.decider.suspend(&self.context);
        self.activity = Activity::Reloading;
        self.degradation.reload(&self.context, error, self.inbox.take_requests());
        Ok(())
    }

    /// Processes a message in degraded mode.
    fn handle_degraded(&mut self, message: Message) -> Result<(), ActorProcessingErr> {
        match (message, &self.activity) {
            (Message::Reloaded(loaded), Activity::Reloading) => return self.reloaded(*loaded),
            (Message::Resume, Activity::Degraded) => {
                if !self.degradation.waits_for_space(&self.context) {
                    self.activity = Activity::Idle;
                    self.begin(false);
                }
            }
            (Message::Request(Request::Describe { page, reply }, _), Activity::Degraded) => {
                self.decider.send_description(&self.context, &page, reply);
            }
            // A deletion frees space.
            (Message::Request(Request::Delete { mut reply }, _), Activity::Degraded) => {
                reply.taken();
                return self.delete(PendingReply::new(reply, Ok(())));
            }
            (Message::Request(request, _), _) => self.degradation.defer_or_reject(request),
            // Other updates are looked up when the subscription resumes.
            _ => {}
        }
        Ok(())
    }

    fn reloaded(&mut self, loaded: Loaded) -> Result<(), ActorProcessingErr> {
        let deferred = self.degradation.take_deferred();
        match loaded {
            Ok(Some((log, stored))) => {
                self.log = log;
                self.decider.restore(stored);
                for (page, reply) in deferred {
                    self.decider.send_description(&self.context, &page, reply);
                }
                self.activity = Activity::Degraded;
                self.degradation.resume_later(&self.context);
                Ok(())
            }
            Ok(None) => {
                // Either the creation was not written, or the deletion was.
                for (page, reply) in deferred {
                    drop(Request::Describe { page, reply }.not_found());
                }
                self.retire();
                Ok(())
            }
            Err(error) => {
                let why = error.clone().into();
                for (page, reply) in deferred {
                    Request::Describe { page, reply }.reject(&why);
                }
                self.failed(error)
            }
        }
    }

    /// Retires the actor after its subscription was deleted, or was never created.
    fn retire(&mut self) {
        self.activity = Activity::Retired;
        self.end.retire();
        let myself = self.context.myself();
        self.context.system().actor_table.forget(self.context.id(), myself.get_id());
        self.decider.remove(&self.context);
        self.inbox.not_found();
        // Answer the messages in the mailbox, then stop.
        let _ = myself.drain();
    }

    /// Ends all undecided requests and all side effects, because the actor ends.
    pub(super) fn stop(&mut self, why: &Unavailable) {
        self.decider.suspend(&self.context);
        self.inbox.reject(why);
    }

    /// Stops, and answers the decided requests. The supervisor's deadline bounds the wait.
    pub(super) async fn shut_down(&mut self) -> Result<(), ActorProcessingErr> {
        self.stop(&self.context.system().runtime.refusal());
        while matches!(self.activity, Activity::Committing(_)) {
            let Some(outcome) = self.committer.late_outcome().await else { break };
            self.committed(outcome)?;
        }
        Ok(())
    }
}
