//! The supervisor of retention, which applies the policies of streams and the rules of the system.
//!
//! ```text
//! schedule    the time at which each stream with limits is due
//! hook        updates the schedule for an active stream; the registry's scan adds dormant ones
//! scheduler   checks the schedule periodically and starts a worker for each due stream
//! queue       limits the workers, and lets their removals share syncs
//! compaction  a worker: asks the stream's actor for a plan, and then for the removal
//! cut         finds the end of a trim by reading from storage
//! preview     computes the removals of a rule without making them
//! summary     logs the removals of each check
//! ```
//!
//! # Invariants
//!
//! * Only a stream's actor decides a removal, by its newest state and the newest rules. A time in
//!   the schedule may therefore be too early, but never too late.

mod compaction;
mod cut;
mod hook;
mod preview;
mod queue;
mod schedule;
mod scheduler;
mod stats;
mod summary;

use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Mutex, RwLock};
use ractor::{ActorCell, ActorRef};
use streamkeeper_protocol::StreamName;
use streamkeeper_supervisor::{
    ChildEvent, ChildSpec, ChildStartError, DynamicSupervisor, FittedDelays, Intensity, Observer,
    StandardPolicy, Strategy, Supervisor, SupervisorFlags,
};
use tokio::sync::oneshot;

pub(crate) use self::compaction::{compact, truncate};
pub(crate) use self::hook::ScheduleHook;
pub(crate) use self::preview::preview;
pub use self::preview::{RuleEffect, RulePreview, StreamPreview};
pub(crate) use self::schedule::CompactionSchedule;
pub(crate) use self::scheduler::{Message as SchedulerMessage, worker_policy};
use self::stats::RetentionStats;
pub use self::stats::{RetentionFailure, RetentionStatus, TrimReport};

use self::scheduler::{Message, Scheduler};
use self::summary::Summary;
use crate::registry::Registry;

/// The id of the supervisor of the workers.
pub(crate) const COMPACTION_WORKERS: &str = "compaction_workers";

/// The strategy of the retention supervisor: the scheduler depends on the workers' supervisor.
pub(crate) const STRATEGY: Strategy = Strategy::RestForOne;

/// The restart limit of the retention supervisor.
pub(crate) const INTENSITY: Intensity = Intensity::new(3, Duration::from_secs(60));

/// State that the retention processes share with the rest of the system. Outlives the processes.
pub(crate) struct RetentionSystem {
    pub(crate) registry: Arc<Registry>,
    pub(crate) schedule: Arc<CompactionSchedule>,
    stats: RetentionStats,
    summary: Mutex<Summary>,
    /// The current processes; replaced after a restart.
    processes: RwLock<Processes>,
}

#[derive(Default, Clone)]
struct Processes {
    supervisor: Option<Supervisor>,
    workers: Option<DynamicSupervisor<StreamName>>,
    scheduler: Option<ActorRef<Message>>,
}

impl RetentionSystem {
    pub(crate) fn new(registry: Arc<Registry>, schedule: Arc<CompactionSchedule>) -> Arc<Self> {
        Arc::new(Self {
            registry,
            schedule,
            stats: RetentionStats::default(),
            summary: Mutex::default(),
            processes: RwLock::default(),
        })
    }

    /// Sends a message to the scheduler; `false` if it is not running.
    fn cast(&self, message: Message) -> bool {
        let scheduler = self.processes.read().scheduler.clone();
        scheduler.is_some_and(|scheduler| scheduler.cast(message).is_ok())
    }

    /// Makes up for the checks that a restart or a suspension has prevented. Never returns.
    pub(crate) async fn catch_up(&self) {
        loop {
            self.registry.missed_check.notified().await;
            self.cast(Message::CatchUp);
        }
    }

    /// Queries the scheduler; `None` if it is not running or ends without an answer.
    pub(crate) async fn ask<T>(
        &self,
        message: impl FnOnce(oneshot::Sender<T>) -> Message,
    ) -> Option<T> {
        let scheduler = self.processes.read().scheduler.clone()?;
        let (reply, mut answer) = oneshot::channel();
        scheduler.cast(message(reply)).ok()?;
        tokio::select! {
            biased;
            answer = &mut answer => answer.ok(),
            // tokio may leave a racing message in the channel. It was never processed.
            _ = scheduler.wait(None) => answer.try_recv().ok(),
        }
    }

    /// Ends the scheduler and the workers. Unfinished work is done after the next start.
    pub(crate) async fn shutdown(&self, deadline: Duration) {
        if let Some(supervisor) = self.supervisor() {
            supervisor.shutdown(deadline).await;
        }
        self.log_removals();
    }

    /// Logs the removals since the last call.
    fn log_removals(&self) {
        let summary = std::mem::take(&mut *self.summary.lock());
        summary.log();
    }

    pub(crate) fn supervisor(&self) -> Option<Supervisor> {
        self.processes.read().supervisor.clone()
    }

    pub(crate) fn workers(&self) -> Option<DynamicSupervisor<StreamName>> {
        self.processes.read().workers.clone()
    }

    /// Keeps a rule from taking a stream for idle because the system has refused its append.
    pub(crate) fn note_refused_append(&self, stream: &StreamName) {
        self.schedule.note_refused_append(stream, self.registry.runtime.clock.now());
    }

    /// Whether a writer has tried to append within the time after which the stream is deleted.
    fn has_refused_writer(&self, stream: &StreamName) -> bool {
        let runtime = &self.registry.runtime;
        let delete_after = runtime.rules.of(stream).and_then(|rule| rule.delete_after);
        let refused = self.schedule.last_refused_append(stream);
        delete_after.is_some_and(|time| refused.plus(time.duration()) > runtime.clock.now())
    }

    fn failed(&self, stream: &StreamName, cause: &str) {
        self.stats.failed(stream, cause, self.registry.runtime.clock.now());
    }

    /// Starts the retention supervisor below `parent`, for the first time or again.
    ///
    /// The workers start first: the scheduler needs them, while they can run without it.
    pub(crate) async fn start(
        self: &Arc<Self>,
        parent: ActorCell,
        observer: Arc<dyn Observer<String>>,
    ) -> Result<ActorCell, ChildStartError> {
        let seed = self.registry.runtime.next_u64();
        let flags = SupervisorFlags { strategy: STRATEGY, intensity: INTENSITY, seed };
        let children = vec![self.workers_spec(), self.scheduler_spec()];
        let supervisor = Supervisor::start(flags, children, observer, Some(parent));
        let supervisor = supervisor.await?;
        self.processes.write().supervisor = Some(supervisor.clone());
        Ok(supervisor.cell())
    }

    fn workers_spec(self: &Arc<Self>) -> ChildSpec {
        let retention = self.clone();
        let policy = FittedDelays::new(StandardPolicy::permanent());
        ChildSpec::new(COMPACTION_WORKERS, policy, move |parent| {
            let retention = retention.clone();
            async move {
                let observer = Arc::new(WorkerObserver(retention.clone()));
                let seed = retention.registry.runtime.next_u64();
                let workers = DynamicSupervisor::start(observer, seed, Some(parent)).await?;
                let cell = workers.cell();
                retention.processes.write().workers = Some(workers);
                Ok(cell)
            }
        })
    }

    fn scheduler_spec(self: &Arc<Self>) -> ChildSpec {
        let retention = self.clone();
        ChildSpec::actor("scheduler", FittedDelays::new(StandardPolicy::permanent()), move || {
            (Scheduler, retention.clone())
        })
    }
}

/// Reports the exits of workers to the statistics and the scheduler.
struct WorkerObserver(Arc<RetentionSystem>);

impl Observer<StreamName> for WorkerObserver {
    fn event(&self, event: &ChildEvent<StreamName>) {
        match event {
            ChildEvent::Exited { key, reason, .. } if reason.is_abnormal() => {
                self.0.failed(key, &reason.to_string());
            }
            // Not sent while the scheduler starts: it then asks which workers are running.
            ChildEvent::Stopped { key } => drop(self.0.cast(Message::Ended(key.clone()))),
            _ => {}
        }
    }
}
