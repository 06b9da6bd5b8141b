//! Appends of producers that arrive before their predecessors.
//!
//! A producer may send without waiting for answers. Its requests then arrive in any order if they
//! use several connections or pass through other nodes. An append after a sequence gap waits as
//! long as an append that may close the gap is on its way.

use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use streamkeeper_protocol::Producer;
use streamkeeper_protocol::header::MAX_PRODUCER_NUMBER;
use streamkeeper_protocol::stream::{Append, AppendRejection, StreamId};
use streamkeeper_storage::StorageError;
use streamkeeper_supervisor::ChildFailure;
use tokio::time::{Instant, Sleep, sleep_until};

use super::actor::State;
use super::message::Permits;
use crate::error::{AppendError, Unavailable};
use crate::request::Appended;
use crate::runtime::{Reply, Round, Runtime};

/// Interval between checks of a waiting append. Its predecessors may still be in a socket's buffer
/// or on the way from another node.
const CHECK_INTERVAL: Duration = Duration::from_millis(25);

/// Maximum number of waiting appends per stream. Their bytes count towards the stream's pending
/// bytes.
const MAX_EARLY: usize = 1024;

/// An append with its permits and its reply.
pub(super) struct AppendCall {
    pub(super) append: Arc<Append>,
    pub(super) bound: Option<StreamId>,
    pub(super) permits: Permits,
    pub(super) reply: Reply<Result<Appended, AppendError>>,
}

/// The waiting appends of a stream, sorted by the time of their next check.
pub(super) struct EarlyAppends {
    queue: VecDeque<EarlyAppend>,
    timer: Pin<Box<Sleep>>,
}

struct EarlyAppend {
    call: AppendCall,
    /// Time of the next check.
    next_check: Instant,
    /// Time at which the append is rejected in any case.
    end: Instant,
    /// Set at the first check. When the round ends, the runtime has read all requests that had
    /// arrived before.
    round: Option<Round>,
}

impl EarlyAppend {
    /// Whether the runtime has read all requests that had arrived before the first check.
    fn has_seen_others(&mut self) -> bool {
        let is_complete = self.round.as_ref().is_some_and(Round::is_complete);
        self.round.get_or_insert_with(Round::begin);
        is_complete
    }
}

impl EarlyAppends {
    fn new() -> Self {
        Self { queue: VecDeque::new(), timer: Box::pin(sleep_until(Instant::now())) }
    }

    fn push(&mut self, mut early: EarlyAppend, now: Instant) {
        // The interval is the same for all, so the queue stays sorted.
        early.next_check = now + CHECK_INTERVAL;
        self.queue.push_back(early);
        self.set_timer();
    }

    fn pop_due(&mut self, now: Instant) -> Option<EarlyAppend> {
        self.queue.front().filter(|early| early.next_check <= now)?;
        self.queue.pop_front()
    }

    /// Removes the append that directly follows `of`.
    fn take_successor(&mut self, of: &Producer) -> Option<AppendCall> {
        let follows = |early: &EarlyAppend| {
            let next = early.call.append.producer.as_ref();
            next.is_some_and(|next| {
                next.seq == of.seq + 1 && next.epoch == of.epoch && next.id == of.id
            })
        };
        let index = self.queue.iter().position(follows)?;
        self.queue.remove(index).map(|early| early.call)
    }

    fn set_timer(&mut self) {
        if let Some(first) = self.queue.front() {
            self.timer.as_mut().reset(first.next_check);
        }
    }
}

/// Whether an earlier append of the producer would change the answer. The highest sequence number
/// is an exception: clients use it to query a producer's epoch and expect an immediate answer.
pub(super) fn is_gap(rejection: &AppendRejection) -> bool {
    match rejection {
        AppendRejection::SequenceGap { received, .. } => *received < MAX_PRODUCER_NUMBER,
        rejection => *rejection == AppendRejection::EpochNotAtZero,
    }
}

impl State {
    /// Takes the waiting append that follows one of a producer.
    pub(super) fn take_successor(&mut self, of: &Producer) -> Option<AppendCall> {
        let successor = self.early.as_mut()?.take_successor(of)?;
        count("closed");
        self.update_early();
        Some(successor)
    }

    /// Queues an append until earlier ones of its producer arrive. Returns it if it may not wait.
    pub(super) fn wait_for_earlier(&mut self, mut call: AppendCall) -> Option<AppendCall> {
        let patience = self.runtime.config.gap_patience;
        let waiting = self.early.as_ref().map_or(0, |early| early.queue.len());
        let may_follow = call.permits.system.is_served() || is_expected(&self.runtime, &call);
        if patience.is_zero() || waiting >= MAX_EARLY || !may_follow {
            return Some(call);
        }
        // Nothing is done yet: if this actor ends, the next one gets the request.
        call.reply.put_back();
        let now = Instant::now();
        let early = self.early.get_or_insert_with(|| Box::new(EarlyAppends::new()));
        early.push(EarlyAppend { call, next_check: now, end: now + patience, round: None }, now);
        None
    }

    /// Completes when waiting appends are due for a check.
    pub(super) fn poll_early(&mut self, context: &mut Context<'_>) -> Poll<()> {
        match &mut self.early {
            Some(early) => early.timer.as_mut().poll(context),
            None => Poll::Pending,
        }
    }

    /// Rejects the waiting appends whose predecessors are not on their way.
    pub(super) fn refuse_early(&mut self) -> Result<(), ChildFailure> {
        let now = Instant::now();
        while let Some(waiting) = &mut self.early
            && let Some(mut early) = waiting.pop_due(now)
        {
            let may_come = !early.has_seen_others() || is_expected(&self.runtime, &early.call);
            if may_come && now < early.end {
                waiting.push(early, now);
                continue;
            }
            let call = early.call;
            count("refused");
            match &self.degraded {
                Some(error) => {
                    let why = Unavailable::from(StorageError::clone(error).before_it_began());
                    call.reply.send(Err(why.into()));
                }
                None => _ = self.append(call, false)?,
            }
        }
        self.update_early();
        Ok(())
    }

    fn update_early(&mut self) {
        match &mut self.early {
            Some(early) if !early.queue.is_empty() => early.set_timer(),
            _ => self.early = None,
        }
    }
}

/// Whether an append of the same producer is known to be on its way.
fn is_expected(runtime: &Runtime, call: &AppendCall) -> bool {
    let producer = call.append.producer.as_ref();
    producer.is_some_and(|producer| runtime.arrivals.any(producer.id.as_str()))
}

/// Counts an append that has waited, by the outcome of its gap.
fn count(gap: &'static str) {
    metrics::counter!("streamkeeper_early_appends_total", "gap" => gap).increment(1);
}
