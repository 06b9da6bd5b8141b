//! Message numbers: the states in JetStream count the messages before them.

use std::sync::Arc;

use streamkeeper_protocol::Batch;
use streamkeeper_protocol::stream::{Numbered, Record, StreamId};
use streamkeeper_storage::StorageError;

use crate::format::places::Start;
use crate::streams::Streams;
use crate::streams::fetch::Located;
use crate::streams::index::Incarnation;

impl Streams {
    /// Implements [`streamkeeper_storage::Storage::numbered_before`] for a stream on a shard of
    /// another node, from which a fork inherits.
    pub(crate) async fn inherited_numbered_before(
        &self,
        id: StreamId,
        position: u64,
        shards: u32,
    ) -> Result<Option<Numbered>, StorageError> {
        let ancestor = self.ancestor(id, shards).await.ok_or(StorageError::NotFound)?;
        self.number_of_state(&ancestor, position, 0).await
    }

    /// Does the same for a stream of this node.
    pub(crate) async fn numbered_before(
        &self,
        incarnation: &Arc<Incarnation>,
        position: u64,
    ) -> Result<Option<Numbered>, StorageError> {
        let state = self.state(incarnation).await?.ok_or(StorageError::NotFound)?;
        let near = state.numbered_before(position);
        if position >= state.tail || position < state.kept() {
            return Ok(near);
        }
        let first = self.first_needed(incarnation).await?;
        let found = self.number_of_state(incarnation, position, first).await?;
        let found = found.filter(|found| found.position >= state.kept());
        Ok(found.into_iter().chain(near).max_by_key(|found| found.position))
    }

    /// The last boundary before a position at which JetStream has the state of the stream, with its
    /// number. `None` if the state was dropped, as all before the sequence number `first` may be.
    /// States are written so often that there are few messages in between.
    async fn number_of_state(
        &self,
        incarnation: &Arc<Incarnation>,
        position: u64,
        first: u64,
    ) -> Result<Option<Numbered>, StorageError> {
        let Some(containing) = self.group(incarnation, Start::Position(position)).await? else {
            return Ok(None);
        };
        let begin = containing.sequence - containing.label.part;
        let base = containing.label.base;
        let found = match base {
            _ if base == begin => Some(containing),
            _ if base < first => None,
            _ => self.group(incarnation, Start::Sequence(base)).await?,
        };
        let Some(found) = found else { return Ok(None) };
        let Some(state) = found.group.state else { return Ok(None) };
        let numbered = if base == begin {
            // The state is the one after the group that contains the position.
            let batches = found.group.records.iter().filter_map(Record::batch);
            let count: u64 = batches.map(Batch::count).sum();
            Numbered::new(found.label.position, state.messages.saturating_sub(count))
        } else {
            Numbered::new(state.tail, state.messages)
        };
        Ok(Some(numbered).filter(|numbered| numbered.position <= position))
    }

    /// One group; `None` if a trim has deleted it. A read reports it if it is lost instead.
    async fn group(
        &self,
        incarnation: &Arc<Incarnation>,
        start: Start,
    ) -> Result<Option<Located>, StorageError> {
        match self.source.groups(incarnation, start, incarnation.last(), 1).await {
            Err(StorageError::Corrupt(_)) => Ok(None),
            groups => Ok(groups?.pop()),
        }
    }
}
