//! The body of a block.
//!
//! ```text
//! plain   varint position, varint count, varint lengths, messages
//! sparse  varint position, 0, varint count, varint lengths, a bit for each message, messages
//! ```
//!
//! A sparse block has only the lengths of the messages that a folded table has left out. Their
//! bits are set, and reading restores their blanks.

use bytes::Bytes;
use streamkeeper_protocol::{Batch, Lengths, blank};
use streamkeeper_storage::Chunk;

use crate::codec::{Malformed, Reader, Writer};

/// Replaces the count in a sparse block. A plain block has at least one message.
const SPARSE: u64 = 0;

/// Maximum size in bytes of the messages of a sparse block, so that a wrong length cannot exhaust
/// the memory.
const MAX_SPARSE_BYTES: u64 = 64 << 20;

const UNEVEN: Malformed = Malformed("a block does not add up");

/// Appends the body of a block. Its messages are the joined `pieces`.
pub(super) fn encode(body: &mut Vec<u8>, position: u64, lengths: &Lengths, pieces: [&[u8]; 2]) {
    Writer(body).varint(position);
    let sparse = sparse(lengths, pieces);
    if sparse.is_some() {
        Writer(body).varint(SPARSE);
    }
    Writer(body).varint(lengths.count());
    body.extend_from_slice(lengths.packed());
    match sparse {
        Some(rest) => body.extend_from_slice(&rest),
        None => pieces.iter().for_each(|piece| body.extend_from_slice(piece)),
    }
}

/// The bits and the messages of a sparse block; `None` if no message is left out.
fn sparse(lengths: &Lengths, pieces: [&[u8]; 2]) -> Option<Vec<u8>> {
    let may_be = pieces.iter().any(|piece| memchr::memmem::find(piece, b"null\t").is_some());
    if !may_be || lengths.total() > MAX_SPARSE_BYTES {
        return None;
    }
    let messages = pieces.concat();
    let mut rest = &messages[..];
    let mut sparse = vec![0; lengths.count().div_ceil(8) as usize];
    let mut restored = Vec::new();
    let mut is_sparse = false;
    for (nth, length) in lengths.iter().enumerate() {
        let message = rest.split_off(..length as usize)?;
        // Data that is not JSON may only begin like a blank.
        restored.resize(message.len(), 0);
        blank::leave_out(&mut restored);
        if blank::is_left_out(message) && restored == message {
            sparse[nth / 8] |= 1 << (nth % 8);
            is_sparse = true;
        } else {
            sparse.extend_from_slice(message);
        }
    }
    is_sparse.then_some(sparse)
}

/// Whether the body of a block lacks some of its messages.
pub(super) fn is_sparse(body: &[u8]) -> bool {
    let mut r = Reader(body);
    r.varint().and_then(|_| r.varint()) == Ok(SPARSE)
}

/// The size of the messages of a sparse block, with their blanks; `None` for other blocks.
pub(super) fn restored_size(body: &[u8]) -> Option<u64> {
    let mut r = Reader(body);
    r.varint().ok()?;
    r.varint().ok().filter(|count| *count == SPARSE)?;
    let count = r.count().ok()?;
    let mut lengths = Lengths::default();
    r.lengths(count, &mut lengths).ok()?;
    Some(lengths.total().min(MAX_SPARSE_BYTES))
}

/// Decodes the body of a block. The messages of a plain block share its bytes.
pub(super) fn decode(body: &Bytes) -> Result<Chunk, Malformed> {
    let mut r = Reader(body);
    let position = r.varint()?;
    let is_sparse = is_sparse(body);
    if is_sparse {
        r.varint()?;
    }
    let count = r.count()?;
    let mut lengths = Lengths::default();
    r.lengths(count, &mut lengths)?;
    let messages = if is_sparse {
        restore(&lengths, r.0).ok_or(UNEVEN)?.into()
    } else {
        body.slice(body.len() - r.0.len()..)
    };
    Ok(Chunk { position, batch: Batch::many(messages, lengths).ok_or(UNEVEN)? })
}

/// The messages of a sparse block, with blanks for those that are left out.
fn restore(lengths: &Lengths, mut rest: &[u8]) -> Option<Vec<u8>> {
    let size = Some(lengths.total()).filter(|size| *size <= MAX_SPARSE_BYTES)?;
    let bits = rest.split_off(..lengths.count().div_ceil(8) as usize)?;
    let mut messages = vec![0; size as usize];
    let mut unwritten = &mut messages[..];
    for (nth, length) in lengths.iter().enumerate() {
        let message = unwritten.split_off_mut(..length as usize)?;
        match bits[nth / 8] & (1 << (nth % 8)) {
            0 => message.copy_from_slice(rest.split_off(..message.len())?),
            _ => blank::leave_out(message),
        }
    }
    rest.is_empty().then_some(messages)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn encoded(messages: &[Vec<u8>], first_piece: usize) -> Bytes {
        let mut lengths = Lengths::default();
        lengths.extend(messages.iter().map(|message| message.len() as u32));
        let (first, second) = messages.split_at(first_piece.min(messages.len()));
        let mut body = Vec::new();
        encode(&mut body, 7, &lengths, [&first.concat(), &second.concat()]);
        body.into()
    }

    #[test]
    fn a_message_that_is_left_out_takes_little_more_than_a_byte() {
        let mut blank = vec![0; 100];
        blank::leave_out(&mut blank);
        assert_eq!(encoded(&vec![blank; 80], 3).len(), 3 + 80 + 10);
    }

    proptest! {
        #[test]
        fn every_block_is_decoded_to_its_messages(
            messages in prop::collection::vec("(null\t{1,3},?|[nul\t,]{1,8})", 1..30),
            first_piece in 0..30_usize,
        ) {
            let messages: Vec<Vec<u8>> = messages.into_iter().map(String::into_bytes).collect();
            let chunk = decode(&encoded(&messages, first_piece)).unwrap();
            prop_assert_eq!(&chunk.batch.payload()[..], messages.concat());
            prop_assert!(chunk.batch.lengths().eq(messages.iter().map(|m| m.len() as u32)));
        }

        #[test]
        fn decoding_never_panics(rest in prop::collection::vec(0..9_u8, 0..20)) {
            drop(decode(&[&[7, 0], &rest[..]].concat().into()));
        }
    }
}
