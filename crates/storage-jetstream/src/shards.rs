//! The JetStream streams of the shards: creates them for a new cluster, and finds lost ones.

use std::time::Duration;

use async_nats::Client;
use async_nats::jetstream::context::{GetStreamError, GetStreamErrorKind};
use async_nats::jetstream::{self, Context, ErrorCode, stream};
use futures::{StreamExt, TryStreamExt};
use tokio::time::sleep;

use crate::format::names::ClusterNames;
use crate::nats::options::ConnectError;
use crate::nats::retry::{TIMEOUT, is_not_ready, lacks_servers, patiently, reason};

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
            check(shard, &info.config)
        };
        futures::stream::iter((0..).zip(found)).map(open).buffered(AT_ONCE).try_collect().await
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

    /// The shards that JetStream reports as absent, each with its error.
    pub async fn lost(&self) -> Vec<(u32, ConnectError)> {
        let look = |shard| async move {
            let error = self.jetstream.get_stream(self.names.stream(shard)).await.err();
            error.filter(is_absent).map(|_| (shard, self.missing(shard)))
        };
        let looks = futures::stream::iter(0..self.count).map(look).buffered(AT_ONCE);
        looks.filter_map(std::future::ready).collect().await
    }

    /// Reports lost shards in the log and in a metric. Never returns.
    pub(crate) async fn watch(self) {
        let mut count = 0;
        loop {
            metrics::gauge!("streamkeeper_cluster_shards_missing").set(count);
            sleep(INTERVAL).await;
            let lost = self.lost().await;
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
