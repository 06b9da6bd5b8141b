//! Moves all streams out of JetStream and into it: a snapshot of a cluster that may be running, and
//! an import into an empty one.

use std::collections::HashMap;
use std::fs::File;
use std::sync::Arc;
use std::time::Duration;

use async_nats::jetstream::kv;
use async_trait::async_trait;
use bytes::Bytes;
use futures::{TryFutureExt, TryStreamExt};
use streamkeeper_protocol::StreamName;
use streamkeeper_protocol::stream::{StreamId, StreamState};
use streamkeeper_protocol::subscription::SubscriptionId;
use streamkeeper_storage::{Chunk, Commit, Entry, Range, Run, Storage, StorageError};

use crate::connect::{self, Connected, Purpose};
use crate::format::journal::random;
use crate::format::label::{Kind, Label};
use crate::format::limits::SMALL_BYTES;
use crate::format::names::parse_subject;
use crate::format::{FORMAT_KEY, IMPORTING, LATEST, RESTORE_KEY, SHARDS, shards_value};
use crate::nats::answer::sequence;
use crate::nats::options::{AcquireError, JetStreamOptions};
use crate::nats::retry::patiently;
use crate::storage::JetStreamStorage;
use crate::streams::Streams;
use crate::streams::fetch::Source;
use crate::streams::index::Incarnation;
use crate::streams::snapshots::hold_back;
use crate::streams::spool::Spool;
use crate::streams::takeover::{self, Failure, Replicas};
use crate::task::Background;

/// Maximum time to retry while JetStream elects a leader, and the timeout of a purge.
const TIMEOUT: Duration = Duration::from_secs(30);
/// Number of shards that are taken over concurrently.
const AT_ONCE: usize = 16;
/// Size of a file of NATS, which it reads whole for any of its messages.
const FILE_BYTES: u64 = 8 << 20;

/// The streams of a cluster, read-only, with everything that was acknowledged before the snapshot
/// was taken. Its nodes keep running.
///
/// Each shard is seen at another moment, so a fork may lack its source. Nodes purge nothing while
/// they reach this process. If data is purged all the same, reading it fails.
pub struct JetStreamSnapshot {
    /// The identity of the cluster.
    pub cluster_id: u64,
    streams: Streams,
    /// For each shard: the number of its streams, and the sequence number of their last message.
    shards: Vec<(u64, u64)>,
    bucket: kv::Store,
    _answers: Background,
}

impl JetStreamSnapshot {
    /// Takes a snapshot.
    ///
    /// # Errors
    ///
    /// JetStream does not answer, or the data has an unknown format.
    pub async fn take(options: JetStreamOptions) -> Result<Self, Failure> {
        let Connected { source, bucket, shards, id, .. } =
            connect::open(&options, Purpose::Read).await?;
        let answers = hold_back(&source).await?;
        let is_subscription =
            |incarnation: &Arc<Incarnation>| SubscriptionId::of_stream(&incarnation.name).is_some();
        let mut incarnations = Vec::new();
        for shard in 0..shards {
            incarnations.extend(living(&source, shard).await?);
        }
        // The streams are seen after all subscriptions, so that no cursor is beyond a tail.
        if incarnations.iter().any(is_subscription) {
            incarnations.retain(is_subscription);
            for shard in 0..shards {
                let later = living(&source, shard).await?;
                incarnations
                    .extend(later.into_iter().filter(|incarnation| !is_subscription(incarnation)));
            }
        }
        let mut shards = vec![(0, 0); shards as usize];
        for incarnation in &incarnations {
            let (count, last) = &mut shards[incarnation.shard as usize];
            (*count, *last) = (*count + 1, incarnation.held().last.max(*last));
        }
        let streams = Streams::new(source, &options);
        streams.index.insert(incarnations);
        Ok(Self { cluster_id: id, streams, shards, bucket, _answers: answers })
    }

    /// Copies the streams of up to 256 KiB to an empty temporary file, which makes it much faster
    /// to read all of them. This and later reads block on the file.
    ///
    /// # Errors
    ///
    /// JetStream does not answer, or the file cannot be written. The snapshot works without it.
    pub async fn prefetch(&mut self, file: File) -> Result<(), Failure> {
        let Streams { source, index, .. } = &self.streams;
        let mut spool = Spool::new(file);
        for (shard, &(count, last)) in (0..).zip(&self.shards) {
            let mut sizes: HashMap<StreamId, u64> = HashMap::new();
            let mut next = 1;
            let mut bytes = 0;
            // Large streams are fetched again. So a shard is given up once it would be cheaper to
            // fetch each stream on its own.
            while next <= last && bytes < count * FILE_BYTES {
                let page =
                    patiently(TIMEOUT, || source.in_order(shard, ">", next), |_| true).await?;
                // A message that this replica lacks is fetched when it is needed.
                if page.is_empty() {
                    break;
                }
                for message in page {
                    let headers = message.headers.ok_or("a message has no headers")?;
                    let at = sequence(&headers);
                    next = at + 1;
                    bytes += message.length as u64;
                    let Some(label) = Label::of(&headers) else { continue };
                    let subject = headers.get("Nats-Subject").map_or("", |it| it.as_str());
                    let id = parse_subject(subject).and_then(|(_, id)| index.by_id(id?));
                    let is_small = id.is_some_and(|incarnation| {
                        let size = sizes.entry(incarnation.id).or_default();
                        *size += message.payload.len() as u64;
                        *size <= SMALL_BYTES
                    });
                    // Index pages are among the messages of checkpoints.
                    if is_small || (label.kind == Kind::Checkpoint && label.position == 0) {
                        spool.add(shard, at, &label, &message.payload)?;
                    }
                }
            }
        }
        spool.flush()?;
        self.streams.source.spool = Some(Arc::new(spool));
        Ok(())
    }

    /// A value in the bucket of the cluster.
    ///
    /// # Errors
    ///
    /// JetStream does not answer.
    pub async fn value(&self, key: &str) -> Result<Option<Bytes>, Failure> {
        let value = || self.streams.source.link.value(&self.bucket, key);
        Ok(patiently(TIMEOUT, value, |_| true).await?.map(|(value, _)| value))
    }
}

/// Lists the streams of a shard with all their acknowledged records, without writing to it.
async fn living(source: &Source, shard: u32) -> Result<Vec<Arc<Incarnation>>, StorageError> {
    let failed = |error| StorageError::Unavailable(format!("shard {shard}: {error}"));
    let look = || takeover::look(source, shard, Replicas::All).map_err(failed);
    let streams = patiently(TIMEOUT, look, |_| true).await?.streams.into_values();
    Ok(streams.filter(|incarnation| !incarnation.has_ended()).collect())
}

#[async_trait]
impl Storage for JetStreamSnapshot {
    async fn load(&self, name: &StreamName) -> Result<Option<StreamState>, StorageError> {
        let Some(incarnation) = self.streams.index.by_name(name) else { return Ok(None) };
        match self.streams.state(&incarnation).await {
            Ok(state) => Ok(state.map(Arc::unwrap_or_clone)),
            Err(error) => Err(self.streams.source.confirm_loss(incarnation.shard, error).await),
        }
    }

    fn run(&self, _: &StreamName) -> Option<Run> {
        // A snapshot is only read, so it gives out no new offsets.
        None
    }

    fn commit(&self, _: Entry) -> Commit {
        Commit::ready(Err(StorageError::Fenced))
    }

    async fn read(&self, range: Range) -> Result<Vec<Chunk>, StorageError> {
        let incarnation = self.streams.index.by_id(range.id).ok_or(StorageError::NotFound)?;
        match self.streams.read(&incarnation, &range).await {
            Err(error) => Err(self.streams.source.confirm_loss(incarnation.shard, error).await),
            page => page,
        }
    }

    async fn list(
        &self,
        prefix: &str,
        after: Option<&StreamName>,
        limit: usize,
    ) -> Result<Vec<StreamName>, StorageError> {
        Ok(self.streams.index.select(prefix, after, limit, |_| true))
    }
}

impl JetStreamStorage {
    /// Takes over all shards, see [`acquire`](Self::acquire).
    ///
    /// # Errors
    ///
    /// JetStream does not answer within 20 s.
    pub async fn acquire_all(&self, node: &str) -> Result<(), AcquireError> {
        let shards = futures::stream::iter((0..self.shard_count()).map(Ok));
        shards
            .try_for_each_concurrent(AT_ONCE, |shard| self.acquire(shard, node).map_ok(drop))
            .await
    }
}

/// An import into a cluster without streams. No node starts between [`begin`](Self::begin) and
/// [`finish`](Self::finish), even if the import is interrupted.
pub struct JetStreamImport {
    /// The storage that takes the streams, see [`Storage::import`].
    pub storage: JetStreamStorage,
    source: Source,
    bucket: kv::Store,
    /// The revision of the format in the bucket. A later import changes it, and this one fails.
    revision: u64,
}

impl JetStreamImport {
    /// Connects to the cluster, and creates it if necessary.
    ///
    /// # Errors
    ///
    /// JetStream does not answer, or the data has an unknown format.
    pub async fn connect(options: JetStreamOptions) -> Result<Self, Failure> {
        let connected = connect::open(&options, Purpose::Import).await?;
        let source = connected.source.clone();
        let bucket = connected.bucket.clone();
        // No node starts between the first imported stream and the switch to the latest format.
        let storage = JetStreamStorage::start(Connected { format: LATEST, ..connected }, options);
        Ok(Self { storage, source, bucket, revision: 0 })
    }

    /// Removes the data of an interrupted import, and takes over all shards.
    ///
    /// # Errors
    ///
    /// The cluster has streams, or JetStream does not answer.
    pub async fn begin(&mut self) -> Result<(), Failure> {
        const OCCUPIED: &str =
            "it has streams already, and nothing was imported: choose another --cluster-name";
        let format = self.bucket.entry(FORMAT_KEY).await?;
        self.revision = format.as_ref().map_or(0, |format| format.revision);
        let format = format.map(|format| format.value);
        let is_repeated = format.as_ref().is_some_and(|format| format == IMPORTING);
        if is_repeated {
            self.set_format(IMPORTING).await?;
        }
        let jetstream = self.source.jetstream(TIMEOUT);
        for shard in 0..self.storage.shard_count() {
            if is_repeated {
                jetstream
                    .get_stream_no_info(self.source.names.stream(shard))
                    .await?
                    .purge()
                    .await?;
            } else if !living(&self.source, shard).await?.is_empty() {
                // Checked before the takeover, which would stop a server that uses the cluster.
                return Err(OCCUPIED.into());
            }
        }
        self.storage.acquire_all("an import").await?;
        if !self.storage.list("", None, 1).await?.is_empty() {
            return Err(OCCUPIED.into());
        }
        self.set_format(IMPORTING).await
    }

    /// Sets a value in the bucket of the cluster.
    ///
    /// # Errors
    ///
    /// JetStream does not answer.
    pub async fn set_value(&self, key: &str, value: Vec<u8>) -> Result<(), Failure> {
        Ok(self.bucket.put(key, value.into()).await.map(drop)?)
    }

    /// Lets nodes serve the streams, in a new [run](Storage::run).
    ///
    /// # Errors
    ///
    /// Another import has begun, or JetStream does not answer.
    pub async fn finish(mut self) -> Result<(), Failure> {
        let run = u64::from_le_bytes(random().ok_or("the system has no random numbers")?);
        self.set_value(RESTORE_KEY, run.to_string().into()).await?;
        // Nodes that need an earlier format would report wrong offsets to workers.
        self.set_format(&LATEST.to_string()).await
    }

    async fn set_format(&mut self, format: &str) -> Result<(), Failure> {
        let value = format.to_owned().into();
        self.revision = self.bucket.update(FORMAT_KEY, value, self.revision).await?;
        self.set_value(SHARDS, shards_value(self.storage.shard_count(), format).into()).await
    }
}
