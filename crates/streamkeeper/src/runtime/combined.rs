//! Several storages as one, for a system with `Builder::storage_for`. Other systems do not use it.
//!
//! The [`Placement`] assigns each name to one storage. Calls with a name go there. Calls with only
//! an id go to the storage that knows the id. Lists and figures are merged.
//!
//! Two checks outside of this type keep each stream in the storage of its name: a system does not
//! start if [streams are hidden](CombinedStorage::hidden_streams), and it refuses a fork whose
//! source is in another storage.

mod erasing;
mod placement;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use futures::future::{join_all, try_join_all};
use streamkeeper_protocol::stream::{Numbered, Run, StreamId, StreamState};
use streamkeeper_protocol::{Batch, StreamName, Timestamp};
use streamkeeper_storage::{
    Chunk, Commit, DataSizes, Entry, Eraser, Feature, FilePart, NamePages, Range, Storage,
    StorageError, StorageHealth, StorageStats, StreamSize,
};
use tokio::runtime::Handle;

use self::placement::{DEFAULT, Placement};
use super::AttachedStorage;

type Outcome<T> = Result<T, StorageError>;

/// The storages of `Builder::storage_for`, by their prefixes.
pub(crate) type PrefixStorages = BTreeMap<String, Arc<dyn Storage>>;

/// Number of names that the search for hidden streams lists at once.
const PAGE_NAMES: usize = 4096;

/// Forwards each call to the storage that it concerns.
pub(crate) struct CombinedStorage {
    placement: Placement,
    /// Indexed by the numbers of the placement. Each is attached separately, so that a panic or a
    /// reference of the program affects only that storage, and a log can be opened again.
    storages: Vec<Arc<AttachedStorage>>,
}

impl CombinedStorage {
    /// Combines storages. One that serves several prefixes counts once. Without a `default`, attach
    /// one to the [`default_slot`](Self::default_slot).
    pub(crate) fn new(default: Option<Arc<dyn Storage>>, others: PrefixStorages) -> Self {
        let mut distinct = vec![default];
        let mut prefixes = Vec::new();
        for (prefix, storage) in others {
            let is_same =
                |known: &Option<_>| known.as_ref().is_some_and(|it| Arc::ptr_eq(it, &storage));
            let number = distinct.iter().position(is_same).unwrap_or(distinct.len());
            if number == distinct.len() {
                distinct.push(Some(storage));
            }
            prefixes.push((prefix, number));
        }
        let attach = |storage: Option<_>| {
            // The system applies its time limit to the combination.
            let slot = AttachedStorage::new(Handle::current(), Duration::ZERO);
            storage.into_iter().for_each(|storage| slot.attach(storage));
            Arc::new(slot)
        };
        Self {
            placement: Placement::new(prefixes),
            storages: distinct.into_iter().map(attach).collect(),
        }
    }

    pub(crate) fn default_slot(&self) -> Arc<AttachedStorage> {
        self.storages[DEFAULT].clone()
    }

    /// Returns the facts that requests are checked against.
    pub(crate) fn layout(&self) -> StorageLayout {
        let can_erase = self.all().map(|storage| storage.eraser().is_some()).collect();
        StorageLayout { placement: self.placement.clone(), can_erase }
    }

    /// Returns up to `limit` streams that are stored in another storage than that of their name.
    pub(crate) async fn hidden_streams(&self, limit: usize) -> Outcome<Vec<StreamName>> {
        let mut hidden = BTreeSet::new();
        for (number, storage) in self.storages.iter().enumerate() {
            for prefix in self.placement.foreign_to(number) {
                let mut pages = NamePages::below(as_storage(storage), prefix, None);
                while hidden.len() < limit {
                    let Some(names) = pages.next(PAGE_NAMES).await? else { break };
                    hidden.extend(names.into_iter().filter(|it| self.placement.of(it) != number));
                }
            }
        }
        Ok(hidden.into_iter().take(limit).collect())
    }

    fn all(&self) -> impl Iterator<Item = &dyn Storage> {
        self.storages.iter().map(as_storage)
    }

    fn of(&self, name: &StreamName) -> &dyn Storage {
        &*self.storages[self.placement.of(name)]
    }

    /// Returns the storages that can contain names with a prefix.
    fn below(&self, prefix: &str) -> Vec<&dyn Storage> {
        let numbers = self.placement.below(prefix).into_iter();
        numbers.map(|number| as_storage(&self.storages[number])).collect()
    }

    /// Returns the storage of an incarnation, if that is known without a search.
    fn holder(&self, name: Option<&StreamName>, id: StreamId) -> Option<&dyn Storage> {
        match name {
            Some(name) => Some(self.of(name)),
            None => self.all().find(|storage| storage.name_of(id).is_some()),
        }
    }

    /// Calls the storage of an incarnation. If that is unknown, calls each until one has it.
    async fn ask_holder<'a, T, F: Future<Output = Outcome<T>>>(
        &'a self,
        name: Option<&StreamName>,
        id: StreamId,
        call: impl Fn(&'a dyn Storage) -> F,
    ) -> Outcome<T> {
        if let Some(storage) = self.holder(name, id) {
            return call(storage).await;
        }
        let mut failure = StorageError::NotFound;
        for storage in &self.storages {
            match call(as_storage(storage)).await {
                Ok(answer) => return Ok(answer),
                Err(StorageError::NotFound) => {}
                Err(error) => failure = error,
            }
        }
        Err(failure)
    }
}

fn as_storage(slot: &Arc<AttachedStorage>) -> &dyn Storage {
    &**slot
}

/// Returns the first `limit` entries of several pages, sorted by name.
fn merge<T>(pages: Vec<Vec<T>>, limit: usize, name: impl Fn(&T) -> &StreamName) -> Vec<T> {
    let mut entries: Vec<T> = pages.into_iter().flatten().collect();
    entries.sort_by(|first, second| name(first).as_str().cmp(name(second).as_str()));
    entries.dedup_by(|first, second| name(first) == name(second));
    entries.truncate(limit);
    entries
}

#[async_trait]
#[deny(clippy::missing_trait_methods)]
impl Storage for CombinedStorage {
    fn wrapped(&self) -> Option<&dyn Storage> {
        None
    }

    async fn load(&self, name: &StreamName) -> Outcome<Option<StreamState>> {
        self.of(name).load(name).await
    }

    async fn load_without_producers(&self, name: &StreamName) -> Outcome<Option<StreamState>> {
        self.of(name).load_without_producers(name).await
    }

    fn commit(&self, entry: Entry) -> Commit {
        self.of(&entry.name).commit(entry)
    }

    fn import(&self, name: StreamName, state: StreamState, messages: Option<Batch>) -> Commit {
        self.of(&name).import(name, state, messages)
    }

    fn delete_corrupt(&self, name: &StreamName, incarnation: Option<StreamId>) -> Commit {
        self.of(name).delete_corrupt(name, incarnation)
    }

    async fn read(&self, range: Range) -> Outcome<Vec<Chunk>> {
        self.ask_holder(range.name.as_ref(), range.id, |storage| storage.read(range.clone())).await
    }

    fn find_in_files(&self, range: &Range) -> Vec<FilePart> {
        let holder = self.holder(range.name.as_ref(), range.id);
        holder.map_or_default(|storage| storage.find_in_files(range))
    }

    async fn numbered_before(
        &self,
        name: Option<&StreamName>,
        id: StreamId,
        position: u64,
    ) -> Outcome<Option<Numbered>> {
        self.ask_holder(name, id, |storage| storage.numbered_before(name, id, position)).await
    }

    async fn list(
        &self,
        prefix: &str,
        after: Option<&StreamName>,
        limit: usize,
    ) -> Outcome<Vec<StreamName>> {
        let lists = self.below(prefix).into_iter().map(|it| it.list(prefix, after, limit));
        Ok(merge(try_join_all(lists).await?, limit, |name| name))
    }

    async fn sizes(
        &self,
        prefix: &str,
        after: Option<&StreamName>,
        limit: usize,
    ) -> Outcome<Vec<(StreamName, StreamSize)>> {
        let lists = self.below(prefix).into_iter().map(|it| it.sizes(prefix, after, limit));
        Ok(merge(try_join_all(lists).await?, limit, |(name, _)| name))
    }

    async fn scheduled(&self, after: Option<&StreamName>, most: usize) -> Outcome<Vec<StreamName>> {
        let pages = try_join_all(self.all().map(|storage| storage.scheduled(after, most))).await?;
        // A short page need not be a storage's last, so the result ends with the earliest page.
        let end = pages.iter().filter_map(|page| page.last()).min().cloned();
        let mut names = merge(pages, most, |name| name);
        names.retain(|name| Some(name) <= end.as_ref());
        Ok(names)
    }

    fn is_unscheduled(&self, name: &StreamName) -> bool {
        self.of(name).is_unscheduled(name)
    }

    fn keeps_memos(&self) -> bool {
        super::memos::stream_of(streamkeeper_storage::CLOCK_MEMO)
            .is_ok_and(|name| self.of(&name).keeps_memos())
    }

    fn has_stream(&self, name: &StreamName) -> bool {
        self.of(name).has_stream(name)
    }

    fn refuses(&self, feature: Feature) -> bool {
        self.all().any(|storage| storage.refuses(feature))
    }

    async fn allow(&self, feature: Feature) -> Outcome<bool> {
        let allowed = try_join_all(self.all().map(|storage| storage.allow(feature))).await?;
        Ok(!allowed.contains(&false))
    }

    fn eraser(&self) -> Option<&dyn Eraser> {
        self.all().any(|storage| storage.eraser().is_some()).then_some(self)
    }

    fn run(&self, name: &StreamName) -> Option<Run> {
        self.of(name).run(name)
    }

    fn unstored_use(&self) -> Option<Timestamp> {
        self.all().filter_map(Storage::unstored_use).max()
    }

    /// Each storage is asked, even if another one fails.
    async fn set_unstored_use(&self, time: Option<Timestamp>) -> Outcome<()> {
        let outcomes = join_all(self.all().map(|storage| storage.set_unstored_use(time))).await;
        outcomes.into_iter().collect()
    }

    fn health(&self) -> StorageHealth {
        let mut health = StorageHealth::healthy();
        for (number, storage) in self.all().enumerate() {
            for problem in storage.health().problems() {
                let detail = format!("{}: {}", self.placement.describe(number), problem.detail);
                health = health.with(problem.kind, detail);
            }
        }
        health
    }

    fn stats(&self) -> Option<StorageStats> {
        self.all().filter_map(Storage::stats).reduce(|sum, stats| sum.plus(&stats))
    }

    fn data_sizes(&self) -> Option<DataSizes> {
        self.all().filter_map(Storage::data_sizes).reduce(|mut sum, sizes| {
            sum.readable_bytes += sizes.readable_bytes;
            sum.fork_bytes += sizes.fork_bytes;
            sum
        })
    }

    fn unread_ranges(&self, id: StreamId) -> Vec<std::ops::Range<u64>> {
        self.all().flat_map(|storage| storage.unread_ranges(id)).collect()
    }

    fn set_cache_bytes(&self, most: u64) {
        let share = most / self.storages.len() as u64;
        self.all().for_each(|storage| storage.set_cache_bytes(share));
    }

    fn set_idle(&self, id: StreamId) {
        self.all().for_each(|storage| storage.set_idle(id));
    }

    fn name_of(&self, id: StreamId) -> Option<StreamName> {
        self.all().find_map(|storage| storage.name_of(id))
    }

    async fn flush(&self) {
        join_all(self.all().map(Storage::flush)).await;
    }

    async fn close(&self) {
        join_all(self.all().map(Storage::close)).await;
    }
}

/// The placement of a system's streams, without a reference that would keep a storage open.
#[derive(Debug)]
pub(crate) struct StorageLayout {
    placement: Placement,
    /// Indexed by the numbers of the placement.
    can_erase: Vec<bool>,
}

impl StorageLayout {
    pub(crate) fn separates(&self, first: &StreamName, second: &StreamName) -> bool {
        self.placement.of(first) != self.placement.of(second)
    }

    pub(crate) fn can_erase(&self, name: &StreamName) -> bool {
        self.can_erase[self.placement.of(name)]
    }
}
