//! [`JetStreamStorage`]: the shards that this node owns, as one [`Storage`].

mod acquire;
mod damage;
mod erase;
mod listen;
mod renewal;
mod runs;
mod shard;
mod term;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use async_nats::jetstream::kv;
use async_trait::async_trait;
use futures::future::join_all;
use futures::{StreamExt, TryStreamExt};
use streamkeeper_protocol::stream::{Numbered, Record, Run, StreamId, StreamState};
use streamkeeper_protocol::{Batch, StreamName};
use streamkeeper_storage::codec::decode_state;
use streamkeeper_storage::{
    Chunk, Commit, Entry, Eraser, Feature, Range, Storage, StorageError, StorageHealth,
    StorageProblemKind, StreamSize,
};
use tokio::sync::broadcast;
use tokio::time::{Instant, sleep};

use self::acquire::{PAUSE, announce, scan};
use self::listen::listen;
use self::shard::{Owned, Shard};
use crate::connect::{self, Connected, Purpose};
use crate::format::names::shard_of;
use crate::format::version_with;
use crate::nats::NatsOptions;
use crate::nats::errors::failed;
use crate::nats::link::NatsLink;
use crate::nats::options::{AcquireError, ConnectError, JetStreamOptions, Term};
use crate::servers::ServerCheck;
use crate::shards::ShardStreams;
use crate::streams::Streams;
use crate::streams::{sweep, trim};
use crate::task::Background;
use crate::upgrade::{self, StoredFormat};
use crate::write::inspect::Announcement;
use crate::write::queue::Request;

/// Maximum time to retry a takeover.
const TIMEOUT: Duration = Duration::from_secs(20);

/// A storage in NATS JetStream, replicated on several machines. Acknowledged data is on a majority
/// of them.
///
/// Stream names are distributed over shards. Each shard is written by one node at a time: the last
/// one that has [acquired](Self::acquire) it. Requests for streams of other shards fail with
/// [`StorageError::Fenced`].
///
/// When the storage is dropped, it writes the accepted commits in the background.
pub struct JetStreamStorage {
    node: Arc<Node>,
    nats: NatsOptions,
    bucket: kv::Store,
    /// The random number of the last import.
    restore: Option<u64>,
    /// The check of the NATS servers, and the task that repeats it. An import has none.
    servers: Option<(Arc<ServerCheck>, Background)>,
    /// The tasks that free space, and those that watch for other owners, lost shards and an
    /// upgrade.
    _background: [Background; 6],
}

struct Node {
    streams: Arc<Streams>,
    shards: Vec<Shard>,
    lost: broadcast::Sender<u32>,
    has_lost: AtomicBool,
}

impl JetStreamStorage {
    /// Connects to NATS, checks its servers, and creates or checks the streams and the bucket
    /// there. The storage owns no shard yet.
    ///
    /// # Errors
    ///
    /// See [`ConnectError`].
    pub async fn connect(options: JetStreamOptions) -> Result<Self, ConnectError> {
        Ok(Self::start(connect::open(&options, Purpose::Serve).await?, options))
    }

    pub(crate) fn start(connected: Connected, options: JetStreamOptions) -> Self {
        let Connected { source, bucket, shards, restore, format, servers, .. } = connected;
        let stored = ShardStreams::of(&source.link.client, source.names.clone(), shards);
        let watcher = Background::start("looking for lost shards", move || stored.clone().watch());
        let streams = Arc::new(Streams::new(source, &options));
        streams.format.store(format, Ordering::Relaxed);
        let node = Arc::new(Node {
            streams: streams.clone(),
            shards: (0..shards).map(|_| Shard::default()).collect(),
            lost: broadcast::Sender::new(MAX_LOST),
            has_lost: AtomicBool::new(false),
        });
        let upgrade = Background::start("looking for an upgrade", {
            let streams = streams.clone();
            move || upgrade::watch(streams.clone())
        });
        let trimmer = Background::start("trimming journals", {
            let streams = streams.clone();
            move || trim::run(streams.clone())
        });
        let sweeper = Background::start("dropping old messages", move || {
            let streams = streams.clone();
            async move { sweep::run(&streams).await }
        });
        let listener = Background::start("listening to other owners", {
            let node = node.clone();
            move || listen(node.clone())
        });
        let renewal = Background::start("renewing the oldest messages", {
            let node = node.clone();
            move || renewal::run(node.clone())
        });
        let background = [sweeper, trimmer, renewal, listener, watcher, upgrade];
        let servers = servers.map(Arc::new).map(|check| {
            let watched = check.clone();
            (check, Background::start("checking the NATS servers", move || watched.clone().watch()))
        });
        Self { node, nats: options.nats, bucket, restore, servers, _background: background }
    }

    /// The number of shards, which was fixed when the cluster was created.
    pub fn shard_count(&self) -> u32 {
        self.node.shards.len() as u32
    }

    /// The upgrade that must precede the first takeover, if the cluster has a format that this
    /// release only reads.
    pub fn required_upgrade(&self) -> Option<StoredFormat> {
        self.node.streams.required_upgrade()
    }

    /// Takes over a shard. From now on the previous owner can no longer write. `node` is the name
    /// that other nodes see as the owner.
    ///
    /// Returns the new term, or the current one if this node owns the shard already. Not
    /// cancellation safe: the previous owner may be deposed although the call was cancelled.
    ///
    /// # Errors
    ///
    /// JetStream does not answer within 20 s, another node takes the shard over meanwhile, there is
    /// no such shard, or the cluster lacks its [required upgrade](Self::required_upgrade).
    pub async fn acquire(&self, shard: u32, node: &str) -> Result<Term, AcquireError> {
        let count = self.shard_count();
        let slot = self.node.shards.get(shard as usize);
        let slot = slot.ok_or(AcquireError::NoSuchShard { shard, count })?;
        let _turn = slot.turn.lock().await;
        while let Some(owned) = slot.current() {
            if !owned.queue.is_closed() {
                return Ok(owned.term);
            }
            // The shard was lost just now.
            owned.end().await;
        }
        let format = self.node.streams.expect_writable_format().await;
        format.map_err(|error| AcquireError::Unavailable { shard, reason: error.to_string() })?;
        let source = &self.node.streams.source;
        let token = source.link.client.new_inbox();
        let deadline = Instant::now() + TIMEOUT;
        // The terms of a lost shard start again when it is replaced.
        *slot.heard.lock() = Announcement::default();
        loop {
            let reason = match announce(source, shard, &token, node).await {
                Ok(term) => match scan(&self.node.streams, shard, term, deadline).await {
                    Ok((listing, _)) if listing.last > term || slot.has_successor(term, &token) => {
                        let reason = "another node has taken it over meanwhile".to_owned();
                        return Err(AcquireError::Unavailable { shard, reason });
                    }
                    Ok(content) => match self.find_run(shard, term, &content.1).await {
                        Ok(()) => return Ok(self.begin(shard, term, token, content)),
                        Err(error) => format!("its last loss is unknown: {error}"),
                    },
                    Err(error) => format!("its streams cannot be listed: {error}"),
                },
                Err(reason) => reason,
            };
            if Instant::now() > deadline {
                return Err(AcquireError::Unavailable { shard, reason });
            }
            sleep(PAUSE).await;
        }
    }

    /// Releases a shard: writes the accepted commits, and removes its streams from memory. Another
    /// node may acquire it at any time.
    pub async fn release(&self, shard: u32) {
        let Some(slot) = self.node.shards.get(shard as usize) else { return };
        let _turn = slot.turn.lock().await;
        let Some(owned) = slot.current() else { return };
        owned.released.store(true, Ordering::Relaxed);
        owned.queue.close(StorageError::Fenced);
        owned.end().await;
    }

    /// Whether this node owns a shard, according to its own information.
    pub fn owns(&self, shard: u32) -> bool {
        self.node.owned(shard).is_some()
    }

    /// Proves that this node still owned a shard after this call began, by storing a message of any
    /// stream.
    ///
    /// # Errors
    ///
    /// Another node owns it, or JetStream does not answer within 10 s.
    pub async fn prove(&self, shard: u32) -> Result<(), StorageError> {
        let owned = self.node.owned(shard).ok_or(StorageError::Fenced)?;
        owned.queue.ask(Request::Proof).await
    }

    /// The current term of each shard, regardless of its owner; `None` if JetStream does not
    /// answer.
    pub async fn latest_terms(&self) -> Option<Vec<u64>> {
        let source = &self.node.streams.source;
        let shards = 0..self.shard_count();
        let latest = join_all(shards.map(|shard| source.announcement(shard))).await;
        let terms = latest.into_iter().map(|latest| latest.map(|latest| latest.term));
        terms.map(|term| term.filter(|term| *term > 0)).collect()
    }

    /// Records the outcome of a write to JetStream that the caller has sent with
    /// [`client`](Self::client) at `sent`. If no writes are confirmed, the connection switches to
    /// another NATS server.
    pub async fn sent(&self, sent: Instant, is_confirmed: bool) {
        self.node.streams.source.link.sent(sent, is_confirmed).await;
    }

    /// Reports the shards that this node loses to other nodes from now on.
    pub fn lost(&self) -> broadcast::Receiver<u32> {
        self.node.lost.subscribe()
    }

    /// The prefix of all names in JetStream, see [`JetStreamOptions::prefix`].
    pub fn prefix(&self) -> String {
        self.node.streams.source.names.bucket()
    }

    /// Opens another connection to the same NATS servers, for data that must not wait behind the
    /// records. `name` is the name of the connection in NATS.
    ///
    /// # Errors
    ///
    /// See [`NatsLink::connect`].
    pub async fn connect_apart(&self, name: &str) -> Result<NatsLink, ConnectError> {
        NatsLink::connect(&self.nats, name).await
    }

    /// The connection to NATS.
    pub fn client(&self) -> async_nats::Client {
        self.node.streams.source.link.client.clone()
    }
}

/// Number of losses that can wait for a slow receiver.
const MAX_LOST: usize = 4096;

impl Drop for JetStreamStorage {
    fn drop(&mut self) {
        for shard in &self.node.shards {
            if let Some(owned) = &*shard.owned.lock() {
                owned.released.store(true, Ordering::Relaxed);
                owned.queue.close(StorageError::Fenced);
            }
        }
    }
}

impl Node {
    fn owned(&self, shard: u32) -> Option<Arc<Owned>> {
        let owned = self.shards.get(shard as usize)?.current();
        owned.filter(|owned| !owned.queue.is_closed())
    }

    /// The shard of a name, if it is owned.
    fn owner_of(&self, name: &StreamName) -> Result<Arc<Owned>, StorageError> {
        let shard = shard_of(name, self.shards.len() as u32);
        self.owned(shard).ok_or(StorageError::Fenced)
    }

    fn submit(&self, entry: Entry, imported: Option<Box<StreamState>>) -> Commit {
        let (completer, commit) = Commit::pending();
        match self.owner_of(&entry.name) {
            Ok(owned) => owned.queue.push(Request::Commit(entry, imported, completer)),
            Err(error) => return Commit::ready(Err(error)),
        }
        commit
    }

    /// Checks a result of "not found" for a name: it is only valid if the node owned the shard the
    /// whole time.
    fn still_owns(&self, name: &StreamName, owned: &Arc<Owned>) -> Result<(), StorageError> {
        Arc::ptr_eq(&self.owner_of(name)?, owned).ok_or(StorageError::Fenced)
    }

    /// Handles the end of a shard's writer.
    fn forget(&self, shard: u32, owned: &Arc<Owned>, why: &str) {
        owned.queue.close(StorageError::Fenced);
        owned.queue.refuse(&StorageError::Fenced);
        self.streams.index.forget(shard);
        self.streams.sweeper.forget(shard);
        self.streams.stalls.forget(shard);
        *self.shards[shard as usize].owned.lock() = None;
        if !owned.released.load(Ordering::Relaxed) {
            tracing::warn!(shard, term = owned.term.0, "lost a shard: {why}");
            self.has_lost.store(true, Ordering::Relaxed);
            // There may be no receiver.
            let _ = self.lost.send(shard);
        }
    }
}

#[async_trait]
impl Storage for JetStreamStorage {
    async fn load(&self, name: &StreamName) -> Result<Option<StreamState>, StorageError> {
        let owned = self.node.owner_of(name)?;
        // An actor that was restarted must see the commits that its predecessor had in flight.
        // Other reads must not wait for a round.
        if owned.queue.has_in_flight(name) {
            owned.queue.ask(Request::Barrier).await?;
        }
        let Some(incarnation) = self.node.streams.index.by_name(name) else {
            return self.node.still_owns(name, &owned).map(|()| None);
        };
        let state = self.node.streams.state(&incarnation).await;
        let state = self.node.confirmed(&incarnation, state).await?;
        Ok(state.map(Arc::unwrap_or_clone))
    }

    async fn load_without_producers(
        &self,
        name: &StreamName,
    ) -> Result<Option<StreamState>, StorageError> {
        let owned = self.node.owner_of(name)?;
        if !owned.queue.has_in_flight(name)
            && let Some(incarnation) = self.node.streams.index.by_name(name)
            && let Some(Ok(state)) = incarnation.held().outline.as_deref().map(decode_state)
        {
            return Ok(Some(state));
        }
        self.load(name).await
    }

    fn commit(&self, entry: Entry) -> Commit {
        self.node.submit(entry, None)
    }

    fn import(&self, name: StreamName, state: StreamState, batch: Option<Batch>) -> Commit {
        let at = state.appended_at;
        let record =
            Record::Appended { batch, producer: None, note: None, seq: None, closes: false, at };
        self.node.submit(Entry { name, id: state.id, follows: 0, record }, Some(Box::new(state)))
    }

    fn delete_corrupt(&self, name: &StreamName, incarnation: Option<StreamId>) -> Commit {
        let found = self.node.streams.index.by_name(name).map(|found| found.id);
        let Some(id) = found.filter(|id| incarnation.is_none_or(|wanted| wanted == *id)) else {
            return Commit::ready(Err(StorageError::NotFound));
        };
        // No state has this version, so the writer refuses it if it can read one.
        self.commit(Entry { name: name.clone(), id, follows: 0, record: Record::Deleted })
    }

    async fn read(&self, range: Range) -> Result<Vec<Chunk>, StorageError> {
        let owned = range.name.as_ref().map(|name| (name, self.node.owner_of(name)));
        if let Some(incarnation) = self.node.streams.index.by_id(range.id) {
            let page = self.node.streams.read(&incarnation, &range).await;
            return self.node.confirmed(&incarnation, page).await;
        }
        match owned {
            Some((name, owned)) => self.node.still_owns(name, &owned?)?,
            // The stream may be on a shard of another node. A search for one that has ended here
            // would find what is not purged yet, or wait in vain.
            None if !self.owns_all() && !self.node.streams.index.has_ended(range.id) => {
                return if range.from < range.until {
                    self.node.streams.read_inherited(&range, self.shard_count()).await
                } else {
                    Err(StorageError::Fenced)
                };
            }
            None => {}
        }
        Err(StorageError::NotFound)
    }

    async fn numbered_before(
        &self,
        _: Option<&StreamName>,
        id: StreamId,
        position: u64,
    ) -> Result<Option<Numbered>, StorageError> {
        let streams = &self.node.streams;
        let Some(incarnation) = streams.index.by_id(id) else {
            return streams.inherited_numbered_before(id, position, self.shard_count()).await;
        };
        let numbered = streams.numbered_before(&incarnation, position).await;
        self.node.confirmed(&incarnation, numbered).await
    }

    async fn list(
        &self,
        prefix: &str,
        after: Option<&StreamName>,
        limit: usize,
    ) -> Result<Vec<StreamName>, StorageError> {
        Ok(self.node.streams.index.select(prefix, after, limit, |_| true))
    }

    async fn sizes(
        &self,
        prefix: &str,
        after: Option<&StreamName>,
        limit: usize,
    ) -> Result<Vec<(StreamName, StreamSize)>, StorageError> {
        // The state of a dormant stream without an outline is a round trip away.
        const CONCURRENT_LOADS: usize = 32;
        let names = futures::stream::iter(self.list(prefix, after, limit).await?);
        let load = |name| async move { StreamSize::load(self, &name).await.map(|it| (name, it)) };
        names.map(load).buffered(CONCURRENT_LOADS).try_collect().await
    }

    async fn scheduled(
        &self,
        after: Option<&StreamName>,
        limit: usize,
    ) -> Result<Vec<StreamName>, StorageError> {
        Ok(self
            .node
            .streams
            .index
            .select("", after, limit, |incarnation| incarnation.is_scheduled()))
    }

    fn is_unscheduled(&self, name: &StreamName) -> bool {
        self.node.streams.index.by_name(name).is_some_and(|incarnation| !incarnation.is_scheduled())
    }

    fn name_of(&self, id: StreamId) -> Option<StreamName> {
        self.node.streams.index.by_id(id).map(|incarnation| incarnation.name.clone())
    }

    fn run(&self, name: &StreamName) -> Option<Run> {
        self.run_of(crate::shard_of(name, self.shard_count()))
    }

    fn refuses(&self, feature: Feature) -> bool {
        self.node.streams.format() < version_with(feature)
    }

    async fn allow(&self, feature: Feature) -> Result<bool, StorageError> {
        let streams = &self.node.streams;
        let not_ready = |error| failed(error).before_it_began();
        let is_alone = streams.notifier.get().is_none() && self.owns_all();
        if is_alone && streams.refresh_format().await.map_err(not_ready)? < version_with(feature) {
            streams.upgrade_alone(feature).await.map_err(not_ready)?;
        }
        Ok(streams.refresh_format().await.map_err(not_ready)? >= version_with(feature))
    }

    fn eraser(&self) -> Option<&dyn Eraser> {
        Some(self)
    }

    fn set_cache_bytes(&self, most: u64) {
        self.node.streams.cache.set_bytes(most);
    }

    fn health(&self) -> StorageHealth {
        let owned: Vec<_> =
            self.node.shards.iter().filter_map(|s| s.owned.lock().clone()).collect();
        let stalled =
            |health: StorageHealth, it: String| health.with(StorageProblemKind::Stalled, it);
        let stalls = self.node.streams.stalls.problems();
        let mut health = stalls.into_iter().fold(StorageHealth::healthy(), stalled);
        for problem in self.servers.iter().flat_map(|(check, _)| check.problems()) {
            health = health.with(StorageProblemKind::Unsynced, problem);
        }
        if owned.is_empty() && self.node.has_lost.load(Ordering::Relaxed) {
            return health
                .with(StorageProblemKind::Fenced, "other nodes have taken over all shards");
        }
        match owned.iter().find_map(|owned| owned.queue.refusal()) {
            Some(StorageError::NotReady(why)) => health.with(StorageProblemKind::Shortage, why),
            _ => health,
        }
    }
}
