//! The bucket in JetStream through which the nodes of a cluster communicate.
//!
//! ```text
//! node.NAME     the last heartbeat of a node
//! drain.NAME    an operator wants the node to have no shards
//! format        the version of the stored data
//! secret        signs the requests that nodes forward
//! webhook-keys  sign webhooks and the tokens of workers
//! ```

use std::collections::BTreeMap;
use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;

use async_nats::Subscriber;
use async_nats::jetstream::context::{
    ContextBuilder, GetStreamError, GetStreamErrorKind, KeyValueError,
};
use async_nats::jetstream::{ErrorCode, kv};
use bytes::Bytes;
use futures::future::join_all;
use streamkeeper_storage_jetstream::{
    ConnectError, JetStreamStorage, NatsLink, NatsOptions, ShardReplicas, ShardStreams,
    check_connected, patiently, replica_differences, replicas,
};
use tokio::time::sleep;

use crate::membership::contents::{Contents, DRAIN, Heartbeat, NODE, revision};
use crate::membership::roster::Member;
use crate::membership::rules;

const SECRET: &str = "secret";
const SECRET_BYTES: usize = 32;
/// Maximum number of reads of the secret while the servers agree on it.
const MAX_ATTEMPTS: usize = 50;
const PAUSE: Duration = Duration::from_millis(100);
/// Time after which a request to JetStream is repeated. Requests get lost while its servers elect a
/// leader.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);
/// Timeout for requests of operators: longer than JetStream usually takes to elect a leader.
const TIMEOUT: Duration = Duration::from_secs(15);
/// Pause before a server is asked again that has not yet replicated what another one has stored.
const REPLICATION_PAUSE: Duration = Duration::from_millis(10);

/// JetStream does not meet a requirement of the cluster.
#[derive(Debug, Clone, thiserror::Error)]
#[error("the bucket of the cluster: {what}: {reason}")]
pub struct BucketError {
    what: &'static str,
    reason: String,
}

impl BucketError {
    /// The error if JetStream does not answer in time.
    pub(crate) fn silence() -> Self {
        Self { what: "a heartbeat", reason: "no answer from JetStream".to_owned() }
    }
}

fn failed<E: Display>(what: &'static str) -> impl Fn(E) -> BucketError {
    move |error| BucketError { what, reason: error.to_string() }
}

/// The bucket of a cluster. It has its own connection to NATS, so that heartbeats do not wait
/// behind the data of the streams.
#[derive(Debug, Clone)]
pub struct ClusterBucket {
    store: kv::Store,
    pub(crate) link: Arc<NatsLink>,
}

/// A node as seen by an operator.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Sighting {
    /// Its last heartbeat.
    pub member: Member,
    /// Whether it has sent a heartbeat between two reads.
    pub lives: bool,
    /// Whether an operator has drained it.
    pub drained: bool,
}

/// A value that the nodes have agreed on. It may be secret.
#[derive(Clone)]
pub struct Agreed {
    /// The latest value.
    pub value: Vec<u8>,
    /// The revision of the value, by which [`ClusterBucket::replace`] knows it.
    pub revision: u64,
}

impl std::fmt::Debug for Agreed {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Agreed").field("revision", &self.revision).finish_non_exhaustive()
    }
}

impl ClusterBucket {
    /// Opens the bucket of the cluster that a storage belongs to.
    ///
    /// # Errors
    ///
    /// JetStream has no such bucket, or does not answer.
    pub async fn of(storage: &JetStreamStorage) -> Result<Self, BucketError> {
        Self::open(storage.connect_apart("streamkeeper heartbeats").await, storage.prefix()).await
    }

    async fn open(
        link: Result<NatsLink, ConnectError>,
        prefix: String,
    ) -> Result<Self, BucketError> {
        let link = Arc::new(link.map_err(failed("opening"))?);
        let jetstream = ContextBuilder::new().timeout(REQUEST_TIMEOUT).build(link.client().clone());
        let get_store = || jetstream.get_key_value(&prefix);
        let store = patiently(TIMEOUT, get_store, |error| !is_refusal(error)).await;
        store.map(|store| Self { store, link }).map_err(|error| {
            if is_missing(&error) {
                BucketError {
                    what: "opening",
                    reason: format!(
                        "JetStream has no cluster {prefix}: no server was started with it"
                    ),
                }
            } else {
                failed("opening")(error)
            }
        })
    }

    /// Like `of`, but through a new connection, for the tools of operators.
    ///
    /// # Errors
    ///
    /// NATS cannot be reached, or there is no such cluster.
    pub async fn connect(nats: &NatsOptions, prefix: String) -> Result<Self, BucketError> {
        Self::open(NatsLink::connect(nats, "streamkeeper cluster").await, prefix).await
    }

    /// The name of the cluster.
    pub(crate) fn name(&self) -> &str {
        &self.store.name
    }

    /// Reads the heartbeats twice to find the live nodes: a live node sends one in between.
    ///
    /// # Errors
    ///
    /// JetStream does not answer within 15 s.
    pub async fn sightings(
        &self,
        time: Duration,
    ) -> Result<BTreeMap<String, Sighting>, BucketError> {
        let before = self.contents().await?;
        // Nodes with a long lease would send no heartbeat in time.
        self.notify().await;
        sleep(time).await;
        let Contents { members, drained, .. } = self.contents().await?;
        let mut found = BTreeMap::new();
        for (node, member) in members {
            let lives = !before.members.iter().any(|seen| (&seen.0, &seen.1) == (&node, &member));
            let drained = drained.contains(&node);
            match member {
                Some(member) => drop(found.insert(node, Sighting { member, lives, drained })),
                None => drop(found.remove(&node)),
            }
        }
        Ok(found)
    }

    /// The URL of another live node with the same name, which sends a heartbeat within `time`. A
    /// heartbeat in the bucket alone proves nothing, because a killed node leaves one, too.
    pub(crate) async fn namesake(
        &self,
        node: &str,
        url: &str,
        time: Duration,
    ) -> Result<Option<String>, BucketError> {
        let is_other = |sighting: &Sighting| sighting.member.url != url;
        if !self.sightings(Duration::ZERO).await?.get(node).is_some_and(is_other) {
            return Ok(None);
        }
        let found = self.sightings(time).await?.remove(node);
        Ok(found.filter(|found| found.lives && is_other(found)).map(|found| found.member.url))
    }

    /// The reason why no node of this release serves the data, such as an incomplete import.
    pub async fn unreadable(&self) -> Result<Option<String>, BucketError> {
        Ok(self.contents().await?.unreadable)
    }

    /// Warnings about these nodes: their differences, and their background work that keeps failing.
    pub async fn warnings(&self, nodes: &[&str]) -> Result<Vec<String>, BucketError> {
        let contents = self.contents().await?;
        let mut warnings =
            rules::disagreements(&contents.rules, &contents.keys, &contents.clocks, nodes);
        for node in nodes {
            let stalls = contents.stalls.get(*node).into_iter().flatten();
            warnings.extend(stalls.map(|stall| format!("{node}: {stall}")));
        }
        Ok(warnings)
    }

    /// Removes a node that was killed and does not come back.
    ///
    /// # Errors
    ///
    /// JetStream does not answer within 15 s.
    pub async fn forget(&self, node: &str) -> Result<(), BucketError> {
        let key = format!("{NODE}{node}");
        let deleted = patiently(TIMEOUT, || self.store.delete(&key), |_| true).await;
        deleted.map_err(failed("forgetting a node"))?;
        self.drain(node, false).await
    }

    /// The replicas of the shards in JetStream, in the order of the shards; `None` if JetStream
    /// does not answer.
    pub async fn replicas(&self) -> Option<Vec<ShardReplicas>> {
        replicas(self.link.client(), &self.store.name).await
    }

    /// Compares the replicas of a shard, or else those of the bucket. Returns a sentence for each
    /// difference, or the reason why they cannot be read.
    pub async fn replica_differences(&self, shard: Option<u32>) -> Result<Vec<String>, String> {
        replica_differences(self.link.client(), &self.store.name, shard).await
    }

    /// Checks the version of the connected NATS server.
    ///
    /// # Errors
    ///
    /// Nodes refuse that version.
    pub fn check_nats_version(&self) -> Result<(), ConnectError> {
        check_connected(self.link.client())
    }

    /// The shards among `count` whose stream JetStream has lost, each with its error.
    pub async fn lost_shards(
        &self,
        count: u32,
    ) -> Result<BTreeMap<u32, ConnectError>, BucketError> {
        Ok(self.shard_streams(count)?.lost().await.into_iter().collect())
    }

    /// The number of replicas that the bucket had when it was opened.
    pub fn replica_count(&self) -> usize {
        self.store.stream.cached_info().config.num_replicas
    }

    /// Creates a lost shard again, empty, with as many replicas as the bucket has.
    pub async fn recreate_shard(&self, shard: u32, count: u32) -> Result<(), BucketError> {
        let replicas = self.replica_count() as u32;
        let created = self.shard_streams(count)?.create(shard, replicas).await;
        created.map(drop).map_err(failed("creating a shard"))
    }

    /// The streams of `count` shards.
    pub fn shard_streams(&self, count: u32) -> Result<ShardStreams, BucketError> {
        let streams = ShardStreams::new(self.link.client(), &self.store.name, count);
        streams.ok_or_else(|| failed("opening")("it belongs to no cluster"))
    }

    /// Requests a node to hand its shards over, or allows it to have shards again.
    ///
    /// # Errors
    ///
    /// JetStream does not answer within 15 s.
    pub async fn drain(&self, node: &str, drained: bool) -> Result<(), BucketError> {
        let key = format!("{DRAIN}{node}");
        if drained {
            let put = patiently(TIMEOUT, || self.store.put(&key, "".into()), |_| true).await;
            put.map(drop).map_err(failed("draining"))?;
        } else {
            let delete = patiently(TIMEOUT, || self.store.delete(&key), |_| true).await;
            delete.map_err(failed("draining"))?;
        }
        self.notify().await;
        Ok(())
    }

    /// Whether a node is drained. It may have left since.
    ///
    /// # Errors
    ///
    /// JetStream does not answer within 15 s.
    pub async fn is_drained(&self, node: &str) -> Result<bool, BucketError> {
        let key = format!("{DRAIN}{node}");
        let found = patiently(TIMEOUT, || self.store.get(&key), |_| true).await;
        found.map(|found| found.is_some()).map_err(failed("looking for a node"))
    }

    /// Writes a heartbeat. Returns its revision.
    pub(crate) async fn write_heartbeat(
        &self,
        node: &str,
        heartbeat: Heartbeat,
    ) -> Result<u64, BucketError> {
        let put = self.store.put(format!("{NODE}{node}"), heartbeat.encode().into()).await;
        put.map_err(failed("a heartbeat"))
    }

    pub(crate) async fn leave(&self, node: &str) -> Result<(), BucketError> {
        self.store.delete(format!("{NODE}{node}")).await.map_err(failed("leaving"))?;
        self.notify().await;
        Ok(())
    }

    /// The secret of the cluster, which the first node generates.
    pub(crate) async fn secret(&self) -> Result<Vec<u8>, BucketError> {
        let secret = || rand::random::<[u8; SECRET_BYTES]>().to_vec();
        Ok(self.agree(SECRET, secret).await?.value)
    }

    /// The value that all nodes have agreed on under `key`. The first node that asks generates it.
    ///
    /// # Errors
    ///
    /// JetStream does not answer.
    pub async fn agree(
        &self,
        key: &str,
        draw: impl Fn() -> Vec<u8>,
    ) -> Result<Agreed, BucketError> {
        let mut reason = "no answer".to_owned();
        for _ in 0..MAX_ATTEMPTS {
            match self.link.value(&self.store, key).await {
                Ok(Some((value, revision))) => {
                    return Ok(Agreed { value: value.to_vec(), revision });
                }
                Ok(None) => {
                    let value = draw();
                    // Fails if another node was first.
                    if let Ok(revision) = self.store.create(key, value.clone().into()).await {
                        return Ok(Agreed { value, revision });
                    }
                }
                Err(error) => reason = error.to_string(),
            }
            sleep(PAUSE).await;
        }
        Err(BucketError { what: "an agreed value", reason })
    }

    /// Replaces a value that was agreed on. Fails if another node was first.
    ///
    /// # Errors
    ///
    /// Another node was first, or JetStream does not answer.
    pub async fn replace(
        &self,
        key: &str,
        value: Vec<u8>,
        agreed: &Agreed,
    ) -> Result<(), BucketError> {
        let replaced = self.store.update(key, value.into(), agreed.revision).await;
        replaced.map(drop).map_err(failed("replacing an agreed value"))
    }

    /// Reads the changing content, and tries again for up to 15 s.
    pub(crate) async fn contents(&self) -> Result<Contents, BucketError> {
        patiently(TIMEOUT, || self.read(0), |_| true).await
    }

    /// Reads the changing content, as of revision `least` or later.
    pub(crate) async fn read(&self, least: u64) -> Result<Contents, BucketError> {
        let kv::Store { name, stream_name, .. } = &self.store;
        loop {
            let found = self.link.read_all(stream_name, &format!("$KV.{name}.>")).await;
            let found = found.map_err(failed("reading"))?;
            // Any server may answer, and a follower may lag behind.
            if found.last().map_or(0, revision) >= least {
                let mut contents = Contents::default();
                found.iter().for_each(|message| contents.add(name, message));
                return Ok(contents);
            }
            sleep(REPLICATION_PAUSE).await;
        }
    }

    /// Deletes markers of deletions. Keys that were written again are not affected.
    pub(crate) async fn erase(&self, markers: Vec<u64>) {
        // Another node may have been first.
        join_all(markers.into_iter().map(|marker| self.store.stream.delete_message(marker))).await;
    }

    /// Notifies the other nodes to read the bucket now.
    pub(crate) async fn notify(&self) {
        // If this fails, they read it soon anyway.
        let _ = self.link.client().publish(self.news_subject(), Bytes::new()).await;
    }

    /// Subscribes to the notifications of `notify`.
    pub(crate) async fn news(&self) -> Result<Subscriber, BucketError> {
        self.link.client().subscribe(self.news_subject()).await.map_err(failed("listening"))
    }

    fn news_subject(&self) -> String {
        format!("{}-news", self.store.name)
    }
}

/// Whether JetStream has answered, that there is no such bucket for example.
fn is_refusal(error: &KeyValueError) -> bool {
    cause(error).is_some_and(|cause| cause.kind() != GetStreamErrorKind::Request)
}

/// Whether JetStream has no such bucket.
fn is_missing(error: &KeyValueError) -> bool {
    let code = |cause: &GetStreamError| match cause.kind() {
        GetStreamErrorKind::JetStream(error) => Some(error.error_code()),
        _ => None,
    };
    cause(error).and_then(code) == Some(ErrorCode::STREAM_NOT_FOUND)
}

fn cause(error: &KeyValueError) -> Option<&GetStreamError> {
    std::error::Error::source(error)?.downcast_ref()
}
