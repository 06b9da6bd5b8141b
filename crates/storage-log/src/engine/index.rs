//! The index of all streams, by id and by sorted name.
//!
//! Both tables contain only pointers, and nearly all streams are inactive, so that millions of them
//! fit into memory.

pub(super) mod large_state;
pub(super) mod ledger;
pub(super) mod slot;
pub(super) mod stream;
pub(super) mod usage;

use std::borrow::Borrow;
use std::cmp::Ordering;
use std::collections::{BTreeSet, HashSet, VecDeque};
use std::ops::Bound;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

use hashbrown::HashTable;
use parking_lot::{Mutex, RwLock};
use streamkeeper_protocol::StreamName;
use streamkeeper_protocol::stream::StreamId;
use streamkeeper_storage::MEMOS_PREFIX;

use self::slot::Slot;
use self::stream::Stream;
use crate::ids::hash;

/// Number of shards of the id table, so that growing one is fast and readers rarely wait for a
/// writer.
const SHARDS: usize = 64;
/// An inactive stream with at least this many bytes of data is activated before it is read. Each
/// look at an inactive stream copies its data, and 500,000 producers are 50 MB.
const ACTIVATION_BYTES: usize = 64 << 10;
/// A stream with at least this many producers in memory is not deactivated: its next commit would
/// decode all of them. Compaction moves them to the disk. The journal has a record of each, so its
/// size limits their number.
const ACTIVE_PRODUCERS: usize = 1000;
/// Number of names to list before writers get their turn.
const LIST_STEP: usize = 1024;

/// All streams of a log.
pub(crate) struct Index {
    ids: [RwLock<HashTable<Arc<Stream>>>; SHARDS],
    names: RwLock<BTreeSet<ByName>>,
    /// Streams that are or were active, in the order in which they were activated.
    active: Mutex<VecDeque<Arc<Stream>>>,
    /// Number of removals since `active` was last searched for ended streams.
    removed: AtomicUsize,
    /// Maximum number of streams that are active.
    max_active: usize,
}

impl Index {
    pub(crate) fn new(max_active: usize) -> Self {
        Self {
            ids: [const { RwLock::new(HashTable::new()) }; SHARDS],
            names: RwLock::default(),
            active: Mutex::default(),
            removed: AtomicUsize::new(0),
            max_active,
        }
    }

    pub(crate) fn get(&self, id: StreamId) -> Option<Arc<Stream>> {
        let hash = hash(id);
        self.shard(hash).read().find(hash, |stream| stream.id == id).cloned()
    }

    pub(crate) fn find(&self, name: &StreamName) -> Option<Arc<Stream>> {
        self.names.read().get(name.as_str()).map(|named| named.0.clone())
    }

    /// Number of streams, without the server's memos.
    pub(crate) fn len(&self) -> usize {
        let all: usize = self.ids.iter().map(|shard| shard.read().len()).sum();
        all.saturating_sub(self.list(MEMOS_PREFIX, None, usize::MAX).len())
    }

    pub(crate) fn insert(&self, stream: Arc<Stream>) {
        self.insert_unnamed(stream.clone());
        self.names.write().replace(ByName(stream));
    }

    /// Inserts a stream that has no name in the index until [`name_all`](Self::name_all).
    pub(crate) fn insert_unnamed(&self, stream: Arc<Stream>) {
        let hash = hash(stream.id);
        let mut shard = self.shard(hash).write();
        shard.insert_unique(hash, stream, |stream| self::hash(stream.id));
    }

    /// Indexes the names of streams. If several streams have the same name, the last one that still
    /// exists gets it.
    pub(crate) fn name_all(&self, mut streams: Vec<Arc<Stream>>) {
        streams.retain(|stream| self.get(stream.id).is_some_and(|at| Arc::ptr_eq(&at, stream)));
        *self.names.write() = sorted(&streams).map(|stream| ByName(stream.clone())).collect();
    }

    pub(crate) fn remove(&self, stream: &Arc<Stream>) {
        let hash = hash(stream.id);
        if let Ok(found) = self.shard(hash).write().find_entry(hash, |at| at.id == stream.id) {
            found.remove();
        }
        let mut names = self.names.write();
        if names.get(stream.name.as_str()).is_some_and(|named| Arc::ptr_eq(&named.0, stream)) {
            names.remove(stream.name.as_str());
        }
        drop(names);
        // Ended streams would stay in the queue, and in memory, until many others are activated.
        let mut active = self.active.lock();
        if self.removed.fetch_add(1, Relaxed) >= active.len() / 2 {
            self.removed.store(0, Relaxed);
            // A stream that was activated again has several entries, which keep each other alive.
            let mut seen = HashSet::new();
            active.retain(|stream| seen.insert(Arc::as_ptr(stream)));
            active.retain(|stream| Arc::strong_count(stream) > 1);
        }
    }

    /// Lists at most `limit` names that begin with `prefix` and come after `after`, sorted.
    pub(crate) fn list(
        &self,
        prefix: &str,
        after: Option<&StreamName>,
        limit: usize,
    ) -> Vec<StreamName> {
        self.select(prefix, after, limit, |_| true)
    }

    /// Like [`list`](Self::list), but only for streams that match `wanted`.
    pub(crate) fn select(
        &self,
        prefix: &str,
        after: Option<&StreamName>,
        limit: usize,
        wanted: impl Fn(&Stream) -> bool,
    ) -> Vec<StreamName> {
        self.filter_map(prefix, after, limit, |stream| wanted(stream).then(|| stream.name.clone()))
    }

    /// Maps the streams that [`list`](Self::list) would name, without the lock of the names.
    pub(crate) fn filter_map<T>(
        &self,
        prefix: &str,
        after: Option<&StreamName>,
        limit: usize,
        map: impl Fn(&Stream) -> Option<T>,
    ) -> Vec<T> {
        let mut selected = Vec::new();
        let mut from = match after {
            Some(after) if after.as_str() >= prefix => Bound::Excluded(after.to_string()),
            _ => Bound::Included(prefix.to_owned()),
        };
        loop {
            let step: Vec<Arc<Stream>> = {
                let names = self.names.read();
                let from = from.as_ref().map(String::as_str);
                let streams = names.range::<str, _>((from, Bound::Unbounded)).map(|named| &named.0);
                let streams = streams.take_while(|stream| stream.name.as_str().starts_with(prefix));
                streams.take(LIST_STEP).cloned().collect()
            };
            let mapped = step.iter().filter_map(|stream| map(stream));
            selected.extend(mapped.take(limit - selected.len()));
            match step.last() {
                Some(last) if step.len() == LIST_STEP && selected.len() < limit => {
                    from = Bound::Excluded(last.name.to_string());
                }
                _ => return selected,
            }
        }
    }

    /// Looks at a stream for a read; `None` if it has ended. Activates it only if it has much data.
    pub(crate) fn peek_if_alive<T>(
        &self,
        stream: &Arc<Stream>,
        peek: impl FnOnce(&mut Slot) -> T,
    ) -> Option<T> {
        if stream.is_inactive_with(ACTIVATION_BYTES) {
            self.activate(stream, |slot| (!slot.ended).then(|| peek(slot)))
        } else {
            stream.peek_if_alive(peek)
        }
    }

    /// Activates a stream and uses it. If too many are active, those that were activated first are
    /// deactivated.
    pub(crate) fn activate<T>(
        &self,
        stream: &Arc<Stream>,
        using: impl FnOnce(&mut Slot) -> T,
    ) -> T {
        let (used, activated) = stream.activate(using);
        if activated {
            self.active.lock().push_back(stream.clone());
            // Several, because some may have to stay active.
            (0..2).for_each(|_| self.evict());
        }
        used
    }

    /// If too many streams are active, deactivates the one that was activated first.
    fn evict(&self) {
        let first = {
            let mut active = self.active.lock();
            (active.len() > self.max_active).then(|| active.pop_front()).flatten()
        };
        let Some(first) = first else { return };
        if !Self::rest(&first) {
            self.active.lock().push_back(first);
        }
    }

    /// Deactivates a stream; `false` if it has to stay active.
    pub(crate) fn rest(stream: &Stream) -> bool {
        let may_deactivate = stream.active_producers() < ACTIVE_PRODUCERS;
        if may_deactivate {
            stream.deactivate();
        }
        may_deactivate
    }

    /// Deactivates all streams.
    pub(crate) fn deactivate(&self) {
        std::mem::take(&mut *self.active.lock()).iter().for_each(|stream| stream.deactivate());
    }

    fn shard(&self, hash: u64) -> &RwLock<HashTable<Arc<Stream>>> {
        // The hash table itself uses the lowest and the highest bits.
        &self.ids[(hash >> 40) as usize % SHARDS]
    }
}

/// Sorts streams by name. Streams with the same name keep their order.
///
/// Sorts by numbers made from the first bytes after the common prefix. Comparing the names
/// themselves would cause a cache miss for each of a million streams.
fn sorted(streams: &[Arc<Stream>]) -> impl Iterator<Item = &Arc<Stream>> {
    let name = |at: u32| streams[at as usize].name.as_str();
    let common = streams.iter().map(|stream| stream.name.as_str().as_bytes()).reduce(|a, b| {
        let common = a.iter().zip(b).take_while(|(a, b)| a == b).count();
        &a[..common]
    });
    let common = common.map_or(0, <[u8]>::len);
    let key = |stream: &Arc<Stream>| {
        let rest = &stream.name.as_str().as_bytes()[common..];
        let mut key = [0; 16];
        let length = rest.len().min(key.len());
        key[..length].copy_from_slice(&rest[..length]);
        u128::from_be_bytes(key)
    };
    let mut order: Vec<(u128, u32)> = streams.iter().map(key).zip(0..).collect();
    order.sort_unstable_by(|(a, at), (b, bt)| {
        a.cmp(b).then_with(|| name(*at).cmp(name(*bt))).then(at.cmp(bt))
    });
    order.into_iter().map(|(_, at)| &streams[at as usize])
}

/// A stream that is sorted by its name.
#[derive(Debug)]
struct ByName(Arc<Stream>);

impl Borrow<str> for ByName {
    fn borrow(&self) -> &str {
        self.0.name.as_str()
    }
}

impl Ord for ByName {
    fn cmp(&self, other: &Self) -> Ordering {
        self.0.name.cmp(&other.0.name)
    }
}

impl PartialOrd for ByName {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for ByName {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for ByName {}

#[cfg(test)]
mod tests {
    use super::*;
    use uuid::Uuid;

    fn stream(id: u128, name: &str) -> Arc<Stream> {
        let name = StreamName::new(name).unwrap();
        Stream::new(StreamId::new(Uuid::from_u128(id)), name, &Slot::cold(b"state"))
    }

    #[test]
    fn a_name_belongs_to_the_last_incarnation_that_is_there() {
        let index = Index::new(9);
        let incarnations = [stream(1, "a"), stream(2, "a"), stream(3, "a"), stream(4, "b")];
        incarnations.iter().for_each(|incarnation| index.insert_unnamed(incarnation.clone()));
        index.remove(&incarnations[2]);
        index.name_all(incarnations.to_vec());
        let name = &incarnations[0].name;
        assert_eq!(index.find(name).map(|found| found.id), Some(incarnations[1].id));
        index.remove(&incarnations[0]);
        assert!(index.find(name).is_some() && index.get(incarnations[0].id).is_none());
        index.remove(&incarnations[1]);
        assert!(index.find(name).is_none());
        assert_eq!((index.len(), index.list("", None, 9)), (1, vec![incarnations[3].name.clone()]));
    }

    #[test]
    fn long_lists_are_whole() {
        let index = Index::new(9);
        let count = 3 * LIST_STEP + 5;
        (0..count).for_each(|n| index.insert(stream(n as u128, &format!("x/{n:06}"))));
        index.insert(stream(1 << 90, "y"));
        index.insert(stream(2 << 90, "w"));
        let all = index.list("x", None, usize::MAX);
        assert!(all.is_sorted() && all.len() == count);
        for limit in [0, 1, LIST_STEP, LIST_STEP + 1, count, count + 1] {
            assert_eq!(index.list("x/", Some(&all[2]), limit), all[3..][..limit.min(count - 3)]);
        }
        assert_eq!(index.list("x", Some(&StreamName::new("a").unwrap()), 1), all[..1]);
        assert!(index.list("x", Some(&StreamName::new("y").unwrap()), 1).is_empty());
    }

    #[test]
    fn only_large_streams_are_activated_by_reads() {
        let index = Index::new(2);
        for bytes in [ACTIVATION_BYTES / 2, ACTIVATION_BYTES] {
            let id = StreamId::new(Uuid::from_u128(bytes as u128));
            let slot = Slot::cold(&vec![1; bytes]);
            let stream = Stream::new(id, StreamName::new("n").unwrap(), &slot);
            assert_eq!(index.peek_if_alive(&stream, |found| *found == slot), Some(true));
            assert_eq!(index.active.lock().len(), usize::from(bytes == ACTIVATION_BYTES));
            assert!(!stream.is_inactive_with(ACTIVATION_BYTES));
            index.activate(&stream, |slot| slot.end());
            assert_eq!(index.peek_if_alive(&stream, |_| ()), None);
            index.deactivate();
        }
    }

    #[test]
    fn streams_with_many_producers_in_memory_stay_active() {
        let index = Index::new(2);
        let busy = stream(0, "busy");
        index.insert_unnamed(busy.clone());
        let state = crate::testing::large_states::state(ACTIVE_PRODUCERS);
        index.activate(&busy, |slot| *slot = Slot::new(state));
        for n in 1..9u8 {
            let stream = stream(n.into(), "n");
            index.insert_unnamed(stream.clone());
            index.activate(&stream, |_| ());
        }
        assert!(!busy.is_inactive_with(0));
        assert_eq!(index.active.lock().len(), 2);
    }

    #[test]
    fn a_stream_can_rest_before_its_turn() {
        let index = Index::new(9);
        let stream = stream(1, "n");
        index.insert(stream.clone());
        for reason in ["first", "second"] {
            index.activate(&stream, |slot| slot.corrupt = Some(reason.into()));
            assert!(Index::rest(&stream) && stream.is_inactive_with(0));
            assert_eq!(stream.peek(|slot| slot.corrupt.clone()).as_deref(), Some(reason));
        }
    }

    #[test]
    fn few_streams_are_active() {
        let index = Index::new(2);
        for n in 0..9u8 {
            let stream = stream(n.into(), "n");
            index.insert_unnamed(stream.clone());
            index.activate(&stream, |slot| slot.corrupt = Some(n.to_string()));
            index.activate(&stream, |_| ());
        }
        assert_eq!(index.active.lock().len(), 2);
        index.deactivate();
        for n in 0..9u8 {
            let stream = index.get(StreamId::new(Uuid::from_u128(n.into()))).unwrap();
            assert_eq!(stream.peek(|slot| slot.corrupt.clone()), Some(n.to_string()));
        }
    }
}
