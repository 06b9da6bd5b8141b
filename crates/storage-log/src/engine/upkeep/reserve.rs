//! The reserve: disk space that is kept back, so that space can be reclaimed on a full disk.
//!
//! Data is accepted only while the reserve is complete. A deletion takes the space that it needs
//! from the reserve. Compaction borrows most of it, and the space that it frees refills the reserve
//! before data is accepted again.
//!
//! The reserve is large enough to compact any single file: it grows with the largest compacted
//! segment, and journal segments are no larger than [`largest_journal`].

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;
use streamkeeper_storage::IoFailure;

use crate::env::{Env, File};

/// The name of the reserve in the directory of the log.
pub(crate) const RESERVE: &str = "RESERVE";

/// Number of allocation steps, so that a nearly full disk still gives a partial reserve.
const STEPS: u64 = 16;
/// Compaction leaves this fraction (1/8) of the reserve to deletions.
const KEPT_PART: u64 = 8;
/// A note may take this fraction (1/128) of what is left of the reserve. Even if it is rewritten
/// hourly for a day, enough remains to compact a journal segment.
const NOTE_PART: u64 = 128;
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
    file: Arc<dyn File>,
    target: u64,
    size: u64,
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

impl Reserve {
    /// Opens the reserve of a log, and fills it as far as there is space. With a `target` of 0
    /// there is no reserve. It may have grown for the largest compacted segment.
    pub(crate) fn open(
        env: &dyn Env,
        dir: &Path,
        target: u64,
        largest_compacted: u64,
    ) -> io::Result<Self> {
        let path = dir.join(RESERVE);
        let there = env.list(dir)?.iter().any(|name| name == RESERVE);
        if target == 0 {
            if there {
                env.remove(&path)?;
            }
            return Ok(Self::none());
        }
        let file = if there {
            env.open(&path)?
        } else {
            match env.create(&path) {
                Ok(file) => file,
                Err(error) if IoFailure::of(&error) == IoFailure::Full => {
                    tracing::warn!(
                        "there is no space for a reserve: on a full disk, deletions may fail"
                    );
                    return Ok(Self::none());
                }
                Err(error) => return Err(error),
            }
        };
        let mut size = file.len()?;
        // Also checks an existing file: an older version did not detect that it takes no space.
        if let Err(error) = file.allocate(size.max(TAKEN_BYTES))
            && error.kind() == io::ErrorKind::Unsupported
        {
            tracing::warn!(
                "the file system reserves no space: on a full disk, deletions may fail until other \
                 files are removed"
            );
            drop(file);
            env.remove(&path)?;
            return Ok(Self::none());
        }
        size = size.max(file.len()?);
        let most = largest_compacted.min(most(env, dir)).max(target);
        if size > most {
            file.set_len(most)?;
            size = most;
        }
        let target = target.max(size);
        let mut space = ReservedSpace { file, target, size, lent: false };
        if !space.fill() {
            tracing::warn!(
                size = space.size,
                target,
                "there is no space for the whole reserve; new data is refused until it is complete"
            );
        }
        report_size(space.size);
        let is_whole = AtomicBool::new(space.is_whole());
        Ok(Self { space: Some(Mutex::new(space)), is_whole })
    }

    fn none() -> Self {
        Self { space: None, is_whole: AtomicBool::new(true) }
    }

    /// Runs `work` on the reserve, and publishes its new state; `None` if there is no reserve.
    fn change<T>(&self, work: impl FnOnce(&mut ReservedSpace) -> T) -> Option<T> {
        let mut space = self.space.as_ref()?.lock();
        let size = space.size;
        let done = work(&mut space);
        self.is_whole.store(space.is_whole(), Ordering::Release);
        if space.size != size {
            report_size(space.size);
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
            if is_wanted && disk.free / 2 >= target - before && space.fill_to(target) {
                space.target = space.size;
            }
        });
    }

    /// Whether the reserve is complete and there is also space for data.
    pub(crate) fn has_room(&self) -> bool {
        let probe = |space: &mut ReservedSpace| {
            space.fill() && {
                let size = space.size;
                let probe = space.target / PROBED_PART;
                let has_room = space.file.allocate(size + probe).is_ok();
                space.shrink(size) && has_room
            }
        };
        self.change(probe).unwrap_or(false)
    }

    /// Releases space for a write that helps to reclaim some; `false` if the reserve is empty.
    pub(crate) fn take(&self, bytes: u64) -> bool {
        let take = |space: &mut ReservedSpace| {
            let left = space.size.saturating_sub(bytes.max(TAKEN_BYTES));
            space.size > 0 && space.shrink(left)
        };
        self.change(take).unwrap_or(false)
    }

    /// Whether the reserve can spare the space for a note. It need not be complete, because another
    /// process may have taken the space that compaction had borrowed.
    pub(crate) fn fits_note(&self, bytes: u64) -> bool {
        self.space.as_ref().is_some_and(|space| bytes <= space.lock().size / NOTE_PART)
    }

    /// Number of bytes that compaction can borrow.
    pub(crate) fn lendable(&self) -> u64 {
        self.space.as_ref().map_or(0, |space| {
            let space = space.lock();
            space.size.saturating_sub(space.target / KEPT_PART)
        })
    }

    /// Lends compaction everything except the part for deletions; `false` if there is nothing to
    /// lend.
    pub(crate) fn lend(&self) -> bool {
        let lend = |space: &mut ReservedSpace| {
            let kept = space.target / KEPT_PART;
            // This comes before the space is released, so that no append takes it.
            self.is_whole.store(false, Ordering::Release);
            space.lent = space.size > kept && space.shrink(kept);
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
        !self.lent && self.size >= self.target
    }

    fn fill(&mut self) -> bool {
        !self.lent && self.fill_to(self.target)
    }

    /// Allocates space up to `target`. If the disk has too little, the reserve keeps the space that
    /// it has got, up to its own target.
    fn fill_to(&mut self, target: u64) -> bool {
        let step = (target / STEPS).max(1);
        while self.size < target {
            let next = (self.size + step).min(target);
            if let Err(error) = self.file.allocate(next) {
                if IoFailure::of(&error) != IoFailure::Full {
                    tracing::warn!(%error, "cannot fill the reserve");
                }
                self.shrink(self.size.min(self.target));
                return false;
            }
            self.size = next;
        }
        true
    }

    /// Truncates the reserve. Syncs it, because some file systems free blocks only then.
    fn shrink(&mut self, size: u64) -> bool {
        match self.file.set_len(size).and_then(|()| self.file.sync()) {
            Ok(()) => {
                self.size = size;
                true
            }
            Err(error) => {
                tracing::warn!(%error, "cannot release space of the reserve");
                false
            }
        }
    }
}
