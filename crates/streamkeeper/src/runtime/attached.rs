//! The system's reference to its storage. The end of the system gives it up, although handles of
//! the system may live on.

use std::ops;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use parking_lot::RwLock;
use streamkeeper_protocol::stream::{Numbered, RestoreId, StreamId, StreamState};
use streamkeeper_protocol::{Batch, StreamName};
use streamkeeper_storage::{
    Chunk, Commit, Entry, Eraser, FilePart, Range, Revision, Storage, StorageError, StorageHealth,
    StorageProblemKind, StorageStats,
};

type Outcome<T> = Result<T, StorageError>;

/// Number of times that closing checks for running calls, and the pause after each.
const CALL_CHECKS: (u32, Duration) = (200, Duration::from_millis(5));

/// Forwards to a storage until it is closed. Later calls fail with [`StorageError::Fenced`],
/// because another system may own the streams by then.
///
/// Running calls share the outer `Arc`, so the inner one counts only the program's references.
pub(super) struct AttachedStorage(RwLock<Option<Arc<Arc<dyn Storage>>>>);

impl AttachedStorage {
    pub(super) fn new(storage: Arc<dyn Storage>) -> Self {
        Self(RwLock::new(Some(Arc::new(storage))))
    }

    fn get(&self) -> Outcome<Arc<Arc<dyn Storage>>> {
        self.0.read_recursive().clone().ok_or(StorageError::Fenced)
    }

    /// Makes a call that does not block; `None` after the end.
    fn with<T>(&self, call: impl FnOnce(&dyn Storage) -> T) -> Option<T> {
        self.0.read_recursive().as_ref().map(|storage| call(&***storage))
    }
}

#[async_trait]
#[deny(clippy::missing_trait_methods)]
impl Storage for AttachedStorage {
    /// The storage cannot be borrowed, so each method forwards by itself.
    fn wrapped(&self) -> Option<&dyn Storage> {
        None
    }

    async fn load(&self, name: &StreamName) -> Outcome<Option<StreamState>> {
        self.get()?.load(name).await
    }

    async fn load_without_producers(&self, name: &StreamName) -> Outcome<Option<StreamState>> {
        self.get()?.load_without_producers(name).await
    }

    fn commit(&self, entry: Entry) -> Commit {
        let commit = self.with(|storage| storage.commit(entry));
        commit.unwrap_or_else(|| Commit::ready(Err(StorageError::Fenced)))
    }

    fn import(&self, name: StreamName, state: StreamState, messages: Option<Batch>) -> Commit {
        let commit = self.with(|storage| storage.import(name, state, messages));
        commit.unwrap_or_else(|| Commit::ready(Err(StorageError::Fenced)))
    }

    async fn read(&self, range: Range) -> Outcome<Vec<Chunk>> {
        self.get()?.read(range).await
    }

    fn find_in_files(&self, range: &Range) -> Vec<FilePart> {
        self.with(|storage| storage.find_in_files(range)).unwrap_or_default()
    }

    async fn numbered_before(
        &self,
        name: Option<&StreamName>,
        id: StreamId,
        position: u64,
    ) -> Outcome<Option<Numbered>> {
        self.get()?.numbered_before(name, id, position).await
    }

    async fn list(
        &self,
        prefix: &str,
        after: Option<&StreamName>,
        limit: usize,
    ) -> Outcome<Vec<StreamName>> {
        self.get()?.list(prefix, after, limit).await
    }

    async fn scheduled(&self, after: Option<&StreamName>, most: usize) -> Outcome<Vec<StreamName>> {
        self.get()?.scheduled(after, most).await
    }

    fn is_unscheduled(&self, name: &StreamName) -> bool {
        self.with(|storage| storage.is_unscheduled(name)).unwrap_or(false)
    }

    fn eraser(&self) -> Option<&dyn Eraser> {
        self.with(|storage| storage.eraser().is_some()).unwrap_or(true).then_some(self)
    }

    fn health(&self) -> StorageHealth {
        let ended = || StorageHealth::healthy().with(StorageProblemKind::Fenced, "system ended");
        self.with(|storage| storage.health()).unwrap_or_else(ended)
    }

    fn stats(&self) -> Option<StorageStats> {
        self.with(|storage| storage.stats())?
    }

    fn set_cache_bytes(&self, most: u64) {
        self.with(|storage| storage.set_cache_bytes(most));
    }

    fn set_idle(&self, id: StreamId) {
        self.with(|storage| storage.set_idle(id));
    }

    fn last_restore(&self) -> Option<RestoreId> {
        self.with(|storage| storage.last_restore())?
    }

    fn name_of(&self, id: StreamId) -> Option<StreamName> {
        self.with(|storage| storage.name_of(id))?
    }

    /// Drops the storage, which also frees a log inside a wrapper that does not forward `close`.
    /// Closes it before, because a call that is no longer polled may keep it alive.
    async fn close(&self) {
        let storage = self.0.write().take();
        let Some(storage) = storage.filter(|outer| Arc::strong_count(&**outer) == 1) else {
            return;
        };
        storage.close().await;
        // Otherwise the last running call would drop it, after the shutdown has returned.
        let (checks, pause) = CALL_CHECKS;
        for _ in (0..checks).take_while(|_| Arc::strong_count(&storage) > 1) {
            tokio::time::sleep(pause).await;
        }
        // The drop may block on a disk. If it panics, nothing is left to do.
        let _ = tokio::task::spawn_blocking(move || drop(storage)).await;
    }
}

#[async_trait]
#[deny(clippy::missing_trait_methods)]
impl Eraser for AttachedStorage {
    async fn erase(&self, id: StreamId, ranges: Vec<ops::Range<u64>>) -> Outcome<()> {
        self.get()?.eraser().ok_or(StorageError::Fenced)?.erase(id, ranges).await
    }

    async fn erase_ended(&self, name: &StreamName) -> Outcome<bool> {
        self.get()?.eraser().ok_or(StorageError::Fenced)?.erase_ended(name).await
    }

    /// After the end the revision is unknown, so it is one that no cache trusts.
    fn revision(&self) -> Revision {
        let revision = self.with(|storage| storage.eraser().map(|eraser| eraser.revision()));
        revision.flatten().unwrap_or(Revision::new(0, true))
    }
}
