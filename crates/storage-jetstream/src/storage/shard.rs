//! The ownership of one shard, as this node knows it.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use parking_lot::Mutex;
use streamkeeper_storage::StorageError;
use tokio::sync::{Mutex as TurnMutex, watch};

use crate::nats::options::Term;
use crate::write::inspect::Announcement;
use crate::write::queue::Queue;

#[derive(Default)]
pub(super) struct Shard {
    /// Locked while the shard is taken over or released.
    pub(super) turn: TurnMutex<()>,
    pub(super) owned: Mutex<Option<Arc<Owned>>>,
    /// The last announcement that has arrived since this node last began to take the shard over.
    pub(super) heard: Mutex<Announcement>,
    /// The last term that has found the journal purged.
    pub(super) purged: Mutex<Option<u64>>,
}

/// A shard that this node owns.
pub(super) struct Owned {
    pub(super) term: Term,
    pub(super) token: String,
    pub(super) queue: Arc<Queue>,
    /// Whether the shard was released.
    pub(super) released: AtomicBool,
    /// Closed once the writer has ended.
    pub(super) ended: watch::Sender<()>,
}

impl Shard {
    pub(super) fn current(&self) -> Option<Arc<Owned>> {
        self.owned.lock().clone()
    }

    /// Whether another node is known to have announced itself after the owner of a term.
    pub(super) fn has_successor(&self, term: u64, token: &str) -> bool {
        let heard = self.heard.lock();
        heard.term > term && heard.token != token
    }

    /// Ends the term of this node, if it has a successor.
    pub(super) fn yield_to_successor(&self) {
        if let Some(owned) = self.current()
            && self.has_successor(owned.term.0, &owned.token)
        {
            owned.queue.close(StorageError::Fenced);
        }
    }
}

impl Owned {
    /// Waits until the writer has ended and its streams are forgotten.
    pub(super) async fn end(self: Arc<Self>) {
        let mut ended = self.ended.subscribe();
        drop(self);
        // This fails once all senders are dropped. The writer has the last one.
        while ended.changed().await.is_ok() {}
    }
}
