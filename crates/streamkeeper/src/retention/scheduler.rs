//! The gen_server that checks the schedule, periodically or on request, and starts workers.

use std::sync::Arc;
use std::time::Duration;

use ractor::{Actor, ActorProcessingErr, ActorRef};
use streamkeeper_protocol::StreamName;
use streamkeeper_supervisor::{ChildFailure, ChildSpec, ChildStartError, Shutdown, StandardPolicy};
use tokio::sync::oneshot;
use tokio::task::AbortHandle;

use super::compaction::{Timing, apply_limits};
use super::queue::Queue;
use super::stats::Figures;
use super::{RetentionStatus, RetentionSystem};

/// The minimum interval: below it the scheduler would be permanently busy.
const MIN_INTERVAL: Duration = Duration::from_millis(1);

/// Maximum time for which a removal waits for others, whose searches may be slow.
const MAX_BATCH_DELAY: Duration = Duration::from_secs(1);

/// The messages of the scheduler.
pub(crate) enum Message {
    /// The interval has passed.
    Tick,
    /// A check may have been missed. Starts the streams that are due, if there are any.
    CatchUp,
    /// Check now. Answered once all streams due by then are finished, successfully or not.
    Check(oneshot::Sender<()>),
    /// Return the status.
    Status(oneshot::Sender<RetentionStatus>),
    /// The worker of this stream knows what to remove. Answered when its batch is submitted.
    Ready(StreamName, oneshot::Sender<()>),
    /// The first worker of a batch has waited for long enough.
    BatchDue,
    /// The worker of this stream has ended, successfully or not.
    Ended(StreamName),
}

/// The scheduler's actor.
pub(super) struct Scheduler;

/// The state of the scheduler.
pub(super) struct State {
    retention: Arc<RetentionSystem>,
    queue: Queue,
    /// The timer that sends [`Message::BatchDue`].
    batch_timer: Option<AbortHandle>,
}

local_message!(Message);

#[async_trait]
impl Actor for Scheduler {
    type Msg = Message;
    type State = State;
    type Arguments = Arc<RetentionSystem>;

    async fn pre_start(
        &self,
        myself: ActorRef<Message>,
        retention: Arc<RetentionSystem>,
    ) -> Result<State, ActorProcessingErr> {
        // Registered first, so that the exits of workers started by an earlier scheduler are
        // received.
        retention.processes.write().scheduler = Some(myself.clone());
        let running = match retention.workers() {
            Some(workers) => workers.which_children().await,
            None => Vec::new(),
        };
        let running = running.into_iter().map(|child| child.key).collect();
        plan_tick(&myself, &retention);
        let queue =
            Queue::new(retention.registry.runtime.config.compaction_workers.max(1), running);
        Ok(State { retention, queue, batch_timer: None })
    }

    async fn handle(
        &self,
        myself: ActorRef<Message>,
        message: Message,
        state: &mut State,
    ) -> Result<(), ActorProcessingErr> {
        match message {
            Message::Tick => {
                plan_tick(&myself, &state.retention);
                // A check may last longer than the interval.
                state.retention.log_removals();
                let due = state.due().await;
                state.queue.add(due);
            }
            Message::CatchUp => {
                let now = state.retention.registry.runtime.clock.now();
                let due = state.retention.schedule.due(now).await;
                state.queue.add(due);
            }
            Message::Check(reply) => {
                let due = state.due().await;
                // A running worker may have decided before this check, so it runs again.
                state.queue.repeat(&due);
                state.queue.add(due);
                state.queue.when_done(reply);
            }
            // The caller may have dropped its receiver.
            Message::Status(reply) => drop(reply.send(state.status())),
            Message::Ready(name, turn) => {
                let is_first = state.queue.join_batch(name, turn);
                if is_first && !state.queue.is_batch_complete() {
                    state.plan_batch(&myself);
                }
            }
            Message::BatchDue => state.release_batch(),
            Message::Ended(name) => {
                // Log first, so that a caller who waits for the check finds its removals logged.
                if state.queue.is_last(&name) {
                    state.retention.log_removals();
                }
                state.queue.ended(&name);
            }
        }
        state.start_workers().await;
        if state.queue.is_batch_complete() {
            state.release_batch();
        }
        Ok(())
    }
}

/// Plans only the next tick, so that a process that was paused runs one check instead of many.
fn plan_tick(scheduler: &ActorRef<Message>, retention: &RetentionSystem) {
    let interval = retention.registry.runtime.config.retention_interval;
    scheduler.send_after(interval.max(MIN_INTERVAL), || Message::Tick);
}

impl State {
    /// Returns the streams that have data to drop.
    async fn due(&self) -> Vec<StreamName> {
        let retention = &self.retention;
        let now = retention.registry.runtime.clock.now();
        retention.stats.ran(now);
        retention.schedule.due(now).await
    }

    fn plan_batch(&mut self, scheduler: &ActorRef<Message>) {
        let timer = scheduler.send_after(MAX_BATCH_DELAY, || Message::BatchDue);
        self.batch_timer = Some(timer.abort_handle());
    }

    fn release_batch(&mut self) {
        if let Some(timer) = self.batch_timer.take() {
            timer.abort();
        }
        self.queue.release_batch();
    }

    async fn start_workers(&mut self) {
        let Some(workers) = self.retention.workers() else { return };
        while let Some(name) = self.queue.next() {
            let spec = worker_spec(&self.retention, &name);
            let Err(error) = workers.start_child(name.clone(), spec).await else { continue };
            if !matches!(error, ChildStartError::ShuttingDown) {
                self.retention.failed(&name, &error.to_string());
            }
            self.queue.ended(&name);
        }
    }

    fn status(&self) -> RetentionStatus {
        let retention = &self.retention;
        let Figures { last_run, compactions, dropped, deleted_streams, failures, last_failure } =
            retention.stats.figures();
        RetentionStatus {
            interval: retention.registry.runtime.config.retention_interval,
            last_run,
            streams: retention.schedule.len(),
            due: self.queue.waiting(),
            running: self.queue.running(),
            compactions,
            dropped_messages: dropped.messages,
            dropped_bytes: dropped.bytes,
            deleted_streams,
            failures,
            last_failure,
        }
    }
}

/// A worker is never restarted: its stream stays due, so the next check starts another one.
pub(crate) fn worker_policy() -> StandardPolicy {
    StandardPolicy::temporary()
}

/// A worker compacts one stream. It can be killed at any time, because the removal is one atomic
/// step in the stream's actor.
fn worker_spec(retention: &Arc<RetentionSystem>, name: &StreamName) -> ChildSpec {
    let retention = retention.clone();
    let stream = name.clone();
    let spec = ChildSpec::task(name.to_string(), worker_policy(), move |_| {
        let retention = retention.clone();
        let stream = stream.clone();
        async move {
            apply_limits(&retention, &stream, Timing::InBatch).await.map_err(ChildFailure::new)
        }
    });
    spec.shutdown(Shutdown::BrutalKill)
}
