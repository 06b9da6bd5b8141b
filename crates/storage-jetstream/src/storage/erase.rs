//! Erases messages, one group after the other: stores a replacement, and overwrites the original.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use streamkeeper_protocol::stream::StreamId;
use streamkeeper_storage::{Commit, Eraser, Revision, StorageError};
use tokio::time::timeout;

use super::JetStreamStorage;
use crate::format::names::Replaced;
use crate::format::places::Start;
use crate::nats::errors::failed;
use crate::nats::retry::patiently;
use crate::streams::fetch::Located;
use crate::streams::index::Incarnation;
use crate::streams::overwrite::ErasureNotifier;
use crate::write::batch::Replacement;
use crate::write::queue::{Queue, Request};

/// Maximum time to retry a step.
const TIMEOUT: Duration = Duration::from_secs(10);

impl JetStreamStorage {
    /// Sets the function that informs the other nodes of erasures.
    pub fn notify_erasures(&self, notifier: ErasureNotifier) {
        self.node.streams.notifier.get_or_init(|| notifier);
    }

    /// Drops all that was cached before an erasure of another node.
    pub fn note_erasure(&self, number: u64) {
        self.node.streams.cache.note_erasure(number);
    }

    pub(super) fn owns_all(&self) -> bool {
        (0..self.shard_count()).all(|shard| self.owns(shard))
    }

    /// Moves the records of a stream out of the journal, and retires the key of their copies there.
    /// Returns the tail up to which that holds.
    async fn leave_journal(
        &self,
        incarnation: &Arc<Incarnation>,
        queue: &Queue,
    ) -> Result<u64, StorageError> {
        queue.ask(Request::Barrier).await?;
        let state = self.node.streams.state(incarnation).await;
        let state = self.node.confirmed(incarnation, state).await?.ok_or(StorageError::NotFound)?;
        let retired = timeout(2 * TIMEOUT, queue.ask(Request::RetireKey)).await;
        retired.map_err(|_| failed("JetStream does not answer"))??;
        Ok(state.tail)
    }

    /// Finds the next group between two positions that changes by an erasure, and moves the first
    /// position behind it.
    async fn next_replacement(
        &self,
        incarnation: &Arc<Incarnation>,
        ranges: &[Range<u64>],
        placeholders: &[u64],
        from: &mut u64,
        until: u64,
    ) -> Result<Option<Replacement>, StorageError> {
        let streams = &self.node.streams;
        let state = streams.state(incarnation).await?.ok_or(StorageError::NotFound)?;
        let source = &streams.source;
        let last = incarnation.held().last;
        let mut next = streams.first_needed(incarnation).await?;
        while let Some(range) = ranges.get(ranges.partition_point(|range| range.end <= *from)) {
            *from = range.start.max(*from);
            next = source.locate(incarnation, *from).await?.max(next);
            let mut groups = source.groups(incarnation, Start::Sequence(next), last, 1).await?;
            let Some(located) = groups.pop() else { break };
            let Located { sequence, stored_at, label, group } = located;
            if label.position >= until {
                break;
            }
            next = sequence + 1;
            let head = group.head.clone();
            let Some(chunk) = group.into_chunk(label.position) else { continue };
            *from = chunk.end().max(*from);
            let blanked = chunk.erased(ranges, placeholders, &state.config);
            if let Some(blanked) = blanked.filter(|blanked| *blanked != chunk) {
                let original = sequence - label.part;
                let previous = stored_at - label.part;
                let body = [&head[..], blanked.batch.payload()].concat().into();
                let replaced = Replaced { original, previous };
                return Ok(Some(Replacement { id: incarnation.id, replaced, label, body }));
            }
        }
        Ok(None)
    }
}

#[async_trait]
impl Eraser for JetStreamStorage {
    async fn erase(
        &self,
        id: StreamId,
        ranges: Vec<Range<u64>>,
        placeholders: Vec<u64>,
    ) -> Result<(), StorageError> {
        let streams = &self.node.streams;
        let missing = if self.owns_all() { StorageError::NotFound } else { StorageError::Fenced };
        let found = streams.index.by_id(id).ok_or(missing.clone())?;
        // Only the queue is kept, so that a handover need not wait for an erasure, which may itself
        // wait for a backup.
        let queue = self.node.owner_of(&found.name)?.queue.clone();
        // The first lookup may have found the stream of an earlier term.
        let incarnation = streams.index.by_id(id).ok_or(missing)?;
        let until = self.leave_journal(&incarnation, &queue).await?;
        let mut from = 0;
        let mut is_first = true;
        loop {
            let _turn = streams.erasing.write().await;
            // The replacement of a call that was dropped or has failed may still be in flight.
            queue.ask(Request::Barrier).await?;
            patiently(TIMEOUT, || streams.overwrite(&incarnation), |_| true).await?;
            let next =
                self.next_replacement(&incarnation, &ranges, &placeholders, &mut from, until);
            let next = self.node.confirmed(&incarnation, next.await).await;
            if queue.is_closed() {
                // The next owner may have changed the groups that were just read.
                return Err(StorageError::Fenced);
            }
            let Some(replacement) = next? else {
                return Ok(());
            };
            let reaches_all_owners = streams.notifier.get().is_some() || self.owns_all();
            if std::mem::take(&mut is_first) && !reaches_all_owners {
                let why = "the owners of the other shards would not learn of an erasure";
                return Err(failed(why).before_it_began());
            }
            let (completer, commit) = Commit::pending();
            queue.push(Request::Replace(replacement, completer));
            commit.await?;
        }
    }

    fn revision(&self) -> Revision {
        Revision::new(self.node.streams.cache.erasure(), false)
    }
}
