//! The ledger: how much of each compacted segment is still needed. All the rest is garbage.
//!
//! | part of a segment | needed while |
//! |---|---|
//! | messages | their stream or one of its forks can read them |
//! | the entry of a stream, with its name and its state | the stream exists |
//! | a tombstone | an older segment has an entry of its stream, which would otherwise return |
//!
//! An entry stays needed if a later segment has a newer state, because an archive may consist of
//! the older segments and the journal after them.
//!
//! The ledger is not stored. Opening builds it from the footers and the journal. It has an id for
//! each entry of an ended stream and for each needed tombstone, so it shrinks with the garbage.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};

use parking_lot::Mutex;
use streamkeeper_protocol::stream::{Record, StreamId};
use streamkeeper_storage::DataSizes;

use super::slot::Slot;
use super::usage::Usage;
use crate::files::compacted::{Cover, TOMBSTONE_BYTES};

/// The needed space of a log. Methods that take a slot are called while its stream is locked.
#[derive(Default)]
pub(crate) struct Ledger {
    accounts: Mutex<BTreeMap<Cover, Account>>,
    readable: AtomicU64,
    for_forks: AtomicU64,
    /// Streams whose unread ranges may have grown.
    changed_sources: Mutex<BTreeSet<StreamId>>,
    /// A file may have entries that the ledger does not know, so that every tombstone is needed.
    is_incomplete: AtomicBool,
}

/// The ledger's data about one segment.
#[derive(Default)]
struct Account {
    balance: Balance,
    /// The ended streams of which the segment has an entry.
    ended: BTreeSet<StreamId>,
    /// The tombstones that are needed.
    tombstones: Vec<StreamId>,
}

/// Sizes in one segment, in bytes.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Balance {
    /// The needed parts of its stretches.
    pub(crate) needed_stretches: u64,
    /// Entries of ended streams, and tombstones that are not needed.
    pub(crate) dead_entries: u64,
    /// Entries that a merge with later segments would drop, because those have newer ones.
    pub(crate) outdated_entries: u64,
    /// The amount by which a rewrite would enlarge those entries, because it writes current states.
    pub(crate) entry_growth: u64,
}

impl Ledger {
    /// Begins the account of a segment.
    pub(crate) fn open(&self, cover: Cover, tombstones: Vec<StreamId>) {
        self.accounts.lock().insert(cover, Account { tombstones, ..Account::default() });
    }

    /// Ends the accounts of segments that a merge has replaced.
    pub(crate) fn close(&self, covers: &[Cover]) {
        let closed: Vec<Account> =
            covers.iter().filter_map(|cover| self.accounts.lock().remove(cover)).collect();
        self.release_tombstones(|id| closed.iter().any(|account| account.ended.contains(&id)));
    }

    pub(crate) fn balance(&self, cover: Cover) -> Balance {
        self.accounts.lock().get(&cover).map_or_default(|account| account.balance)
    }

    pub(crate) fn sizes(&self) -> DataSizes {
        let mut sizes = DataSizes::default();
        sizes.readable_bytes = self.readable.load(Relaxed);
        sizes.fork_bytes = self.for_forks.load(Relaxed);
        sizes
    }

    /// Counts streams that have come into the index.
    pub(crate) fn add(&self, usage: Usage) {
        self.replace(&Usage::default(), usage);
    }

    /// Changes a stream, and counts the difference.
    pub(crate) fn track(&self, id: StreamId, slot: &mut Slot, change: impl FnOnce(&mut Slot)) {
        let before = Usage::of(id, slot);
        change(slot);
        self.replace(&before, Usage::of(id, slot));
    }

    /// Counts a change from one usage to another.
    pub(crate) fn replace(&self, before: &Usage, after: Usage) {
        self.readable.fetch_add(after.readable.wrapping_sub(before.readable), Relaxed);
        self.for_forks.fetch_add(after.for_forks.wrapping_sub(before.for_forks), Relaxed);
        if !after.sources.is_empty() {
            self.changed_sources.lock().extend(after.sources);
        }
        self.move_bytes(&before.stretches, &after.stretches, |balance| {
            &mut balance.needed_stretches
        });
        self.move_bytes(&before.outdated, &after.outdated, |balance| &mut balance.outdated_entries);
        self.move_bytes(&before.growth, &after.growth, |balance| &mut balance.entry_growth);
    }

    /// Replaces sizes by segment in one field of the balances.
    fn move_bytes(
        &self,
        before: &[(Cover, u64)],
        after: &[(Cover, u64)],
        field: fn(&mut Balance) -> &mut u64,
    ) {
        if before == after {
            return;
        }
        let mut accounts = self.accounts.lock();
        let added = after.iter().map(|(cover, bytes)| (cover, bytes.cast_signed()));
        let removed = before.iter().map(|(cover, bytes)| (cover, -bytes.cast_signed()));
        for (cover, bytes) in added.chain(removed) {
            if let Some(account) = accounts.get_mut(cover) {
                let sum = field(&mut account.balance);
                *sum = sum.saturating_add_signed(bytes);
            }
        }
    }

    /// Counts a stream that was just created.
    pub(crate) fn create(&self, id: StreamId, slot: &mut Slot) {
        self.add(Usage::of(id, slot));
        self.note_ancestors(slot);
    }

    /// Applies a record that neither creates nor ends its stream.
    pub(crate) fn apply(&self, id: StreamId, slot: &mut Slot, record: &Record) {
        if let Record::Appended { .. } | Record::Touched { .. } = record
            && slot.state().is_ok_and(|state| !state.soft_deleted)
        {
            // The path of every append. It changes no stretch.
            self.readable.fetch_add(record.batch().map_or(0, |batch| batch.size()), Relaxed);
            return slot.apply(record);
        }
        self.track(id, slot, |slot| slot.apply(record));
        self.note_ancestors(slot);
    }

    /// Notes that a fork may need less of its ancestors.
    fn note_ancestors(&self, slot: &mut Slot) {
        if let Some(origin) = slot.state().ok().and_then(|state| state.origin.as_ref()) {
            self.changed_sources.lock().extend(origin.lineage.iter().map(|ancestor| ancestor.id));
        }
    }

    /// Returns the streams whose unread ranges may have grown since the last call.
    pub(crate) fn take_changed_sources(&self) -> BTreeSet<StreamId> {
        std::mem::take(&mut self.changed_sources.lock())
    }

    /// Ends a stream. Call it before the stream leaves the index, so that a compaction that misses
    /// the stream there knows whether it needs a tombstone.
    pub(crate) fn end(&self, id: StreamId, slot: &mut Slot) {
        slot.entries.iter().for_each(|entry| self.add_dead_entry(id, *entry));
        self.track(id, slot, Slot::end);
    }

    /// Counts an entry of a stream that has ended.
    pub(crate) fn add_dead_entry(&self, id: StreamId, (cover, bytes): (Cover, u32)) {
        if let Some(account) = self.accounts.lock().get_mut(&cover) {
            account.ended.insert(id);
            account.balance.dead_entries += u64::from(bytes);
        }
    }

    /// The ended streams that have entries, each with the newest segment that has one.
    pub(crate) fn newest_dead_entries(&self) -> BTreeMap<StreamId, Cover> {
        let covers: Vec<Cover> = self.accounts.lock().keys().copied().collect();
        let mut newest = BTreeMap::new();
        for cover in covers {
            // Copied out of the lock, for which commits may wait.
            let ended = self.accounts.lock().get(&cover).map(|account| account.ended.clone());
            newest.extend(ended.into_iter().flatten().map(|id| (id, cover)));
        }
        newest
    }

    /// Whether a segment must have the tombstone of an ended stream.
    pub(crate) fn needs_tombstone(&self, cover: Cover, id: StreamId) -> bool {
        let accounts = self.accounts.lock();
        let mut older = accounts.iter().take_while(|(other, _)| other.first < cover.first);
        self.is_incomplete.load(Relaxed) || older.any(|(_, account)| account.ended.contains(&id))
    }

    /// Sets whether a file may have unknown entries. Returns the previous value.
    pub(crate) fn set_incomplete(&self, is_incomplete: bool) -> bool {
        self.is_incomplete.swap(is_incomplete, Relaxed)
    }

    /// Counts the tombstones of some streams as garbage, unless they are still needed.
    pub(crate) fn release_tombstones(&self, is_affected: impl Fn(StreamId) -> bool) {
        let covers: Vec<Cover> = self.accounts.lock().keys().copied().collect();
        for cover in covers {
            // Taken out of the lock, for which commits may wait.
            let take = |account: &mut Account| std::mem::take(&mut account.tombstones);
            let mut tombstones = self.accounts.lock().get_mut(&cover).map_or_default(take);
            let before = tombstones.len();
            tombstones.retain(|id| !is_affected(*id) || self.needs_tombstone(cover, *id));
            tombstones.shrink_to_fit();
            if let Some(account) = self.accounts.lock().get_mut(&cover) {
                let released = (before - tombstones.len()) as u64;
                account.balance.dead_entries += released * TOMBSTONE_BYTES;
                account.tombstones = tombstones;
            }
        }
    }
}
