//! A limit for the blocks and records that the current thread loads.
//!
//! A read learns the size and the place of a block only on its way, where it cannot wait for memory.
//! So it fails at a block beyond its limit, and its caller repeats it after it has reserved that
//! much. The limit belongs to the thread, so that it covers every function that a read calls.

use std::cell::Cell;
use std::mem::DropGuard;

use streamkeeper_storage::StorageError;

use crate::env::File;

thread_local! {
    static LIMIT: Cell<Limit> = const { Cell::new(Limit::NONE) };
    /// The limit that the last refused load needs.
    static NEEDED: Cell<Option<Limit>> = const { Cell::new(None) };
}

/// The loads that a read may make.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Limit {
    /// The largest load.
    pub(crate) bytes: u64,
    /// Whether the read may wait for offloaded segments.
    pub(crate) allows_archive: bool,
}

impl Limit {
    const NONE: Self = Self::unreserved(u64::MAX);

    /// The limit of a read that holds no memory, and so delays no other while it waits.
    pub(crate) const fn unreserved(bytes: u64) -> Self {
        Self { bytes, allows_archive: true }
    }
}

/// A read needs this limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Exceeded(pub(crate) Limit);

/// Runs a read within a limit.
pub(crate) fn within<T>(
    limit: Limit,
    read: impl FnOnce() -> Result<T, StorageError>,
) -> Result<Result<T, StorageError>, Exceeded> {
    // Removes the limit, also after a panic.
    let _scope = DropGuard::new((), |()| {
        LIMIT.set(Limit::NONE);
        NEEDED.set(None);
    });
    LIMIT.set(limit);
    match (read(), NEEDED.get()) {
        (Err(_), Some(needed)) => Err(Exceeded(needed)),
        (outcome, _) => Ok(outcome),
    }
}

/// Fails if a load of `bytes` exceeds the limit. Call it before the memory is allocated.
pub(crate) fn check(bytes: u64) -> Result<(), StorageError> {
    let limit = LIMIT.get();
    if bytes <= limit.bytes {
        return Ok(());
    }
    // Rounded up, so that growing blocks cause few attempts.
    refuse(Limit { bytes: bytes.next_power_of_two(), ..limit })
}

/// Fails if the limit does not allow a file. Call it before the file is read.
pub(crate) fn check_file(file: &dyn File) -> Result<(), StorageError> {
    let limit = LIMIT.get();
    if limit.allows_archive || file.offloaded().is_none() {
        return Ok(());
    }
    refuse(Limit { allows_archive: true, ..limit })
}

fn refuse(needed: Limit) -> Result<(), StorageError> {
    NEEDED.set(Some(needed));
    Err(StorageError::Unavailable(format!("no memory is reserved for {} bytes", needed.bytes)))
}
