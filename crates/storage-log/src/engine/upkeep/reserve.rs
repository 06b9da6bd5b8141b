//! The reserve: disk space that is kept back, so that space can be reclaimed on a full disk.
//!
//! Data is accepted only while the reserve is complete. A deletion takes the space that it needs
//! from the reserve. Compaction borrows most of it, and the space that it frees refills the reserve
//! before data is accepted again.
//!
//! Another process can take any space that the reserve releases. So two parts can be used without
//! releasing them: their files are renamed and overwritten. One is the eighth that compaction does
//! not borrow, and the other is a small file that becomes a journal segment for deletions.
//!
//! The reserve is large enough to compact any single file: it grows with the largest compacted
//! segment, and journal segments are no larger than [`largest_journal`].

mod file;

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;
use streamkeeper_storage::IoFailure;

use self::file::ReservedFile;
use crate::env::{Env, File};

/// The name of the reserve in the directory of the log.
pub(crate) const RESERVE: &str = "RESERVE";
/// The name of the file that becomes a journal segment if no other space is left for deletions.
pub(crate) const JOURNAL_RESERVE: &str = "RESERVE-JOURNAL";

/// Compaction does not borrow this fraction (1/8) of the reserve.
const KEPT_PART: u64 = 8;
/// The journal's reserve is as large as this fraction (1/16) of the other, within the limits below.
const JOURNAL_PART: u64 = 16;
/// Minimum size of the journal's reserve: the first page of a segment.
const MIN_JOURNAL_BYTES: u64 = 4 << 10;
/// Maximum size of the journal's reserve. It suffices for about a thousand deletions.
const MAX_JOURNAL_BYTES: u64 = 64 << 10;
/// A memo may take this fraction (1/128) of what is left of the reserve. Even if it is rewritten
/// hourly for a day, enough remains to compact a journal segment.
const MEMO_PART: u64 = 128;
/// New data is expected to fit if this fraction (1/16) of the reserve's size is free.
const PROBED_PART: u64 = 16;
/// Minimum number of bytes that a deletion takes.
const TAKEN_BYTES: u64 = 16 << 10;
/// Maximum size of the reserve, as a fraction (1/16) of the disk.
const DISK_PART: u64 = 16;
/// The new entries of a segment take at most this fraction (1/3) of the largest reserve.
const ENTRIES_PART: u64 = 3;
/// They may take this many bytes, however small the disk is.
const MIN_ENTRIES_BYTES: u64 = 32 << 10;

/// Disk space that is kept back.
pub(crate) struct Reserve {
    space: Option<Mutex<ReservedSpace>>,
    /// Read without the lock, which is held while the reserve grows: that can take longer than an
    /// append may wait.
    is_whole: AtomicBool,
}

struct ReservedSpace {
    file: ReservedFile,
    /// The size of the complete `file`.
    target: u64,
    /// It is filled first, but data is accepted without it.
    journal: ReservedFile,
    /// Whether compaction is using the space that it has borrowed.
    lent: bool,
}

/// Size of a reserve with which a journal segment without any garbage can be compacted, if the disk
/// is large enough.
pub(crate) fn for_journal(env: &dyn Env, dir: &Path, segment_bytes: u64) -> u64 {
    segment_bytes.saturating_add(segment_bytes / 2).min(most(env, dir))
}

/// Maximum size of a journal segment that can be compacted with a reserve of this size.
pub(crate) fn largest_journal(reserve: u64) -> u64 {
    reserve / 3 * 2
}

/// Maximum space for the entries of new streams in one compacted segment, in bytes. Deleting small
/// streams takes much of the reserve, and the rest must suffice to rewrite their segment.
pub(crate) fn largest_entries(env: &dyn Env, dir: &Path) -> u64 {
    (most(env, dir) / ENTRIES_PART).max(MIN_ENTRIES_BYTES)
}

fn most(env: &dyn Env, dir: &Path) -> u64 {
    env.space(dir).map_or(u64::MAX, |disk| disk.size / DISK_PART)
}

/// Whether the file can be created, and the file system reserves space for it.
fn can_reserve(file: &mut ReservedFile) -> io::Result<bool> {
    match file.create() {
        Ok(_) => {}
        Err(error) if IoFailure::of(&error) == IoFailure::Full => {
            tracing::warn!("there is no space for a reserve: on a full disk, deletions may fail");
            return Ok(false);
        }
        Err(error) => return Err(error),
    }
    // Also checks an existing file: an older version did not detect that it takes no space.
    let allocated = file.allocate(file.size().max(TAKEN_BYTES));
    let is_unsupported = allocated.is_err_and(|error| error.kind() == io::ErrorKind::Unsupported);
    if is_unsupported {
        tracing::warn!(
            "the file system reserves no space: on a full disk, deletions may fail until other \
             files are removed"
        );
    }
    Ok(!is_unsupported)
}

impl Reserve {
    /// Opens the reserve of a log, and fills it as far as there is space. With a `target` of 0
    /// there is no reserve. It may have grown for the largest compacted segment.
    pub(crate) fn open(
        env: &Arc<dyn Env>,
        dir: &Path,
        target: u64,
        largest_compacted: u64,
    ) -> io::Result<Self> {
        let mut file = ReservedFile::open(env, dir, RESERVE)?;
        let journal = ReservedFile::open(env, dir, JOURNAL_RESERVE)?;
        if target == 0 || !can_reserve(&mut file)? {
            file.remove()?;
            journal.remove()?;
            return Ok(Self::none());
        }
        let most = largest_compacted.min(most(&**env, dir)).max(target);
        if file.size() > most {
            file.shrink(most);
        }
        let target = target.max(file.size());
        let mut space = ReservedSpace { file, target, journal, lent: false };
        if !space.fill() {
            tracing::warn!(
                size = space.file.size(),
                target,
                "there is no space for the whole reserve; new data is refused until it is complete"
            );
        }
        report_size(space.file.size());
        let is_whole = AtomicBool::new(space.is_whole());
        Ok(Self { space: Some(Mutex::new(space)), is_whole })
    }

    fn none() -> Self {
        Self { space: None, is_whole: AtomicBool::new(true) }
    }

    /// Runs `work` on the reserve, and publishes its new state; `None` if there is no reserve.
    fn change<T>(&self, work: impl FnOnce(&mut ReservedSpace) -> T) -> Option<T> {
        let mut space = self.space.as_ref()?.lock();
        let size = space.file.size();
        let done = work(&mut space);
        self.is_whole.store(space.is_whole(), Ordering::Release);
        if space.file.size() != size {
            report_size(space.file.size());
        }
        Some(done)
    }

    /// Whether there is a reserve.
    pub(crate) fn exists(&self) -> bool {
        self.space.is_some()
    }

    /// Whether the reserve is complete, or there is none.
    pub(crate) fn is_whole(&self) -> bool {
        self.is_whole.load(Ordering::Acquire)
    }

    /// Fills the reserve as far as there is space. Returns whether it is complete, or there is
    /// none.
    pub(crate) fn fill(&self) -> bool {
        self.is_whole() || self.change(ReservedSpace::fill).unwrap_or(true)
    }

    /// Grows the reserve until it suffices to rewrite the largest compacted segment. Does so only
    /// if at least as much space stays free, so that the reserve never makes appends fail for lack
    /// of space.
    pub(crate) fn grow(&self, env: &dyn Env, dir: &Path, largest_compacted: u64) {
        let Some(disk) = env.space(dir) else { return };
        let target = largest_compacted.min(disk.size / DISK_PART);
        self.change(|space| {
            let before = space.target;
            let is_wanted = space.is_whole() && target > before;
            if is_wanted && disk.free / 2 >= target - before && space.file.fill_to(target, before) {
                space.target = target;
            }
        });
    }

    /// Whether the reserve is complete and there is also space for data.
    pub(crate) fn has_room(&self) -> bool {
        let probe = |space: &mut ReservedSpace| {
            space.fill() && {
                let size = space.file.size();
                let probe = space.target / PROBED_PART;
                let has_room = space.file.allocate(size + probe).is_ok();
                space.file.shrink(size) && has_room
            }
        };
        self.change(probe).unwrap_or(false)
    }

    /// Releases space for a write that helps to reclaim some; `false` if the reserve is empty.
    pub(crate) fn take(&self, bytes: u64) -> bool {
        let take = |space: &mut ReservedSpace| {
            let left = space.file.size().saturating_sub(bytes.max(TAKEN_BYTES));
            space.file.size() > 0 && space.file.shrink(left)
        };
        self.change(take).unwrap_or(false)
    }

    /// Whether the reserve can spare the space for a memo. It need not be complete, because another
    /// process may have taken the space that compaction had borrowed.
    pub(crate) fn fits_memo(&self, bytes: u64) -> bool {
        self.exists() && bytes <= self.size() / MEMO_PART
    }

    /// Number of bytes that are left of the reserve.
    pub(crate) fn size(&self) -> u64 {
        self.space.as_ref().map_or(0, |space| space.lock().file.size())
    }

    /// Renames what is left of the reserve, so that the caller can overwrite it.
    pub(crate) fn hand_over(&self, path: &Path) -> io::Result<Arc<dyn File>> {
        let handed = self.change(|space| space.file.hand_over(path));
        handed.unwrap_or_else(|| Err(io::ErrorKind::NotFound.into()))
    }

    /// Whether the file for a journal segment is ready.
    pub(crate) fn has_journal(&self) -> bool {
        self.space.as_ref().is_some_and(|space| space.lock().journal.size() > 0)
    }

    /// Renames the file for a journal segment, so that the caller can overwrite it.
    pub(crate) fn hand_over_journal(&self, path: &Path) -> io::Result<Arc<dyn File>> {
        let handed = self.change(|space| space.journal.hand_over(path));
        handed.unwrap_or_else(|| Err(io::ErrorKind::NotFound.into()))
    }

    /// Number of bytes that compaction can borrow.
    pub(crate) fn lendable(&self) -> u64 {
        self.space.as_ref().map_or(0, |space| {
            let space = space.lock();
            space.file.size().saturating_sub(space.target / KEPT_PART)
        })
    }

    /// Lends compaction everything except the last eighth; `false` if there is nothing to lend.
    pub(crate) fn lend(&self) -> bool {
        let lend = |space: &mut ReservedSpace| {
            let kept = space.target / KEPT_PART;
            // This comes before the space is released, so that no append takes it.
            self.is_whole.store(false, Ordering::Release);
            space.lent = space.file.size() > kept && space.file.shrink(kept);
            space.lent
        };
        self.change(lend).unwrap_or(false)
    }

    /// Ends the loan to compaction, whether that succeeded or not. Fills the reserve as far as
    /// there is space.
    pub(crate) fn give_back(&self) {
        self.change(|space| {
            space.lent = false;
            space.fill();
        });
    }
}

/// Reports the size of the reserve as a metric.
#[expect(clippy::cast_precision_loss, reason = "a gauge is a float")]
fn report_size(size: u64) {
    metrics::gauge!("streamkeeper_disk_reserve_bytes").set(size as f64);
}

impl ReservedSpace {
    fn is_whole(&self) -> bool {
        !self.lent && self.file.size() >= self.target
    }

    fn journal_target(&self) -> u64 {
        (self.target / JOURNAL_PART).clamp(MIN_JOURNAL_BYTES, MAX_JOURNAL_BYTES)
    }

    fn fill(&mut self) -> bool {
        if self.lent {
            return false;
        }
        let journal_target = self.journal_target();
        if self.journal.size() < journal_target && self.journal.allocate(journal_target).is_err() {
            self.journal.shrink(self.journal.size());
        }
        self.file.fill_to(self.target, self.target)
    }
}
