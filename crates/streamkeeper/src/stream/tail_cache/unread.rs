//! The buffer for the messages of a stream that is written but not read, such as an AI answer whose
//! only reader is in the writer's process.
//!
//! In the journal, each token of such a stream lies between those of other streams, so the first
//! reader would need a system call for each. Copying a token into this buffer also costs less than
//! caching it as a chunk.

use std::sync::Arc;

use streamkeeper_protocol::{Batch, Lengths};
use streamkeeper_storage::Chunk;

use crate::page::SharedChunk;
use crate::runtime::Charge;

/// Minimum number of bytes by which a buffer grows.
const GROWTH_BYTES: u64 = 1 << 10;

/// Consecutive messages that end at the stream's tail.
#[derive(Debug)]
pub(super) struct Unread {
    position: u64,
    lengths: Lengths,
    messages: Vec<u8>,
    charge: Charge,
    /// Number of bytes that are charged and not used yet.
    room: u64,
}

impl Unread {
    /// Creates an empty buffer for the messages from a position on.
    pub(super) fn new(position: u64, charge: Charge) -> Self {
        Self { position, lengths: Lengths::default(), messages: Vec::new(), charge, room: 0 }
    }

    /// Adds the next messages; `false` if the budget has no memory to spare.
    pub(super) fn add(&mut self, batch: &Batch) -> bool {
        // The buffer stores each message's length in about a byte, which a batch of one omits.
        let memory = batch.memory() + 1;
        if memory > self.room {
            let more = (self.lengths.total() / 2).max(GROWTH_BYTES).max(memory);
            if !self.charge.grow_if_spare(more) {
                return false;
            }
            self.room += more;
            self.messages.reserve_exact(self.room as usize);
        }
        self.room -= memory;
        self.lengths.extend(batch.lengths());
        self.messages.extend_from_slice(batch.payload());
        true
    }

    /// The messages as one chunk; `None` if there are none.
    pub(super) fn into_chunk(self) -> Option<Arc<SharedChunk>> {
        let batch = Batch::many(self.messages.into(), self.lengths)?;
        Some(SharedChunk::counted(Chunk { position: self.position, batch }, self.charge))
    }
}
