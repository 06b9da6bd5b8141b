//! The memory that a large page holds, from its read until its clients have received it.

use std::sync::{Arc, Weak};

use bytes::Bytes;
use parking_lot::Mutex;
use streamkeeper_storage::Chunk;
use streamkeeper_storage::memory::{MemoryPermit, attach_permit};

use crate::SharedChunk;

/// The memory of a large page. The first chunk of the page carries it, so whatever keeps the page
/// also keeps its memory reserved. A server [takes](Self::take) it from there, and attaches it to
/// the bytes that it sends.
#[derive(Debug)]
pub struct Reservation {
    /// The first chunk as it was read. If the tail cache has it, it has its encodings too. A slow
    /// client must not keep it, because it would fill that cache.
    origin: Weak<SharedChunk>,
    /// The only message of the page, if readers share it.
    message: Option<Arc<SharedChunk>>,
    held: Mutex<Held>,
}

#[derive(Debug)]
struct Held {
    permit: MemoryPermit,
    /// The bytes that readers of the shared message send, by their variant.
    sent: Vec<(u64, Bytes)>,
}

impl Reservation {
    /// Creates the reservation of a page that begins with `first`. If it `is_shared`, that chunk is
    /// the page's only message.
    pub(crate) fn new(
        permit: MemoryPermit,
        first: &Arc<SharedChunk>,
        is_shared: bool,
    ) -> Arc<Self> {
        Arc::new(Self {
            origin: Arc::downgrade(first),
            message: is_shared.then(|| SharedChunk::new(first.chunk.clone())),
            held: Mutex::new(Held { permit, sent: Vec::new() }),
        })
    }

    /// The message that readers share.
    pub(crate) fn message(&self) -> Option<&Chunk> {
        self.message.as_ref().map(|message| &message.chunk)
    }

    /// Takes the reservation from the chunks of a page; `None` if the page is small.
    pub fn take(chunks: &mut [Arc<SharedChunk>]) -> Option<Arc<Self>> {
        let first = chunks.first_mut()?;
        let reservation = first.reservation.clone()?;
        let known = reservation.origin.upgrade().or_else(|| reservation.message.clone());
        *first = known.unwrap_or_else(|| SharedChunk::new(first.chunk.clone()));
        Some(reservation)
    }

    /// Returns the page as it is sent, with the reservation attached. Of the readers that share a
    /// message, only the first with each `variant` runs `encode`.
    pub fn encoded(self: Arc<Self>, variant: u64, encode: impl FnOnce() -> Bytes) -> Bytes {
        let Some(message) = &self.message else { return attach_permit(encode(), self) };
        let mut held = self.held.lock();
        let known = held.sent.iter().find(|(of, _)| *of == variant).map(|(_, sent)| sent.clone());
        let sent = known.unwrap_or_else(|| {
            let sent = encode();
            held.sent.push((variant, sent.clone()));
            sent
        });
        let mut buffers: Vec<_> = held.sent.iter().map(|(_, sent)| sent).collect();
        buffers.extend(message.payloads());
        let bytes = distinct_bytes(buffers);
        held.permit.resize(bytes);
        drop(held);
        attach_permit(sent, self)
    }

    /// Like [`encoded`](Self::encoded), for a page that is sent as one piece for each chunk.
    pub fn attach_to(self: Arc<Self>, pieces: Vec<Bytes>) -> Vec<Bytes> {
        if self.message.is_some() {
            return pieces.into_iter().map(|piece| self.clone().encoded(0, || piece)).collect();
        }
        self.held.lock().permit.resize(pieces.iter().map(|piece| piece.len() as u64).sum());
        pieces.into_iter().map(|piece| attach_permit(piece, self.clone())).collect()
    }
}

/// The size of buffers, of which some may be the same.
fn distinct_bytes(mut buffers: Vec<&Bytes>) -> u64 {
    buffers.sort_by_key(|buffer| buffer.as_ptr());
    buffers.dedup_by_key(|buffer| buffer.as_ptr());
    buffers.iter().map(|buffer| buffer.len() as u64).sum()
}
