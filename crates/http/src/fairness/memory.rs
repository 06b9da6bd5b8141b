//! The accounts of the memory for responses.
//!
//! A reservation is granted while any common memory is free, even if it needs more. So a large
//! one never waits for stalled readers to release all of theirs, and holds up no others while it
//! waits. Each size class also has a part of its own, which readers of other sizes cannot take.

use std::collections::VecDeque;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::oneshot;

/// The largest reservations of each size class but the last.
const CLASS_BYTES: [u64; 2] = [256 << 10, 2 << 20];
const CLASSES: usize = CLASS_BYTES.len() + 1;

/// Divisor: the part of the total that each class can always use.
const OWN_PART: u64 = 16;

/// The memory for responses. Clones share it.
#[derive(Debug, Clone)]
pub(super) struct Memory(Arc<Mutex<Accounts>>);

#[derive(Debug, Default)]
struct Accounts {
    total: u64,
    reserved: [u64; CLASSES],
    waiting: [VecDeque<(u64, oneshot::Sender<MemoryPermit>)>; CLASSES],
}

/// Reserved memory, released on drop.
#[derive(Debug)]
pub(crate) struct MemoryPermit {
    memory: Memory,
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

impl Memory {
    pub(super) fn new(total: u64) -> Self {
        Self(Arc::new(Mutex::new(Accounts { total: total.max(1), ..Accounts::default() })))
    }

    pub(super) fn reserved(&self) -> u64 {
        self.0.lock().reserved.iter().sum()
    }

    /// Number of free bytes in the common memory.
    pub(super) fn free(&self) -> u64 {
        self.0.lock().free()
    }

    pub(super) fn try_reserve(&self, bytes: u64) -> Option<MemoryPermit> {
        let mut accounts = self.0.lock();
        accounts.has_room(class_of(bytes)).then(|| self.permit(&mut accounts, bytes))
    }

    /// Queues a reservation behind those of its class. Dropping the receiver cancels it.
    pub(super) fn reserve(&self, bytes: u64) -> oneshot::Receiver<MemoryPermit> {
        let (sender, receiver) = oneshot::channel();
        let mut accounts = self.0.lock();
        accounts.waiting[class_of(bytes)].push_back((bytes, sender));
        self.grant(&mut accounts);
        receiver
    }

    fn permit(&self, accounts: &mut Accounts, bytes: u64) -> MemoryPermit {
        let class = class_of(bytes);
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
                if let Err(mut unwanted) = sender.send(self.permit(accounts, bytes)) {
                    // An empty permit does not take the lock when it is dropped.
                    accounts.reserved[class] -= std::mem::take(&mut unwanted.bytes);
                }
            }
        }
    }
}

impl MemoryPermit {
    /// Whether the reservation covers `bytes`.
    pub(crate) fn is_for(&self, bytes: u64) -> bool {
        self.bytes >= bytes
    }

    /// Reduces the reservation to `bytes`.
    pub(super) fn shrink(&mut self, bytes: u64) {
        if bytes < self.bytes {
            let mut accounts = self.memory.0.lock();
            accounts.reserved[self.class] -= std::mem::replace(&mut self.bytes, bytes) - bytes;
            self.memory.grant(&mut accounts);
        }
    }
}

impl Drop for MemoryPermit {
    fn drop(&mut self) {
        self.shrink(0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    #[test]
    fn readers_of_one_size_do_not_block_those_of_another() {
        let sizes = [100 << 10, MIB, 16 * MIB];
        for stalled in sizes {
            let memory = Memory::new(20 * MIB);
            let _all: Vec<_> = (0..1000).map(|_| memory.reserve(stalled)).collect();
            assert!(memory.reserved() <= 20 * MIB + stalled);
            for size in sizes {
                assert_eq!(memory.try_reserve(size).is_some(), size != stalled, "{stalled} {size}");
            }
        }
    }

    #[test]
    fn cancelled_reservations_pass_their_turn_on() {
        let memory = Memory::new(100);
        let [granted, cancelled, mut next, mut last] = [100; 4].map(|bytes| memory.reserve(bytes));
        drop((cancelled, granted));
        assert!(last.try_recv().is_err());
        drop(next.try_recv().unwrap());
        drop(last.try_recv().unwrap());
        assert_eq!(memory.reserved(), 0);
    }
}
