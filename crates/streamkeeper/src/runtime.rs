//! Shared services of a system: storage, clock, randomness, limits, tasks and events. This module
//! depends on no other part of the system.

mod arrivals;
mod cache_budget;
mod clock;
mod closing;
mod config;
mod events;
mod message_caches;
mod permits;
mod reply;
mod rng;
mod round;
mod seeded;
mod steady;

use std::sync::Arc;

use streamkeeper_protocol::stream::StreamId;
use streamkeeper_storage::Storage;
use streamkeeper_supervisor::{TaskFailure, TaskScope};

pub(crate) use self::arrivals::Arrivals;
pub(crate) use self::cache_budget::{CacheBudget, Charge, Evict};
pub use self::clock::{Clock, SystemClock};
pub(crate) use self::closing::ShutdownSignal;
pub use self::config::SystemConfig;
pub use self::events::{EVENT_BACKLOG, Events, SupervisionEvent};
pub(crate) use self::events::{EventBus, seconds};
pub use self::message_caches::MessageCache;
use self::message_caches::MessageCaches;
pub(crate) use self::permits::{Guard, PermitNotifier, Pool};
pub use self::permits::{Permit, REQUEST_OVERHEAD};
use self::permits::{pool, sibling_pool};
pub(crate) use self::reply::{Reply, ReplyError};
use self::rng::Rng;
pub(crate) use self::round::Round;
pub(crate) use self::seeded::Seeded;
pub use self::steady::{MAX_DRIFT, SteadyClock};
use crate::error::Unavailable;
use crate::fork_sources::ForkSources;

/// State shared by all processes of one system. Two systems share nothing.
pub(crate) struct Runtime {
    pub(crate) storage: Arc<dyn Storage>,
    /// Access to fork sources on other systems; `None` if this system has all streams.
    pub(crate) fork_sources: Option<Arc<dyn ForkSources>>,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) config: SystemConfig,
    pub(crate) events: EventBus,
    /// Signals live readers to end.
    pub(crate) closing: ShutdownSignal,
    /// Short-lived tasks. A panic in one is counted, logged, and reported to the caller that waits
    /// for it.
    pub(crate) tasks: TaskScope,
    /// Memory budget of all tail caches.
    pub(crate) tail_caches: Arc<CacheBudget>,
    pub(crate) message_caches: MessageCaches,
    pub(crate) pending: Arc<Pool>,
    /// Announced appends of producers that have not reached their streams yet.
    pub(crate) arrivals: Arrivals,
    rng: Rng,
}

impl Runtime {
    pub(crate) fn new(
        storage: Arc<dyn Storage>,
        fork_sources: Option<Arc<dyn ForkSources>>,
        clock: Arc<dyn Clock>,
        config: SystemConfig,
        seed: u64,
    ) -> Arc<Self> {
        let count = |failure: &TaskFailure| {
            metrics::counter!("streamkeeper_task_failed_total", "task" => failure.task)
                .increment(1);
        };
        Arc::new(Self {
            storage,
            fork_sources,
            clock,
            config,
            events: EventBus::default(),
            closing: ShutdownSignal::default(),
            tasks: TaskScope::new(count),
            tail_caches: CacheBudget::new(config.recent_bytes),
            message_caches: MessageCaches::default(),
            pending: pool(config.pending_bytes),
            arrivals: Arrivals::new(seed),
            rng: Rng::new(seed),
        })
    }

    /// Takes a permit from the system's pool for a request with a body of `bytes`.
    pub(crate) fn permit(&self, bytes: usize) -> Result<Permit, Unavailable> {
        Permit::take(&self.pending, bytes)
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
}
