//! Quotas: how many streams, bytes, forks, producers and subscriptions there may be below a prefix.
//!
//! A background task counts the current usage; admitted requests are added to the last count,
//! whether or not they store something. The sum is never too low, so a request that fits needs no
//! access to the storage. One that does not fit waits for a new count, and is refused only if it
//! does not fit beside the stored data.

mod bytes;
mod cluster;
mod current;
mod usage;

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use parking_lot::Mutex;
use streamkeeper::protocol::PrefixMap;
use streamkeeper::protocol::header_name;
use streamkeeper::protocol::subscription::SubscriptionId;
use streamkeeper::server::ServerExt;
use streamkeeper::supervisor::TaskScope;
use streamkeeper::{Producer, Streamkeeper, SubscriptionError};
use streamkeeper_http::{Access, Action, Denied, Reservation, Resource};
use streamkeeper_storage::{Storage, StorageError};
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep, timeout};

use self::cluster::Elsewhere;
pub(crate) use self::current::CurrentQuotas;
use self::usage::{KINDS, Totals, Usage, key};
use crate::cluster::ClusterNode;
use crate::config::StreamQuota;

/// Time between two counts that no request waits for.
const COUNT_INTERVAL: Duration = Duration::from_secs(30);

/// Maximum time that a request waits for a count. Then the last one applies.
const COUNT_TIMEOUT: Duration = Duration::from_secs(2);

/// Maximum time that a count waits, for running writes or after the previous count.
const MAX_PAUSE: Duration = Duration::from_secs(1);

/// One set of quotas.
#[derive(Default)]
pub(crate) struct Quotas {
    quotas: Vec<Quota>,
    /// The indexes of the quotas of each prefix.
    by_prefix: PrefixMap<Vec<usize>>,
    counted: Arc<OnceLock<Counted>>,
    /// This server as a node, if the quotas hold for a cluster.
    node: Arc<OnceLock<Arc<dyn ClusterNode>>>,
    /// The exchanges with other nodes that run in the background.
    renewals: OnceLock<TaskScope>,
    /// Notified when a request waits for a count.
    wanted: Notify,
    /// The time at which the last finished count began.
    counted_at: watch::Sender<Option<Instant>>,
    /// Has a receiver for each running write that was admitted since the last count began.
    writes: Mutex<watch::Sender<()>>,
}

/// The storage and the system whose usage is counted.
struct Counted {
    storage: Arc<dyn Storage>,
    keeper: Streamkeeper,
}

/// The reason why a count failed.
#[derive(Debug, thiserror::Error)]
enum CountError {
    #[error(transparent)]
    Storage(#[from] StorageError),
    #[error(transparent)]
    Subscriptions(#[from] SubscriptionError),
}

#[derive(Default)]
struct Quota {
    limit: StreamQuota,
    used: Mutex<Usage>,
    /// The result of the last count, without the writes that were admitted since.
    stored: Mutex<Totals>,
    /// The time of the next count. `None`: as soon as possible.
    due_at: Mutex<Option<Instant>>,
    /// The shards of a cluster that the last count covers; `None` if they have moved during it.
    counted_shards: Mutex<Option<Vec<u32>>>,
    /// The usage on the other nodes of a cluster.
    elsewhere: Mutex<Elsewhere>,
    /// Held by the request that may have to ask them.
    turn: tokio::sync::Mutex<()>,
}

impl Quotas {
    /// Sets the storage and the system to count.
    pub(crate) fn count_in(&self, storage: Arc<dyn Storage>, keeper: Streamkeeper) {
        // A server has one storage.
        let _ = self.counted.set(Counted { storage, keeper });
    }

    /// Counts a write, or refuses it if it does not fit.
    pub(crate) async fn reserve(
        self: &Arc<Self>,
        access: Access<'_>,
        bytes: usize,
    ) -> Result<Reservation, Denied> {
        let Some((name, more)) = needed(access, bytes) else { return Ok(None) };
        let mut admitted = self.admit_everywhere(name, &more).await;
        if admitted.is_err() && !self.is_repeated(access).await {
            let deadline = Instant::now() + COUNT_TIMEOUT;
            loop {
                tokio::join!(self.recount(name), self.ask_others(name, true));
                admitted = self.admit_everywhere(name, &more).await;
                // Other writes may have taken the room first, and may store nothing.
                let may_fit =
                    admitted.as_ref().is_err_and(|(quota, kind)| quota.fits_stored(&more, kind));
                if !may_fit || Instant::now() >= deadline {
                    break;
                }
            }
        }
        match admitted {
            Ok(reservation) => Ok(reservation),
            // The original may have been stored during the wait.
            Err(_) if self.is_repeated(access).await => Ok(None),
            Err((Quota { limit, .. }, what)) => {
                metrics::counter!("streamkeeper_quota_refusals_total", "quota" => what)
                    .increment(1);
                let detail = format!(
                    "the quota of {what} is exhausted ({limit}); delete unused data, or ask the operator for a larger quota"
                );
                Err(Denied::OverQuota { detail: detail.into() })
            }
        }
    }

    /// The quotas that apply to a name.
    fn of(&self, name: &str) -> impl Iterator<Item = &Quota> {
        // In the order of the configuration, which decides the quota that a refusal names.
        let mut indexes: Vec<usize> = self.by_prefix.matching(name).flatten().copied().collect();
        indexes.sort_unstable();
        indexes.into_iter().map(|index| &self.quotas[index])
    }

    /// Waits for a new count of the quotas of a name.
    async fn recount(&self, name: &str) {
        self.of(name).for_each(|quota| *quota.due_at.lock() = None);
        let now = Some(Instant::now());
        let mut counts = self.counted_at.subscribe();
        self.wanted.notify_one();
        _ = timeout(COUNT_TIMEOUT, counts.wait_for(|begun| *begun >= now)).await;
    }

    /// Adds to the usage, or returns the quota and the name of the limit that would be exceeded.
    fn admit(&self, name: &str, more: &Usage) -> Result<Reservation, (&Quota, &'static str)> {
        // Held to the end, so that concurrent requests cannot take the same room.
        let writes = self.writes.lock();
        for quota in self.of(name) {
            let room = quota.elsewhere.lock().room(&quota.limit);
            quota.used.lock().exceeded(more, room).map_or(Ok(()), |what| Err((quota, what)))?;
        }
        self.of(name).for_each(|quota| quota.used.lock().add(more, &quota.limit));
        Ok(self.of(name).next().map(|_| Box::new(writes.subscribe()) as _))
    }

    /// Whether a request stores nothing, because its stream exists or its producer is further.
    async fn is_repeated(&self, access: Access<'_>) -> bool {
        let (Some(counted), Resource::Stream(name)) = (self.counted.get(), access.resource) else {
            return false;
        };
        match (access.action, access.producer) {
            (Action::Create, _) => {
                matches!(counted.storage.load_without_producers(name).await, Ok(Some(_)))
            }
            (Action::Append, Some(Producer { id, epoch, seq })) => {
                let known = counted.keeper.find_producer(name, id).await;
                known.is_some_and(|known| (*epoch, *seq) <= (known.epoch, known.last_seq))
            }
            _ => false,
        }
    }

    /// Counts periodically. Never returns.
    pub(crate) async fn run(&self) {
        let Some(counted) = self.counted.get() else { return std::future::pending().await };
        let mut shards = None;
        loop {
            let begun = Instant::now();
            // The usage moves with the shards.
            if std::mem::replace(&mut shards, self.shards()) != shards {
                self.quotas.iter().for_each(|quota| *quota.due_at.lock() = None);
            }
            let due = self.quotas.iter().filter(|quota| quota.begin_count(begun));
            let due: Vec<&Quota> = due.collect();
            // The count would miss the writes that were admitted before it, and are not stored yet.
            let writes = std::mem::take(&mut *self.writes.lock());
            _ = timeout(MAX_PAUSE, writes.closed()).await;
            for quota in due {
                let before = self.shards();
                let outcome = quota.count(counted).await;
                *quota.counted_shards.lock() =
                    self.shards().filter(|now| Some(now) == before.as_ref());
                if let Err(error) = outcome {
                    tracing::warn!(quota = %quota.limit, %error, "cannot measure the usage of a quota");
                }
            }
            self.counted_at.send_replace(Some(begun));
            // Refused requests must not keep the server busy with counts.
            sleep(MAX_PAUSE.min(10 * begun.elapsed())).await;
            _ = timeout(MAX_PAUSE, self.wanted.notified()).await;
        }
    }
}

/// The usage that a write adds, and the name that selects its quotas.
fn needed(access: Access<'_>, bytes: usize) -> Option<(&str, Usage)> {
    let name = match access.resource {
        Resource::Stream(name) => name.as_str(),
        Resource::Streams { prefix } => prefix,
        _ => return None,
    };
    let mut more = Usage { bytes: bytes as u64, ..Usage::default() };
    match access.action {
        Action::Create => {
            let is_fork = access.request.headers.contains_key(header_name::STREAM_FORKED_FROM);
            (more.streams, more.forks) = (1, u64::from(is_fork));
        }
        Action::Subscribe => {
            let id = SubscriptionId::from_path(access.request.uri.path().rsplit('/').next()?);
            more.subscriptions.insert(key(&id.ok()?));
        }
        _ => {
            let producer = access.producer.filter(|one| !one.id.is_key());
            more.producers.extend(producer.map(|one| key(&(name, &one.id))));
        }
    }
    Some((name, more))
}

impl Quota {
    /// Whether one kind of a write's usage fits beside the data that the last count has found.
    fn fits_stored(&self, more: &Usage, kind: &str) -> bool {
        let Some(kind) = KINDS.iter().position(|known| *known == kind) else { return false };
        let room = self.elsewhere.lock().room(&self.limit)[kind];
        self.stored.lock()[kind].saturating_add(more.totals()[kind]) <= room
    }

    /// Begins a count if one is due.
    fn begin_count(&self, now: Instant) -> bool {
        let mut due_at = self.due_at.lock();
        let is_due = *due_at <= Some(now);
        if is_due {
            *due_at = Some(now + COUNT_INTERVAL);
            self.used.lock().begin_count();
        }
        is_due
    }

    async fn count(&self, counted: &Counted) -> Result<(), CountError> {
        let mut found =
            usage::of_streams(&*counted.storage, &self.limit, counted.keeper.now()).await?;
        if self.limit.subscriptions.is_some() {
            found.subscriptions =
                usage::subscriptions(&counted.keeper.subscriptions(), &self.limit.prefix).await?;
        }
        *self.stored.lock() = found.totals();
        self.used.lock().end_count(found, &self.limit);
        Ok(())
    }
}
