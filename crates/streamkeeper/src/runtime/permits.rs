//! Permits, which bound the memory of pending requests.
//!
//! An actor's mailbox is unbounded, so a request takes a permit before it enters one. Its cost is
//! its size in bytes plus [`REQUEST_OVERHEAD`], so a limit on bytes bounds the number of requests
//! too.

use std::any::Any;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering, fence};

use streamkeeper_storage::StorageError;
use tokio::sync::Notify;
use tokio::sync::futures::Notified;

use crate::error::Unavailable;

/// Cost of a request in addition to its body, in bytes: its message, its reply and its headers.
pub const REQUEST_OVERHEAD: usize = 1024;

/// A permit to bring one request of a given size into the system. Returned to the pool when
/// dropped.
#[derive(Debug)]
pub struct Permit {
    bytes: usize,
    pool: Arc<Pool>,
    /// Dropped as soon as the request is in the mailbox of its stream.
    guard: Option<Guard>,
    is_served: bool,
}

/// A value that a request holds until it is in the mailbox of its stream.
pub(crate) type Guard = Box<dyn Any + Send + Sync>;

impl Permit {
    /// Takes a permit from a pool for a request with a body of `bytes`.
    pub(crate) fn take(pool: &Arc<Pool>, bytes: usize) -> Result<Self, Unavailable> {
        let bytes = bytes.saturating_add(REQUEST_OVERHEAD);
        check_fits(bytes, pool.total)?;
        pool.take(bytes)?;
        Ok(Self { bytes, pool: pool.clone(), guard: None, is_served: false })
    }

    /// Grows the permit to the current memory size of the request. The size is capped at the whole
    /// pool, so that every allowed request can eventually get its permit.
    pub(crate) fn cover(&mut self, bytes: usize) -> Result<(), Unavailable> {
        let all = bytes.saturating_add(REQUEST_OVERHEAD).min(self.pool.total);
        match all.checked_sub(self.bytes) {
            None | Some(0) => Ok(()),
            Some(more) => self.grow(more),
        }
    }

    /// Attaches a value to the request. It is dropped when the request is in the stream's mailbox
    /// or is abandoned. A server uses this to send ordered requests one after the other. Replaces
    /// the previous value.
    pub fn hold(&mut self, guard: impl Any + Send + Sync) {
        self.guard = Some(Box::new(guard));
        self.is_served = true;
    }

    /// Whether the request came through a server, which may be receiving other requests of the same
    /// producer.
    pub(crate) fn is_served(&self) -> bool {
        self.is_served
    }

    /// Marks the request as one that came through a server.
    pub(crate) fn served(mut self) -> Self {
        self.is_served = true;
        self
    }

    /// Takes the attached value.
    pub(crate) fn take_guard(&mut self) -> Option<Guard> {
        self.guard.take()
    }

    /// Grows the permit as more of the body arrives.
    ///
    /// Fails with [`Unavailable::Overloaded`] if the pool has too few bytes left, and with
    /// [`StorageError::TooLarge`] if the request exceeds the whole pool.
    pub fn grow(&mut self, bytes: usize) -> Result<(), Unavailable> {
        check_fits(self.bytes.saturating_add(bytes), self.pool.total)?;
        self.pool.take(bytes)?;
        self.bytes += bytes;
        Ok(())
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        // Return the bytes before checking for waiters. Waiters register before they check the
        // remaining bytes, so no wakeup is lost.
        self.pool.left.fetch_add(self.bytes, Ordering::SeqCst);
        self.pool.notifier.notify_waiters();
    }
}

/// A pool of bytes for permits. Waiting is rare, so an atomic counter is enough.
#[derive(Debug)]
pub(crate) struct Pool {
    total: usize,
    left: AtomicUsize,
    notifier: Arc<PermitNotifier>,
}

/// Wakes waiters when a permit of any pool of the system is returned.
#[derive(Debug, Default)]
pub(crate) struct PermitNotifier {
    waiters: AtomicUsize,
    returned: Notify,
}

/// A registered waiter. Returning a permit skips the notification while there are none.
pub(crate) struct PermitWaiter<'a>(&'a PermitNotifier);

impl PermitNotifier {
    /// Registers a waiter. [`PermitWaiter::returned`] then notices every permit that is returned
    /// after it is called, even before it is awaited.
    pub(crate) fn register(&self) -> PermitWaiter<'_> {
        self.waiters.fetch_add(1, Ordering::SeqCst);
        fence(Ordering::SeqCst);
        PermitWaiter(self)
    }

    fn notify_waiters(&self) {
        if self.waiters.load(Ordering::SeqCst) > 0 {
            self.returned.notify_waiters();
        }
    }
}

impl PermitWaiter<'_> {
    /// Completes when a permit is returned after this call.
    pub(crate) fn returned(&self) -> Notified<'_> {
        // `notify_waiters` wakes every future that was created before it.
        self.0.returned.notified()
    }
}

impl Drop for PermitWaiter<'_> {
    fn drop(&mut self) {
        self.0.waiters.fetch_sub(1, Ordering::SeqCst);
    }
}

impl Pool {
    /// Notifier for returned permits of the system.
    pub(crate) fn notifier(&self) -> &PermitNotifier {
        &self.notifier
    }

    /// Number of available bytes.
    pub(crate) fn left(&self) -> usize {
        self.left.load(Ordering::Relaxed)
    }

    fn take(&self, bytes: usize) -> Result<(), Unavailable> {
        let take = |left: usize| left.checked_sub(bytes);
        let taken = self.left.try_update(Ordering::Acquire, Ordering::Relaxed, take);
        taken.map(|_| ()).map_err(|_| Unavailable::Overloaded)
    }
}

/// Refuses a request whose cost exceeds a whole pool. No wait could help it, so the error is not
/// retryable.
pub(super) fn check_fits(cost: usize, limit: usize) -> Result<(), Unavailable> {
    if cost > limit {
        return Err(StorageError::TooLarge { size: cost as u64, limit: limit as u64 }.into());
    }
    Ok(())
}

/// Creates a pool of `bytes` for a new system.
pub(crate) fn pool(bytes: usize) -> Arc<Pool> {
    Arc::new(Pool { total: bytes, left: AtomicUsize::new(bytes), notifier: Arc::default() })
}

/// Creates a pool of `bytes` in the same system as another pool.
pub(crate) fn sibling_pool(other: &Pool, bytes: usize) -> Arc<Pool> {
    Arc::new(Pool { total: bytes, left: AtomicUsize::new(bytes), notifier: other.notifier.clone() })
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    #[test]
    fn a_limit_may_be_none() {
        assert!(Permit::take(&pool(usize::MAX), 1 << 20).is_ok());
    }

    #[test]
    fn permits_are_bounded_by_bytes_and_by_number_and_given_back() {
        let pool = pool(4 * REQUEST_OVERHEAD);
        let small: Vec<_> = (0..4).map(|_| Permit::take(&pool, 0).unwrap()).collect();
        assert_matches!(Permit::take(&pool, 0), Err(Unavailable::Overloaded));
        drop(small);
        let mut large = Permit::take(&pool, 2 * REQUEST_OVERHEAD).unwrap();
        large.grow(REQUEST_OVERHEAD).unwrap();
        assert_eq!(large.grow(1), Err(StorageError::TooLarge { size: 4097, limit: 4096 }.into()));
        drop(large);
        assert_eq!(pool.left.load(Ordering::Acquire), 4 * REQUEST_OVERHEAD);
        let mut covers = Permit::take(&pool, 0).unwrap();
        covers.cover(REQUEST_OVERHEAD).unwrap();
        assert_eq!(pool.left.load(Ordering::Acquire), 2 * REQUEST_OVERHEAD);
        covers.cover(usize::MAX).unwrap();
        assert_eq!(pool.left.load(Ordering::Acquire), 0, "all there is, and no more");
    }
}
