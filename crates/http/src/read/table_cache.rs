//! Folded tables, kept for the next clients that load them. These need only the changes since then.

use std::sync::Arc;

use quick_cache::Weighter;
use quick_cache::sync::Cache;
use streamkeeper::Streamkeeper;
use streamkeeper_protocol::stream::StreamId;
use streamkeeper_storage::Revision;

use crate::read::copied_messages::CopiedMessages;
use crate::read::erasable_cache::ErasableCache;

/// Maximum memory for kept tables.
const KEPT_BYTES: u64 = 16 << 20;

/// Typical size of a folded table.
const USUAL_BYTES: u64 = 256 << 10;

/// A part of a table, without the changes that later ones in it replace.
#[derive(Debug)]
pub(crate) struct FoldedTable {
    /// The position after the part.
    pub(crate) end: u64,
    pub(crate) messages: CopiedMessages,
}

/// The revision from before a part was read, its incarnation, and the position at which it begins.
pub(crate) type TableKey = (Revision, StreamId, u64);

/// The cache of folded tables.
#[derive(Clone)]
pub(crate) struct TableCache(Arc<ErasableCache<TableKey, Arc<FoldedTable>, Memory>>);

impl TableCache {
    pub(crate) fn new(keeper: &Streamkeeper) -> Self {
        let estimated = (KEPT_BYTES / USUAL_BYTES) as usize;
        Self(ErasableCache::new(Cache::with_weighter(estimated, KEPT_BYTES, Memory), Some(keeper)))
    }

    pub(crate) fn get(&self, key: TableKey) -> Option<Arc<FoldedTable>> {
        self.0.get(&key)
    }

    pub(crate) fn insert(&self, key: TableKey, table: FoldedTable) {
        self.0.insert(key.0, key, Arc::new(table));
    }
}

/// Computes the memory of kept tables.
#[derive(Clone)]
struct Memory;

impl Weighter<TableKey, Arc<FoldedTable>> for Memory {
    fn weight(&self, _: &TableKey, table: &Arc<FoldedTable>) -> u64 {
        (size_of::<TableKey>() + size_of::<FoldedTable>()) as u64 + table.messages.memory()
    }
}
