//! The gen_server of one stream: its state, its event loop, and what it leaves behind.
//!
//! ```text
//! requests     create, append, delete, fork: decides each one, and submits its record
//! compaction   the two requests of retention
//! commit       submits a record, and publishes it when it is durable
//! recovery     reacts to errors of the storage
//! life_cycle   expiry, passivation and retirement
//! ```

mod commit;
mod compaction;
mod life_cycle;
mod recovery;
mod requests;

use std::collections::VecDeque;
use std::future::poll_fn;
use std::task::{Context, Poll};

use streamkeeper_scheduling::requeue;
use streamkeeper_supervisor::{ChildFailure, TaskContext};
use tokio::time::Instant;

use super::commits::Commits;
use super::early::{AppendCall, EarlyAppends};
use super::hooks::{CrashContext, Environment, Remains};
use super::mailbox::{Inbox, Mailbox};
use super::message::Message;
use super::orphans::OrphanedCommits;
use super::outage::Outage;
use super::pending::PendingState;
use super::readers::Readers;
use super::start::Start;
use super::timer::ExpiryTimer;
use super::views::{LatestView, WOKEN_AT_ONCE};
use crate::crash::{RequestKind, take_panic_location};

/// Number of events that an actor processes before it yields to other tasks.
const EVENTS_PER_TURN: u8 = 64;

/// The result of a step of the actor. An error is a crash on purpose.
type Step = Result<(), ChildFailure>;

/// The actor of a stream. The overview of the module `stream` describes its parts.
pub(super) struct StreamActor {
    environment: Environment,
    inbox: Inbox,
    pending: PendingState,
    commits: Commits,
    readers: Readers,
    timer: ExpiryTimer,
    early: EarlyAppends,
    outage: Outage,
    phase: Phase,
    started: Instant,
    /// The request that is being processed, for a crash report.
    request: Option<RequestKind>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Phase {
    Serving,
    /// The mailbox is closed. The actor ends when it has answered the remaining requests.
    Draining,
    /// The actor has answered all requests, or serves one without a supervisor. Its end is no
    /// crash.
    Finishing,
    /// The actor has freed its name, because the stream is gone or idle.
    Retired,
}

/// The next event for an actor.
enum Event {
    Message(Message),
    /// The storage has reported outcomes of commits in flight.
    Committed,
    TimerFired,
    /// Appends that wait for earlier ones are due for a check.
    EarlyAppendsDue,
    /// The supervisor asks the actor to drain or to stop.
    DrainRequested,
    /// The mailbox is closed and empty.
    MailboxClosed,
}

impl StreamActor {
    /// Restores the stream from its stored state and publishes its first view.
    pub(super) fn new(environment: Environment, start: Start) -> Self {
        let mut actor = Self {
            inbox: Inbox::new(),
            pending: PendingState::recover(start.state, &environment),
            commits: Commits::new(start.notifier),
            readers: Readers::new(),
            timer: ExpiryTimer::default(),
            early: EarlyAppends::default(),
            outage: Outage::default(),
            phase: Phase::Serving,
            started: Instant::now(),
            request: None,
            environment,
        };
        let view = actor.pending.view();
        actor.environment.hooks.published(&view, None);
        actor.readers.publish(view);
        actor.start_timer();
        actor.notify_retention();
        actor
    }

    pub(super) fn mailbox(&self) -> Mailbox {
        self.inbox.mailbox().clone()
    }

    pub(super) fn latest_view(&self) -> LatestView {
        self.readers.latest_view()
    }

    /// Processes events until the mailbox is closed and empty, or the supervisor asks for a stop.
    /// Then waits for the commits in flight; the supervisor's deadline limits that wait.
    #[expect(clippy::manual_async_fn, reason = "an `async fn` would store the actor twice")]
    pub(super) fn run(mut self, task: TaskContext) -> impl Future<Output = Step> {
        async move {
            let mut turn = EVENTS_PER_TURN;
            while !task.is_stop_requested() {
                match poll_fn(|context| self.poll_event(context, &task, &mut turn)).await {
                    Event::Message(message) => self.step(|actor| actor.receive(message))?,
                    Event::Committed => self.step(Self::take_outcomes)?,
                    Event::TimerFired => self.step(|actor| actor.receive(Message::Expire))?,
                    Event::EarlyAppendsDue => self.step(Self::check_early_appends)?,
                    Event::DrainRequested => self.drain(),
                    Event::MailboxClosed => break,
                }
            }
            self.finish().await
        }
    }

    /// Processes one message and waits for its commit. Returns whether the stream can still be
    /// read.
    pub(super) async fn serve_once(mut self, message: Message) -> Result<bool, ChildFailure> {
        self.phase = Phase::Finishing;
        self.step(|actor| actor.receive(message))?;
        self.finish().await?;
        Ok(self.readers.view().live().is_some())
    }

    /// Returns the next event. `turn` counts down the events until the actor yields.
    fn poll_event(
        &mut self,
        context: &mut Context<'_>,
        task: &TaskContext,
        turn: &mut u8,
    ) -> Poll<Event> {
        if *turn > 0
            && let Some(event) = self.ready_event(context, task)
        {
            *turn -= 1;
            return Poll::Ready(event);
        }
        let has_unwoken_followers = self.readers.wake_followers(WOKEN_AT_ONCE);
        if has_unwoken_followers || *turn == 0 {
            requeue(context);
        }
        *turn = EVENTS_PER_TURN;
        Poll::Pending
    }

    fn ready_event(&mut self, context: &mut Context<'_>, task: &TaskContext) -> Option<Event> {
        if self.commits.poll_outcome(context).is_ready() {
            return Some(Event::Committed);
        }
        if let Poll::Ready(message) = self.inbox.poll(context) {
            return Some(message.map_or(Event::MailboxClosed, Event::Message));
        }
        if self.timer.poll(context).is_ready() {
            return Some(Event::TimerFired);
        }
        if self.early.poll(context).is_ready() {
            return Some(Event::EarlyAppendsDue);
        }
        let is_serving = self.phase == Phase::Serving;
        (is_serving && task.poll_drain_requested(context).is_ready())
            .then_some(Event::DrainRequested)
    }

    /// Processes one event.
    fn step(&mut self, process: impl FnOnce(&mut Self) -> Step) -> Step {
        self.pending.apply_reads();
        process(self)?;
        self.request = None;
        self.commits.shrink();
        self.readers.gauge().set_commits(self.commits.len());
        self.retire_if_gone();
        Ok(())
    }

    fn receive(&mut self, mut message: Message) -> Step {
        self.request = message.kind();
        message.taken();
        if let Some(why) = self.outage.refusal()
            && !message.works_in_outage()
        {
            self.note_failure(self.request);
            message.reject(&why.into());
            return Ok(());
        }
        match message {
            Message::Create { creation, permits, reply } => {
                self.create(*creation, permits, reply)?
            }
            Message::Append { append, bound, permits, reply } => {
                self.append_in_order(AppendCall { append, bound, permits, reply })?;
            }
            Message::Delete { bound, reply } => self.delete(bound, reply)?,
            Message::Fork { fork, reply } => self.fork(&fork, reply)?,
            Message::Release { fork, reply } => self.release(fork, reply)?,
            Message::PlanCompaction { reply } => self.plan_compaction(reply)?,
            Message::Remove { id, removal, reply } => self.remove(id, removal, reply)?,
            Message::RecordAccess => self.record_access()?,
            Message::Expire => {
                // After a suspension of the machine, the timer is late.
                self.timer.stop();
                self.expire()?;
            }
            Message::Reloaded(state) => self.reloaded(*state)?,
            Message::Passivate => self.passivate(),
            Message::Wait(waiter) => self.readers.add_waiter(waiter),
            Message::Follow { reply } => reply.send(self.readers.follow()),
            Message::FindProducer { id, reply } if self.is_settled() => {
                reply.send(self.pending.get().and_then(|state| state.producers.get(&id)));
            }
            Message::FindProducer { .. } => {}
            Message::NotifyFollowers => self.readers.notify_followers(),
        }
        Ok(())
    }

    fn drain(&mut self) {
        self.phase = Phase::Draining;
        self.inbox.mailbox().close();
    }

    /// Answers the requests whose commits are in flight.
    async fn finish(&mut self) -> Step {
        self.inbox.mailbox().close();
        while !self.commits.is_empty() {
            self.readers.wake_followers(usize::MAX);
            poll_fn(|context| self.commits.poll_outcome(context)).await;
            self.step(Self::take_outcomes)?;
        }
        if self.phase != Phase::Retired {
            self.phase = Phase::Finishing;
        }
        Ok(())
    }

    /// Closes the mailbox, and takes the requests that were not processed, in order of arrival.
    fn take_unprocessed(&mut self) -> VecDeque<Message> {
        let mut requests = self.early.take_all();
        self.inbox.close_into(&mut requests);
        requests
    }
}

impl Drop for StreamActor {
    /// Passes all unfinished work to the host. This also runs after a panic and after a kill.
    fn drop(&mut self) {
        self.readers.end_publishing();
        if self.phase != Phase::Retired
            && let Some((state, access)) = self.pending.get().zip(self.pending.last_access())
        {
            self.environment.host.keep_deadline(state, access);
        }
        let requests = self.take_unprocessed();
        let has_crashed = matches!(self.phase, Phase::Serving | Phase::Draining);
        let crash = has_crashed.then(|| CrashContext {
            location: take_panic_location(),
            request: self.request,
            queue_length: requests.len(),
            commits_in_flight: self.commits.records(),
            uptime: self.started.elapsed(),
        });
        let mut ending_forks: Vec<_> = self.commits.ending_forks().collect();
        let orphans = OrphanedCommits::adopt(&mut self.commits, self.outage.error());
        ending_forks.extend(self.outage.end().fork);
        self.environment.host.actor_ended(Remains { requests, orphans, ending_forks, crash });
    }
}
