//! The version of the format in the bucket: reads it, and raises it.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use async_nats::Client;
use async_nats::jetstream::Context;
use async_nats::jetstream::context::{ContextBuilder, PublishError, PublishErrorKind};
use async_nats::jetstream::message::PublishMessage;
use bytes::Bytes;
use serde_json::{Value, json};
use streamkeeper_storage::Feature;
use tokio::time::sleep;

use crate::format::names::ClusterNames;
use crate::format::{
    FORMAT_HEADER, FORMAT_KEY, LATEST, OLDEST_WRITTEN, SHARDS, shard_count, shards_value, version,
    version_with,
};
use crate::nats::answer::ANSWER;
use crate::nats::direct;
use crate::streams::Streams;
use crate::streams::overwrite::last_message;
use crate::streams::takeover::Failure;

/// Interval at which a server of an older cluster looks for the upgrade.
const INTERVAL: Duration = Duration::from_secs(2);

/// The version of a cluster's format. Requests go to the leaders, and are sent once.
#[derive(Debug, Clone)]
pub struct StoredFormat {
    jetstream: Context,
    names: ClusterNames,
    /// The version that an upgrade sets.
    target: u32,
}

impl StoredFormat {
    pub(crate) fn of(client: &Client, names: ClusterNames) -> Self {
        Self {
            jetstream: ContextBuilder::new().timeout(ANSWER).build(client.clone()),
            names,
            target: LATEST,
        }
    }

    /// The format of the cluster `prefix`; `None` if that is no valid name.
    pub fn new(client: &Client, prefix: &str) -> Option<Self> {
        Some(Self::of(client, ClusterNames::new(prefix)?))
    }

    /// Aims at the first version with a feature instead of the latest one, so that older releases
    /// can open the data for as long as possible.
    #[must_use]
    pub fn up_to(self, feature: Feature) -> Self {
        Self { target: version_with(feature), ..self }
    }

    /// The version that an upgrade sets.
    pub fn target(&self) -> u32 {
        self.target
    }

    /// Whether the cluster has the target version, or a later one.
    ///
    /// # Errors
    ///
    /// JetStream does not answer.
    pub async fn is_reached(&self) -> Result<bool, Failure> {
        Ok(self.version().await? >= self.target)
    }

    pub(crate) async fn version(&self) -> Result<u32, Failure> {
        Ok(version(self.value(FORMAT_KEY).await?.as_deref()))
    }

    /// A shard whose latest owner cannot read the target version, with the name of that owner. This also
    /// finds a server without a name, which writes no heartbeats.
    ///
    /// # Errors
    ///
    /// JetStream does not answer.
    pub async fn older_owner(&self) -> Result<Option<(u32, String)>, Failure> {
        for shard in 0..self.shard_count().await? {
            let stream = self.jetstream.get_stream_no_info(self.names.stream(shard)).await?;
            let announcement = last_message(&stream, &self.names.owner(shard)).await?;
            let Some(announcement) = announcement else { continue };
            let readable = announcement.headers.get(FORMAT_HEADER);
            if version(readable.map(|value| value.as_str().as_bytes())) < self.target {
                let owner = String::from_utf8_lossy(&announcement.payload);
                return Ok(Some((shard, owner.into_owned())));
            }
        }
        Ok(None)
    }

    /// Keeps out the releases that do not read the version. Returns the revision of the bucket.
    ///
    /// # Errors
    ///
    /// JetStream does not answer.
    pub async fn prepare_upgrade(&self) -> Result<u64, Failure> {
        let value = shards_value(self.shard_count().await?, &self.target.to_string());
        Ok(self.jetstream.publish(self.names.key(SHARDS), value.into()).await?.await?.sequence)
    }

    /// Sets the target version, unless anything was written to the bucket after a revision.
    /// Returns whether it did. So an older node either has a heartbeat up to that revision, or
    /// reads the new version before it takes a shard.
    ///
    /// # Errors
    ///
    /// JetStream does not answer, or is full.
    pub async fn upgrade_after(&self, revision: u64) -> Result<bool, PublishError> {
        let message = PublishMessage::build()
            .payload(self.target.to_string().into())
            .expected_last_sequence(revision);
        match self.jetstream.send_publish(self.names.key(FORMAT_KEY), message).await?.await {
            Ok(_) => Ok(true),
            Err(error) if error.kind() == PublishErrorKind::WrongLastSequence => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// Has JetStream repeat only the announcements of owners. The shards of older releases repeat
    /// every message, which costs NATS a quarter more.
    ///
    /// # Errors
    ///
    /// JetStream refuses, or does not answer.
    pub async fn republish_only_owners(&self) -> Result<(), Failure> {
        for shard in 0..self.shard_count().await? {
            let stream = self.names.stream(shard);
            // As JSON, so that settings remain which the client library does not know.
            let mut info = self.request(format!("STREAM.INFO.{stream}"), &json!({})).await?;
            let config = &mut info["config"];
            let republish = json!(self.names.republish(shard));
            if config["republish"] != republish {
                config["republish"] = republish;
                self.request(format!("STREAM.UPDATE.{stream}"), config).await?;
            }
        }
        Ok(())
    }

    async fn request(&self, subject: String, body: &Value) -> Result<Value, Failure> {
        let answer: Value = self.jetstream.request(subject, body).await?;
        match answer["error"]["description"].as_str() {
            Some(reason) => Err(reason.into()),
            None => Ok(answer),
        }
    }

    async fn shard_count(&self) -> Result<u32, Failure> {
        let count = self.value(SHARDS).await?.and_then(|value| shard_count(&value));
        Ok(count.ok_or("the bucket lacks the number of shards")?)
    }

    async fn value(&self, key: &str) -> Result<Option<Bytes>, Failure> {
        let bucket = self.jetstream.get_stream_no_info(self.names.bucket_stream()).await?;
        let subject = self.names.key(key);
        if let Some(latest) = last_message(&bucket, &subject).await? {
            return Ok(Some(latest.payload));
        }
        // The leader may have lost the key.
        let client = self.jetstream.client();
        Ok(direct::value(&client, &self.names.bucket_stream(), &subject).await?.map(|it| it.0))
    }
}

impl Streams {
    /// The version of the cluster's format, as far as this node knows.
    pub(crate) fn format(&self) -> u32 {
        self.format.load(Ordering::Relaxed)
    }

    fn stored_format(&self) -> StoredFormat {
        StoredFormat::of(&self.source.link.client, self.source.names.clone())
    }

    /// Reads the version of the format again, and returns it.
    pub(crate) async fn refresh_format(&self) -> Result<u32, Failure> {
        let version = self.stored_format().version().await?;
        if self.format.fetch_max(version, Ordering::Relaxed) < version {
            tracing::info!("the cluster was upgraded to format {version}");
        }
        Ok(self.format())
    }

    /// The upgrade to the oldest format that this release writes, unless the cluster is known to
    /// have it. A later format would close the way back to releases that read this one.
    pub(crate) fn required_upgrade(&self) -> Option<StoredFormat> {
        let upgrade = || StoredFormat { target: OLDEST_WRITTEN, ..self.stored_format() };
        (self.format() < OLDEST_WRITTEN).then(upgrade)
    }

    /// Fails if the cluster has a format that this release only reads.
    pub(crate) async fn expect_writable_format(&self) -> Result<(), Failure> {
        if self.format() >= OLDEST_WRITTEN || self.refresh_format().await? >= OLDEST_WRITTEN {
            return Ok(());
        }
        let format = self.format();
        Err(format!("the cluster has format {format}, which this release does not write").into())
    }

    /// Raises the format. Only for a server that owns all shards, and so has no older peers.
    pub(crate) async fn upgrade_alone(&self, feature: Feature) -> Result<(), Failure> {
        let format = self.stored_format().up_to(feature);
        let revision = format.prepare_upgrade().await?;
        // Another request may have set a later version meanwhile.
        if !format.is_reached().await? && !format.upgrade_after(revision).await? {
            return Err("the bucket has changed during the upgrade of the format".into());
        }
        format.republish_only_owners().await
    }
}

/// Lets the writers use the latest format once the cluster is upgraded. Never returns.
pub(crate) async fn watch(streams: Arc<Streams>) {
    while streams.format() < LATEST {
        sleep(INTERVAL).await;
        // The next turn repeats a failed request.
        _ = streams.refresh_format().await;
    }
    std::future::pending().await
}
