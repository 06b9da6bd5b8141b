//! Access to the sources of forks on all nodes, for the streams of this node.

use std::ops::Range;
use std::time::Duration;

use futures::future::BoxFuture;
use serde::de::DeserializeOwned;
use streamkeeper::protocol::stream::{Fork, StreamId};
use streamkeeper::server::{ForkPoint, ForkReference, ForkSources, Relative};
use streamkeeper::{CreateError, ForkFrom, StreamName, Unavailable};
use streamkeeper_storage::StorageError;
use tokio::sync::Semaphore;

use crate::internal::repeat;
use crate::node::JoinedNode;
use crate::peers::wire::{ForkQuestion, Question, Refusal, Unanswered};

/// Maximum time for a search for lost forks. After that, the search waits for the next start of
/// their source.
const SEARCH_TIMEOUT: Duration = Duration::from_secs(60);
/// Maximum number of concurrent searches for lost forks: a takeover of a shard starts many.
const MAX_SEARCHES: usize = 4;
/// Maximum number of ranges to erase in one request, which has a limited size.
const MAX_RANGES: usize = 1 << 16;

/// Sends requests to the owners of the sources. Fails until this node has joined the cluster.
pub(crate) struct ClusterSources {
    node: JoinedNode,
    searches: Semaphore,
}

impl ClusterSources {
    pub(crate) fn new(node: JoinedNode) -> Self {
        Self { node, searches: Semaphore::new(MAX_SEARCHES) }
    }

    async fn ask<A: DeserializeOwned>(
        &self,
        source: &StreamName,
        question: ForkQuestion,
    ) -> Result<A, Unavailable> {
        let node = self.node.get().map_err(|_| Unavailable::Restarting)?;
        let shard = node.storage.shard_of(source);
        let answer = node.ask_owner(shard, Question::Fork(question)).await;
        answer.map_err(|Unanswered(reason)| {
            tracing::warn!(%source, reason, "request to the owner of a fork's source failed");
            Unavailable::Restarting
        })
    }

    fn find_point<'a>(
        &'a self,
        from: &'a ForkFrom,
    ) -> BoxFuture<'a, Result<ForkPoint, CreateError>> {
        Box::pin(async move {
            let question = ForkQuestion::Point(from.clone());
            let answer: Result<ForkPoint, Refusal> = self.ask(&from.source, question).await?;
            Ok(answer?)
        })
    }

    fn add_reference(&self, fork: Fork) -> BoxFuture<'_, Result<ForkReference, CreateError>> {
        Box::pin(async move {
            let source = fork.source.clone();
            let question = ForkQuestion::Refer(fork);
            let answer: Result<ForkReference, Refusal> = self.ask(&source, question).await?;
            Ok(answer?)
        })
    }

    fn release_reference<'a>(
        &'a self,
        source: &'a StreamName,
        fork: StreamId,
    ) -> BoxFuture<'a, Result<(), Unavailable>> {
        Box::pin(self.ask(source, ForkQuestion::Release { source: source.clone(), fork }))
    }

    fn find_lost(&self, forks: Vec<StreamId>) -> BoxFuture<'_, Result<Vec<StreamId>, Unavailable>> {
        Box::pin(async move {
            let _permit = self.searches.acquire().await.map_err(|_| Unavailable::Stopped)?;
            let search = || async { self.node.get()?.lost_forks(&forks).await };
            repeat(SEARCH_TIMEOUT, search).await.map_err(|_| Unavailable::Restarting)
        })
    }

    fn find_relative(&self, id: StreamId) -> BoxFuture<'_, Result<Option<Relative>, StorageError>> {
        let question = Question::Relative { id, erase: Vec::new(), placeholders: Vec::new() };
        Box::pin(async move { self.node.get()?.poll(&question).await })
    }

    fn erase_in_relative<'a>(
        &'a self,
        id: StreamId,
        ranges: &'a [Range<u64>],
        mut placeholders: &'a [u64],
    ) -> BoxFuture<'a, Result<(), StorageError>> {
        Box::pin(async move {
            for ranges in ranges.chunks(MAX_RANGES) {
                let end = ranges.last().map_or(0, |range| range.end);
                let (within, later) =
                    placeholders.split_at(placeholders.partition_point(|at| *at < end));
                placeholders = later;
                let question = Question::Relative {
                    id,
                    erase: ranges.to_vec(),
                    placeholders: within.to_vec(),
                };
                self.node.get()?.poll(&question).await?.ok_or(StorageError::NotFound)?;
            }
            Ok(())
        })
    }
}

impl ForkSources for ClusterSources {
    fn point<'a: 'f, 'b: 'f, 'f>(
        &'a self,
        from: &'b ForkFrom,
    ) -> BoxFuture<'f, Result<ForkPoint, CreateError>> {
        self.find_point(from)
    }

    fn refer<'a: 'f, 'f>(
        &'a self,
        fork: Fork,
    ) -> BoxFuture<'f, Result<ForkReference, CreateError>> {
        self.add_reference(fork)
    }

    fn release<'a: 'f, 'b: 'f, 'f>(
        &'a self,
        source: &'b StreamName,
        fork: StreamId,
    ) -> BoxFuture<'f, Result<(), Unavailable>> {
        self.release_reference(source, fork)
    }

    fn lost<'a: 'f, 'f>(
        &'a self,
        forks: Vec<StreamId>,
    ) -> BoxFuture<'f, Result<Vec<StreamId>, Unavailable>> {
        self.find_lost(forks)
    }

    fn find<'a: 'f, 'f>(
        &'a self,
        id: StreamId,
    ) -> BoxFuture<'f, Result<Option<Relative>, StorageError>> {
        self.find_relative(id)
    }

    fn erase_in<'a: 'f, 'b: 'f, 'c: 'f, 'f>(
        &'a self,
        id: StreamId,
        ranges: &'b [Range<u64>],
        placeholders: &'c [u64],
    ) -> BoxFuture<'f, Result<(), StorageError>> {
        self.erase_in_relative(id, ranges, placeholders)
    }
}
