//! Frees space in JetStream: deletes the groups of ended streams, those before a stream's earliest
//! message, and what a checkpoint has made unnecessary.
//!
//! Messages are deleted by their sequence numbers. For a purge, NATS would read all files between
//! the first and the last message of the stream, and hold up the shard's writes meanwhile.
//!
//! A durable record precedes each deletion, so the remains of a crash are found again: ended
//! streams when their shard is taken over, truncated ones when they are next used.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use futures::{FutureExt, StreamExt, TryStreamExt, stream};
use parking_lot::Mutex;
use serde_json::{Value, json};
use streamkeeper_protocol::stream::StreamId;
use streamkeeper_storage::StorageError;
use tokio::sync::Notify;
use tokio::time::sleep;

use crate::format::places::Place;
use crate::nats::errors::{ApiError, failed};
use crate::streams::Streams;
use crate::streams::fetch::Source;
use crate::streams::index::Incarnation;

/// Number of streams that are swept concurrently, and of the deletions in flight for each.
const AT_ONCE: usize = 8;
/// Maximum number of groups that are deleted before the other streams get their turn.
const STEP: usize = 256;
/// Timeout of a deletion. Each NATS server may rewrite a file of up to 8 MiB for it.
const TIMEOUT: Duration = Duration::from_secs(10);
/// Pause after all steps have failed.
const PAUSE: Duration = Duration::from_secs(1);

/// The messages that this node may have to delete.
#[derive(Debug, Default)]
pub(crate) struct Sweeper {
    /// The shards that this node owns. A sequence number means nothing after the term: the shard
    /// may be lost and created again.
    shards: Mutex<BTreeMap<u32, Due>>,
    added: Notify,
}

#[derive(Debug, Default)]
struct Due {
    /// Each stream once, however often it is truncated while deletions wait or fail.
    streams: BTreeMap<StreamId, Arc<Incarnation>>,
    garbage: BTreeSet<u64>,
}

impl Sweeper {
    /// Begins to sweep a shard.
    pub(crate) fn take_over(&self, shard: u32) {
        self.shards.lock().insert(shard, Due::default());
    }

    /// Leaves a shard to its next owner.
    pub(crate) fn forget(&self, shard: u32) {
        self.shards.lock().remove(&shard);
    }

    /// Has a stream swept.
    pub(crate) fn add(&self, incarnation: Arc<Incarnation>) {
        self.change(incarnation.shard, |due| drop(due.streams.insert(incarnation.id, incarnation)));
    }

    /// Queues a stream again. An entry from a later takeover of its shard stays.
    fn resume(&self, incarnation: Arc<Incarnation>) {
        self.change(incarnation.shard, |due| {
            due.streams.entry(incarnation.id).or_insert(incarnation);
        });
    }

    /// Has messages deleted that are no longer needed.
    pub(crate) fn discard(&self, shard: u32, garbage: Vec<u64>) {
        self.change(shard, |due| due.garbage.extend(garbage));
    }

    /// The first `count` messages that were discarded, and are not deleted yet.
    pub(crate) fn garbage(&self, shard: u32, count: usize) -> Vec<u64> {
        let shards = self.shards.lock();
        shards.get(&shard).into_iter().flat_map(|due| &due.garbage).take(count).copied().collect()
    }

    fn change(&self, shard: u32, change: impl FnOnce(&mut Due)) {
        if let Some(due) = self.shards.lock().get_mut(&shard) {
            change(due);
            self.added.notify_one();
        }
    }
}

/// Sweeps as long as it is polled.
pub(crate) async fn run(streams: &Streams) {
    loop {
        let steps = next_steps(streams);
        if steps.is_empty() {
            streams.sweeper.added.notified().await;
            continue;
        }
        let outcomes: Vec<_> = stream::iter(steps).buffer_unordered(AT_ONCE).collect().await;
        if let Some(Err(error)) = outcomes.first().filter(|_| outcomes.iter().all(Result::is_err)) {
            tracing::debug!(%error, "nothing was deleted in JetStream yet");
            sleep(PAUSE).await;
        }
    }
}

/// One step for each stream that is due, and for the garbage of each shard.
fn next_steps(streams: &Streams) -> Vec<BoxFuture<'_, Result<(), StorageError>>> {
    let mut steps = Vec::new();
    for (shard, due) in streams.sweeper.shards.lock().iter_mut() {
        if !due.garbage.is_empty() {
            steps.push(delete_garbage(streams, *shard).boxed());
        }
        for incarnation in std::mem::take(&mut due.streams).into_values() {
            let step = async move {
                let is_done = sweep(streams, &incarnation).await;
                if is_done != Ok(true) {
                    streams.sweeper.resume(incarnation);
                }
                is_done.map(drop)
            };
            steps.push(step.boxed());
        }
    }
    steps
}

async fn delete_garbage(streams: &Streams, shard: u32) -> Result<(), StorageError> {
    let garbage = streams.sweeper.garbage(shard, STEP);
    delete(streams, shard, garbage.clone()).await?;
    streams.sweeper.change(shard, |due| {
        garbage.iter().for_each(|sequence| _ = due.garbage.remove(sequence));
    });
    Ok(())
}

/// Deletes the first groups of a stream that are no longer needed. Returns whether none are left.
async fn sweep(streams: &Streams, incarnation: &Arc<Incarnation>) -> Result<bool, StorageError> {
    let _turn = streams.erasing.read().await;
    let held = incarnation.held();
    // If the shard was taken over, its new owner sweeps it.
    if !held.ended && !streams.index.contains(incarnation) {
        return Ok(true);
    }
    streams.overwrite(incarnation).await?;
    // The last group of an ended stream stays until a checkpoint includes it.
    let before = if held.ended { held.last } else { streams.first_needed(incarnation).await? };
    let first: Vec<Place> = incarnation.layout().places.iter().take(STEP).collect();
    if let Some(page) = first.first().filter(|it| !it.is_group() && it.sequence < before) {
        let content = streams.source.index_page(incarnation, page).await?;
        incarnation.layout().unfold(page, &content);
        return Ok(false);
    }
    let is_unneeded = |place: &Place| place.is_group() && *place.messages().end() < before;
    let groups: Vec<Place> = first.iter().copied().take_while(is_unneeded).collect();
    let Some(last) = groups.last() else { return Ok(true) };
    let messages = groups.iter().flat_map(Place::messages);
    let messages = messages.map(|original| incarnation.copy_of(original).unwrap_or(original));
    delete(streams, incarnation.shard, messages.collect()).await?;
    if let Some(replacements) = incarnation.replacements.get() {
        replacements.lock().forget_until(*last.messages().end());
    }
    let is_removed = incarnation.layout().places.replace(&groups, []);
    Ok(is_removed && first.get(groups.len()).is_some_and(Place::is_group))
}

async fn delete(streams: &Streams, shard: u32, messages: Vec<u64>) -> Result<(), StorageError> {
    streams.snapshots.wait(&streams.source).await;
    if !streams.sweeper.shards.lock().contains_key(&shard) {
        return Err(StorageError::Fenced);
    }
    streams.source.delete_all(shard, messages, Deletion::Plain).await
}

/// The effect of a deletion on the bytes of a message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Deletion {
    /// They stay in their file.
    Plain,
    Overwrite,
}

impl Source {
    /// Deletes a message on all replicas, even if the leader does not have it.
    pub(crate) async fn delete(
        &self,
        shard: u32,
        sequence: u64,
        deletion: Deletion,
    ) -> Result<(), StorageError> {
        let subject = format!("STREAM.MSG.DELETE.{}", self.names.stream(shard));
        let request = json!({ "seq": sequence, "no_erase": deletion == Deletion::Plain });
        let answer: Value =
            self.jetstream(TIMEOUT).request(subject, &request).await.map_err(failed)?;
        match answer.get("error").map(ApiError::read) {
            Some(error) if !error.is_missing_message() => Err(failed(error.text)),
            _ => Ok(()),
        }
    }

    /// Deletes messages, and begins with the first.
    pub(crate) async fn delete_all(
        &self,
        shard: u32,
        messages: Vec<u64>,
        deletion: Deletion,
    ) -> Result<(), StorageError> {
        let deletions =
            stream::iter(messages).map(|sequence| self.delete(shard, sequence, deletion));
        deletions.buffered(AT_ONCE).try_collect().await
    }

    /// Drops messages of groups that will never be complete. The last one is dropped first, because
    /// a restarted NATS server completes a batch from its last message on.
    pub(crate) async fn drop_messages(
        &self,
        shard: u32,
        mut messages: Vec<u64>,
    ) -> Result<(), StorageError> {
        messages.reverse();
        self.delete_all(shard, messages, Deletion::Overwrite).await
    }
}

#[cfg(test)]
mod tests {
    use streamkeeper_protocol::StreamName;
    use uuid::Uuid;

    use super::*;

    #[test]
    fn streams_that_are_truncated_in_turn_are_queued_once() {
        let incarnation = |number| {
            let id = StreamId::new(Uuid::from_u128(number));
            Incarnation::new(id, StreamName::new("a").unwrap(), 0, Default::default())
        };
        let sweeper = Sweeper::default();
        sweeper.take_over(0);
        (0..100).for_each(|round| sweeper.add(incarnation(round % 2)));
        let after_takeover = incarnation(0);
        sweeper.add(after_takeover.clone());
        sweeper.resume(incarnation(0));
        let due = &sweeper.shards.lock()[&0].streams;
        assert_eq!(due.len(), 2);
        assert!(Arc::ptr_eq(&due[&after_takeover.id], &after_takeover));
    }
}
