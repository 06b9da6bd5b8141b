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
    permit: Mutex<MemoryPermit>,
    /// The only message of the page and its encodings, if readers share them.
    shared: Option<(Arc<SharedChunk>, Arc<Encodings>)>,
}

/// A shared message as it is sent. It outlives the [`Reservation`], so a stalled client holds only
/// these bytes, and not the stored message too.
#[derive(Debug)]
pub(crate) struct Encodings(Mutex<Sent>);

#[derive(Debug)]
struct Sent {
    permit: MemoryPermit,
    variants: Vec<(u64, Bytes)>,
}

impl Reservation {
    /// Creates the reservation of a page that begins with `first`. With `encodings`, that chunk is
    /// the page's only message, and readers share it.
    pub(crate) fn new(
        permit: MemoryPermit,
        first: &Arc<SharedChunk>,
        encodings: Option<Arc<Encodings>>,
    ) -> Arc<Self> {
        Arc::new(Self {
            origin: Arc::downgrade(first),
            permit: Mutex::new(permit),
            shared: encodings.map(|encodings| (SharedChunk::new(first.chunk.clone()), encodings)),
        })
    }

    /// The message that readers share.
    pub(crate) fn message(&self) -> Option<&Chunk> {
        self.shared.as_ref().map(|(message, _)| &message.chunk)
    }

    pub(crate) fn encodings(&self) -> Option<&Arc<Encodings>> {
        self.shared.as_ref().map(|(_, encodings)| encodings)
    }

    /// Takes the reservation from the chunks of a page; `None` if the page is small.
    pub fn take(chunks: &mut [Arc<SharedChunk>]) -> Option<Arc<Self>> {
        let first = chunks.first_mut()?;
        let reservation = first.reservation.clone()?;
        let message = || reservation.shared.as_ref().map(|(message, _)| message.clone());
        let known = reservation.origin.upgrade().or_else(message);
        *first = known.unwrap_or_else(|| SharedChunk::new(first.chunk.clone()));
        Some(reservation)
    }

    /// Returns the page as it is sent, with its memory attached. Of the readers that share a
    /// message, only the first with each `variant` runs `encode`.
    pub fn encoded(self: Arc<Self>, variant: u64, encode: impl FnOnce() -> Bytes) -> Bytes {
        match self.encodings() {
            Some(encodings) => attach_permit(encodings.get(variant, encode), encodings.clone()),
            None => attach_permit(encode(), self),
        }
    }

    /// Like [`encoded`](Self::encoded), for a page that is sent as one piece for each chunk.
    pub fn attach_to(self: Arc<Self>, pieces: Vec<Bytes>) -> Vec<Bytes> {
        if self.shared.is_some() {
            return pieces.into_iter().map(|piece| self.clone().encoded(0, || piece)).collect();
        }
        self.permit.lock().resize(pieces.iter().map(|piece| piece.len() as u64).sum());
        pieces.into_iter().map(|piece| attach_permit(piece, self.clone())).collect()
    }
}

impl Encodings {
    /// Creates an empty set, which takes its memory from the same pool and class as `permit`.
    pub(crate) fn beside(permit: &MemoryPermit) -> Arc<Self> {
        Arc::new(Self(Mutex::new(Sent { permit: permit.sibling(), variants: Vec::new() })))
    }

    fn get(&self, variant: u64, encode: impl FnOnce() -> Bytes) -> Bytes {
        let mut sent = self.0.lock();
        if let Some((_, known)) = sent.variants.iter().find(|(of, _)| *of == variant) {
            return known.clone();
        }
        let encoded = encode();
        sent.variants.push((variant, encoded.clone()));
        let bytes = sent.variants.iter().map(|(_, bytes)| bytes.len() as u64).sum();
        sent.permit.resize(bytes);
        encoded
    }
}
