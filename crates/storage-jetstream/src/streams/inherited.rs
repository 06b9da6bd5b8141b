//! Reads data that forks inherit from streams on shards of other nodes.
//!
//! Such data was durable before the fork was created, and does not change while the fork refers to
//! it. So it is read from JetStream directly, without the owner of the shard, and stays readable
//! while that node is down. Only the id of the stream is known: its shard is searched once.
//! Only an erasure changes the data, and each one has the stream looked up again.

use std::collections::HashMap;
use std::ops::Range as Shards;
use std::sync::Arc;
use std::time::Duration;

use futures::{StreamExt, stream};
use parking_lot::Mutex;
use streamkeeper_protocol::stream::StreamId;
use streamkeeper_storage::{Chunk, Range, StorageError};
use tokio::time::{Instant, sleep};

use crate::streams::Streams;
use crate::streams::index::Incarnation;
use crate::streams::takeover;

/// Maximum number of cached streams. Beyond it, the cache is cleared.
const MAX_KNOWN: usize = 65_536;
/// Number of shards that are searched concurrently.
const AT_ONCE: usize = 64;

/// Maximum time for a search: the servers that respond may lag behind.
const TIMEOUT: Duration = Duration::from_secs(10);
/// Time after which data that is in no group is looked for in the journal, which costs much more.
const LAG: Duration = Duration::from_millis(500);
const PAUSE: Duration = Duration::from_millis(100);

/// Streams of other nodes, as of the last lookup, each with the latest erasure before it.
#[derive(Debug, Default)]
pub(crate) struct Ancestors(Mutex<HashMap<StreamId, (Arc<Incarnation>, u64)>>);

impl Ancestors {
    fn get(&self, id: StreamId, erasure: u64) -> Option<Arc<Incarnation>> {
        self.0.lock().get(&id).filter(|known| known.1 >= erasure).map(|known| known.0.clone())
    }

    fn insert(&self, incarnation: &Arc<Incarnation>, erasure: u64) {
        let mut known = self.0.lock();
        if known.len() >= MAX_KNOWN {
            known.clear();
        }
        known.insert(incarnation.id, (incarnation.clone(), erasure));
    }
}

impl Streams {
    /// Reads a page of inherited data. The range must not be empty.
    pub(crate) async fn read_inherited(
        &self,
        range: &Range,
        shards: u32,
    ) -> Result<Vec<Chunk>, StorageError> {
        loop {
            let erasure = self.cache.erasure();
            let page = self.read_ancestor(range, shards, erasure).await;
            let begin = page.as_ref().ok().and_then(|page| Some(page.first()?.position));
            // A group that was replaced during the read looks like a gap.
            if begin.is_some_and(|begin| begin <= range.from) || erasure == self.cache.erasure() {
                return page;
            }
        }
    }

    async fn read_ancestor(
        &self,
        range: &Range,
        shards: u32,
        erasure: u64,
    ) -> Result<Vec<Chunk>, StorageError> {
        let begun = Instant::now();
        let mut known = self.ancestors.get(range.id, erasure);
        loop {
            if let Some(incarnation) = &known {
                let block = self.block(incarnation, range.from, erasure).await?;
                if let Some(block) = block.filter(|block| block.end() > range.from) {
                    return Ok(block.page(range.from, range.until, range.max_bytes));
                }
            }
            if begun.elapsed() > TIMEOUT {
                let reason = format!("no shard has what a fork inherits from {}", range.id);
                return Err(StorageError::Unavailable(reason));
            }
            // The stream is not known yet, or has grown since the last lookup.
            let candidates = known
                .as_ref()
                .map_or(0..shards, |incarnation| incarnation.shard..incarnation.shard + 1);
            let found = self.find(range.id, candidates).await;
            let last = |incarnation: &Option<Arc<Incarnation>>| {
                incarnation.as_ref().map(|incarnation| incarnation.held().last)
            };
            if last(&found) <= last(&known) {
                if begun.elapsed() > LAG
                    && let Some(known) = &known
                    && let Some(page) = self.read_journaled(known, range).await
                {
                    return Ok(page);
                }
                sleep(PAUSE).await;
                continue;
            }
            found.iter().for_each(|incarnation| self.ancestors.insert(incarnation, erasure));
            known = found;
        }
    }

    /// Finds a stream on a shard of another node, as of its last lookup.
    pub(crate) async fn ancestor(&self, id: StreamId, shards: u32) -> Option<Arc<Incarnation>> {
        if self.index.has_ended(id) {
            return None;
        }
        let erasure = self.cache.erasure();
        let known = self.ancestors.get(id, erasure);
        if known.is_some() {
            return known;
        }
        let found = self.find(id, 0..shards).await;
        found.iter().for_each(|incarnation| self.ancestors.insert(incarnation, erasure));
        found
    }

    async fn find(&self, id: StreamId, shards: Shards<u32>) -> Option<Arc<Incarnation>> {
        let lookups = stream::iter(shards.map(|shard| self.source.last(shard, id)));
        let found = lookups.buffer_unordered(AT_ONCE).filter_map(std::future::ready);
        let incarnation = std::pin::pin!(found).next().await?;
        if self.cache.erasure() == 0 {
            return Some(incarnation);
        }
        let names = &self.source.names;
        let shard = incarnation.shard;
        let subjects = [names.replacements(shard, id), names.subject(shard, id)];
        let latest = self.source.latest(names.stream(shard), &subjects[0]).await.ok()?;
        let Some(latest) = latest else { return Some(incarnation) };
        // A group of the stream follows each replacement.
        let listing = takeover::scan(&self.source, shard, &subjects, latest + 1, false).await;
        listing.ok()?.incarnations.pop()
    }

    /// Reads a page from the journal of another node. All that a fork inherits is in groups, but a
    /// program that uses the storage directly can read any acknowledged record by its id.
    async fn read_journaled(&self, known: &Incarnation, range: &Range) -> Option<Vec<Chunk>> {
        let names = &self.source.names;
        let shard = known.shard;
        let subjects =
            [names.subject(shard, known.id), names.journal(shard), names.journal_key(shard)];
        let listing = takeover::scan(&self.source, shard, &subjects, 0, false).await;
        let journaled = listing.ok()?.incarnations.pop()?.held().journaled?;
        let page = journaled.complete(Vec::new(), range).ok()?;
        page.first().is_some_and(|first| first.position <= range.from).then_some(page)
    }
}
