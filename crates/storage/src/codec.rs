//! Encoding of records and states, shared by backends: little-endian numbers, LEB128 varints,
//! length-prefixed bytes.
//!
//! The format is described in `FORMAT.md` of the log storage, whose files use it. (feature `codec`)
//!
//! Decoders never panic: bytes that no encoder wrote are reported as [`Malformed`].

mod record;
mod state;
mod wire;

pub use record::{decode_lengths, decode_record, encode_record, read_name};
pub use state::{
    Extent, bounds, decode_state, earliest, encode_state, is_folded, is_scheduled, mark_corrupt,
    unknown_format, unmark, with_id, without_id, without_producers,
};
pub use wire::{Malformed, Reader, Writer};
