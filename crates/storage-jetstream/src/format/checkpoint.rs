//! The body of a checkpoint: all streams of a shard, with the places of their groups.
//!
//! ```text
//! for each stream: byte 1, its entry
//! byte 0, the summary
//! ```

use std::sync::Arc;

use streamkeeper_protocol::StreamName;
use streamkeeper_protocol::stream::StreamId;
use streamkeeper_storage::codec::{Malformed, Reader, Writer, read_name};

use crate::format::places::Places;

/// A stream in a checkpoint.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Entry {
    pub(crate) id: StreamId,
    pub(crate) name: StreamName,
    pub(crate) scheduled: bool,
    pub(crate) ended: bool,
    /// The sequence number of its last message.
    pub(crate) last: u64,
    /// The sequence number at which the last group with a state begins.
    pub(crate) base: u64,
    pub(crate) places: Places,
    /// Its encoded state without producers, if the owner knows it.
    pub(crate) outline: Option<Arc<[u8]>>,
    /// The sequence number of the message that lists its places for forks; 0 if there is none.
    pub(crate) for_forks: u64,
    /// The sequence numbers of replaced messages, each followed by that of its copy.
    pub(crate) copies: Vec<u64>,
    /// The messages that an erasure has yet to overwrite.
    pub(crate) obsolete: Vec<u64>,
}

/// The end of a checkpoint.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Summary {
    /// The sequence number at which the checkpoint was begun. The entries include all earlier
    /// messages, but may lack later ones.
    pub(crate) begin: u64,
    /// The keys of the journal, the current one last.
    pub(crate) keys: Vec<u64>,
    /// The messages that can be deleted once the checkpoint is complete, in ascending order.
    pub(crate) garbage: Vec<u64>,
}

impl Entry {
    pub(crate) fn encode(&self, buffer: &mut Vec<u8>) {
        let mut w = Writer(buffer);
        w.bool(true);
        w.id(self.id);
        w.bytes(self.name.as_str().as_bytes());
        w.bool(self.scheduled);
        w.bool(self.ended);
        w.varint(self.last);
        w.varint(self.base);
        w.bytes(self.places.encoded());
        w.option(self.outline.as_deref(), Writer::bytes);
        w.varint(self.for_forks);
        encode_numbers(&mut w, &self.copies);
        encode_numbers(&mut w, &self.obsolete);
    }

    fn decode(r: &mut Reader<'_>) -> Result<Self, Malformed> {
        Ok(Self {
            id: r.id()?,
            name: read_name(r)?,
            scheduled: r.bool()?,
            ended: r.bool()?,
            last: r.varint()?,
            base: r.varint()?,
            places: Places::decode(r.bytes()?)?,
            outline: r.option(Reader::bytes)?.map(Arc::from),
            for_forks: r.varint()?,
            copies: decode_numbers(r)?,
            obsolete: decode_numbers(r)?,
        })
    }
}

impl Summary {
    pub(crate) fn encode(&self, buffer: &mut Vec<u8>) {
        let mut w = Writer(buffer);
        w.bool(false);
        w.varint(self.begin);
        encode_numbers(&mut w, &self.keys);
        encode_numbers(&mut w, &self.garbage);
    }
}

/// Decodes a checkpoint, and passes its entries to `found`.
pub(crate) fn decode(body: &[u8], mut found: impl FnMut(Entry)) -> Result<Summary, Malformed> {
    let mut r = Reader(body);
    while r.bool()? {
        found(Entry::decode(&mut r)?);
    }
    let begin = r.varint()?;
    let keys = decode_numbers(&mut r)?;
    let garbage = decode_numbers(&mut r)?;
    r.finish().map(|()| Summary { begin, keys, garbage })
}

fn encode_numbers(w: &mut Writer<'_>, numbers: &[u64]) {
    w.varint(numbers.len() as u64);
    numbers.iter().for_each(|number| w.varint(*number));
}

fn decode_numbers(r: &mut Reader<'_>) -> Result<Vec<u64>, Malformed> {
    (0..r.count()?).map(|_| r.varint()).collect()
}
