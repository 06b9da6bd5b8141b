//! Opening a log: the steps in order, and the options that depend on the disk.
//!
//! Opening changes only what a crash has left incomplete, and may itself be interrupted at any
//! point. The steps are listed in the crate's documentation.

mod footers;
mod recover;

use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize};

use parking_lot::{Mutex, RwLock};
use streamkeeper_storage::{Durations, StorageError};

use self::recover::Recovery;
use super::compact::GROUP_SEGMENTS;
use super::index::Index;
use super::upkeep::condition::Condition;
use super::upkeep::listing::{self, Listing};
use super::upkeep::pace::{Pace, Pauses, Traffic};
use super::upkeep::reserve::{self, Reserve};
use super::{CompactedSegment, CurrentSegment, Engine, LogOptions};
use crate::OpenError;
use crate::env::{Env, LockGuard};
use crate::files::compacted::{BlockCache, BlockCounts, CheckedBlocks, Cover};
use crate::files::format::Format;
use crate::files::journal::{self, Journal, JournalDir, WriteError};
use crate::files::manifest::{MANIFEST, StoredManifest};

/// The file whose lock says that the directory is in use.
pub(crate) const LOCK: &str = "LOCK";
/// Segments are no smaller than this, however small the disk is.
const MIN_SEGMENT_BYTES: u64 = 64 << 10;
/// Minimum number of compacted segments on a full disk, unless the reserve has room for a larger
/// one.
const MIN_COMPACTED_SEGMENTS: u64 = 64;

/// The result of opening a log.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct OpenReport {
    /// Number of streams.
    pub streams: usize,
    /// Number of journal records that were replayed.
    pub replayed: usize,
    /// Whether a torn batch was truncated.
    pub is_torn: bool,
    /// Descriptions of durable data that is unreadable.
    pub damage: Vec<String>,
}

impl Engine {
    /// Opens the log in a directory, which is created if need be.
    pub(crate) fn open(
        env: Arc<dyn Env>,
        dir: &Path,
        options: LogOptions,
    ) -> Result<(Self, OpenReport), OpenError> {
        let journal_dir = dir.join("journal");
        // On disk, `filed` means compacted.
        let compacted_dir = dir.join("filed");
        env.create_dir_all(&journal_dir)?;
        env.create_dir_all(&compacted_dir)?;
        let lock = lock(&*env, dir)?;
        let format = Format::read(&*env, dir)?.intact()?;
        let (options, reserve_bytes) = fit_to_disk(&*env, dir, options);
        // A killed process may have left names in memory only, and removals rely on them.
        env.sync_dir(&compacted_dir)?;
        env.sync_dir(&journal_dir)?;

        let mut recovery = Recovery::new(Index::new(options.max_awake_streams));
        let (compacted, is_unproven) =
            recovery.read_compacted(&*env, &compacted_dir, options.large_state_bytes())?;
        let listed = listing::read(&*env, dir)?;
        if listed == StoredManifest::Damaged {
            recovery.damage(format!("{MANIFEST} is damaged: a missing file is not noticed"));
        }
        journal::remove_unfinished(&*env, &journal_dir)?;
        let mut numbers = journal::list(&*env, &journal_dir)?;
        let next_number = next_number(&numbers, &compacted, &listed);
        remove_compacted(&*env, &journal_dir, &mut numbers, &compacted)?;
        let listing = Listing::new(listed, &numbers, &compacted);
        for path in listing.missing() {
            recovery.damage(format!("{}: the file is missing", path.display()));
        }
        let mut segments = recovery.read_journal(&*env, &journal_dir, &numbers, &listing)?;
        recovery.finish();

        // The whole log was read, and nothing was written that an older build does not know.
        format.mark(&*env, dir)?;
        let largest_compacted = compacted.values().map(|segment| segment.size).max().unwrap_or(0);
        let reserve = Reserve::open(&env, dir, reserve_bytes, largest_compacted)?;
        let journal_dir = JournalDir::open(&*env, journal_dir)?;
        let writing = begin_writing(&*env, &journal_dir, next_number, options, &reserve)?;
        if let CurrentSegment::Open(journal) = &writing {
            segments.insert(next_number, journal.segment.clone());
        }
        let report = recovery.report();
        let max_entry_bytes =
            if options.has_reserve { reserve::largest_entries(&*env, dir) } else { u64::MAX };
        let engine = Self {
            env,
            options,
            dir: dir.to_owned(),
            journal_dir,
            compacted_dir,
            index: recovery.index,
            ledger: recovery.ledger,
            segments: RwLock::new(segments),
            unreadable_segment: recovery.unreadable_segment,
            compacted: RwLock::new(compacted),
            cache: BlockCache::new(options.cache_bytes),
            checked: CheckedBlocks::new(),
            counts: BlockCounts::new(),
            journal: Mutex::new(writing),
            batch: Mutex::default(),
            condition: Condition::default(),
            reserve,
            new_entry_bytes: AtomicU64::new(0),
            max_entry_bytes,
            spare: Mutex::default(),
            max_group: AtomicUsize::new(GROUP_SEGMENTS),
            pace: Pace::default(),
            pauses: Pauses::default(),
            traffic: Traffic::default(),
            commits: Durations::default(),
            listing,
            // Otherwise, the next opening would let a merged segment supersede a damaged one.
            merging_stopped: AtomicBool::new(is_unproven),
            lock: RwLock::new(Some(lock.into())),
        };
        engine.review_forks();
        engine.list_files(false);
        Ok((engine, report))
    }

    /// The sealed journal segments, which wait to be compacted, oldest first.
    pub(crate) fn sealed(&self) -> Vec<u64> {
        let written = self.journal.lock().number();
        self.segments.read().keys().copied().filter(|number| *number < written).collect()
    }
}

/// Locks the directory of a log.
fn lock(env: &dyn Env, dir: &Path) -> Result<Box<dyn LockGuard>, OpenError> {
    env.lock(&dir.join(LOCK)).map_err(|error| match error.kind() {
        io::ErrorKind::WouldBlock => OpenError::InUse,
        _ => OpenError::Io(error),
    })
}

/// The sizes of compacted segments that a server with default options writes to a disk, in bytes.
#[derive(Debug, Clone, Copy)]
pub(crate) struct FileBounds {
    /// The size of a new segment.
    pub(crate) segment_bytes: u64,
    /// The space for the entries of streams in a new segment.
    pub(crate) entry_bytes: u64,
    /// The size up to which segments are merged.
    pub(crate) merged_bytes: u64,
}

impl FileBounds {
    pub(crate) fn of(env: &dyn Env, dir: &Path) -> Self {
        let (options, _) = fit_to_disk(env, dir, LogOptions::default());
        Self {
            segment_bytes: options.segment_bytes,
            entry_bytes: reserve::largest_entries(env, dir),
            merged_bytes: options.max_filed_bytes,
        }
    }
}

/// Reduces the sizes of segments on a small disk. Also returns the size of the reserve, or 0.
fn fit_to_disk(env: &dyn Env, dir: &Path, mut options: LogOptions) -> (LogOptions, u64) {
    let mut reserve = 0;
    if options.has_reserve {
        reserve = reserve::for_journal(env, dir, options.segment_bytes);
        let largest = reserve::largest_journal(reserve).max(MIN_SEGMENT_BYTES);
        options.segment_bytes = options.segment_bytes.min(largest);
    }
    if let Some(disk) = env.space(dir) {
        // A larger segment might find no space to be rewritten after half of it was deleted.
        let most = reserve.max(disk.size / MIN_COMPACTED_SEGMENTS);
        options.max_filed_bytes = options.max_filed_bytes.min(most);
    }
    (options, reserve)
}

/// The number of the next journal segment. Numbers are never reused: a missing segment would seem
/// to exist.
fn next_number(
    numbers: &[u64],
    compacted: &BTreeMap<Cover, CompactedSegment>,
    listed: &StoredManifest,
) -> u64 {
    let compacted_to = compacted.keys().map(|cover| cover.last).max();
    let listed_to = match listed {
        StoredManifest::Intact(listed) => listed.last_number(),
        StoredManifest::Missing | StoredManifest::Damaged => None,
    };
    let last = numbers.last().copied().max(compacted_to).max(listed_to);
    last.map_or(0, |last| last + 1)
}

/// Removes the journal segments that a compacted segment covers, and drops them from `numbers`. The
/// files that a damaged segment was made of stay, for a repair.
fn remove_compacted(
    env: &dyn Env,
    dir: &Path,
    numbers: &mut Vec<u64>,
    compacted: &BTreeMap<Cover, CompactedSegment>,
) -> io::Result<()> {
    let is_covered = |number| {
        compacted.iter().any(|(cover, segment)| {
            (cover.first..=cover.last).contains(&number) && !segment.is_damaged()
        })
    };
    for number in numbers.iter().filter(|number| is_covered(**number)) {
        env.remove(&journal::path(dir, *number))?;
    }
    let compacted_to = compacted.keys().map(|cover| cover.last).max();
    numbers.retain(|number| Some(*number) > compacted_to);
    Ok(())
}

/// Creates the next journal segment. If there is no space, reads are served, and each commit tries
/// again.
fn begin_writing(
    env: &dyn Env,
    dir: &JournalDir,
    number: u64,
    options: LogOptions,
    reserve: &Reserve,
) -> Result<CurrentSegment, OpenError> {
    let begin = || Journal::begin(env, dir, number, options.ahead(), None);
    let begun = match begin() {
        // The reserve makes room, so that streams can be deleted.
        Err(WriteError::Full) if reserve.take(0) => begin(),
        begun => begun,
    };
    match begun {
        Ok(journal) => Ok(CurrentSegment::Open(journal)),
        Err(WriteError::Poisoned(error)) => Err(error.into()),
        Err(WriteError::Full) => {
            tracing::warn!("there is no space to write; reads are served");
            Ok(CurrentSegment::NotCreated(number))
        }
        Err(WriteError::Passing(error)) => {
            tracing::warn!(%error, "nothing can be written now; reads are served");
            Ok(CurrentSegment::NotCreated(number))
        }
    }
}

impl From<StorageError> for OpenError {
    fn from(error: StorageError) -> Self {
        Self::Storage(error)
    }
}
