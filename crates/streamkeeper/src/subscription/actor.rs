//! The gen_server of one subscription.
//!
//! It processes one message after the other in four steps: apply the updates of its streams,
//! decide, make the events durable, then answer and run the side effects of the new state. While a
//! commit is in flight, messages wait in a queue; the actor itself never blocks. The requests of
//! workers with holds [share a decision](super::work). During a temporary
//! storage failure it is degraded. After any other failure it crashes on purpose, and its
//! supervisor restarts it.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use ractor::{Actor, ActorProcessingErr, ActorRef, MessagingErr};
use streamkeeper_protocol::subscription::{RandomBits, SubscriptionId, SubscriptionState, Tracker};
use streamkeeper_protocol::{StreamName, Timestamp};
use streamkeeper_storage::{Entry, StorageError};
use tokio::sync::mpsc;
use tokio::task::AbortHandle;
use tokio_util::sync::DropGuard;

use super::SubscriptionSystem;
use super::degraded::Degradation;
use super::effects::Effects;
use super::handle::ActorEnd;
use super::interest::Interest;
use super::log::{EventLog, LogPosition};
use super::message::{Message, Request};
use super::operations::{AwaitingTails, PendingReply};
use super::pattern_index::Interested;
use super::tail_updates::TailUpdates;
use super::work::WorkRequests;
use crate::error::Unavailable;
use crate::stream::is_passing;

/// Minimum duration of a timer. Prevents a busy loop if the timer and the clock disagree.
const SHORTEST_TIMER: Duration = Duration::from_millis(1);

/// Arguments for starting a subscription's actor.
pub(crate) struct Arguments {
    pub(crate) system: Arc<SubscriptionSystem>,
    pub(crate) id: SubscriptionId,
    /// The stored log and state; `None` if the subscription is to be created.
    pub(crate) loaded: Option<(EventLog, SubscriptionState)>,
    /// Whether the subscription may be missing, because it is about to be created.
    pub(crate) may_be_absent: bool,
    /// Notifies callers that the actor has ended.
    pub(crate) end: Arc<ActorEnd>,
}

/// The actor type. Its data is in [`State`].
pub(crate) struct Subscription;

/// State of the actor.
pub(crate) struct State {
    pub(super) system: Arc<SubscriptionSystem>,
    pub(super) id: SubscriptionId,
    pub(super) myself: ActorRef<Message>,
    pub(super) log: EventLog,
    /// `None` while the subscription does not exist.
    pub(super) tracker: Option<Tracker>,
    pub(super) interest: Interest,
    /// The actor's follower number for streams of other systems.
    pub(super) follower: u64,
    /// Whether to look up the tails of all streams again as soon as the actor is idle.
    pub(super) tails_outdated: bool,
    /// The time of the last warning that the subscription is full.
    pub(super) warned_at: Option<Timestamp>,
    pub(super) busy: Busy,
    pub(super) queue: VecDeque<Message>,
    pub(super) work: WorkRequests,
    pub(super) degradation: Degradation,
    pub(super) effects: Effects,
    timer: Option<(Timestamp, AbortHandle)>,
    /// Commit outcomes that arrive after the mailbox was closed.
    late: (mpsc::UnboundedSender<Outcome>, mpsc::UnboundedReceiver<Outcome>),
    /// Whether the subscription is gone. The actor then only drains its mailbox.
    retired: bool,
    end: Arc<ActorEnd>,
    /// Dropped last, when every reply that the actor holds is answered or dropped.
    _ended: DropGuard,
}

/// The operation that must finish before the next message is processed.
pub(super) enum Busy {
    No,
    AwaitingTails(AwaitingTails),
    Committing(Commit),
    /// The state is being reloaded after a storage failure.
    Reloading,
    /// The stored state is loaded, and a timer will retry writing.
    Degraded,
}

/// A commit in flight, with the step that follows when it is durable.
pub(super) enum Commit {
    Decision(PendingReply),
    /// A part of the snapshot that begins at `start`. Another follows if `next` names a stream.
    Snapshot {
        start: LogPosition,
        next: Option<StreamName>,
    },
    Truncation,
    Deletion(PendingReply),
}

/// The result of a commit.
type Outcome = Result<(), StorageError>;

local_message!(Message);

#[async_trait]
impl Actor for Subscription {
    type Msg = Message;
    type State = State;
    type Arguments = Arguments;

    async fn pre_start(
        &self,
        myself: ActorRef<Message>,
        arguments: Arguments,
    ) -> Result<State, ActorProcessingErr> {
        let Arguments { system, id, loaded, may_be_absent, end } = arguments;
        let follower = system.followers.fetch_add(1, Ordering::Relaxed);
        let who = Interested::Subscription(id.clone());
        let interest = Interest::new(who, TailUpdates::new(myself.clone()));
        let interest = interest.remote(system.remote_streams.clone(), follower);
        let (log, tracker) = match loaded {
            Some((log, state)) => (log, Some(Tracker::load(state))),
            None => (EventLog::new(&id, system.runtime.next_id()), None),
        };
        let mut state = State {
            system,
            id,
            myself,
            log,
            tracker,
            interest,
            follower,
            tails_outdated: false,
            warned_at: None,
            busy: Busy::No,
            queue: VecDeque::new(),
            work: WorkRequests::default(),
            degradation: Degradation::default(),
            effects: Effects::default(),
            timer: None,
            late: mpsc::unbounded_channel(),
            retired: false,
            _ended: end.ended.clone().drop_guard(),
            end,
        };
        state.begin(may_be_absent);
        Ok(state)
    }

    async fn handle(
        &self,
        _: ActorRef<Message>,
        message: Message,
        state: &mut State,
    ) -> Result<(), ActorProcessingErr> {
        let handled = state.handle(message);
        if handled.is_err() {
            // The restarted actor subscribes again and reads in storage what it has missed.
            state.interest.forget_all(&state.system.patterns);
            state.reject_queue(&Unavailable::Restarting);
        }
        handled
    }

    async fn post_stop(
        &self,
        _: ActorRef<Message>,
        state: &mut State,
    ) -> Result<(), ActorProcessingErr> {
        state.disarm();
        state.effects.cancel();
        state.interest.forget_all(&state.system.patterns);
        state.reject_queue(&state.system.runtime.refusal());
        // Answer the decided requests first; the supervisor's deadline bounds the wait.
        while matches!(state.busy, Busy::Committing(_)) {
            let Some(outcome) = state.late.1.recv().await else { break };
            state.committed(outcome)?;
        }
        Ok(())
    }
}

impl State {
    fn handle(&mut self, message: Message) -> Result<(), ActorProcessingErr> {
        match (message, &self.busy) {
            (Message::Request(request, _), _) if self.retired => {
                // For a creation the reply is dropped, so its sender looks the name up again.
                drop(request.not_found());
            }
            (_, _) if self.retired => {}
            (Message::Committed(outcome), Busy::Committing(_)) => self.committed(outcome)?,
            (Message::TailsFound(tails), Busy::AwaitingTails(_)) => self.tails_found(tails)?,
            (Message::RefreshTails, _) => self.tails_outdated = true,
            (message, Busy::Reloading | Busy::Degraded) => self.handle_degraded(message)?,
            (Message::Request(Request::Work { call, reply }, permit), _) => {
                self.work.arrive(call, reply, permit);
            }
            (Message::Request(Request::Scope { reply }, _), _) if self.tracker.is_some() => {
                self.send_scope(reply);
            }
            (message, Busy::No) => self.process(message)?,
            // The operation in progress handles new tails and deadlines when it ends, so these need
            // not be queued.
            (Message::TailsMoved, _) => {}
            (Message::Deadline, _) => self.disarm(),
            (message, _) => self.queue.push_back(message),
        }
        while matches!(self.busy, Busy::No) && !self.retired {
            if let Some(message) = self.queue.pop_front() {
                self.process(message)?;
            } else if self.look_up_due_tails() {
                // Before the requests of workers, which a busy fleet never stops sending.
                break;
            } else if self.work.has_arrivals() {
                self.process(Message::TailsMoved)?;
            } else {
                self.on_idle();
                break;
            }
        }
        Ok(())
    }

    fn process(&mut self, message: Message) -> Result<(), ActorProcessingErr> {
        self.apply_tail_updates();
        self.accept_work();
        match message {
            Message::Request(request, _permit) => self.request(request),
            Message::CallPermit(permit) => {
                self.effects.take_permit(permit);
                self.decide(PendingReply::None)
            }
            Message::Called { attempt, outcome } => {
                self.effects.called(&attempt);
                self.with_tracker(|tracker, now, random| {
                    tracker.delivered(&attempt, outcome, now, random);
                });
                self.decide(PendingReply::None)
            }
            Message::Notified { generation, written } => {
                self.effects.notified(generation, written);
                self.with_tracker(|tracker, now, random| {
                    tracker.notified(generation, written, now, random);
                });
                self.decide(PendingReply::None)
            }
            Message::Deadline => {
                self.disarm();
                self.decide(PendingReply::None)
            }
            Message::TailsMoved => self.decide(PendingReply::None),
            Message::CreationTimeout if self.tracker.is_none() => {
                self.retire();
                Ok(())
            }
            Message::CreationTimeout => self.decide(PendingReply::None),
            // Obsolete: the actor no longer waits for these.
            Message::Committed(_)
            | Message::RefreshTails
            | Message::TailsFound(_)
            | Message::Reloaded(_)
            | Message::Resume => Ok(()),
        }
    }

    /// Passes the requests of workers to the tracker. Must precede each decision, which could
    /// otherwise end the leases that they extend.
    pub(super) fn accept_work(&mut self) {
        let Some(tracker) = &mut self.tracker else { return self.work.not_found() };
        let runtime = &self.system.runtime;
        let revision = runtime.storage.eraser().map_or_default(|eraser| eraser.revision());
        self.work.accept(tracker, revision, runtime.clock.now());
    }

    pub(super) fn with_tracker(
        &mut self,
        change: impl FnOnce(&mut Tracker, Timestamp, RandomBits),
    ) {
        let now = self.system.runtime.clock.now();
        let random = self.random_bits();
        if let Some(tracker) = &mut self.tracker {
            change(tracker, now, random);
        }
    }

    pub(super) fn random_bits(&self) -> RandomBits {
        let high = self.system.runtime.next_u64();
        let low = self.system.runtime.next_u64();
        RandomBits(u128::from(high) << 64 | u128::from(low))
    }

    /// Updates the subscription to the current time and commits the resulting events. The answer
    /// follows when they are durable.
    pub(super) fn decide(&mut self, answer: PendingReply) -> Result<(), ActorProcessingErr> {
        self.with_tracker(Tracker::settle);
        self.report_unlinked();
        self.plan();
        let Some(tracker) = &mut self.tracker else { return Ok(()) };
        self.work.decide(tracker, &self.id, self.system.runtime.clock.now());
        let events = tracker.take_events();
        if events.is_empty() {
            return self.decided(answer);
        }
        self.follow(&events);
        self.count_failing_webhook(&events);
        self.report_removals(&events);
        let entry = self.log.append(&events, self.system.runtime.clock.now());
        self.commit(entry, Commit::Decision(answer))
    }

    pub(super) fn commit(&mut self, entry: Entry, then: Commit) -> Result<(), ActorProcessingErr> {
        self.busy = Busy::Committing(then);
        match self.system.runtime.storage.commit(entry).try_outcome() {
            Ok(outcome) => self.committed(outcome),
            Err(commit) => {
                let myself = self.myself.clone();
                let late = self.late.0.clone();
                commit.on_outcome(move |outcome| report_outcome(&myself, &late, outcome));
                Ok(())
            }
        }
    }

    fn committed(&mut self, outcome: Outcome) -> Result<(), ActorProcessingErr> {
        let Busy::Committing(commit) = std::mem::replace(&mut self.busy, Busy::No) else {
            return Ok(());
        };
        if let Err(error) = outcome {
            self.work.fail_decided(&error.clone().into());
            match commit {
                Commit::Decision(PendingReply::Description(page, reply)) if is_passing(&error) => {
                    self.describe_when_loaded(page, reply);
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
                let entry = self.log.truncate(start, self.link_count());
                self.commit(entry, Commit::Truncation)
            }
            Commit::Truncation => Ok(()),
            Commit::Deletion(answer) => {
                self.retire();
                answer.send();
                Ok(())
            }
        }
    }

    /// Sends the answer to a durable decision and runs its side effects.
    fn decided(&mut self, answer: PendingReply) -> Result<(), ActorProcessingErr> {
        match answer {
            PendingReply::Description(page, reply) => self.send_description(&page, reply),
            answer => answer.send(),
        }
        self.work.send_decided();
        self.execute();
        if self.log.is_long(self.link_count()) {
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
        let Some(tracker) = &self.tracker else { return Ok(()) };
        let part = tracker.snapshot_part(after);
        let entry = self.log.append_batch(part.batch, self.system.runtime.clock.now());
        self.commit(entry, Commit::Snapshot { start, next: part.next })
    }

    fn link_count(&self) -> usize {
        self.tracker.as_ref().map_or(0, |tracker| tracker.state().links.len())
    }

    /// Starts a lookup if tails are outdated, or streams wait for room. Returns whether it did.
    fn look_up_due_tails(&mut self) -> bool {
        if !self.tails_outdated && self.look_up_waiting() {
            return true;
        }
        let can_catch_up = self.tracker.as_ref().is_some_and(Tracker::can_catch_up);
        let is_due = std::mem::take(&mut self.tails_outdated) || can_catch_up;
        is_due && self.refresh_tails(AwaitingTails::Load)
    }

    /// Sets the timer and subscribes to stream updates when no work is left.
    fn on_idle(&mut self) {
        let Some(tracker) = &self.tracker else { return };
        let now = self.system.runtime.clock.now();
        let deadline = tracker.deadline(now);
        let awaits_data = tracker.state().wake().is_none() || self.work.has_open();
        match deadline {
            Some(deadline) => self.arm(deadline, now),
            None => self.disarm(),
        }
        if !awaits_data {
            self.interest.updates.stop_listening();
        } else if !self.interest.updates.listen() {
            self.interest.updates.stop_listening();
            drop(self.myself.cast(Message::TailsMoved));
        }
    }

    /// Retires the actor after its subscription was deleted, or was never created.
    pub(super) fn retire(&mut self) {
        self.retired = true;
        self.disarm();
        self.effects.cancel();
        let shared = &self.system;
        self.end.retired.store(true, Ordering::Release);
        shared.actor_table.forget(&self.id, self.myself.get_id());
        self.interest.forget_all(&shared.patterns);
        self.tracker = None;
        self.work.not_found();
        for message in std::mem::take(&mut self.queue) {
            if let Message::Request(request, _) = message {
                drop(request.not_found());
            }
        }
        // Answer the messages in the mailbox, then stop.
        let _ = self.myself.drain();
    }

    pub(super) fn reject_queue(&mut self, why: &Unavailable) {
        self.work.reject(why);
        for message in self.queue.drain(..) {
            if let Message::Request(request, _) = message {
                request.reject(why);
            }
        }
    }

    fn arm(&mut self, deadline: Timestamp, now: Timestamp) {
        if self.timer.as_ref().is_some_and(|(armed, _)| *armed == deadline) {
            return;
        }
        self.disarm();
        let wait = deadline.since(now).max(SHORTEST_TIMER);
        let timer = self.myself.send_after(wait, || Message::Deadline);
        self.timer = Some((deadline, timer.abort_handle()));
    }

    pub(super) fn disarm(&mut self) {
        if let Some((_, timer)) = self.timer.take() {
            timer.abort();
        }
    }
}

/// Sends an outcome to the actor: through its mailbox, or through `late` if the mailbox is already
/// closed.
fn report_outcome(
    myself: &ActorRef<Message>,
    late: &mpsc::UnboundedSender<Outcome>,
    outcome: Outcome,
) {
    if let Err(error) = myself.cast(Message::Committed(outcome))
        && let MessagingErr::SendErr(Message::Committed(outcome)) = error
    {
        // If the actor has ended, the outcome is not needed: the state is in storage.
        let _ = late.send(outcome);
    }
}
