//! The JetStream streams of the shards: creates them for a new cluster, finds lost ones, and
//! reports their replicas and their space.

use std::time::Duration;

use async_nats::Client;
use async_nats::jetstream::context::{GetStreamError, GetStreamErrorKind};
use async_nats::jetstream::{self, Context, ErrorCode, stream};
use futures::{StreamExt, TryStreamExt};
use serde_json::{Value, json};
use tokio::time::sleep;

use crate::format::names::ClusterNames;
use crate::nats::options::ConnectError;
use crate::nats::retry::{TIMEOUT, is_not_ready, lacks_servers, patiently, reason};
use crate::replicas::ReplicaCount;

/// Number of streams that are created or checked concurrently.
const AT_ONCE: usize = 8;
/// Time for which a stream must be absent to count as lost. Its server may just be starting.
const DOUBT: Duration = Duration::from_secs(2);
/// Interval at which a server looks for lost shards.
const INTERVAL: Duration = Duration::from_secs(10);

/// The streams of a cluster's shards.
#[derive(Debug, Clone)]
pub struct ShardStreams {
    jetstream: Context,
    names: ClusterNames,
    count: u32,
}

/// The space that a shard or an account uses in JetStream.
#[derive(Debug, Clone, Copy)]
#[non_exhaustive]
pub struct StoreUsage {
    /// The used bytes.
    pub bytes: u64,
    /// Its own limit in bytes. NATS does not reveal a server's `max_file_store` to an account.
    pub limit: Option<u64>,
}

impl StoreUsage {
    fn new(bytes: u64, limit: i64) -> Self {
        Self { bytes, limit: u64::try_from(limit).ok().filter(|limit| *limit > 0) }
    }
}

impl ShardStreams {
    pub(crate) fn of(client: &Client, names: ClusterNames, count: u32) -> Self {
        Self { jetstream: jetstream::new(client.clone()), names, count }
    }

    /// The streams of the cluster `prefix`; `None` if that is no valid name.
    pub fn new(client: &Client, prefix: &str, count: u32) -> Option<Self> {
        Some(Self::of(client, ClusterNames::new(prefix)?, count))
    }

    /// Checks all shards. With a number of `replicas`, creates the missing ones, unless another
    /// shard was ever written: all of them have existed then.
    pub(crate) async fn open(&self, replicas: Option<u32>) -> Result<(), ConnectError> {
        let found = futures::stream::iter(0..self.count).map(|shard| self.find(shard));
        let found: Vec<_> = found.buffered(AT_ONCE).try_collect().await?;
        let is_new = found.iter().flatten().all(|info| info.state.last_sequence == 0);
        let open = |(shard, info): (u32, Option<stream::Info>)| async move {
            let info = match (info, replicas.filter(|_| is_new)) {
                (Some(info), _) => info,
                (None, Some(replicas)) => self.create(shard, replicas).await?,
                (None, None) => {
                    sleep(DOUBT).await;
                    self.find(shard).await?.ok_or_else(|| self.missing(shard))?
                }
            };
            check(shard, &info.config).map(|()| info.config.num_replicas)
        };
        let opened = futures::stream::iter((0..).zip(found)).map(open).buffered(AT_ONCE);
        let replicas: Vec<usize> = opened.try_collect().await?;
        if replicas.iter().any(|count| *count > 1) { self.check_consumers().await } else { Ok(()) }
    }

    /// A takeover reads two replicas of a shard at once, each through a consumer.
    async fn check_consumers(&self) -> Result<(), ConnectError> {
        if self.account().await.is_some_and(|info| info["limits"]["max_consumers"] == 1) {
            let what = "the account's `max_consumers` is 1".to_owned();
            let reason = "a shard with several replicas needs at least 2".to_owned();
            return Err(ConnectError::JetStream { what, reason });
        }
        Ok(())
    }

    /// The usage and the limits of the account; `None` if JetStream does not answer.
    async fn account(&self) -> Option<Value> {
        self.jetstream.request("INFO", &json!({})).await.ok()
    }

    async fn find(&self, shard: u32) -> Result<Option<stream::Info>, ConnectError> {
        let name = self.names.stream(shard);
        let get = || self.jetstream.get_stream(name.clone());
        match patiently(TIMEOUT, get, |error| !is_absent(error)).await {
            Ok(stream) => Ok(Some(stream.cached_info().clone())),
            Err(error) if is_absent(&error) => Ok(None),
            Err(error) => {
                let what = format!("the stream {name}");
                Err(ConnectError::JetStream { what, reason: reason(&error) })
            }
        }
    }

    fn missing(&self, shard: u32) -> ConnectError {
        ConnectError::MissingShard { shard, stream: self.names.stream(shard) }
    }

    /// Asks for each shard once. Returns the answers in the order of the shards.
    async fn look(&self) -> Vec<Result<stream::Info, GetStreamError>> {
        let look = |shard| async move {
            let stream = self.jetstream.get_stream(self.names.stream(shard)).await;
            stream.map(|stream| stream.cached_info().clone())
        };
        futures::stream::iter(0..self.count).map(look).buffered(AT_ONCE).collect().await
    }

    /// The shards that JetStream reports as absent, each with its error.
    pub async fn lost(&self) -> Vec<(u32, ConnectError)> {
        self.lost_among(&self.look().await)
    }

    fn lost_among(
        &self,
        answers: &[Result<stream::Info, GetStreamError>],
    ) -> Vec<(u32, ConnectError)> {
        let lost = (0..).zip(answers).filter(|(_, answer)| answer.as_ref().is_err_and(is_absent));
        lost.map(|(shard, _)| (shard, self.missing(shard))).collect()
    }

    /// The space of one replica of each shard; `None` unless all shards answer.
    pub async fn usage(&self) -> Option<Vec<StoreUsage>> {
        let usage = |info: stream::Info| StoreUsage::new(info.state.bytes, info.config.max_bytes);
        self.look().await.into_iter().map(|answer| answer.ok().map(usage)).collect()
    }

    /// The replicas of each shard; `None` for a shard without a leader.
    pub async fn replica_counts(&self) -> Vec<Option<ReplicaCount>> {
        self.look().await.into_iter().map(|answer| ReplicaCount::of(&answer.ok()?)).collect()
    }

    /// The space of all replicas in the account; `None` if JetStream does not answer.
    pub async fn account_usage(&self) -> Option<StoreUsage> {
        let info = self.account().await?;
        Some(StoreUsage::new(info["storage"].as_u64()?, info["limits"]["max_storage"].as_i64()?))
    }

    /// Reports lost shards in the log and in a metric, and degraded ones in a metric. Never
    /// returns.
    pub(crate) async fn watch(self) {
        let mut count = 0;
        let mut degraded = 0;
        loop {
            metrics::gauge!("streamkeeper_cluster_shards_missing").set(count);
            metrics::gauge!("streamkeeper_cluster_shards_degraded").set(degraded);
            sleep(INTERVAL).await;
            let answers = self.look().await;
            degraded = answers.iter().filter(|answer| is_degraded(answer)).count() as u32;
            let lost = self.lost_among(&answers);
            if std::mem::replace(&mut count, lost.len() as u32) != count {
                lost.iter().for_each(|(_, error)| tracing::error!("{error}"));
            }
        }
    }

    /// Creates the stream of a shard, unless it exists.
    ///
    /// # Errors
    ///
    /// JetStream refuses, or does not answer within 30 s.
    pub async fn create(&self, shard: u32, replicas: u32) -> Result<stream::Info, ConnectError> {
        let Self { jetstream, names, .. } = self;
        let name = names.stream(shard);
        let config = stream::Config {
            name: name.clone(),
            description: Some(
                "A shard of Streamkeeper. Only Streamkeeper may write to it".to_owned(),
            ),
            subjects: vec![names.all(shard)],
            retention: stream::RetentionPolicy::Limits,
            discard: stream::DiscardPolicy::New,
            storage: stream::StorageType::File,
            num_replicas: replicas as usize,
            allow_direct: true,
            allow_atomic_publish: true,
            republish: Some(names.republish(shard)),
            ..Default::default()
        };
        let stream =
            patiently(TIMEOUT, || jetstream.get_or_create_stream(config.clone()), is_not_ready)
                .await;
        let stream = stream.map_err(|error| {
            if lacks_servers(&error) {
                ConnectError::Replicas(replicas)
            } else {
                let what = format!("the stream {name} with {replicas} replicas");
                ConnectError::JetStream { what, reason: reason(&error) }
            }
        })?;
        Ok(stream.cached_info().clone())
    }
}

/// Whether a shard exists, but lacks its leader or a current replica.
fn is_degraded(answer: &Result<stream::Info, GetStreamError>) -> bool {
    match answer {
        Err(error) => !is_absent(error),
        Ok(info) => ReplicaCount::of(info).is_none_or(ReplicaCount::is_degraded),
    }
}

fn is_absent(error: &GetStreamError) -> bool {
    let absent = ErrorCode::STREAM_NOT_FOUND;
    matches!(error.kind(), GetStreamErrorKind::JetStream(error) if error.error_code() == absent)
}

/// Refuses the settings with which a shard would lose records.
fn check(shard: u32, found: &stream::Config) -> Result<(), ConnectError> {
    let unsafe_settings = [
        (found.persist_mode == Some(stream::PersistenceMode::Async), "persist_mode async"),
        (found.storage != stream::StorageType::File, "its data in memory"),
        (!found.max_age.is_zero(), "max_age"),
        (found.max_messages_per_subject > 0, "max_msgs_per_subject"),
        (found.retention != stream::RetentionPolicy::Limits, "another retention than limits"),
        (found.discard != stream::DiscardPolicy::New, "discard old"),
        (found.no_ack, "no_ack"),
        (!found.allow_atomic_publish, "atomic batches switched off"),
    ];
    if let Some((_, what)) = unsafe_settings.into_iter().find(|(is_unsafe, _)| *is_unsafe) {
        return Err(ConnectError::Unsafe { stream: found.name.clone(), what });
    }
    if found.num_replicas < 3 && shard == 0 {
        let replicas = found.num_replicas;
        tracing::warn!(
            replicas,
            "with fewer than three replicas the loss of a server loses records or stops writes"
        );
    }
    Ok(())
}
