//! A limit for the size of the blocks and records that the current thread loads.
//!
//! A read learns the size of a block only on its way, where it cannot wait for memory. So it fails
//! at a block beyond its limit, and its caller repeats it after it has reserved that much. The limit
//! belongs to the thread, so that it covers every function that a read calls.

use std::cell::Cell;

use streamkeeper_storage::StorageError;

thread_local! {
    /// The largest load in bytes.
    static MOST: Cell<u64> = const { Cell::new(u64::MAX) };
    /// The size of the last load that was refused.
    static REFUSED: Cell<Option<u64>> = const { Cell::new(None) };
}

/// A read needs a block or a record of this many bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Exceeded(pub(crate) u64);

/// Removes the limit, also after a panic.
struct Scope;

impl Drop for Scope {
    fn drop(&mut self) {
        MOST.set(u64::MAX);
        REFUSED.set(None);
    }
}

/// Runs a read that may load blocks and records of at most `most` bytes.
pub(crate) fn within<T>(
    most: u64,
    read: impl FnOnce() -> Result<T, StorageError>,
) -> Result<Result<T, StorageError>, Exceeded> {
    let _scope = Scope;
    MOST.set(most);
    match (read(), REFUSED.get()) {
        (Err(_), Some(bytes)) => Err(Exceeded(bytes)),
        (outcome, _) => Ok(outcome),
    }
}

/// Fails if a load of `bytes` exceeds the limit. Call it before the memory is allocated.
pub(crate) fn check(bytes: u64) -> Result<(), StorageError> {
    if bytes <= MOST.get() {
        return Ok(());
    }
    REFUSED.set(Some(bytes));
    Err(StorageError::Unavailable(format!("no memory is reserved for a block of {bytes} bytes")))
}
