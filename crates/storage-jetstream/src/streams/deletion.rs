//! The requests that remove messages from a shard: deletions by sequence number, and purges.

use std::time::Duration;

use futures::{StreamExt, TryStreamExt, stream};
use serde_json::{Value, json};
use streamkeeper_storage::StorageError;

use crate::nats::answer::ANSWER;
use crate::nats::errors::{ApiError, failed};
use crate::streams::fetch::Source;

/// Number of deletions in flight.
const AT_ONCE: usize = 8;
/// Timeout of a deletion or a purge. Each NATS server may rewrite a file of up to 8 MiB for it.
const TIMEOUT: Duration = Duration::from_secs(10);

/// The effect of a deletion on the bytes of a message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Deletion {
    /// They stay in their file.
    Plain,
    Overwrite,
}

/// A message that the leader has not deleted, for example because its copy is damaged. The other
/// replicas have deleted theirs, unless the shard [denies](Source::denies_deletions) deletions.
pub(crate) struct Undeleted {
    pub(crate) sequence: u64,
    pub(crate) error: StorageError,
}

impl Source {
    /// Deletes messages on all replicas, even if the leader does not have them. Begins with the
    /// first.
    pub(crate) async fn delete(
        &self,
        shard: u32,
        messages: Vec<u64>,
        deletion: Deletion,
    ) -> Result<(), StorageError> {
        let undeleted = self.try_delete(shard, messages, deletion).await?;
        undeleted.into_iter().next().map_or(Ok(()), |first| Err(first.error))
    }

    /// Like [`delete`](Self::delete), but returns the messages that the leader keeps.
    pub(crate) async fn try_delete(
        &self,
        shard: u32,
        messages: Vec<u64>,
        deletion: Deletion,
    ) -> Result<Vec<Undeleted>, StorageError> {
        let deletions =
            stream::iter(messages).map(|sequence| self.delete_one(shard, sequence, deletion));
        let outcomes: Vec<_> = deletions.buffered(AT_ONCE).try_collect().await?;
        Ok(outcomes.into_iter().flatten().collect())
    }

    async fn delete_one(
        &self,
        shard: u32,
        sequence: u64,
        deletion: Deletion,
    ) -> Result<Option<Undeleted>, StorageError> {
        let request = json!({ "seq": sequence, "no_erase": deletion == Deletion::Plain });
        let answer = self.request_deletion(shard, &request, TIMEOUT).await?;
        let refusal = answer.get("error").map(ApiError::read);
        let Some(refusal) = refusal.filter(|it| !it.is_missing_message()) else { return Ok(None) };
        let error = failed(format!("NATS does not delete message {sequence}: {}", refusal.text));
        if refusal.is_failed_deletion() {
            Ok(Some(Undeleted { sequence, error }))
        } else {
            Err(error)
        }
    }

    async fn request_deletion(
        &self,
        shard: u32,
        request: &Value,
        timeout: Duration,
    ) -> Result<Value, StorageError> {
        let subject = format!("STREAM.MSG.DELETE.{}", self.names.stream(shard));
        self.jetstream(timeout).request(subject, request).await.map_err(failed)
    }

    /// Whether the shard has `deny_delete`, or the user lacks the permission to delete messages.
    /// Only an explicit denial by NATS counts. A timeout is returned as an error.
    pub(crate) async fn denies_deletions(&self, shard: u32) -> Result<bool, StorageError> {
        if self.info(shard).await?.config.deny_delete {
            return Ok(true);
        }
        let subject = format!("$JS.API.STREAM.MSG.DELETE.{}", self.names.stream(shard));
        // The leader refuses an empty request at once, even without a quorum.
        let probe = json!({});
        tokio::select! {
            // Listen before the probe is sent.
            biased;
            () = self.link.denial(&subject) => Ok(true),
            answer = self.request_deletion(shard, &probe, ANSWER) => answer.map(|_| false),
        }
    }

    /// Drops messages of groups that will never be complete. The last one is dropped first, because
    /// a restarted NATS server completes a batch from its last message on.
    pub(crate) async fn drop_messages(
        &self,
        shard: u32,
        mut messages: Vec<u64>,
    ) -> Result<(), StorageError> {
        messages.reverse();
        self.delete(shard, messages, Deletion::Overwrite).await
    }

    /// Purges the messages of some subjects before a sequence number.
    pub(crate) async fn purge(
        &self,
        shard: u32,
        subjects: &str,
        before: u64,
    ) -> Result<(), StorageError> {
        // For 0, JetStream would purge all.
        if before <= 1 {
            return Ok(());
        }
        self.request_purge(shard, &json!({ "filter": subjects, "seq": before })).await
    }

    /// Like [`purge`](Self::purge), for a subject that is purged again and again.
    pub(crate) async fn advance(
        &self,
        shard: u32,
        subject: &str,
        before: u64,
    ) -> Result<(), StorageError> {
        self.purge(shard, subject, before).await?;
        // A purge reads every file from the first one that NATS has recorded for the subject, and
        // does not update that record. A purge with `keep` removes nothing, but updates it.
        self.request_purge(shard, &json!({ "filter": subject, "keep": i64::MAX })).await
    }

    async fn request_purge(&self, shard: u32, request: &Value) -> Result<(), StorageError> {
        let subject = format!("STREAM.PURGE.{}", self.names.stream(shard));
        let answer: Value =
            self.jetstream(TIMEOUT).request(subject, request).await.map_err(failed)?;
        answer.get("error").map_or(Ok(()), |error| Err(failed(ApiError::read(error).text)))
    }
}
