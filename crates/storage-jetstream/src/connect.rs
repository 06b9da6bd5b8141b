//! Connects to NATS, and creates or checks the streams and the bucket of the storage.

use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

use async_nats::jetstream::context::{
    CreateKeyValueError, CreateKeyValueErrorKind as KeyValueKind, PublishError, PublishErrorKind,
};
use async_nats::jetstream::{self, Context, kv};
use bytes::Bytes;
use tokio::time::sleep;

use crate::format::limits::PAYLOAD;
use crate::format::names::ClusterNames;
use crate::format::{
    FORMAT_KEY, ID_KEY, IMPORTING, LATEST, MAX_SHARDS, RESTORE_KEY, SHARDS, check_format,
    shard_count, shards_value, version,
};
use crate::nats::link::NatsLink;
use crate::nats::options::{ConnectError, JetStreamOptions};
use crate::nats::retry::{TIMEOUT, is_not_ready, lacks_servers, patiently, reason};
use crate::servers::{ServerCheck, check_connected};
use crate::shards::ShardStreams;
use crate::streams::fetch::Source;
use crate::upgrade::StoredFormat;

/// Maximum number of reads of a key that another node has just written.
const ATTEMPTS: usize = 50;

/// The purpose of a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// Checks the NATS servers, and creates the cluster if there is none.
    Serve,
    /// The same without the check of syncs. Accepts an incomplete import.
    Import,
    /// Creates nothing, and accepts any NATS server, so that data can always be saved.
    Read,
}

/// A connection to the storage of a cluster.
pub(crate) struct Connected {
    pub(crate) source: Source,
    pub(crate) bucket: kv::Store,
    pub(crate) shards: u32,
    /// The identity of the cluster.
    pub(crate) id: u64,
    /// The random number of the last import.
    pub(crate) restore: Option<u64>,
    /// The version of the format.
    pub(crate) format: u32,
    /// The check that the servers have passed, if the purpose is to serve.
    pub(crate) servers: Option<ServerCheck>,
}

/// Opens a connection. Refuses data of an unknown format, and a cluster that has lost a shard.
pub(crate) async fn open(
    options: &JetStreamOptions,
    purpose: Purpose,
) -> Result<Connected, ConnectError> {
    let names = ClusterNames::new(&options.prefix).ok_or_else(|| {
        let prefix = &options.prefix;
        let text = "a prefix is 1 to 32 ASCII letters, digits, `-` and `_`";
        ConnectError::Option(format!("{text}, not {prefix:?}"))
    })?;
    if !(1..=MAX_SHARDS).contains(&options.shards) {
        return Err(ConnectError::Option(format!("1 to {MAX_SHARDS} shards are possible")));
    }
    let mut link = NatsLink::connect(&options.nats, "streamkeeper").await?;
    if purpose != Purpose::Read {
        check_connected(&link.client)?;
    }
    let servers = match purpose {
        Purpose::Serve => Some(ServerCheck::pass(&link.client, options).await?),
        Purpose::Import | Purpose::Read => None,
    };
    let jetstream = jetstream::new(link.client.clone());
    let bucket = open_bucket(&jetstream, &names, options, purpose).await?;
    // NATS announces the account's limit after the login, and so before any reply.
    link.account_payload = link.client.max_payload();
    if purpose != Purpose::Read && link.account_payload < PAYLOAD.0 {
        return Err(ConnectError::MaxPayload);
    }
    let stored = StoredFormat::of(&link.client, names.clone());
    let format = agree_on_format(&link, &bucket, &stored, purpose).await?;
    let shards = agree_on_shards(&link, &bucket, options.shards, format, purpose).await?;
    let stored_id = number(&link, &bucket, ID_KEY).await?;
    let restore = number(&link, &bucket, RESTORE_KEY).await?;
    let may_create = stored_id.is_none() && purpose != Purpose::Read;
    let streams = ShardStreams::of(&link.client, names.clone(), shards);
    streams.open(may_create.then_some(options.replicas)).await?;
    // Not random, so that a cluster has the same identity before the key is written.
    let created = bucket.stream.cached_info().created.unix_timestamp_nanos();
    let id = stored_id.unwrap_or(created as u64);
    if may_create {
        // Another node may be first. If JetStream is full, the next start writes it.
        drop(bucket.create(ID_KEY, id.to_string().into()).await);
    }
    tracing::info!(version = link.client.server_info().version, shards, "connected to JetStream");
    let source = Source { link: Arc::new(link), names, spool: None, loads: Default::default() };
    Ok(Connected { source, bucket, shards, id, restore, format, servers })
}

async fn open_bucket(
    jetstream: &Context,
    names: &ClusterNames,
    options: &JetStreamOptions,
    purpose: Purpose,
) -> Result<kv::Store, ConnectError> {
    let name = names.bucket();
    let failed = |reason| bucket_error(&name, reason);
    let config = kv::Config {
        bucket: name.clone(),
        description: "The configuration of a Streamkeeper cluster".to_owned(),
        history: 1,
        num_replicas: options.replicas as usize,
        ..Default::default()
    };
    let bucket = match jetstream.get_key_value(&name).await {
        Ok(bucket) => bucket,
        Err(_) if purpose == Purpose::Read => {
            let found = patiently(TIMEOUT, || jetstream.get_key_value(&name), |_| true).await;
            found.map_err(|error| failed(reason(&error)))?
        }
        Err(_) => {
            let is_temporary = |error: &CreateKeyValueError| match error.kind() {
                KeyValueKind::TimedOut | KeyValueKind::JetStream => true,
                _ => error
                    .source()
                    .and_then(|source| source.downcast_ref())
                    .is_some_and(is_not_ready),
            };
            let created =
                patiently(TIMEOUT, || jetstream.create_key_value(config.clone()), is_temporary);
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
    Ok(bucket)
}

fn bucket_error(name: &str, reason: String) -> ConnectError {
    ConnectError::JetStream { what: format!("the bucket {name}"), reason }
}

/// Checks the format, and returns its version. A new cluster gets the latest format.
async fn agree_on_format(
    link: &NatsLink,
    bucket: &kv::Store,
    stored: &StoredFormat,
    purpose: Purpose,
) -> Result<u32, ConnectError> {
    let found = patiently(TIMEOUT, || link.value(bucket, FORMAT_KEY), |_| true).await;
    match found.map_err(|error| bucket_error(&bucket.name, reason(&error)))? {
        Some((format, _)) if purpose == Purpose::Import && format == IMPORTING => Ok(1),
        Some((format, _)) => {
            check_format(&format).map_err(ConnectError::Format)?;
            Ok(version(Some(&format)))
        }
        None if purpose == Purpose::Read => Ok(1),
        None => {
            let is_temporary = |error: &PublishError| {
                matches!(
                    error.kind(),
                    PublishErrorKind::TimedOut | PublishErrorKind::StreamNotFound
                )
            };
            // Only the bucket of a new cluster has no revision.
            if patiently(TIMEOUT, || stored.upgrade_after(0), is_temporary).await.unwrap_or(false) {
                return Ok(LATEST);
            }
            // Another node was first, or the cluster has the first format, in which the key may
            // be absent.
            Ok(stored.version().await.unwrap_or(1))
        }
    }
}

/// The number of shards: the one in the bucket, or `wanted` if this is the first node.
async fn agree_on_shards(
    link: &NatsLink,
    bucket: &kv::Store,
    wanted: u32,
    format: u32,
    purpose: Purpose,
) -> Result<u32, ConnectError> {
    let failed = |reason| bucket_error(&bucket.name, reason);
    let wanted_value = shards_value(wanted, &format.to_string());
    for _ in 0..ATTEMPTS {
        if let Ok(Some((value, _))) = link.value(bucket, SHARDS).await {
            let invalid = || failed(format!("the key {SHARDS} holds {value:?}"));
            return shard_count(&value).ok_or_else(invalid);
        }
        // Fails if another node is first. Then the key is soon available on every server.
        if purpose != Purpose::Read
            && bucket.create(SHARDS, wanted_value.clone().into()).await.is_ok()
        {
            // Logged because an operator who has used the wrong account or cluster name expects
            // existing streams.
            tracing::info!(
                cluster = bucket.name,
                "created a new, empty cluster in this NATS account"
            );
            return Ok(wanted);
        }
        sleep(Duration::from_millis(100)).await;
    }
    Err(failed(format!("the key {SHARDS} can be neither read nor written")))
}

/// Reads a number from the bucket.
pub(crate) async fn number(
    link: &NatsLink,
    bucket: &kv::Store,
    key: &str,
) -> Result<Option<u64>, ConnectError> {
    let failed = |reason| ConnectError::JetStream { what: format!("the key {key}"), reason };
    let value = patiently(TIMEOUT, || link.value(bucket, key), |_| true).await;
    let parse = |(value, _): (Bytes, u64)| {
        String::from_utf8_lossy(&value).parse().map_err(|_| failed(format!("it holds {value:?}")))
    };
    value.map_err(|error| failed(reason(&error)))?.map(parse).transpose()
}
