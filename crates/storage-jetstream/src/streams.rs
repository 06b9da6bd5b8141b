//! The streams of all shards of a node: reads them, and registers data to be dropped.

pub(crate) mod blocks;
pub(crate) mod deletion;
pub(crate) mod fetch;
pub(crate) mod index;
pub(crate) mod inherited;
pub(crate) mod journaled;
pub(crate) mod layout;
pub(crate) mod listing;
pub(crate) mod numbers;
pub(crate) mod overwrite;
mod purge;
mod purged;
pub(crate) mod replacements;
pub(crate) mod replay;
pub(crate) mod snapshots;
pub(crate) mod spool;
pub(crate) mod stalls;
pub(crate) mod sweep;
pub(crate) mod sweeper;
pub(crate) mod takeover;
pub(crate) mod trim;

use std::sync::atomic::{AtomicU32, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};

use streamkeeper_protocol::stream::StreamState;
use streamkeeper_storage::{Chunk, Range, StorageError};
use tokio::sync::RwLock;

use crate::format::limits::{BATCH_MESSAGES, Limits};
use crate::format::places::Start;
use crate::nats::options::JetStreamOptions;
use crate::streams::blocks::{Block, Cache};
use crate::streams::fetch::{Located, Source};
use crate::streams::index::{Incarnation, IncarnationState, Index};
use crate::streams::inherited::Ancestors;
use crate::streams::overwrite::ErasureNotifier;
use crate::streams::snapshots::Snapshots;
use crate::streams::stalls::Stalls;
use crate::streams::sweeper::Sweeper;
use crate::streams::trim::Trimmer;

/// Number of bytes of history that are read from JetStream at once.
const BLOCK_BYTES: u64 = 1 << 20;

/// Small chunks are joined up to this size, in bytes.
const JOINED_BYTES: u64 = 64 << 10;

pub(crate) struct Streams {
    pub(crate) source: Source,
    pub(crate) index: Index,
    pub(crate) cache: Cache,
    pub(crate) sweeper: Sweeper,
    pub(crate) trimmer: Trimmer,
    pub(crate) stalls: Stalls,
    pub(crate) snapshots: Snapshots,
    pub(crate) ancestors: Ancestors,
    /// Maximum number of messages in an atomic batch, as reported by the servers so far.
    pub(crate) batch_messages: AtomicUsize,
    /// The version of the cluster's format, which limits the features that may be stored. A shard
    /// reads all versions regardless.
    pub(crate) format: AtomicU32,
    /// Locked by each step of an erasure, and shared by sweeps: a message that is purged cannot be
    /// overwritten any more.
    pub(crate) erasing: RwLock<()>,
    /// Absent without a cluster.
    pub(crate) notifier: OnceLock<ErasureNotifier>,
}

impl Streams {
    pub(crate) fn new(source: Source, options: &JetStreamOptions) -> Self {
        Self {
            source,
            index: Index::new(options.max_awake),
            cache: Cache::new(options.cache_bytes),
            sweeper: Sweeper::default(),
            trimmer: Trimmer::default(),
            stalls: Stalls::default(),
            snapshots: Snapshots::default(),
            ancestors: Ancestors::default(),
            batch_messages: AtomicUsize::new(BATCH_MESSAGES),
            format: AtomicU32::new(1),
            erasing: RwLock::default(),
            notifier: OnceLock::new(),
        }
    }

    /// The current size limits of JetStream.
    pub(crate) fn limits(&self) -> Limits {
        let messages = self.batch_messages.load(Ordering::Relaxed);
        Limits::new(self.source.link.max_payload(), messages)
    }

    /// Waits until messages of a shard may be removed. Fails if this node has lost it.
    pub(crate) async fn wait_for_removal(&self, shard: u32) -> Result<(), StorageError> {
        self.snapshots.wait(&self.source).await;
        self.sweeper.owns(shard).ok_or(StorageError::Fenced)
    }

    /// The state of a stream, from memory or from JetStream; `None` if it has ended.
    pub(crate) async fn state(
        &self,
        incarnation: &Arc<Incarnation>,
    ) -> Result<Option<Arc<StreamState>>, StorageError> {
        loop {
            let held = incarnation.held();
            if held.ended || held.state.is_some() {
                return Ok(held.state);
            }
            let loaded = self.load(incarnation, &held).await;
            // If the stream has a later group now, the groups that were read may be deleted, and
            // the journaled records are part of it.
            let is_valid = loaded.is_ok() && held.journaled.is_none();
            if is_valid || incarnation.last() == held.last {
                return loaded;
            }
        }
    }

    /// Reads the state of a stream from JetStream, as of the place `held`.
    async fn load(
        &self,
        incarnation: &Arc<Incarnation>,
        held: &IncarnationState,
    ) -> Result<Option<Arc<StreamState>>, StorageError> {
        let erasure = self.cache.erasure();
        let groups = match self
            .source
            .groups(incarnation, Start::Sequence(held.base), held.last, u64::MAX)
            .await
        {
            Ok(groups) => groups,
            Err(StorageError::NotFound) => return Ok(None),
            Err(error) => return Err(error),
        };
        let mut state: Option<StreamState> = None;
        for located in &groups {
            if let Some(written) = &located.group.state {
                state = Some(written.clone());
                continue;
            }
            check_tail(incarnation, state.as_ref(), located.label.position)?;
            located.group.records.iter().for_each(|r| StreamState::fold(&mut state, r));
        }
        if let Some(journaled) = &held.journaled {
            check_tail(incarnation, state.as_ref(), journaled.position)?;
            journaled.group()?.records.iter().for_each(|r| StreamState::fold(&mut state, r));
        }
        let lost = || StorageError::Corrupt(format!("{}: no state in JetStream", incarnation.name));
        let state = Arc::new(state.ok_or_else(lost)?);
        self.index.restore(incarnation, held.last, &state);
        // The messages came with the state, and a read often follows.
        let mut block = Block { chunks: Vec::new(), next: held.base };
        add_groups(&mut block, groups);
        if !block.chunks.is_empty() {
            self.keep(incarnation, block, erasure);
        }
        if state.kept() > 0 {
            // A crash may have happened before the truncated data was dropped.
            self.sweeper.add(incarnation.clone());
        }
        Ok(Some(state))
    }

    /// Reads a page of a stream.
    pub(crate) async fn read(
        &self,
        incarnation: &Arc<Incarnation>,
        range: &Range,
    ) -> Result<Vec<Chunk>, StorageError> {
        let &Range { from, until, max_bytes, .. } = range;
        loop {
            let state = self.state(incarnation).await?.ok_or(StorageError::NotFound)?;
            let start = state.origin.as_ref().map_or(0, |origin| origin.point());
            let kept = state.kept().max(start).max(from);
            if kept >= until.min(state.tail) {
                return Ok(Vec::new());
            }
            let journaled = incarnation.held().journaled;
            if let Some(journaled) = journaled.as_ref().filter(|it| it.position <= kept) {
                return journaled.complete(Vec::new(), range);
            }
            let damage = match self.block(incarnation, kept, self.cache.erasure()).await {
                Ok(Some(block)) if block.begin() <= kept => {
                    let page = block.page(from, until, max_bytes);
                    let end = page.last().map(Chunk::end).filter(|end| *end < until);
                    return match journaled.filter(|journaled| Some(journaled.position) == end) {
                        Some(journaled) => journaled.complete(page, range),
                        None => Ok(page),
                    };
                }
                Ok(_) => {
                    let name = &incarnation.name;
                    format!("{name}: messages from position {kept} on are not in JetStream")
                }
                Err(StorageError::Corrupt(damage)) => damage,
                Err(error) => return Err(error),
            };
            // The data was dropped during the read, or is lost.
            let now = self.state(incarnation).await?.ok_or(StorageError::NotFound)?;
            if now.kept() == state.kept() {
                return Err(StorageError::Corrupt(damage));
            }
        }
    }

    /// The sequence number at which the first group begins that a stream still needs. Earlier ones
    /// may be deleted at any time.
    pub(crate) async fn first_needed(
        &self,
        incarnation: &Arc<Incarnation>,
    ) -> Result<u64, StorageError> {
        let kept = self.state(incarnation).await?.map_or(0, |state| state.kept());
        if kept == 0 {
            return Ok(0);
        }
        // The last state must stay, even if no message before it does.
        Ok(self.source.locate(incarnation, kept).await?.min(incarnation.held().base))
    }

    /// The block that contains a position, or the first block after it. `incarnation` has the
    /// replacements up to the number `erasure`.
    pub(crate) async fn block(
        &self,
        incarnation: &Arc<Incarnation>,
        from: u64,
        erasure: u64,
    ) -> Result<Option<Arc<Block>>, StorageError> {
        let last = incarnation.held().last;
        let (chunks, mut start) = match self.cache.find(incarnation.id, from) {
            Some(block) if block.end() > from => {
                if block.next > last || block.size() >= BLOCK_BYTES {
                    return Ok(Some(block));
                }
                // The block ended at the tail of the stream, which has grown since.
                (block.chunks.clone(), Start::Sequence(block.next))
            }
            _ => (Vec::new(), Start::Position(from)),
        };
        let mut block = Block { chunks, next: 0 };
        loop {
            let groups = self.source.groups(incarnation, start, last, BLOCK_BYTES).await?;
            if groups.is_empty() {
                return Ok(None);
            }
            add_groups(&mut block, groups);
            if block.end() > from {
                return Ok(Some(self.keep(incarnation, block, erasure)));
            }
            start = Start::Sequence(block.next);
        }
    }

    /// Caches a block that was read after the erasure with a number.
    fn keep(&self, incarnation: &Incarnation, block: Block, erasure: u64) -> Arc<Block> {
        let block = Arc::new(Block { chunks: join_small(&block.chunks), ..block });
        self.cache.insert(incarnation.id, block.clone(), erasure);
        block
    }
}

/// Fails unless records at a position follow a state. After a gap, they would give later records
/// positions that are already taken.
fn check_tail(
    incarnation: &Incarnation,
    state: Option<&StreamState>,
    position: u64,
) -> Result<(), StorageError> {
    if state.is_none_or(|state| state.tail == position) {
        return Ok(());
    }
    let name = &incarnation.name;
    Err(StorageError::Corrupt(format!(
        "{name}: records before position {position} are not in JetStream"
    )))
}

/// Adds the messages of the groups that follow a block.
fn add_groups(block: &mut Block, groups: Vec<Located>) {
    for located in groups {
        block.next = located.sequence + 1;
        let Some(chunk) = located.group.into_chunk(located.label.position) else { continue };
        // Data before a gap is lost, or was dropped during the read.
        if block.end() != chunk.position {
            block.chunks.clear();
        }
        block.chunks.push(chunk);
    }
}

/// Joins chunks that begin in the same 64 KiB of the stream, because readers need less time for a
/// few large ones.
fn join_small(chunks: &[Chunk]) -> Vec<Chunk> {
    let begin = |chunk: &Chunk| chunk.position / JOINED_BYTES;
    chunks.chunk_by(|one, next| begin(one) == begin(next)).filter_map(Chunk::join).collect()
}
