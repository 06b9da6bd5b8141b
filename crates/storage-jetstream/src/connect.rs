//! Connects to NATS, and creates or checks the streams and the bucket of the storage.

use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

use async_nats::jetstream::context::{
    CreateKeyValueError, CreateKeyValueErrorKind as KeyValueKind, CreateStreamError,
    CreateStreamErrorKind as StreamKind,
};
use async_nats::jetstream::{self, Context, ErrorCode, kv, stream};
use futures::TryStreamExt;
use tokio::time::{Instant, sleep};

use crate::format::names::ClusterNames;
use crate::format::{FORMAT_KEY, IMPORTING, MAX_SHARDS, SHARDS, check_format, shard_count};
use crate::nats::errors::Meaning;
use crate::nats::link::NatsLink;
use crate::nats::options::{ConnectError, JetStreamOptions};
use crate::streams::fetch::Source;

/// Number of streams that are created or checked concurrently.
const AT_ONCE: usize = 8;
/// Maximum number of reads of a key that another node has just written.
const ATTEMPTS: usize = 50;
/// Maximum time to retry while servers are not ready.
const PATIENCE: Duration = Duration::from_secs(30);
const PAUSE: Duration = Duration::from_secs(1);

/// A connection to the storage of a cluster.
pub(crate) struct Connected {
    pub(crate) source: Source,
    pub(crate) bucket: kv::Store,
    pub(crate) shards: u32,
}

/// Opens a connection. Refuses data of an unknown format, and an incomplete import unless the
/// caller `imports`.
pub(crate) async fn open(
    options: &JetStreamOptions,
    imports: bool,
) -> Result<Connected, ConnectError> {
    let names = ClusterNames::new(&options.prefix).ok_or_else(|| {
        let prefix = &options.prefix;
        let text = "a prefix is 1 to 32 ASCII letters, digits, `-` and `_`";
        ConnectError::Option(format!("{text}, not {prefix:?}"))
    })?;
    if !(1..=MAX_SHARDS).contains(&options.shards) {
        return Err(ConnectError::Option(format!("1 to {MAX_SHARDS} shards are possible")));
    }
    let link = NatsLink::connect(&options.nats, "streamkeeper").await?;
    let jetstream = jetstream::new(link.client.clone());
    let (bucket, shards) = agree(&jetstream, &names, options, imports).await?;
    let checks = futures::stream::iter((0..shards).map(Ok));
    checks
        .try_for_each_concurrent(AT_ONCE, |shard| {
            check(&jetstream, &names, shard, options.replicas)
        })
        .await?;
    tracing::info!(
        version = link.client.server_info().version,
        shards,
        "connected to JetStream. Whether its servers sync each write is unknown: see `sync_interval` in docs/cluster.md"
    );
    Ok(Connected { source: Source { link: Arc::new(link), names }, bucket, shards })
}

/// Opens the cluster's bucket, and checks the format. Also returns the number of shards: the one in
/// the bucket, or the one in the options if this is the first node.
async fn agree(
    jetstream: &Context,
    names: &ClusterNames,
    options: &JetStreamOptions,
    imports: bool,
) -> Result<(kv::Store, u32), ConnectError> {
    let name = names.bucket();
    let what = format!("the bucket {name}");
    let failed = |reason: String| ConnectError::JetStream { what: what.clone(), reason };
    let config = kv::Config {
        bucket: name.clone(),
        description: "The configuration of a Streamkeeper cluster".to_owned(),
        history: 1,
        num_replicas: options.replicas as usize,
        ..Default::default()
    };
    let bucket = match jetstream.get_key_value(&name).await {
        Ok(bucket) => bucket,
        Err(_) => {
            let is_temporary = |error: &CreateKeyValueError| match error.kind() {
                KeyValueKind::TimedOut | KeyValueKind::JetStream => true,
                _ => error
                    .source()
                    .and_then(|source| source.downcast_ref())
                    .is_some_and(is_not_ready),
            };
            let created =
                patiently(PATIENCE, || jetstream.create_key_value(config.clone()), is_temporary);
            created.await.map_err(|error| {
                let is_refused = error
                    .source()
                    .and_then(|cause| cause.downcast_ref())
                    .is_some_and(lacks_servers);
                if is_refused {
                    ConnectError::Replicas(options.replicas)
                } else {
                    failed(reason(&error))
                }
            })?
        }
    };
    match patiently(PATIENCE, || bucket.get(FORMAT_KEY), |_| true).await {
        Ok(Some(format)) if imports && format == IMPORTING => {}
        Ok(Some(format)) => check_format(&format).map_err(ConnectError::Format)?,
        // The key may stay absent, which means the same: JetStream may be full.
        Ok(None) => drop(bucket.create(FORMAT_KEY, "1".into()).await),
        Err(error) => return Err(failed(reason(&error))),
    }
    for _ in 0..ATTEMPTS {
        if let Ok(Some(value)) = bucket.get(SHARDS).await {
            let invalid = || failed(format!("the key {SHARDS} holds {value:?}"));
            return Ok((bucket, shard_count(&value).ok_or_else(invalid)?));
        }
        // Fails if another node is first. Then the key is soon available on every server.
        if bucket.create(SHARDS, options.shards.to_string().into()).await.is_ok() {
            return Ok((bucket, options.shards));
        }
        sleep(Duration::from_millis(100)).await;
    }
    Err(failed(format!("the key {SHARDS} can be neither read nor written")))
}

/// Creates the stream of a shard, or checks the existing one.
async fn check(
    jetstream: &Context,
    names: &ClusterNames,
    shard: u32,
    replicas: u32,
) -> Result<(), ConnectError> {
    let name = names.stream(shard);
    let config = stream::Config {
        name: name.clone(),
        description: Some("A shard of Streamkeeper. Only Streamkeeper may write to it".to_owned()),
        subjects: vec![names.all(shard)],
        retention: stream::RetentionPolicy::Limits,
        discard: stream::DiscardPolicy::New,
        storage: stream::StorageType::File,
        num_replicas: replicas as usize,
        allow_direct: true,
        allow_atomic_publish: true,
        republish: Some(stream::Republish {
            source: names.all(shard),
            destination: names.tail(shard),
            headers_only: true,
        }),
        ..Default::default()
    };
    let stream =
        patiently(PATIENCE, || jetstream.get_or_create_stream(config.clone()), is_not_ready).await;
    let stream = stream.map_err(|error| {
        if lacks_servers(&error) {
            ConnectError::Replicas(replicas)
        } else {
            let what = format!("the stream {name} with {replicas} replicas");
            ConnectError::JetStream { what, reason: reason(&error) }
        }
    })?;
    let found = &stream.cached_info().config;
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
        return Err(ConnectError::Unsafe { stream: name, what });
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

/// Whether the error may soon disappear: servers that were just started elect a leader, and do not
/// know each other yet.
fn is_not_ready(error: &CreateStreamError) -> bool {
    match error.kind() {
        StreamKind::TimedOut | StreamKind::JetStreamUnavailable => true,
        StreamKind::JetStream(error) => {
            Meaning::of(error.error_code().0, error.code() as u64) == Meaning::Retry
        }
        _ => false,
    }
}

/// Whether several replicas were requested from a server without a cluster. A cluster reports
/// itself what it lacks: servers, or space on them.
fn lacks_servers(error: &CreateStreamError) -> bool {
    let refused = ErrorCode::STREAM_REPLICAS_NOT_SUPPORTED;
    matches!(error.kind(), StreamKind::JetStream(error) if error.error_code() == refused)
}

/// Repeats a request to JetStream for as long as `patience`, while its errors are temporary: its
/// servers may be electing a leader.
///
/// # Errors
///
/// The first error that is not temporary, or the last one.
pub async fn patiently<T, E: Error, Answer: Future<Output = Result<T, E>>>(
    patience: Duration,
    ask: impl Fn() -> Answer,
    is_temporary: impl Fn(&E) -> bool,
) -> Result<T, E> {
    let deadline = Instant::now() + patience;
    let mut reported = String::new();
    loop {
        match ask().await {
            Err(error) if is_temporary(&error) && Instant::now() < deadline => {
                let reason = reason(&error);
                if reason != reported {
                    tracing::info!("JetStream is not ready: {reason}");
                    reported = reason;
                }
                sleep(PAUSE).await;
            }
            answer => return answer,
        }
    }
}

/// An error and its source, unless the error already includes that.
fn reason(error: &dyn Error) -> String {
    let text = error.to_string();
    match error.source().map(ToString::to_string) {
        Some(source) if !text.contains(&source) => format!("{text}: {source}"),
        _ => text,
    }
}
