//! The registry of streams: finds the actor of a name, and starts one when it is needed.
//!
//! Actors come and go. They crash and restart, idle ones are stopped, and their supervisor can be
//! restarted too. The registry hides all of that from callers, and makes sure that a stream never
//! has two actors.
//!
//! # Parts
//!
//! ```text
//! slots          the slot table: the state of each name, and the queue for its next actor
//! call, find     the entry points for requests and for readers
//! start, child   the first start of an actor, and its restarts
//! guard          keeps a slot alive, and receives what a crashed actor leaves behind
//! policies       the restart policy of each prefix
//! histories      the restarts of each name, which the policies count
//! observer       applies the supervisor's verdicts, and fills crash_reports
//! quarantine     ends a quarantine, on request or after its time
//! suspended      serves a stream in a quarantine or in a long restart delay
//! passivation    stops idle actors; expiry and startup_scan keep their deadlines
//! uses           counts refused and delayed requests towards TTLs; unstored_uses stores them
//! active_limit   limits the number of actors
//! peek           reads a dormant stream without an actor
//! forks          knows which forks exist; releases frees the sources of the others
//! handover       passes streams to other systems, and takes them over
//! ```
//!
//! # A crash
//!
//! 1. The actor panics or is killed. Its drop calls `SlotGuard::actor_ended`, which moves the
//!    unread requests from the mailbox to the slot's queue. A task answers the commits in flight.
//! 2. New requests and readers join that queue (`slots/visits.rs`).
//! 3. The supervisor asks the restart policy, and `observer.rs` applies the verdict.
//! 4. `child.rs` loads the stream and starts the next actor. `Slots::actor_started` moves the queue
//!    to its mailbox.
//!
//! If the policy stops the actor, or the supervisor itself ends, the guard is dropped. The queue
//! then passes to a new slot, which `start.rs` starts like a dormant stream.
//!
//! # Invariants
//!
//! * A slot exists as long as anything can write to its stream.
//! * A request has its place in the stream's order when [`Registry::call`] returns.
//! * Every wait in a queue is limited: by `restart_patience`, or by `start_timeout` in a first
//!   start and in a restart of the supervisor.

mod active_limit;
mod call;
mod child;
mod crash_reports;
mod expiry;
mod find;
mod forks;
mod guard;
mod handover;
mod histories;
mod observer;
mod passivation;
mod peek;
mod policies;
mod quarantine;
mod releases;
mod slots;
mod start;
mod startup_scan;
mod suspended;
mod unstored_uses;
mod uses;

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::RwLock;
use ractor::{ActorCell, ActorStatus};
use streamkeeper_protocol::stream::{RetentionRules, StreamState};
use streamkeeper_protocol::{StreamName, Timestamp};
use streamkeeper_supervisor::{ChildStartError, DynamicSupervisor, ShutdownReport};
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, timeout};
use tokio_util::sync::CancellationToken;

use self::active_limit::ActiveLimit;
pub(crate) use self::call::PendingCall;
use self::crash_reports::CrashReports;
use self::expiry::Deadlines;
use self::forks::Forks;
use self::histories::Histories;
use self::observer::SlotObserver;
pub(crate) use self::policies::Policies;
use self::releases::Retries;
use self::slots::Slots;
pub(crate) use self::slots::{Intent, SlotActivity, SlotSnapshot, Source, Suspension};
use self::unstored_uses::UnstoredUses;
use crate::crash::record_panic_locations;
use crate::error::Unavailable;
use crate::runtime::{Runtime, log_ended_protections};
pub(crate) use crate::stream::CallError;
use crate::stream::{CommitNotifier, HookFactory, LastAccess, Message, StreamKey};

/// The registry of a system's streams.
pub(crate) struct Registry {
    pub(crate) runtime: Arc<Runtime>,
    pub(crate) slots: Slots,
    pub(crate) crash_reports: CrashReports,
    histories: Histories,
    /// Expiry deadlines of streams without an actor.
    deadlines: Deadlines,
    unstored_uses: UnstoredUses,
    /// The version of the retention rules for which all stored streams have been scanned.
    scanned_rules: watch::Sender<u64>,
    /// Signals that a check of retention may be overdue, because no timer ran while the system was
    /// down or the machine was suspended.
    pub(crate) missed_check: Notify,
    /// Whether a scan has found a stream whose last append was before this registry was created.
    has_older_streams: AtomicBool,
    created: Timestamp,
    /// Shared with the child specs, so that a change also applies to running actors.
    policies: RwLock<Policies>,
    notifier: CommitNotifier,
    hooks: Arc<dyn HookFactory>,
    forks: Forks,
    release_retries: Retries,
    supervisor: RwLock<CurrentSupervisor>,
    /// Whether that supervisor stops its streams after an escalation.
    is_escalating: AtomicBool,
    /// Reference for tasks and for actors, which are started with a handle to the registry.
    myself: Weak<Self>,
}

/// The stream supervisor, which is replaced at each restart.
#[derive(Clone, Default)]
struct CurrentSupervisor {
    /// `None` before the first start.
    handle: Option<DynamicSupervisor<StreamKey>>,
    /// Not a `watch` channel, which wakes its waiters in random order.
    replaced: CancellationToken,
}

impl Registry {
    pub(crate) fn new(
        runtime: Arc<Runtime>,
        policies: Policies,
        hooks: Arc<dyn HookFactory>,
    ) -> Arc<Self> {
        record_panic_locations();
        let config = runtime.config;
        Arc::new_cyclic(|myself| Self {
            slots: Slots::new(
                ActiveLimit::new(config.awake_streams, config.busy_streams),
                config.restart_patience,
                runtime.next_u64(),
            ),
            crash_reports: CrashReports::default(),
            histories: Histories::new(),
            deadlines: Deadlines::default(),
            unstored_uses: UnstoredUses::default(),
            scanned_rules: watch::Sender::new(0),
            missed_check: Notify::new(),
            has_older_streams: AtomicBool::new(false),
            created: runtime.clock.now(),
            policies: RwLock::new(policies),
            notifier: CommitNotifier::start(),
            hooks,
            forks: Forks::default(),
            release_retries: Retries::default(),
            supervisor: RwLock::default(),
            is_escalating: AtomicBool::new(false),
            myself: myself.clone(),
            runtime,
        })
    }

    /// Starts the stream supervisor below `parent`, for the first time or again.
    pub(crate) async fn start(&self, parent: ActorCell) -> Result<ActorCell, ChildStartError> {
        // As in OTP, a new supervisor counts from zero.
        self.histories.forget_all(&|_| true);
        let observer = Arc::new(SlotObserver(self.myself.clone()));
        let seed = self.runtime.next_u64();
        let supervisor = DynamicSupervisor::start(observer, seed, Some(parent)).await?;
        self.is_escalating.store(false, Ordering::Release);
        let next = CurrentSupervisor { handle: Some(supervisor.clone()), ..Default::default() };
        let previous = std::mem::replace(&mut *self.supervisor.write(), next);
        previous.replaced.cancel();
        Ok(supervisor.cell())
    }

    pub(crate) fn supervisor(&self) -> Result<DynamicSupervisor<StreamKey>, Unavailable> {
        self.supervisor.read().handle.clone().ok_or_else(|| self.runtime.refusal())
    }

    /// Whether the stream supervisor ends or has ended, so that no actor can start until the next.
    fn is_replacing_supervisor(&self) -> bool {
        let has_ended = |it: DynamicSupervisor<_>| it.cell().get_status() > ActorStatus::Running;
        self.is_escalating.load(Ordering::Acquire) || self.supervisor().is_ok_and(has_ended)
    }

    /// Kills the actor of a stream, or its stalled load; `false` if it has neither.
    pub(crate) fn kill(&self, name: &StreamName) -> bool {
        let Some(handle) = self.running(name) else { return self.slots.kill_load(name) };
        handle.kill();
        true
    }

    /// Replaces the retention rules. The process of the startup scan then finds their streams.
    pub(crate) fn set_rules(&self, rules: RetentionRules) {
        log_ended_protections(&self.runtime.rules.get(), &rules);
        self.runtime.rules.set(rules);
        // The old rules may have kept these streams from expiring.
        self.deadlines.requeue_overdue(self.runtime.clock.now());
    }

    /// Signals live readers to end.
    pub(crate) fn end_live_reads(&self) {
        self.runtime.closing.begin();
        // Followers wait only for the actor of their stream.
        self.slots.for_each_running(|handle| {
            handle.cast(Message::NotifyFollowers);
        });
    }

    /// Drains every stream, then stops it.
    pub(crate) async fn shutdown(&self, deadline: Duration) -> ShutdownReport {
        let began = Instant::now();
        let report = match self.supervisor() {
            Ok(supervisor) => supervisor.shutdown(deadline).await,
            Err(_) => ShutdownReport::default(),
        };
        // After the deadline, the time of the previous second must do.
        let times =
            futures::future::join(self.publish_unstored_use(), self.runtime.store_last_step());
        _ = timeout(deadline.saturating_sub(began.elapsed()), times).await;
        report
    }

    /// Registers the deadlines of a stream that was found in storage. An actor of the stream
    /// replaces them.
    fn restore(&self, name: &StreamName, state: &StreamState) {
        if state.soft_deleted {
            // A crash may have ended a fork before it released this source.
            return self.release_lost_forks(name, state);
        }
        self.hooks.found(name, state);
        let access = LastAccess::recovered(state, &self.runtime);
        self.deadlines.restore(name, state, &Arc::new(access));
    }
}
