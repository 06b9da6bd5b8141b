//! Replaces a shard's announcement and journal key by newer ones, if they are its oldest messages.
//!
//! NATS tracks every deleted message that follows the oldest remaining one. Beyond a million, it
//! stops saving its index, and reads all files after a crash. An old message of an existing stream
//! can cause that, but our own bookkeeping should not.

use std::sync::Arc;
use std::time::Duration;

use async_nats::jetstream::message::StreamMessage;
use streamkeeper_storage::StorageError;
use tokio::time::{Instant, sleep};

use super::Node;
use crate::format::label::Label;
use crate::nats::errors::failed;
use crate::streams::deletion::Deletion;
use crate::streams::overwrite::expect_replicas;
use crate::streams::stalls::Job;
use crate::write::queue::Request;

/// Interval at which the shards are checked.
const INTERVAL: Duration = Duration::from_secs(10);
/// Number of deleted messages in a shard at which its oldest message is renewed.
const MAX_DELETED: u64 = 20_000;

/// Renews as long as it is polled.
pub(super) async fn run(node: Arc<Node>) {
    // For each shard, the sequence number of its oldest message, if that belongs to a stream and so
    // cannot be renewed. Remembering it saves NATS from reading a file at each check.
    let mut needed = vec![0; node.shards.len()];
    loop {
        sleep(INTERVAL).await;
        for (shard, needed) in (0..).zip(&mut needed) {
            let stalls = &node.streams.stalls;
            match node.advance(shard, needed).await {
                Ok(()) => stalls.succeeded(shard, Job::Renewal),
                Err(error) => stalls.failed(shard, Job::Renewal, &error, Instant::now()),
            }
        }
    }
}

impl Node {
    /// Removes the announcements and keys at the beginning of a shard.
    async fn advance(&self, shard: u32, needed: &mut u64) -> Result<(), StorageError> {
        let source = &self.streams.source;
        let mut previous = 0;
        while self.owned(shard).is_some() && !self.streams.sweeper.purges(shard) {
            let info = source.info(shard).await?;
            let first = info.state.first_sequence;
            let span = info.state.last_sequence.saturating_sub(first);
            if info.config.deny_delete
                || span < info.state.messages + MAX_DELETED
                || [*needed, previous].contains(&first)
            {
                break;
            }
            previous = first;
            let Some(message) = source.at_leader(shard, first).await? else { break };
            if *message.subject == *source.names.owner(shard) {
                self.remove_announcement(shard, &message).await?;
            } else if *message.subject == *source.names.journal_key(shard) {
                self.remove_key(shard, first).await?;
            } else {
                *needed = first;
            }
        }
        Ok(())
    }

    async fn remove_announcement(
        &self,
        shard: u32,
        message: &StreamMessage,
    ) -> Result<(), StorageError> {
        let source = &self.streams.source;
        let (term, token) = match self.owned(shard) {
            Some(owned) => (owned.term.0, owned.token.clone()),
            None => return Ok(()),
        };
        // The announcement of an older release invalidates the checkpoints before it.
        let checkpoint = source
            .link
            .newest(&source.names.stream(shard), &source.names.checkpoint(shard), 1)
            .await?;
        let complete = checkpoint.and_then(|last| Label::of(&last.headers?));
        let latest = source.announcement(shard).await;
        let latest = latest.ok_or_else(|| failed("its leader does not answer"))?;
        if latest.token != token || complete.is_none_or(|label| label.base < message.sequence) {
            return Ok(());
        }
        if latest.sequence == message.sequence {
            // This is the current announcement, so repeat it before deleting it. The writer handles
            // the copy like an announcement that has arrived late.
            let node = String::from_utf8_lossy(&message.payload);
            source
                .announce(shard, &token, &node, latest.sequence, Some(term))
                .await
                .map_err(failed)?;
        }
        source.delete(shard, vec![message.sequence], Deletion::Plain).await
    }

    /// Removes a key of the journal by overwriting it. A plain deletion would leave its bytes on
    /// disk, where a later erasure could not reach them.
    async fn remove_key(&self, shard: u32, sequence: u64) -> Result<(), StorageError> {
        let streams = &self.streams;
        let Some(queue) = self.owned(shard).map(|owned| owned.queue.clone()) else { return Ok(()) };
        // A NATS server that is down would keep its copy of the key. Try again later, without
        // reporting a failure.
        if expect_replicas(&streams.source, shard).await.is_err() {
            return Ok(());
        }
        if streams.trimmer.keys(shard).last() == Some(&sequence) {
            queue.ask(Request::RetireKey).await?;
        }
        streams.wait_for_removal(shard).await?;
        streams.overwrite_former_keys(shard).await
    }
}
