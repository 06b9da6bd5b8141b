//! The gen_server of one stream: its event loop, and the commits that its messages cause.
//!
//! It decides every write in order, against the state that results from all submitted records. It
//! hands the record to storage without waiting, and publishes changes when they are durable. While
//! storage does not accept writes, the actor is degraded. If the stored data is corrupt, it crashes
//! on purpose.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use futures::StreamExt;
use streamkeeper_protocol::stream::{Origin, Record, StreamId, StreamState};
use streamkeeper_storage::{Chunk, Entry, StorageError};
use streamkeeper_supervisor::{ChildFailure, TaskContext};
use tokio::time::{Instant, Sleep};

use super::completions::{Completions, Outcome};
use super::degraded::is_passing;
use super::early::{AppendCall, EarlyAppends};
use super::handle::{Inbox, Mailbox};
use super::hooks::{Hooks, Host};
use super::key::StreamKey;
use super::last_access::LastAccessCell;
use super::message::Message;
use super::pipeline::{Effect, PendingReply, Pipeline};
use super::start::{Environment, Start};
use super::tail_cache::TailCache;
use super::view::{Incarnation, View};
use super::views::{Views, WOKEN_AT_ONCE};
use super::waiters::Waiters;
use crate::runtime::Runtime;

/// Number of events that a stream processes before it yields to other tasks.
const TURN: u8 = 64;

/// The next event for a stream's task.
enum Event {
    Message(Message),
    /// Storage has reported outcomes of commits in flight.
    Committed,
    /// The timer has fired.
    Due,
    /// Appends that wait for earlier ones are due for a check.
    Early,
    /// The supervisor requests that the stream drains or stops.
    Asked,
    /// The mailbox is closed and empty.
    Over,
}

/// The state of a stream's task between two events.
struct StreamTask {
    state: State,
    inbox: Inbox,
    context: TaskContext,
    /// Whether draining was requested.
    is_asked: bool,
    /// Number of events left before the task yields.
    left: u8,
}

/// State of the actor.
pub(super) struct State {
    pub(super) runtime: Arc<Runtime>,
    pub(super) host: Arc<dyn Host>,
    pub(super) hooks: Box<dyn Hooks>,
    pub(super) key: StreamKey,
    pub(super) myself: Mailbox,
    /// The state after all submitted records; `None` while the stream does not exist.
    pub(super) pending: Option<StreamState>,
    pub(super) pipeline: Pipeline,
    pub(super) views: Views,
    pub(super) waiters: Waiters,
    /// State shared by all views of the current incarnation.
    pub(super) incarnation: Option<Arc<Incarnation>>,
    pub(super) last_access: Arc<LastAccessCell>,
    pub(super) timer: Option<Pin<Box<Sleep>>>,
    pub(super) wakeful_until: Option<Instant>,
    completions: Arc<Completions>,
    /// The error with which writes fail while storage does not accept them. Cleared when the state
    /// is reloaded.
    pub(super) degraded: Option<Box<StorageError>>,
    /// A fork that was ending when storage failed. Its end may or may not be durable.
    pub(super) perhaps_ended: Option<(Box<Origin>, StreamId)>,
    /// Appends that wait for earlier appends of their producers.
    pub(super) early: Option<Box<EarlyAppends>>,
    /// Number of storage failures since the last durable commit.
    pub(super) failures: u32,
    /// Whether the directory has removed this actor. It then only drains its mailbox.
    pub(super) retired: bool,
}

/// Processes messages until the mailbox is closed and empty, or the supervisor requests a stop.
///
/// In both cases, all accepted requests get an answer; the supervisor's deadline bounds the wait.
pub(super) fn run(
    state: State,
    inbox: Inbox,
    context: TaskContext,
) -> impl Future<Output = Result<(), ChildFailure>> {
    let mut task = StreamTask { state, inbox, context, is_asked: false, left: TURN };
    // An `async fn` would store its arguments twice.
    async move {
        while !task.context.is_stop_requested() {
            match std::future::poll_fn(|context| task.poll_event(context)).await {
                Event::Message(message) => task.state.receive(message)?,
                Event::Committed => task.state.committed()?,
                Event::Due => task.state.receive(Message::Expire)?,
                Event::Early => task.state.early_appends_due()?,
                Event::Asked => {
                    task.is_asked = true;
                    task.state.myself.close();
                }
                Event::Over => break,
            }
        }
        // Requests that remain in the mailbox are retried with the stream's next actor.
        task.state.myself.close();
        drop(task.inbox);
        task.state.finish().await
    }
}

impl StreamTask {
    fn poll_event(&mut self, context: &mut Context<'_>) -> Poll<Event> {
        if self.left == 0 {
            return self.end_turn(context, true);
        }
        self.left -= 1;
        if self.state.poll_outcomes(context).is_ready() {
            return Poll::Ready(Event::Committed);
        }
        if let Poll::Ready(message) = self.inbox.poll_next_unpin(context) {
            return Poll::Ready(message.map_or(Event::Over, Event::Message));
        }
        if self.state.poll_timer(context).is_ready() {
            return Poll::Ready(Event::Due);
        }
        if self.state.poll_early(context).is_ready() {
            return Poll::Ready(Event::Early);
        }
        if !self.is_asked && self.context.poll_drain_requested(context).is_ready() {
            return Poll::Ready(Event::Asked);
        }
        self.end_turn(context, false)
    }

    /// Wakes some followers, and yields.
    fn end_turn(&mut self, context: &mut Context<'_>, has_events: bool) -> Poll<Event> {
        self.left = TURN;
        if self.state.views.wake(WOKEN_AT_ONCE) || has_events {
            // Reschedule behind all tasks that are ready now.
            context.waker().wake_by_ref();
        }
        Poll::Pending
    }
}

impl State {
    /// Restores the stream from its stored state and publishes its first view.
    pub(super) fn new(
        environment: Environment,
        key: StreamKey,
        start: Start,
        myself: Mailbox,
        views: Views,
    ) -> Self {
        let Environment { runtime, host, hooks, notifier } = environment;
        let Start { state, may_be_absent, last_access, wakeful } = start;
        let mut state = Self {
            runtime,
            host,
            hooks,
            key,
            myself,
            pending: state,
            pipeline: Pipeline::default(),
            views,
            waiters: Waiters::default(),
            incarnation: None,
            last_access,
            timer: None,
            wakeful_until: wakeful.map(|time| Instant::now() + time),
            completions: Completions::new(notifier),
            degraded: None,
            perhaps_ended: None,
            early: None,
            failures: 0,
            retired: false,
        };
        state.recover();
        state.check_exists(may_be_absent);
        state
    }

    /// Processes a message.
    fn receive(&mut self, mut message: Message) -> Result<(), ChildFailure> {
        if self.retired {
            // The reply is dropped before it is marked as taken, so its sender looks the stream up
            // again.
            self.forward_access(&message);
            return Ok(());
        }
        message.taken();
        self.handle(message)?;
        self.after_event();
        Ok(())
    }

    /// Processes the commit outcomes that storage has reported.
    fn committed(&mut self) -> Result<(), ChildFailure> {
        self.touch_pending();
        self.take_outcomes()?;
        self.after_event();
        Ok(())
    }

    /// Processes the appends whose wait for earlier ones has ended.
    fn early_appends_due(&mut self) -> Result<(), ChildFailure> {
        self.touch_pending();
        self.refuse_early()?;
        self.after_event();
        Ok(())
    }

    /// Completes when storage has reported outcomes that are not processed yet.
    fn poll_outcomes(&self, context: &mut Context<'_>) -> Poll<()> {
        if self.pipeline.is_empty() { Poll::Pending } else { self.completions.poll(context) }
    }

    /// Completes when the timer fires.
    fn poll_timer(&mut self, context: &mut Context<'_>) -> Poll<()> {
        let Some(timer) = &mut self.timer else { return Poll::Pending };
        ready!(timer.as_mut().poll(context));
        self.timer = None;
        Poll::Ready(())
    }

    /// Answers all accepted requests after the last message.
    async fn finish(&mut self) -> Result<(), ChildFailure> {
        self.disarm();
        while !self.pipeline.is_empty() {
            self.views.wake(usize::MAX);
            std::future::poll_fn(|context| self.completions.poll(context)).await;
            self.take_outcomes()?;
        }
        Ok(())
    }

    fn after_event(&mut self) {
        self.pipeline.shrink();
        self.views.gauge().set_commits(self.pipeline.len());
        self.retire_if_gone();
    }

    fn touch_pending(&mut self) {
        if let (Some(pending), Some(incarnation)) = (&mut self.pending, &self.incarnation)
            && pending.config.expiry.slides()
        {
            pending.touch(incarnation.access.latest());
        }
    }

    fn handle(&mut self, message: Message) -> Result<(), ChildFailure> {
        self.touch_pending();
        let message = match &self.degraded {
            Some(error) => message.reject(&StorageError::clone(error).before_it_began().into()),
            None => Some(message),
        };
        let Some(message) = message else { return Ok(()) };
        match message {
            Message::Create { creation, permits, reply } => self.create(*creation, permits, reply),
            Message::Append { append, bound, permits, reply } => {
                self.append_in_order(AppendCall { append, bound, permits, reply })
            }
            Message::Delete { bound, reply } => self.delete(bound, reply),
            Message::Fork { fork, reply } => self.fork(&fork, reply),
            Message::Release { fork, reply } => self.release(fork, reply),
            Message::PlanCompaction { reply } => self.plan_compaction(reply),
            Message::Truncate { id, cut, reply } => self.truncate(id, cut, reply),
            Message::RecordAccess => self.record_access(),
            Message::Expire => self.expire(),
            Message::Reloaded(state) => {
                self.take_outcomes()?;
                self.reloaded(*state)
            }
            Message::NotifyFollowers => {
                self.views.notify();
                Ok(())
            }
            Message::Passivate => {
                self.passivate();
                Ok(())
            }
            Message::Wait(waiter) => {
                self.waiters.add(waiter, &self.views.latest());
                Ok(())
            }
            Message::Follow { reply } => {
                reply.send(self.views.follow());
                Ok(())
            }
        }
    }

    /// Submits a record. When it is durable, the answer is sent and the effect is published.
    pub(super) fn submit(
        &mut self,
        record: Record,
        answer: PendingReply,
    ) -> Result<(), ChildFailure> {
        // Storage writes one copy, and this actor applies the other; they share their bytes.
        let entry = self.entry(record.clone());
        match self.runtime.storage.commit(entry).try_outcome() {
            Ok(Ok(())) if self.pipeline.is_empty() => {
                self.storage_works();
                let effect = self.apply(record);
                self.publish(effect, answer);
            }
            Ok(Err(error)) => return self.refused(error, answer),
            Ok(Ok(())) => {
                // The commit is durable already, but its answer must wait for earlier commits.
                let effect = self.apply(record);
                self.pipeline.submitted(effect, answer);
                self.completions.report(Ok(()));
            }
            Err(commit) => {
                let effect = self.apply(record);
                self.pipeline.submitted(effect, answer);
                let completions = self.completions.clone();
                commit.on_outcome(move |outcome| completions.report(outcome));
            }
        }
        Ok(())
    }

    fn entry(&self, record: Record) -> Entry {
        let id = match (&record, &self.pending) {
            (Record::Created { id, .. }, _) => *id,
            (_, Some(state)) => state.id,
            (_, None) => unreachable!("only a creation is decided without a stream"),
        };
        let follows = self.pending.as_ref().map_or(0, |state| state.version);
        Entry { name: self.key.name.clone(), id, follows, record }
    }

    /// Applies a submitted record to the pending state. Returns the effect to publish when it is
    /// durable.
    fn apply(&mut self, record: Record) -> Effect {
        let ends = |state: &StreamState| state.origin.is_some() && state.ends_with(&record);
        let ended = self.pending.as_ref().filter(|state| ends(state));
        let released = ended.and_then(|state| Some((state.origin.clone()?, state.id)));
        StreamState::fold(&mut self.pending, &record);
        match &record {
            Record::Created { at, .. } => {
                // Start a new incarnation with its own last access. Readers see the previous one
                // until this one is durable.
                self.incarnation = self.pending.as_ref().map(|state| {
                    let access = self.last_access.of_incarnation(state.id);
                    access.record(*at);
                    Incarnation::of(state, TailCache::new(&self.runtime), access)
                });
                self.disarm();
                self.arm();
            }
            Record::Appended { at, .. } | Record::Touched { at } => {
                if let (Some(pending), Some(incarnation)) = (&self.pending, &self.incarnation)
                    && pending.config.expiry.slides()
                {
                    incarnation.access.record(*at);
                }
            }
            _ => {}
        }
        let visible = !matches!(record, Record::Touched { .. });
        let truncates = matches!(record, Record::Truncated { .. });
        let chunk = self.pending.as_ref().zip(record.into_batch());
        let chunk =
            chunk.map(|(state, batch)| Chunk { position: state.tail - batch.size(), batch });
        let view = visible.then(|| View::of(self.pending.as_ref(), self.incarnation.as_ref()));
        Effect { chunk, view, truncates, released }
    }

    /// Processes all outcomes that storage has reported.
    fn take_outcomes(&mut self) -> Result<(), ChildFailure> {
        self.completions.take().into_iter().try_for_each(|outcome| self.settle(outcome))
    }

    /// Processes the outcome of the oldest commit in flight.
    fn settle(&mut self, outcome: Outcome) -> Result<(), ChildFailure> {
        if self.retired && self.pipeline.is_empty() {
            // Commits that depend on a refused record were answered already.
            return Ok(());
        }
        match outcome {
            Ok(()) => {}
            Err(error) if is_passing(&error) => {
                self.not_written(error);
                return Ok(());
            }
            Err(error) => {
                // Later commits depend on the failed one, so they fail too.
                self.pipeline.fail(&error.clone().into());
                return self.handle_permanent_failure(&error);
            }
        }
        if let Some(error) = self.degraded.clone() {
            // The commit was written although an earlier one seemed to have failed. The reload
            // shows the actual state.
            self.not_written(*error);
            return Ok(());
        }
        self.storage_works();
        let Some((effect, answer)) = self.pipeline.durable() else {
            return Err(ChildFailure::new(
                "storage reported an outcome without a commit in flight",
            ));
        };
        self.publish(effect, answer);
        self.pipeline.send_answers();
        Ok(())
    }

    /// Publishes a durable change to readers, and answers the request that caused it.
    pub(super) fn publish(&mut self, effect: Effect, answer: PendingReply) {
        if let Some(view) = &effect.view {
            if let (Some(chunk), View::Live(live)) = (effect.chunk, &**view) {
                live.remember(chunk);
            }
            self.hooks.published(view, answer.trace());
            if let (View::SoftDeleted, Some(state)) = (&**view, &self.pending)
                && self.views.latest().live().is_some()
            {
                self.host.check_forks(&self.key.name, state);
                // Forks read from storage, and an erasure cannot reach this cache any more.
                self.incarnation.iter().for_each(|incarnation| incarnation.recent.clear());
            }
            self.views.publish(view.clone());
            if let (true, View::Live(live)) = (effect.truncates, &**view) {
                live.recent.truncate_before(live.earliest);
            }
            self.notify_retention();
        }
        if let Some((origin, id)) = effect.released {
            self.host.ended(*origin, id);
        }
        // tokio runs the task next that was woken last, and queues the others. Followers may wait:
        // unlike a writer or a long-poll, they hold up no further request.
        if effect.view.is_some() && self.views.gauge().followers() > 0 {
            self.views.notify();
        }
        answer.send();
        if let Some(view) = &effect.view {
            self.waiters.wake(view);
        }
    }
}
