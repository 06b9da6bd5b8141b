//! Reads data that forks inherit from streams on shards of other nodes.
//!
//! Such data was durable before the fork was created, and does not change while the fork refers to
//! it. So it is read from JetStream directly, without the owner of the shard, and stays readable
//! while that node is down. Only an erasure changes the data, and each one has the stream looked up
//! again.
//!
//! The owner stores the places of a stream's groups together with each new fork. If they are
//! missing or outdated, this node lists the stream's shard, which costs as much as a takeover.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use async_nats::Message;
use futures::{StreamExt, stream};
use parking_lot::Mutex;
use streamkeeper_protocol::stream::StreamId;
use streamkeeper_storage::{Chunk, Range, StorageError};
use tokio::time::{Instant, sleep};

use crate::format::label::Label;
use crate::format::places::Places;
use crate::nats::errors::failed;
use crate::streams::Streams;
use crate::streams::index::{Incarnation, IncarnationState};
use crate::streams::takeover::{self, Replicas};

/// Maximum number of cached streams. Beyond it, the cache is cleared.
const MAX_KNOWN: usize = 65_536;
/// Number of shards that are searched concurrently.
const AT_ONCE: usize = 64;

/// Maximum time for a search: the servers that respond may lag behind, or elect a leader.
const TIMEOUT: Duration = Duration::from_secs(10);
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
            // A group that was replaced during the read looks like a lost one.
            if page.is_ok() || erasure == self.cache.erasure() {
                return page;
            }
        }
    }

    /// Tries what is known of the stream, then its places for forks, and then its shard's listing.
    async fn read_ancestor(
        &self,
        range: &Range,
        shards: u32,
        erasure: u64,
    ) -> Result<Vec<Chunk>, StorageError> {
        let id = range.id;
        let mut shard = None;
        if let Some(known) = self.ancestors.get(id, erasure) {
            if let Some(page) = self.page_of(&known, range, erasure).await? {
                return Ok(page);
            }
            shard = Some(known.shard);
        }
        let candidates = shard.map_or(0..shards, |shard| shard..shard + 1);
        if let Some(found) = self.find_for_forks(id, candidates).await {
            self.ancestors.insert(&found, erasure);
            if let Some(page) = self.page_of(&found, range, erasure).await? {
                return Ok(page);
            }
            shard = Some(found.shard);
        }
        let deadline = Instant::now() + TIMEOUT;
        let missing = || failed(format!("no shard has what a fork inherits from {id}"));
        let listed = loop {
            match self.find_in_listing(id, shard, shards).await {
                Some(listed) => break listed.ok_or_else(missing)?,
                None if Instant::now() > deadline => return Err(missing()),
                None => sleep(PAUSE).await,
            }
        };
        self.ancestors.insert(&listed, erasure);
        self.page_of(&listed, range, erasure).await?.ok_or_else(missing)
    }

    /// Reads a page of a stream; `None` if its known places do not lead to one.
    async fn page_of(
        &self,
        incarnation: &Arc<Incarnation>,
        range: &Range,
        erasure: u64,
    ) -> Result<Option<Vec<Chunk>>, StorageError> {
        // All that a fork inherits is in groups, but a program that uses the storage directly can
        // read any acknowledged record by its id.
        if let Some(journaled) = incarnation.held().journaled
            && journaled.position <= range.from
        {
            return Ok(Some(journaled.complete(Vec::new(), range)?).filter(|it| !it.is_empty()));
        }
        match self.block(incarnation, range.from, erasure).await {
            Ok(block) => {
                Ok(block.map(|block| block.page(range.from, range.until, range.max_bytes)))
            }
            Err(StorageError::Corrupt(_)) => Ok(None),
            Err(error) => Err(error),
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
        let found = match self.find_for_forks(id, 0..shards).await {
            Some(found) => found,
            None => self.find_in_listing(id, None, shards).await??,
        };
        self.ancestors.insert(&found, erasure);
        Some(found)
    }

    /// A stream as of its latest fork, unless it has replacements.
    async fn find_for_forks(
        &self,
        id: StreamId,
        shards: std::ops::Range<u32>,
    ) -> Option<Arc<Incarnation>> {
        let names = &self.source.names;
        let (shard, message) = self.search(shards, |shard| names.for_forks(shard, id)).await?;
        if self.cache.erasure() > 0 {
            let replacements = names.replacements(shard, id);
            let Ok(None) = self.source.latest(names.stream(shard), &replacements).await else {
                return None;
            };
        }
        let places = Places::decode(&message.payload).ok()?;
        let last = *places.iter().last()?.messages().end();
        let name = Label::of(&message.headers?)?.name;
        let held = IncarnationState { last, ..IncarnationState::default() };
        let incarnation = Incarnation::new(id, name, shard, held);
        incarnation.layout().places = places;
        Some(incarnation)
    }

    /// A stream with all its acknowledged records; `Some(None)` if it has ended, and `None` if its
    /// shard cannot be found or listed now.
    async fn find_in_listing(
        &self,
        id: StreamId,
        shard: Option<u32>,
        shards: u32,
    ) -> Option<Option<Arc<Incarnation>>> {
        let shard = match shard {
            Some(shard) => shard,
            None => self.search(0..shards, |shard| self.source.names.subject(shard, id)).await?.0,
        };
        let mut listing = takeover::look(&self.source, shard, Replicas::Two).await.ok()?;
        Some(listing.streams.remove(&id).filter(|incarnation| !incarnation.has_ended()))
    }

    /// Asks one replica of each shard for the last message of a subject.
    async fn search(
        &self,
        shards: std::ops::Range<u32>,
        subject: impl Fn(u32) -> String,
    ) -> Option<(u32, Message)> {
        let source = &self.source;
        let lookup = |shard| {
            let subject = subject(shard);
            async move {
                let last = source.link.newest(&source.names.stream(shard), &subject, 1).await;
                Some((shard, last.ok()??))
            }
        };
        let lookups = stream::iter(shards.map(lookup).collect::<Vec<_>>());
        let found = lookups.buffer_unordered(AT_ONCE).filter_map(std::future::ready);
        std::pin::pin!(found).next().await
    }
}
