//! Pools of memory, from which reads and responses reserve their buffers.
//!
//! A reservation is granted while any common memory is free, even if it needs more. So a large
//! one never waits for stalled readers to release all of theirs, and holds up no others while it
//! waits. Each size class also has a part of its own, which readers of other sizes cannot take.

use std::any::Any;
use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::sync::oneshot;

/// Buffers above this size belong to the last size class.
pub const MEDIUM_BYTES: u64 = 2 << 20;

/// The largest buffers of each size class but the last.
const CLASS_BYTES: [u64; 3] = [64 << 10, 256 << 10, MEDIUM_BYTES];
const CLASSES: usize = CLASS_BYTES.len() + 1;

/// Divisor: the part of the total that each class can always use.
const OWN_PART: u64 = 16;

/// A limited amount of memory. Clones share it.
#[derive(Debug, Clone)]
pub struct MemoryPool(Arc<Mutex<Accounts>>);

#[derive(Debug, Default)]
struct Accounts {
    total: u64,
    reserved: [u64; CLASSES],
    waiting: [VecDeque<(u64, oneshot::Sender<MemoryPermit>)>; CLASSES],
}

/// Reserved memory, released on drop.
#[derive(Debug)]
pub struct MemoryPermit {
    memory: MemoryPool,
    class: usize,
    bytes: u64,
}

fn class_of(bytes: u64) -> usize {
    CLASS_BYTES.partition_point(|most| *most < bytes)
}

impl Accounts {
    fn free(&self) -> u64 {
        let common = self.total - self.total / OWN_PART * (CLASSES as u64 - 1);
        common.saturating_sub(self.reserved.iter().sum())
    }

    fn has_room(&self, class: usize) -> bool {
        self.free() > 0 || self.reserved[class] < self.total / OWN_PART
    }
}

impl MemoryPool {
    /// Creates a pool of `total` bytes.
    pub fn new(total: u64) -> Self {
        Self(Arc::new(Mutex::new(Accounts { total: total.max(1), ..Accounts::default() })))
    }

    /// Number of bytes that are reserved.
    pub fn reserved(&self) -> u64 {
        self.0.lock().reserved.iter().sum()
    }

    /// Number of free bytes in the common memory.
    pub fn free(&self) -> u64 {
        self.0.lock().free()
    }

    /// Reserves memory for `copies` buffers of `bytes` each, if it is available immediately. The
    /// size of one buffer determines the class.
    pub fn try_reserve(&self, bytes: u64, copies: u64) -> Option<MemoryPermit> {
        let class = class_of(bytes);
        let mut accounts = self.0.lock();
        let has_room = accounts.has_room(class);
        has_room.then(|| self.permit(&mut accounts, class, bytes.saturating_mul(copies)))
    }

    /// Like [`try_reserve`](Self::try_reserve), but exceeds the limit if there is no room.
    pub fn reserve_now(&self, bytes: u64, copies: u64) -> MemoryPermit {
        self.permit(&mut self.0.lock(), class_of(bytes), bytes.saturating_mul(copies))
    }

    /// Like [`try_reserve`](Self::try_reserve), but waits behind the earlier reservations of its
    /// class. It is queued at once, and dropping the future cancels it.
    ///
    /// A future that is no longer polled keeps the memory that it was granted.
    pub fn reserve(&self, bytes: u64, copies: u64) -> impl Future<Output = MemoryPermit> + use<> {
        let (sender, receiver) = oneshot::channel();
        let mut accounts = self.0.lock();
        accounts.waiting[class_of(bytes)].push_back((bytes.saturating_mul(copies), sender));
        self.grant(&mut accounts);
        async { receiver.await.expect("the permits that others hold keep the queue alive") }
    }

    fn permit(&self, accounts: &mut Accounts, class: usize, bytes: u64) -> MemoryPermit {
        accounts.reserved[class] += bytes;
        MemoryPermit { memory: self.clone(), class, bytes }
    }

    /// Serves the queues as far as there is room, and removes cancelled reservations.
    fn grant(&self, accounts: &mut Accounts) {
        for class in 0..CLASSES {
            while let Some((_, first)) = accounts.waiting[class].front()
                && (first.is_closed() || accounts.has_room(class))
                && let Some((bytes, sender)) = accounts.waiting[class].pop_front()
            {
                if let Err(mut unwanted) = sender.send(self.permit(accounts, class, bytes)) {
                    // An empty permit does not take the lock when it is dropped.
                    accounts.reserved[class] -= std::mem::take(&mut unwanted.bytes);
                }
            }
        }
    }
}

impl MemoryPermit {
    /// Whether the reservation covers `bytes`.
    pub fn is_for(&self, bytes: u64) -> bool {
        self.bytes >= bytes
    }

    /// Creates an empty reservation in the same class.
    pub fn sibling(&self) -> Self {
        Self { memory: self.memory.clone(), class: self.class, bytes: 0 }
    }

    /// Changes the reservation to `bytes`. It grows without waiting, even beyond the limit.
    pub fn resize(&mut self, bytes: u64) {
        if bytes != self.bytes {
            let mut accounts = self.memory.0.lock();
            accounts.reserved[self.class] -= std::mem::replace(&mut self.bytes, bytes);
            accounts.reserved[self.class] += bytes;
            self.memory.grant(&mut accounts);
        }
    }

    /// Makes the reservation shareable.
    pub fn share(self) -> SharedPermit {
        Arc::new(self)
    }

    /// Attaches the reservation to buffers, and changes it to their size. It is released when the
    /// last of them is dropped.
    pub fn attach_to(mut self, pieces: Vec<Bytes>) -> Vec<Bytes> {
        self.resize(pieces.iter().map(|piece| piece.len() as u64).sum());
        let permit = self.share();
        pieces.into_iter().map(|bytes| attach_permit(bytes, Arc::clone(&permit))).collect()
    }
}

impl Drop for MemoryPermit {
    fn drop(&mut self) {
        self.resize(0);
    }
}

/// A shared reservation, released by the last owner.
pub type SharedPermit = Arc<dyn Any + Send + Sync>;

/// Attaches a reservation to a buffer.
pub fn attach_permit(bytes: Bytes, permit: SharedPermit) -> Bytes {
    Bytes::from_owner(PermittedBytes { bytes, _permit: permit })
}

struct PermittedBytes {
    bytes: Bytes,
    _permit: SharedPermit,
}

impl AsRef<[u8]> for PermittedBytes {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    #[test]
    fn readers_of_one_size_do_not_block_those_of_another() {
        let sizes = [10 << 10, 100 << 10, MIB, 16 * MIB];
        for stalled in sizes {
            let memory = MemoryPool::new(20 * MIB);
            let _all: Vec<_> = (0..1000).map(|_| memory.reserve(stalled, 3)).collect();
            assert!(memory.reserved() <= 20 * MIB + 3 * stalled);
            for size in sizes {
                assert_eq!(
                    memory.try_reserve(size, 3).is_some(),
                    size != stalled,
                    "{stalled} {size}"
                );
            }
        }
    }

    #[tokio::test]
    async fn cancelled_reservations_pass_their_turn_on() {
        let memory = MemoryPool::new(100);
        let [granted, cancelled, next, last] = [100, 101, 102, 103].map(|n| memory.reserve(n, 1));
        drop((cancelled, granted));
        assert_eq!(memory.reserved(), 102);
        drop(next.await);
        drop(last.await);
        assert_eq!(memory.reserved(), 0);
    }
}
