//! Completes an erasure once its replacement is stored: has all nodes empty their caches, and then
//! has JetStream overwrite the original and the key of its copy in the journal. After a failure or
//! a takeover, the sweeper repeats this.

use std::time::Duration;

use async_nats::jetstream::message::StreamMessage;
use async_nats::jetstream::stream::LastRawMessageErrorKind::NoMessageFound;
use async_nats::jetstream::stream::Stream;
use futures::future::BoxFuture;
use streamkeeper_storage::StorageError;
use tokio::time::{Instant, sleep};

use crate::format::ERASURE_KEY;
use crate::nats::answer::ANSWER;
use crate::nats::errors::failed;
use crate::replicas::ShardReplicas;
use crate::streams::Streams;
use crate::streams::deletion::Deletion;
use crate::streams::fetch::Source;
use crate::streams::index::Incarnation;

/// Pause before the leader is asked again about its replicas.
const PAUSE: Duration = Duration::from_millis(20);

/// Passes the number of an erasure to all nodes. Fails unless the owners of all shards have it.
pub(crate) type ErasureNotifier =
    Box<dyn Fn(u64) -> BoxFuture<'static, Result<(), StorageError>> + Send + Sync>;

impl Source {
    /// The sequence number of the last message with a subject, according to the leader.
    pub(crate) async fn latest(
        &self,
        stream: String,
        subject: &str,
    ) -> Result<Option<u64>, StorageError> {
        let stream = self.jetstream(ANSWER).get_stream_no_info(stream).await.map_err(failed)?;
        Ok(last_message(&stream, subject).await?.map(|last| last.sequence))
    }
}

/// The last message with a subject, according to the leader.
pub(crate) async fn last_message(
    stream: &Stream<()>,
    subject: &str,
) -> Result<Option<StreamMessage>, StorageError> {
    match stream.get_last_raw_message_by_subject(subject).await {
        Err(error) if error.kind() == NoMessageFound => Ok(None),
        last => last.map(Some).map_err(failed),
    }
}

impl Streams {
    /// Reads the number of the cluster's latest erasure, and drops what was cached before it.
    pub(crate) async fn refresh_erasure(&self) -> Result<(), StorageError> {
        let names = &self.source.names;
        let latest = self.source.latest(names.bucket_stream(), &names.key(ERASURE_KEY)).await?;
        self.cache.note_erasure(latest.unwrap_or(0));
        Ok(())
    }

    /// Overwrites the obsolete messages of a stream. The caller holds [`Streams::erasing`].
    pub(crate) async fn overwrite(&self, incarnation: &Incarnation) -> Result<(), StorageError> {
        let Some(replacements) = incarnation.replacements.get() else { return Ok(()) };
        let shard = incarnation.shard;
        let obsolete = replacements.lock().obsolete.clone();
        for sequence in obsolete {
            let found = match self.source.message(shard, sequence).await {
                Err(error) => Err(self.source.confirm_loss(shard, error).await),
                found => found,
            };
            match found {
                // No replica has it any more.
                Err(StorageError::Corrupt(_)) => {}
                found => {
                    found?;
                    if !replacements.lock().is_announced {
                        self.announce_erasure().await?;
                        replacements.lock().is_announced = true;
                    }
                    self.snapshots.wait(&self.source).await;
                    expect_replicas(&self.source, shard).await?;
                    // First, because a new owner continues only if the original still exists.
                    self.overwrite_former_keys(shard).await?;
                    self.source.delete(shard, vec![sequence], Deletion::Overwrite).await?;
                }
            }
            replacements.lock().obsolete.retain(|other| *other != sequence);
        }
        Ok(())
    }

    async fn announce_erasure(&self) -> Result<(), StorageError> {
        let bucket = self.source.jetstream(ANSWER).get_key_value(self.source.names.bucket()).await;
        let number = bucket.map_err(failed)?.put(ERASURE_KEY, "".into()).await.map_err(failed)?;
        self.cache.note_erasure(number);
        let Some(notify) = self.notifier.get() else { return Ok(()) };
        notify(self.cache.erasure()).await
    }
}

/// Fails unless each replica of a shard is current, or answers its leader during the call. A server
/// that catches up from a snapshot of Raft would not overwrite.
pub(crate) async fn expect_replicas(source: &Source, shard: u32) -> Result<(), StorageError> {
    let stream = source.jetstream(ANSWER).get_stream_no_info(source.names.stream(shard)).await;
    let stream = stream.map_err(failed)?;
    let begun = Instant::now();
    loop {
        let waited = begun.elapsed();
        let info = stream.get_info().await.map_err(failed)?;
        let Some(server) = ShardReplicas::of(Some(&info), waited).behind.pop() else {
            return Ok(());
        };
        if waited > ANSWER {
            let why = "is away or behind, and the erasure is complete when it is back";
            return Err(failed(format!("the NATS server {server} {why}")));
        }
        sleep(PAUSE).await;
    }
}
