//! The memory for the answers of a live batch, from the start of a line until its answer is sent.
//!
//! A live batch waits only for its own answers, never for the budget. So other clients can slow it
//! down, but cannot stop it.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use tokio::sync::Notify;

use crate::fairness::budget::{Budget, MemoryPermit, SMALL_BYTES, attach_permit};

/// The shares of one live batch.
pub(super) struct Shares<'a> {
    budget: &'a Budget,
    total: Arc<Total>,
}

#[derive(Default)]
struct Total {
    bytes: AtomicU64,
    changed: Notify,
}

/// The memory of one line, released on drop.
pub(super) struct Share {
    total: Arc<Total>,
    bytes: u64,
    permit: MemoryPermit,
}

impl<'a> Shares<'a> {
    pub(super) fn new(budget: &'a Budget) -> Self {
        Self { budget, total: Arc::default() }
    }

    /// Waits until the live batch holds less than its fair share of the budget. Cancel safe.
    pub(super) async fn wait_for_room(&self) {
        loop {
            let bytes = self.total.bytes.load(Ordering::Relaxed);
            if bytes < SMALL_BYTES || bytes < self.budget.fair_share() {
                return;
            }
            self.total.changed.notified().await;
        }
    }

    /// Counts the expected size of an answer, even beyond the limit.
    pub(super) fn take(&self, bytes: u64) -> Share {
        self.total.bytes.fetch_add(bytes, Ordering::Relaxed);
        Share { total: self.total.clone(), bytes, permit: self.budget.count(bytes) }
    }
}

impl Share {
    /// Changes the share to the size of an answer, which holds it from now on.
    pub(super) fn attach_to(mut self, answer: Vec<u8>) -> Bytes {
        self.resize(answer.len() as u64);
        attach_permit(answer.into_boxed_slice().into(), Arc::new(self))
    }

    fn resize(&mut self, bytes: u64) {
        self.permit.resize(bytes);
        self.total.bytes.fetch_add(bytes, Ordering::Relaxed);
        self.total.bytes.fetch_sub(std::mem::replace(&mut self.bytes, bytes), Ordering::Relaxed);
        self.total.changed.notify_one();
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        self.resize(0);
    }
}
