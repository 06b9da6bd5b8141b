//! Shared services of a system: storage, clock, randomness, limits, tasks and events. This module
//! depends on no other part of the system.

mod arrivals;
mod attached;
mod cache_budget;
mod clock;
mod clock_history;
mod closing;
mod combined;
mod config;
mod contenders;
mod erasure_counts;
mod events;
mod many_producers;
mod memos;
mod message_caches;
mod permits;
mod reply;
mod rules;
mod seeded;
mod servers;
mod steady;
mod steps;
mod timeline;
pub(crate) mod timers;

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use streamkeeper_protocol::Timestamp;
use streamkeeper_protocol::stream::StreamId;
use streamkeeper_storage::Storage;
use streamkeeper_supervisor::{Backoff, TaskFailure, TaskScope};
use tokio::runtime::Handle;
use tokio::sync::{Semaphore, watch};

pub(crate) use self::arrivals::Arrivals;
pub(crate) use self::attached::AttachedStorage;
pub(crate) use self::cache_budget::{CacheBudget, Charge, Evict};
pub use self::clock::{Clock, SystemClock};
use self::clock_history::ClockHistory;
pub use self::clock_history::{ClockOptions, ClockStatus};
pub(crate) use self::closing::ShutdownSignal;
pub(crate) use self::combined::{CombinedStorage, PrefixStorages, StorageLayout};
pub use self::config::SystemConfig;
use self::contenders::Contenders;
use self::erasure_counts::ErasureCounts;
pub use self::events::{EVENT_BACKLOG, Events, SupervisionEvent};
pub(crate) use self::events::{EventBus, seconds};
use self::many_producers::ManyProducers;
pub use self::memos::{Memos, StoredMemos};
pub use self::message_caches::MessageCache;
use self::message_caches::MessageCaches;
pub(crate) use self::permits::{Guard, PermitNotifier, Pool};
pub use self::permits::{Permit, REQUEST_OVERHEAD};
use self::permits::{pool, sibling_pool};
pub(crate) use self::reply::{Reply, ReplyError};
pub(crate) use self::rules::CurrentRules;
pub use self::rules::{SETTING_EVENT, log_ended_protections};
use self::seeded::Rng;
pub(crate) use self::seeded::Seeded;
use self::servers::Servers;
pub use self::steady::{MAX_DRIFT, SteadyClock};
pub use self::timeline::ClockDoubt;
use crate::error::Unavailable;
use crate::fork_sources::ForkSources;

/// Number of large JSON bodies that are framed at once.
const LARGE_BODIES: usize = 4;

/// State shared by all processes of one system. Two systems share nothing.
pub(crate) struct Runtime {
    pub(crate) storage: Arc<dyn Storage>,
    /// The same storage, with the methods that attach a backend and give it up.
    pub(crate) attached: Arc<AttachedStorage>,
    /// Access to fork sources on other systems; `None` if this system has all streams.
    pub(crate) fork_sources: Option<Arc<dyn ForkSources>>,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) clock_history: ClockHistory,
    pub(crate) config: SystemConfig,
    pub(crate) rules: Arc<CurrentRules>,
    pub(crate) events: EventBus,
    /// Signals live readers to end.
    pub(crate) closing: ShutdownSignal,
    /// Set once the system ends or the application has ended live reads, which a restart of the
    /// tree must not undo.
    pub(crate) closing_for_good: ShutdownSignal,
    /// Like `closing_for_good`, but not set during a drain. It ends what running requests need:
    /// projections, readers of answers, and waits for room.
    pub(crate) drained: ShutdownSignal,
    pub(crate) servers: Mutex<Servers>,
    /// Each answer that is being written holds a receiver.
    pub(crate) running_answers: watch::Sender<()>,
    /// Signals that the system ends, so that background work stops waiting.
    pub(crate) ending: ShutdownSignal,
    /// The error of requests while the tree is not running. `Restarting` if it may start again.
    end: Mutex<Option<Unavailable>>,
    /// Short-lived tasks. A panic in one is counted, logged, and reported to the caller that waits
    /// for it.
    pub(crate) tasks: TaskScope,
    /// Writes that were accepted, but have not reached their streams. A shutdown waits for them.
    pub(crate) writes: TaskScope,
    /// Tasks that outlive a restart of the tree. Each ends by itself.
    pub(crate) lasting: TaskScope,
    /// Limits how many large bodies are framed at once: a permit covers only the body, not the
    /// memory that framing needs.
    pub(crate) large_bodies: Semaphore,
    /// Memory budget of all tail caches.
    pub(crate) tail_caches: Arc<CacheBudget>,
    pub(crate) message_caches: MessageCaches,
    pub(crate) erasure_counts: ErasureCounts,
    pub(crate) pending: Arc<Pool>,
    /// Announced appends of producers that have not reached their streams yet.
    pub(crate) arrivals: Arrivals,
    pub(crate) contenders: Contenders,
    /// The latest time at which requests may have failed without reaching their streams.
    pub(crate) last_outage: Mutex<Option<Timestamp>>,
    pub(crate) many_producers: ManyProducers,
    rng: Rng,
}

impl Runtime {
    /// Creates the services of a system that has no storage yet, and refuses requests until
    /// [`resume`](Self::resume). Its tasks run on the current tokio runtime.
    pub(crate) fn new(
        fork_sources: Option<Arc<dyn ForkSources>>,
        clock: Arc<dyn Clock>,
        clock_options: ClockOptions,
        config: SystemConfig,
        seed: u64,
    ) -> Arc<Self> {
        let count = |failure: &TaskFailure| {
            metrics::counter!("streamkeeper_task_failed_total", "task" => failure.task)
                .increment(1);
        };
        let config = config.with_capped_durations();
        let executor = Handle::current();
        let attached = Arc::new(AttachedStorage::new(executor.clone(), config.storage_patience));
        let runtime = Self {
            storage: attached.clone(),
            attached,
            fork_sources,
            clock,
            clock_history: ClockHistory::new(clock_options),
            config,
            rules: Arc::default(),
            events: EventBus::default(),
            closing: ShutdownSignal::default(),
            closing_for_good: ShutdownSignal::default(),
            drained: ShutdownSignal::default(),
            servers: Mutex::default(),
            running_answers: watch::Sender::default(),
            ending: ShutdownSignal::default(),
            end: Mutex::default(),
            tasks: TaskScope::on(executor.clone(), count),
            writes: TaskScope::on(executor.clone(), count),
            lasting: TaskScope::on(executor, count),
            large_bodies: Semaphore::new(LARGE_BODIES),
            tail_caches: CacheBudget::new(config.recent_bytes),
            message_caches: MessageCaches::default(),
            erasure_counts: ErasureCounts::default(),
            pending: pool(config.pending_bytes),
            contenders: Contenders::default(),
            arrivals: Arrivals::new(seed),
            last_outage: Mutex::default(),
            many_producers: ManyProducers::default(),
            rng: Rng::new(seed),
        };
        runtime.begin_end(Unavailable::Restarting);
        runtime.closing.begin();
        Arc::new(runtime)
    }

    /// Records that the tree ends. The first reason that is final stays.
    pub(crate) fn begin_end(&self, reason: Unavailable) {
        let mut end = self.end.lock();
        if reason.is_end() {
            self.closing_for_good.begin();
            self.drained.begin();
        }
        if !end.as_ref().is_some_and(Unavailable::is_end) {
            *end = Some(reason);
        }
        self.ending.begin();
    }

    /// Accepts requests, because the tree starts. Returns `false` if the system has ended for good.
    pub(crate) fn resume(&self) -> bool {
        let mut end = self.end.lock();
        if end.as_ref().is_some_and(Unavailable::is_end) {
            return false;
        }
        *end = None;
        self.tasks.reopen();
        self.writes.reopen();
        self.closing.reset();
        if self.closing_for_good.has_begun() {
            self.closing.begin();
        }
        self.ending.reset();
        true
    }

    /// Whether a drain has begun, and running requests may still finish.
    pub(crate) fn is_draining(&self) -> bool {
        self.closing_for_good.has_begun() && !self.drained.has_begun()
    }

    /// Fails once the tree ends.
    pub(crate) fn check_running(&self) -> Result<(), Unavailable> {
        if self.ending.has_begun() { Err(self.refusal()) } else { Ok(()) }
    }

    /// The error of a request that a supervisor did not serve. Unless the system ends, the
    /// supervisor is restarted.
    pub(crate) fn refusal(&self) -> Unavailable {
        self.end.lock().clone().unwrap_or(Unavailable::Restarting)
    }

    /// The error of a wait that the end of live reads has interrupted.
    pub(crate) fn closing_error(&self) -> Unavailable {
        match &*self.end.lock() {
            Some(reason) => reason.clone(),
            None if self.closing.has_begun() => Unavailable::ShuttingDown,
            // The tree has started again since.
            None => Unavailable::Restarting,
        }
    }

    /// Takes a permit from the system's pool for a request with a body of `bytes`.
    pub(crate) fn permit(&self, bytes: usize) -> Result<Permit, Unavailable> {
        Permit::take(&self.pending, bytes)
    }

    /// Refuses an append with a body of `bytes` that even an idle system has no room for.
    pub(crate) fn check_append_size(&self, bytes: usize) -> Result<(), Unavailable> {
        let limit = self.config.pending_bytes.min(self.config.pending_bytes_per_stream);
        permits::check_fits(bytes.saturating_add(REQUEST_OVERHEAD), limit)
    }

    /// Creates the pool for the pending requests of one stream.
    pub(crate) fn stream_pool(&self) -> Arc<Pool> {
        sibling_pool(&self.pending, self.config.pending_bytes_per_stream)
    }

    /// Notifier for returned permits.
    pub(crate) fn permit_notifier(&self) -> &PermitNotifier {
        self.pending.notifier()
    }

    /// Creates the id of a new incarnation.
    pub(crate) fn next_id(&self) -> StreamId {
        self.rng.next_id(self.clock.now())
    }

    pub(crate) fn next_u64(&self) -> u64 {
        self.rng.next_u64()
    }

    /// The delay before a retry, with jitter that the seed determines.
    pub(crate) fn retry_delay(&self, backoff: Backoff, attempt: u32) -> Duration {
        #[expect(clippy::cast_precision_loss, reason = "chance needs no precision")]
        let chance = self.next_u64() as f64 / u64::MAX as f64;
        backoff.delay(attempt, chance)
    }
}
