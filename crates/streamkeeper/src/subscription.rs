//! The supervisor of the subscriptions: one actor for each, started with the system and on demand.

mod actor;
mod actor_table;
mod call_queue;
mod commit;
mod context;
mod decider;
mod degraded;
mod effects;
mod feed;
mod handle;
mod handover;
mod inbox;
mod interest;
mod log;
pub(crate) mod message;
mod operations;
mod pattern_index;
mod remote_streams;
mod state;
mod tail_lookup;
mod tail_updates;
mod tails;
mod timer;
mod wake_event;
mod watch;
mod webhooks;
mod work;

use std::collections::BTreeSet;
use std::fmt;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use futures::{FutureExt, StreamExt};
use parking_lot::{Mutex, RwLock};
use ractor::{Actor, ActorCell};
use streamkeeper_protocol::StreamName;
use streamkeeper_protocol::subscription::{SubscriptionId, SubscriptionState};
use streamkeeper_storage::StorageError;
use streamkeeper_supervisor::{
    Backoff, ChildSpec, ChildStartError, DynamicSupervisor, Observer, ShutdownReport,
    StandardPolicy,
};
use tokio::sync::Semaphore;

pub use self::feed::TailFeed;
pub(crate) use self::handle::Handle;
pub(crate) use self::pattern_index::{MatchedSubscriptions, PatternIndex};
pub use self::remote_streams::{SubscribedStreams, TailPage, WantedStreams};
pub use self::wake_event::WakeEvent;
pub(crate) use self::wake_event::write_here;
pub(crate) use self::watch::StreamWatch;
pub use self::webhooks::{
    TOKEN_LIFETIME, TokenError, TokenPurpose, TokenScope, WebhookFailure, WebhookOutcome, Webhooks,
};
pub use self::work::SubscriptionScope;
pub(crate) use self::work::WorkCall;

use self::actor::{Arguments, Subscription};
use self::actor_table::ActorTable;
use self::call_queue::CallQueue;
use self::handle::ActorEnd;
use self::log::EventLog;
use crate::error::Unavailable;
use crate::registry::Registry;
use crate::runtime::{Runtime, SystemConfig};

/// Number of subscriptions that are loaded concurrently when the system starts.
const LOADS_AT_ONCE: usize = 16;

/// Maximum number of concurrent tail lookups in storage.
const LOOKUPS_AT_ONCE: usize = 16;

/// Number of locks that serialize racing starts of one subscription.
const START_LOCKS: usize = 64;

/// Delay before loading subscriptions is retried.
const LOAD_PAUSE: Duration = Duration::from_secs(1);

/// State shared by all subscriptions of a system.
pub(crate) struct SubscriptionSystem {
    pub(crate) runtime: Arc<Runtime>,
    pub(crate) registry: Arc<Registry>,
    pub(crate) webhooks: Option<Arc<dyn Webhooks>>,
    /// The streams of all systems; `None` if this is the only one.
    remote_streams: Option<Arc<dyn SubscribedStreams>>,
    /// Next follower number of an actor for `remote_streams`.
    followers: AtomicU64,
    actor_table: ActorTable,
    patterns: Arc<PatternIndex>,
    /// Concurrency limits of webhook calls.
    calls: Arc<CallQueue>,
    lookups: Semaphore,
    starts: Vec<tokio::sync::Mutex<()>>,
    /// The current supervisor, replaced at each restart.
    supervisor: RwLock<Option<DynamicSupervisor<SubscriptionKey>>>,
}

/// One start of a subscription. Later subscriptions with the same id have other keys.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) struct SubscriptionKey {
    id: SubscriptionId,
    start: u64,
}

impl fmt::Display for SubscriptionKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.id, f)
    }
}

/// The reason why a subscription has no actor.
#[derive(Debug)]
pub(crate) enum FindError {
    NotFound,
    Unavailable(Unavailable),
}

impl SubscriptionSystem {
    pub(crate) fn new(
        registry: Arc<Registry>,
        patterns: Arc<PatternIndex>,
        webhooks: Option<Arc<dyn Webhooks>>,
        remote_streams: Option<Arc<dyn SubscribedStreams>>,
    ) -> Arc<Self> {
        let runtime = registry.runtime.clone();
        let SystemConfig { webhook_calls, webhook_calls_per_host, .. } = runtime.config;
        let calls = CallQueue::new(webhook_calls, webhook_calls_per_host);
        Arc::new(Self {
            runtime,
            registry,
            webhooks,
            remote_streams,
            followers: AtomicU64::new(0),
            actor_table: ActorTable::default(),
            patterns,
            calls,
            lookups: Semaphore::new(LOOKUPS_AT_ONCE),
            starts: (0..START_LOCKS).map(|_| tokio::sync::Mutex::new(())).collect(),
            supervisor: RwLock::new(None),
        })
    }

    /// Lists at most `limit` subscription ids that start with `prefix`, after `after`, in order.
    pub(crate) async fn list(
        &self,
        prefix: &str,
        after: Option<&SubscriptionId>,
        limit: usize,
    ) -> Result<Vec<SubscriptionId>, StorageError> {
        let prefix = SubscriptionId::stream_prefix() + prefix;
        let after = after.map(SubscriptionId::stream_name);
        let names = self.runtime.storage.list(&prefix, after.as_ref(), limit).await?;
        Ok(names.iter().filter_map(SubscriptionId::of_stream).collect())
    }

    /// Whether no other system serves streams of the same storage.
    pub(crate) fn is_alone(&self) -> bool {
        self.remote_streams.is_none()
    }

    /// The other systems; `None` if this is the only one.
    pub(crate) fn remote_streams(&self) -> Option<&dyn SubscribedStreams> {
        self.remote_streams.as_deref()
    }

    /// The last failed webhook call of a subscription since its actor was started here.
    pub(crate) fn last_failure(&self, id: &SubscriptionId) -> Option<WebhookFailure> {
        self.actor_table.last_failure(id)
    }

    /// The subscriptions that have an actor here.
    pub(crate) fn running(&self) -> Vec<SubscriptionId> {
        self.actor_table.actors(|_| true).into_iter().map(|(id, _)| id).collect()
    }

    /// The subscriptions that match a stream.
    pub(crate) fn matching(&self, stream: &StreamName) -> BTreeSet<SubscriptionId> {
        self.patterns.matching(stream)
    }

    /// Reports changed streams to a reader of this system.
    pub(crate) fn watch(&self) -> StreamWatch {
        StreamWatch::new(self.patterns.clone())
    }

    /// Kills the actor of a subscription; `false` if it is not running.
    pub(crate) async fn kill(&self, id: &SubscriptionId) -> bool {
        let Some(actor) = self.actor_table.get(id) else { return false };
        let Ok(supervisor) = self.supervisor() else { return false };
        supervisor.kill_child(actor.key()).await
    }

    pub(crate) fn supervisor(&self) -> Result<DynamicSupervisor<SubscriptionKey>, Unavailable> {
        self.supervisor.read().clone().ok_or_else(|| self.runtime.refusal())
    }

    fn start_lock(&self, id: &SubscriptionId) -> &tokio::sync::Mutex<()> {
        let mut hasher = DefaultHasher::new();
        id.hash(&mut hasher);
        &self.starts[hasher.finish() as usize % START_LOCKS]
    }

    /// Drains every subscription, then stops it.
    pub(crate) async fn shutdown(&self, deadline: Duration) -> ShutdownReport {
        match self.supervisor() {
            Ok(supervisor) => supervisor.shutdown(deadline).await,
            Err(_) => ShutdownReport::default(),
        }
    }
}

/// Starts the subscription supervisor below `parent`, for the first time or again.
pub(crate) async fn start(
    system: Arc<SubscriptionSystem>,
    parent: ActorCell,
    observer: Arc<dyn Observer<SubscriptionKey>>,
) -> Result<ActorCell, ChildStartError> {
    // The children of an earlier supervisor have ended with it.
    system.actor_table.clear();
    system.patterns.clear();
    let seed = system.runtime.next_u64();
    let supervisor = DynamicSupervisor::start(observer, seed, Some(parent)).await?;
    *system.supervisor.write() = Some(supervisor.clone());
    let tasks = system.runtime.tasks.clone();
    tasks.spawn("subscription_load", async move { load_all(&system, &|_| true).await });
    Ok(supervisor.cell())
}

/// Starts every stored subscription whose stream is `wanted`. Until this is done, subscriptions
/// start on demand.
async fn load_all(system: &Arc<SubscriptionSystem>, wanted: &(dyn Fn(&StreamName) -> bool + Sync)) {
    let all = async {
        let mut after = None;
        loop {
            // Retry after a panic: a subscription that is not loaded wakes no worker.
            let page =
                AssertUnwindSafe(load_page(system, wanted, after.clone())).catch_unwind().await;
            match page.unwrap_or_else(|_| Err("loading panicked".to_owned())) {
                Ok(None) => return,
                Ok(Some(last)) => after = Some(last),
                Err(why) => {
                    tracing::warn!(why, "subscriptions not loaded; retrying");
                    tokio::time::sleep(LOAD_PAUSE).await;
                }
            }
        }
    };
    tokio::select! {
        biased;
        () = all => {}
        () = system.runtime.ending.begun() => {}
    }
}

/// Starts one page of subscriptions and returns the last id; `None` if there are no more.
async fn load_page(
    system: &Arc<SubscriptionSystem>,
    wanted: &(dyn Fn(&StreamName) -> bool + Sync),
    after: Option<StreamName>,
) -> Result<Option<StreamName>, String> {
    let prefix = SubscriptionId::stream_prefix();
    let page = system.runtime.storage.list(&prefix, after.as_ref(), 1000).await;
    let page = page.map_err(|error| error.to_string())?;
    let last = page.last().cloned();
    let wanted = page.iter().filter(|name| wanted(name));
    let ids: Vec<_> = wanted.filter_map(SubscriptionId::of_stream).collect();
    let starts: Vec<_> = ids.into_iter().map(|id| load(system, id)).collect();
    let mut starts = futures::stream::iter(starts).buffer_unordered(LOADS_AT_ONCE);
    while let Some(started) = starts.next().await {
        started?;
    }
    Ok(last)
}

async fn load(system: &Arc<SubscriptionSystem>, id: SubscriptionId) -> Result<(), String> {
    match system.find(&id, false).await {
        Ok(_) | Err(FindError::NotFound) => Ok(()),
        // Another system owns the subscription now.
        Err(FindError::Unavailable(Unavailable::Storage(StorageError::Fenced))) => Ok(()),
        Err(FindError::Unavailable(Unavailable::Storage(error @ StorageError::Corrupt(_)))) => {
            // Continue with the other subscriptions.
            tracing::error!(subscription = %id, %error, "subscription not loaded");
            Ok(())
        }
        Err(FindError::Unavailable(why)) => Err(why.to_string()),
    }
}

impl SubscriptionSystem {
    /// Returns the actor of a subscription. Starts one if there is none.
    pub(crate) async fn find<'a>(
        self: &'a Arc<Self>,
        id: &'a SubscriptionId,
        may_be_absent: bool,
    ) -> Result<Arc<Handle>, FindError> {
        if let Some(actor) = self.actor_table.get(id) {
            return Ok(actor);
        }
        let _starting = self.start_lock(id).lock().await;
        if let Some(actor) = self.actor_table.get(id) {
            return Ok(actor);
        }
        self.runtime.check_running().map_err(FindError::Unavailable)?;
        let loaded = EventLog::load(&self.runtime, id).await;
        let loaded = loaded.map_err(|error| FindError::Unavailable(error.into()))?;
        if loaded.is_none() && !may_be_absent {
            return Err(FindError::NotFound);
        }
        let key = self.actor_table.key(id);
        let spec = child_spec(self.clone(), key.clone(), loaded);
        let supervisor = self.supervisor().map_err(FindError::Unavailable)?;
        let started = supervisor.start_child(key, spec).await;
        started.map_err(|_| FindError::Unavailable(self.runtime.refusal()))?;
        self.actor_table.get(id).ok_or(FindError::Unavailable(Unavailable::Restarting))
    }
}

/// Describes the subscription's actor to its supervisor. The first start uses the state that was
/// loaded to check that the subscription exists; each restart loads it again.
fn child_spec(
    system: Arc<SubscriptionSystem>,
    key: SubscriptionKey,
    loaded: Option<(EventLog, SubscriptionState)>,
) -> ChildSpec {
    let first = Arc::new(Mutex::new(Some(loaded)));
    ChildSpec::new(key.to_string(), policy(), move |supervisor| {
        let system = system.clone();
        let key = key.clone();
        let first = first.lock().take();
        let id = key.id.clone();
        async move {
            let (loaded, may_be_absent) = match first {
                Some(first) => (first, true),
                None => {
                    let loaded = match EventLog::load(&system.runtime, &id).await {
                        // Another system owns the subscription now: this actor ends.
                        Err(StorageError::Fenced) => None,
                        loaded => loaded.map_err(ChildStartError::failed)?,
                    };
                    (loaded, false)
                }
            };
            let end = Arc::new(ActorEnd::default());
            let arguments = Arguments {
                system: system.clone(),
                id: id.clone(),
                loaded,
                may_be_absent,
                end: end.clone(),
            };
            let (actor, _) =
                Subscription::spawn_linked(None, Subscription, arguments, supervisor).await?;
            let cell = actor.get_cell();
            system.actor_table.running(&id, Handle::new(key, actor, end));
            Ok(cell)
        }
    })
}

/// Restarts a crashed subscription without a limit, with growing delays. A quarantine would need an
/// operator to lift it, and the subscription's work must not be forgotten.
pub(crate) fn policy() -> StandardPolicy {
    let backoff = Backoff::doubling(Duration::from_millis(10), Duration::from_secs(30));
    StandardPolicy::transient().intensity(10_000, Duration::from_secs(60)).backoff(backoff)
}
