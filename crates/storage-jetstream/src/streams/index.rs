//! The index of the streams on the shards of this node, with the places of their last records.
//!
//! The state of a stream ([`StreamState`]) is in memory only while the stream is in use. All other
//! states are in JetStream.

use std::borrow::Borrow;
use std::collections::{BTreeSet, HashSet, VecDeque};
use std::hash::{Hash, Hasher};
use std::ops::Bound;
use std::sync::{Arc, OnceLock};

use parking_lot::{Mutex, MutexGuard, RwLock};
use streamkeeper_protocol::StreamName;
use streamkeeper_protocol::stream::{Producers, Record, StreamId, StreamState};
use streamkeeper_storage::codec::encode_state;

use crate::format::checkpoint::Entry;
use crate::streams::journaled::Journaled;
use crate::streams::layout::Layout;
use crate::streams::replacements::Replacements;

/// Number of names to check before writers get their turn.
const LIST_STEP: usize = 1024;
/// Maximum size of an [outline](IncarnationState::outline). Most have about 80 bytes.
const MAX_OUTLINE_BYTES: usize = 2048;
/// Minimum number of ended streams that are remembered for the reads that were under way.
const MIN_ENDED: usize = 8192;

/// One incarnation of a stream.
#[derive(Debug)]
pub(crate) struct Incarnation {
    pub(crate) id: StreamId,
    pub(crate) name: StreamName,
    pub(crate) shard: u32,
    held: Mutex<IncarnationState>,
    layout: Mutex<Layout>,
    /// Set by the first erasure. Boxed, because most streams have none.
    pub(crate) replacements: OnceLock<Box<Mutex<Replacements>>>,
}

/// The place of an incarnation in JetStream, and its state. Only durable records count.
#[derive(Debug, Clone, Default)]
pub(crate) struct IncarnationState {
    /// The JetStream sequence number of its last message.
    pub(crate) last: u64,
    /// The sequence number of the first message of the last group with a state.
    pub(crate) base: u64,
    /// Number of bytes that may be written before the state is written again.
    pub(crate) credit: u64,
    pub(crate) scheduled: bool,
    pub(crate) ended: bool,
    /// The state after all records, journaled ones included.
    pub(crate) state: Option<Arc<StreamState>>,
    /// The records that follow the message `last`.
    pub(crate) journaled: Option<Arc<Journaled>>,
    /// The encoded state without producers, while the state is not in memory. Deadlines, retention
    /// rules and quotas need it for every stream after a takeover. Without it, NATS would read
    /// most files of the shard.
    pub(crate) outline: Option<Arc<[u8]>>,
}

impl IncarnationState {
    /// The outline as of the message `last`, if it is known and small.
    fn outline(&self) -> Option<Arc<[u8]>> {
        match &self.state {
            _ if self.journaled.is_some() => None,
            Some(state) => {
                let outline = StreamState { producers: Producers::default(), ..(**state).clone() };
                let outline = encode_state(&outline);
                (outline.len() <= MAX_OUTLINE_BYTES).then(|| outline.into())
            }
            None => self.outline.clone(),
        }
    }
}

impl Incarnation {
    pub(crate) fn new(
        id: StreamId,
        name: StreamName,
        shard: u32,
        held: IncarnationState,
    ) -> Arc<Self> {
        let held = Mutex::new(held);
        let layout = Mutex::default();
        Arc::new(Self { id, name, shard, held, layout, replacements: OnceLock::new() })
    }

    /// The stream of an entry in a checkpoint.
    pub(crate) fn of_entry(shard: u32, entry: Entry) -> Arc<Self> {
        let Entry { scheduled, ended, last, base, outline, copies, obsolete, .. } = entry;
        let held = IncarnationState { last, base, scheduled, ended, outline, ..Default::default() };
        let incarnation = Self::new(entry.id, entry.name, shard, held);
        *incarnation.layout() = Layout::new(entry.places, entry.for_forks);
        if !copies.is_empty() || !obsolete.is_empty() {
            incarnation.replace(|all| *all = Replacements::of(&copies, obsolete));
        }
        incarnation
    }

    /// Its entry for a checkpoint. Also takes the unused messages, to which the entry does not
    /// refer.
    pub(crate) fn to_entry(&self) -> (Entry, Vec<u64>) {
        let held = self.held();
        let mut layout = self.layout();
        let replacements = self.replacements.get().map(|replacements| replacements.lock());
        let entry = Entry {
            id: self.id,
            name: self.name.clone(),
            scheduled: held.scheduled,
            ended: held.ended,
            last: held.last,
            base: held.base,
            places: layout.places.clone(),
            outline: held.outline(),
            for_forks: layout.for_forks(),
            copies: replacements.as_ref().map_or_default(|all| all.copies()),
            obsolete: replacements.map_or_default(|all| all.obsolete.clone()),
        };
        (entry, std::mem::take(&mut layout.unused))
    }

    pub(crate) fn layout(&self) -> MutexGuard<'_, Layout> {
        self.layout.lock()
    }

    /// The sequence number of the message that replaces one of the stream.
    pub(crate) fn copy_of(&self, original: u64) -> Option<u64> {
        self.replacements.get()?.lock().copy_of(original)
    }

    pub(crate) fn has_ended(&self) -> bool {
        self.held.lock().ended
    }

    /// Records that a listed stream has ended, although its last group does not say so.
    pub(crate) fn end(&self) {
        self.held.lock().ended = true;
    }

    /// Changes the replacements of the stream.
    pub(crate) fn replace(&self, change: impl FnOnce(&mut Replacements)) {
        change(&mut self.replacements.get_or_init(Box::default).lock());
    }

    pub(crate) fn held(&self) -> IncarnationState {
        self.held.lock().clone()
    }

    /// Whether time can change the stream.
    pub(crate) fn is_scheduled(&self) -> bool {
        self.held.lock().scheduled
    }

    /// The sequence number of the last message on the stream's subject.
    pub(crate) fn last(&self) -> u64 {
        self.held.lock().last
    }

    /// The state, if it is in memory.
    pub(crate) fn state(&self) -> Option<Arc<StreamState>> {
        self.held.lock().state.clone()
    }

    pub(crate) fn has_state(&self) -> bool {
        self.held.lock().state.is_some()
    }

    /// The size of the journaled records; `None` if there are none.
    pub(crate) fn journaled_bytes(&self) -> Option<u64> {
        self.held.lock().journaled.as_ref().map(|journaled| journaled.records.size())
    }

    /// Adds durable records of the journal, which begin at a position, and sets the state after
    /// them. Returns whether they are the first ones.
    pub(crate) fn add_journaled(
        &self,
        position: u64,
        records: &[Record],
        state: Option<Arc<StreamState>>,
    ) -> bool {
        let mut held = self.held.lock();
        let is_first = held.journaled.is_none();
        let journaled = held.journaled.get_or_insert_with(|| Arc::new(Journaled::at(position)));
        let journaled = Arc::make_mut(journaled);
        records.iter().for_each(|record| journaled.push(record));
        held.state = state;
        held.outline = None;
        is_first
    }

    /// Drops the state from memory, unless the stream has journaled records. Their group should
    /// have the state, and [`restore`](Self::restore) would not notice that they are newer.
    fn evict(&self) -> bool {
        let mut held = self.held.lock();
        let is_evicted = held.journaled.is_none();
        if is_evicted {
            held.outline = held.outline();
            held.state = None;
        }
        is_evicted
    }

    pub(crate) fn set(&self, held: IncarnationState) {
        *self.held.lock() = held;
    }

    /// Keeps a state that was read, unless newer records exist.
    fn restore(&self, last: u64, state: &Arc<StreamState>) -> bool {
        let mut held = self.held.lock();
        let restores = held.last == last && held.state.is_none() && !held.ended;
        if restores {
            held.state = Some(state.clone());
            held.outline = None;
        }
        restores
    }
}

/// The streams of this node's shards.
#[derive(Debug)]
pub(crate) struct Index {
    found: RwLock<Found>,
    /// Streams whose state is in memory, or was; the oldest first.
    active: Mutex<VecDeque<Arc<Incarnation>>>,
    max_active: usize,
}

#[derive(Debug, Default)]
struct Found {
    names: BTreeSet<ByName>,
    ids: HashSet<ById>,
    /// The streams that have ended last, in two generations: the newer one first.
    ended: [HashSet<StreamId>; 2],
}

impl Index {
    pub(crate) fn new(max_active: usize) -> Self {
        Self { found: RwLock::default(), active: Mutex::default(), max_active }
    }

    pub(crate) fn by_id(&self, id: StreamId) -> Option<Arc<Incarnation>> {
        self.found.read().ids.get(&id).map(|with_id| with_id.0.clone())
    }

    pub(crate) fn by_name(&self, name: &StreamName) -> Option<Arc<Incarnation>> {
        self.found.read().names.get(name.as_str()).map(|named| named.0.clone())
    }

    /// Whether a stream is in the index, and not from an earlier term.
    pub(crate) fn contains(&self, incarnation: &Arc<Incarnation>) -> bool {
        self.by_id(incarnation.id).is_some_and(|found| Arc::ptr_eq(&found, incarnation))
    }

    /// Whether a stream has recently ended on this node.
    pub(crate) fn has_ended(&self, id: StreamId) -> bool {
        self.found.read().ended.iter().any(|generation| generation.contains(&id))
    }

    pub(crate) fn insert(&self, incarnations: impl IntoIterator<Item = Arc<Incarnation>>) {
        let mut found = self.found.write();
        for incarnation in incarnations {
            found.ids.replace(ById(incarnation.clone()));
            found.names.replace(ByName(incarnation));
        }
    }

    /// Removes a stream that has ended.
    pub(crate) fn remove(&self, incarnation: &Arc<Incarnation>) {
        let mut found = self.found.write();
        let [newer, older] = &mut found.ended;
        if newer.len() >= MIN_ENDED {
            *older = std::mem::take(newer);
        }
        newer.insert(incarnation.id);
        found.ids.remove(&incarnation.id);
        if found
            .names
            .get(incarnation.name.as_str())
            .is_some_and(|named| Arc::ptr_eq(&named.0, incarnation))
        {
            found.names.remove(incarnation.name.as_str());
        }
    }

    /// Removes all streams of a shard.
    pub(crate) fn forget(&self, shard: u32) {
        let mut found = self.found.write();
        found.ids.retain(|with_id| with_id.0.shard != shard);
        found.names.retain(|named| named.0.shard != shard);
        drop(found);
        self.active.lock().retain(|incarnation| incarnation.shard != shard);
    }

    /// Registers a stream whose state is now in memory. Beyond the limit, evicts the state that was
    /// loaded first.
    pub(crate) fn state_loaded(&self, incarnation: &Arc<Incarnation>) {
        let mut active = self.active.lock();
        active.push_back(incarnation.clone());
        // Two attempts, so that the list shrinks again after streams that could not be evicted.
        for _ in 0..2 {
            if active.len() > self.max_active
                && let Some(oldest) = active.pop_front()
                && !oldest.evict()
            {
                active.push_back(oldest);
            }
        }
    }

    /// Keeps a state that was read from JetStream; `last` is the sequence number of the last
    /// message it includes.
    pub(crate) fn restore(
        &self,
        incarnation: &Arc<Incarnation>,
        last: u64,
        state: &Arc<StreamState>,
    ) {
        if incarnation.restore(last, state) {
            self.state_loaded(incarnation);
        }
    }

    /// Returns at most `limit` names that begin with `prefix`, come after `after` and match
    /// `wanted`, sorted.
    pub(crate) fn select(
        &self,
        prefix: &str,
        after: Option<&StreamName>,
        limit: usize,
        wanted: impl Fn(&Incarnation) -> bool,
    ) -> Vec<StreamName> {
        let mut selected = Vec::new();
        let mut from = after.filter(|after| after.as_str() >= prefix).cloned();
        while selected.len() < limit {
            let found = self.found.read();
            let from_prefix = Bound::Included(prefix);
            let begin = from.as_ref().map_or(from_prefix, |name| Bound::Excluded(name.as_str()));
            let incarnations =
                found.names.range::<str, _>((begin, Bound::Unbounded)).map(|named| &named.0);
            let incarnations = incarnations
                .take_while(|incarnation| incarnation.name.as_str().starts_with(prefix));
            let step: Vec<&Arc<Incarnation>> = incarnations.take(LIST_STEP).collect();
            let Some(last) = step.last() else { break };
            let names = step
                .iter()
                .filter(|incarnation| wanted(incarnation))
                .map(|incarnation| incarnation.name.clone());
            selected.extend(names.take(limit - selected.len()));
            from = Some(last.name.clone());
        }
        selected
    }
}

/// A stream that is hashed by its id. There may be millions, so the map does not store the id a
/// second time.
#[derive(Debug)]
struct ById(Arc<Incarnation>);

impl Borrow<StreamId> for ById {
    fn borrow(&self) -> &StreamId {
        &self.0.id
    }
}

impl Hash for ById {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.0.id.hash(state);
    }
}

impl PartialEq for ById {
    fn eq(&self, other: &Self) -> bool {
        self.0.id == other.0.id
    }
}

impl Eq for ById {}

/// A stream that is sorted by its name.
#[derive(Debug)]
struct ByName(Arc<Incarnation>);

impl Borrow<str> for ByName {
    fn borrow(&self) -> &str {
        self.0.name.as_str()
    }
}

impl Ord for ByName {
    fn cmp(&self, other: &Self) -> std::cmp::Ordering {
        self.0.name.cmp(&other.0.name)
    }
}

impl PartialOrd for ByName {
    fn partial_cmp(&self, other: &Self) -> Option<std::cmp::Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for ByName {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for ByName {}
