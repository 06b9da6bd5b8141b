//! In-memory backend: data survives as long as the process runs.

mod log;

use std::borrow::Borrow;
use std::collections::BTreeSet;
use std::ops::{self, Bound};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use async_trait::async_trait;
use dashmap::DashMap;
use dashmap::mapref::entry::Entry as Slot;
use parking_lot::{Mutex, RwLock};
use streamkeeper_protocol::stream::{Numbered, Record, StreamId, StreamState};
use streamkeeper_protocol::{StreamName, Timestamp};

use self::log::Log;
use streamkeeper_storage::forks::{self, ForkFacts};
use streamkeeper_storage::{
    Chunk, Commit, Entry, EraseProgress, Eraser, Range, Revision, Run, SharedRevision, Storage,
    StorageError, StorageHealth, StorageProblemKind,
};

/// Number of names to check before writers get their turn.
const LIST_STEP: usize = 1024;

/// Number of free bytes from which on the storage does not count as full, even if a larger append
/// was refused.
const SMALL: u64 = 64 << 10;

/// Keeps streams in memory, up to a size limit.
#[derive(Debug)]
pub struct MemoryStorage {
    streams: DashMap<StreamId, Arc<Mutex<Stream>>>,
    names: DashMap<StreamName, StreamId>,
    /// The same names, sorted. Changed only under the lock of the name's entry in `names`.
    sorted: RwLock<BTreeSet<Ordered>>,
    used: AtomicU64,
    limit: u64,
    /// The size of the last append if it was refused for lack of room, at most [`SMALL`]; otherwise
    /// 0.
    refused: AtomicU64,
    /// Number of erasures. Locked during one.
    erasures: Mutex<u64>,
    revision: SharedRevision,
    unstored_use: Mutex<Option<Timestamp>>,
}

/// A name that compares by its text.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Ordered(StreamName);

impl Borrow<str> for Ordered {
    fn borrow(&self) -> &str {
        self.0.as_str()
    }
}

#[derive(Debug)]
struct Stream {
    name: StreamName,
    /// `None` once the stream is deleted: a concurrent reader may still hold the entry.
    state: Option<StreamState>,
    log: Log,
}

impl MemoryStorage {
    /// The default limit on stored bytes: 4 GiB.
    pub const DEFAULT_LIMIT: u64 = 4 << 30;

    /// Creates an empty storage with the default limit.
    pub fn new() -> Self {
        Self::with_limit(Self::DEFAULT_LIMIT)
    }

    /// Creates an empty storage that returns [`StorageError::Full`] for appends beyond `limit`
    /// bytes of messages. Closing, deleting and truncating always succeed.
    pub fn with_limit(limit: u64) -> Self {
        Self {
            streams: DashMap::new(),
            names: DashMap::new(),
            sorted: RwLock::default(),
            used: AtomicU64::new(0),
            limit,
            refused: AtomicU64::new(0),
            erasures: Mutex::default(),
            revision: SharedRevision::default(),
            unstored_use: Mutex::default(),
        }
    }

    fn create(&self, entry: Entry) -> Result<(), StorageError> {
        let Slot::Vacant(name) = self.names.entry(entry.name) else {
            return Err(StorageError::Conflict);
        };
        self.reserve(&entry.record)?;
        let named = name.key().clone();
        let mut stream = Stream { name: named, state: None, log: Log::default() };
        stream.apply(entry.record);
        let sources = stream.sources();
        self.streams.insert(entry.id, Arc::new(Mutex::new(stream)));
        self.sorted.write().insert(Ordered(name.key().clone()));
        name.insert(entry.id);
        self.drop_unread(sources);
        Ok(())
    }

    fn append(&self, entry: Entry) -> Result<(), StorageError> {
        let stream = self.stream(entry.id).ok_or(StorageError::NotFound)?;
        let mut stream = stream.lock();
        let version = stream.state.as_ref().map(|state| state.version);
        if version != Some(entry.follows) {
            return Err(version.map_or(StorageError::NotFound, |_| StorageError::Conflict));
        }
        self.reserve(&entry.record)?;
        let frees_space = entry.frees_space();
        let released = stream.apply(entry.record);
        // All cores share the counter, and most appends release nothing.
        if released > 0 {
            self.used.fetch_sub(released, Ordering::Relaxed);
        }
        if stream.state.is_none() {
            self.streams.remove(&entry.id);
            if let Slot::Occupied(name) = self.names.entry(entry.name)
                && *name.get() == entry.id
            {
                self.sorted.write().remove(name.key().as_str());
                name.remove();
            }
        } else if frees_space {
            let sources = stream.sources();
            drop(stream);
            self.drop_unread(sources);
        }
        Ok(())
    }

    /// Drops the messages that sources keep although no fork can read them. Call it while no stream
    /// is locked.
    fn drop_unread(&self, sources: Vec<StreamId>) {
        for id in sources {
            let unread = self.unread_ranges(id);
            let Some(stream) = self.stream(id) else { continue };
            let log = &mut stream.lock().log;
            let dropped = unread.iter().map(|range| log.drop_unread(range)).sum();
            self.used.fetch_sub(dropped, Ordering::Relaxed);
        }
    }

    /// Returns at most `limit` names that begin with `prefix` and come after `after`, sorted.
    fn names(&self, prefix: &str, after: Option<&StreamName>, limit: usize) -> Vec<StreamName> {
        let sorted = self.sorted.read();
        let from = match after {
            Some(after) if after.as_str() >= prefix => Bound::Excluded(after.as_str()),
            _ => Bound::Included(prefix),
        };
        let names = sorted.range::<str, _>((from, Bound::Unbounded)).map(|Ordered(name)| name);
        let names = names.take_while(|name| name.as_str().starts_with(prefix));
        names.take(limit).cloned().collect()
    }

    fn is_scheduled(&self, name: &StreamName) -> bool {
        let id = self.names.get(name).map(|id| *id);
        let stream = id.and_then(|id| self.stream(id));
        stream.is_some_and(|stream| {
            stream.lock().state.as_ref().is_some_and(StreamState::is_scheduled)
        })
    }

    fn stream(&self, id: StreamId) -> Option<Arc<Mutex<Stream>>> {
        self.streams.get(&id).map(|stream| stream.clone())
    }

    /// Reserves the bytes that a record adds; fails if they exceed the limit.
    fn reserve(&self, record: &Record) -> Result<(), StorageError> {
        let size = record.batch().map_or(0, |batch| batch.size());
        if size == 0 {
            return Ok(());
        }
        let reserve = |used: u64| used.checked_add(size).filter(|used| *used <= self.limit);
        let reserved = self.used.try_update(Ordering::Relaxed, Ordering::Relaxed, reserve);
        if reserved.is_err() || self.refused.load(Ordering::Relaxed) > 0 {
            let refused = if reserved.is_err() { size.min(SMALL) } else { 0 };
            self.refused.store(refused, Ordering::Relaxed);
        }
        reserved.map(|_| ()).map_err(|_| StorageError::Full)
    }
}

impl Default for MemoryStorage {
    fn default() -> Self {
        Self::new()
    }
}

impl Stream {
    /// The streams whose messages a change of this one may leave unread: its ancestors, and itself
    /// if it has forks.
    fn sources(&self) -> Vec<StreamId> {
        let Some(state) = &self.state else { return Vec::new() };
        let lineage = state.origin.iter().flat_map(|origin| origin.lineage.iter());
        let own = (!state.forks.is_empty()).then_some(state.id);
        lineage.map(|ancestor| ancestor.id).chain(own).collect()
    }

    /// Folds the record in. Returns the number of bytes freed.
    fn apply(&mut self, record: Record) -> u64 {
        let position = match (&self.state, &record) {
            (Some(state), _) => state.tail,
            (None, Record::Created { origin: Some(origin), .. }) => origin.point(),
            (None, _) => 0,
        };
        StreamState::fold(&mut self.state, &record);
        if let Some(batch) = record.into_batch() {
            self.log.push(Chunk { position, batch });
        }
        match &self.state {
            Some(state) => self.log.truncate_before(state.kept()),
            None => self.log.truncate_before(u64::MAX),
        }
    }
}

#[async_trait]
impl Eraser for MemoryStorage {
    async fn erase(
        &self,
        id: StreamId,
        ranges: Vec<ops::Range<u64>>,
        placeholders: Vec<u64>,
    ) -> Result<(), StorageError> {
        let stream = self.stream(id).ok_or(StorageError::NotFound)?;
        let mut erasures = self.erasures.lock();
        let Stream { state, log, .. } = &mut *stream.lock();
        let state = state.as_ref().ok_or(StorageError::NotFound)?;
        // The first chunk may begin with dropped messages.
        log.erase_before(state.kept(), &state.config);
        if !ranges.is_empty() {
            self.revision.set(Revision::new(*erasures, true));
            log.erase(&ranges, &placeholders, &state.config);
            *erasures += 1;
            self.revision.set(Revision::new(*erasures, false));
        }
        Ok(())
    }

    async fn erase_ended(&self, _: &StreamName) -> Result<bool, StorageError> {
        // The end of a stream frees its messages.
        Ok(true)
    }

    fn supports_prefixes(&self) -> bool {
        true
    }

    async fn erase_ended_below(
        &self,
        _: &str,
        _: &(dyn Fn(EraseProgress) + Send + Sync),
    ) -> Result<(), StorageError> {
        Ok(())
    }

    fn revision(&self) -> Revision {
        self.revision.get()
    }
}

#[async_trait]
impl Storage for MemoryStorage {
    async fn load(&self, name: &StreamName) -> Result<Option<StreamState>, StorageError> {
        let id = self.names.get(name).map(|id| *id);
        let stream = id.and_then(|id| self.stream(id));
        Ok(stream.and_then(|stream| stream.lock().state.clone()))
    }

    fn run(&self, _: &StreamName) -> Option<Run> {
        None
    }

    fn commit(&self, entry: Entry) -> Commit {
        Commit::ready(match entry.record {
            Record::Created { .. } if entry.follows == 0 => self.create(entry),
            Record::Created { .. } => Err(StorageError::Conflict),
            _ => self.append(entry),
        })
    }

    fn eraser(&self) -> Option<&dyn Eraser> {
        Some(self)
    }

    fn unstored_use(&self) -> Option<Timestamp> {
        *self.unstored_use.lock()
    }

    async fn set_unstored_use(&self, time: Option<Timestamp>) -> Result<(), StorageError> {
        *self.unstored_use.lock() = time;
        Ok(())
    }

    fn health(&self) -> StorageHealth {
        let used = self.used.load(Ordering::Relaxed);
        let refused = self.refused.load(Ordering::Relaxed);
        if !(refused > 0 && used.saturating_add(refused) > self.limit) {
            StorageHealth::healthy()
        } else {
            let limit = self.limit;
            let detail = format!("{used} of {limit} bytes are used (--memory-limit)");
            StorageHealth::healthy().with(StorageProblemKind::Full, detail)
        }
    }

    async fn read(&self, range: Range) -> Result<Vec<Chunk>, StorageError> {
        let stream = self.stream(range.id).ok_or(StorageError::NotFound)?;
        let mut stream = stream.lock();
        // The stream may have been deleted since the lookup.
        if stream.state.is_none() {
            return Err(StorageError::NotFound);
        }
        Ok(stream.log.read(range.from, range.until, range.max_bytes))
    }

    async fn numbered_before(
        &self,
        _: Option<&StreamName>,
        id: StreamId,
        position: u64,
    ) -> Result<Option<Numbered>, StorageError> {
        let stream = self.stream(id).ok_or(StorageError::NotFound)?;
        let stream = stream.lock();
        let state = stream.state.as_ref().ok_or(StorageError::NotFound)?;
        // A chunk may begin before the messages that are kept.
        let found = stream.log.numbered_before(position);
        Ok(found.filter(|found| found.position >= state.kept()).or(state.numbered_before(position)))
    }

    async fn list(
        &self,
        prefix: &str,
        after: Option<&StreamName>,
        limit: usize,
    ) -> Result<Vec<StreamName>, StorageError> {
        Ok(self.names(prefix, after, limit))
    }

    async fn scheduled(
        &self,
        after: Option<&StreamName>,
        limit: usize,
    ) -> Result<Vec<StreamName>, StorageError> {
        let mut scheduled = Vec::new();
        let mut after = after.cloned();
        while scheduled.len() < limit {
            let step = self.names("", after.as_ref(), LIST_STEP);
            let Some(last) = step.last() else { break };
            after = Some(last.clone());
            let left = limit - scheduled.len();
            scheduled.extend(step.into_iter().filter(|name| self.is_scheduled(name)).take(left));
        }
        Ok(scheduled)
    }

    fn unread_ranges(&self, id: StreamId) -> Vec<ops::Range<u64>> {
        forks::unread(id, |id| self.stream(id)?.lock().state.as_ref().map(ForkFacts::from))
    }

    fn keeps_memos(&self) -> bool {
        true
    }

    fn has_stream(&self, name: &StreamName) -> bool {
        self.names(name.as_str(), None, 1).first() == Some(name)
    }

    fn name_of(&self, id: StreamId) -> Option<StreamName> {
        self.stream(id).map(|stream| stream.lock().name.clone())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    streamkeeper_storage::storage_contract!(async { MemoryStorage::new() }, without_runs);

    #[tokio::test]
    async fn appends_beyond_the_limit_are_refused_until_there_is_space() {
        let storage = MemoryStorage::with_limit(10);
        streamkeeper_storage::contract::full_storage_refuses_appends_and_recovers(&storage, 10)
            .await;
    }

    #[tokio::test]
    async fn a_fork_does_not_keep_what_its_source_receives_later() {
        let storage = MemoryStorage::with_limit(64 << 10);
        streamkeeper_storage::contract::forks_read_and_number_what_they_inherit(&storage).await;
        let used = storage.used.load(Ordering::Relaxed);
        assert!(used < 16 << 10, "{used} bytes are used");
    }
}
