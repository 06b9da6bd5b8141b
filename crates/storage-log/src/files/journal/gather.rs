//! Collects the messages of sealed segments by stream for compaction.
//!
//! Each segment is read once, in slices that fit into the processor's cache. There, each frame is
//! verified, and its messages are appended to those of its stream.

use std::io;

use bytes::Bytes;
use hashbrown::HashTable;
use streamkeeper_protocol::stream::StreamId;
use streamkeeper_protocol::{Batch, Lengths};
use streamkeeper_storage::Chunk;

use super::{SEGMENT_HEADER_BYTES, Segment};
use crate::codec::Malformed;
use crate::files::frame::{self, HEADER_BYTES, Messages};
use crate::ids::hash;

/// Number of bytes per read, unless a frame is larger.
const SLICE_BYTES: usize = 256 << 10;
/// Messages are collected in pieces of this size in bytes, so that no large buffer has to grow.
const PIECE_BYTES: usize = 64 << 10;

/// The content of sealed segments by stream.
#[derive(Default)]
pub(crate) struct Gathered {
    /// Number of segments that were read.
    pub(crate) segments: u64,
    streams: HashTable<(StreamId, StreamPart)>,
}

/// The content of sealed segments for one stream.
pub(crate) struct StreamPart {
    /// The stream was created in these segments, so no older one contains it.
    pub(crate) is_created: bool,
    pieces: Vec<Piece>,
}

/// Consecutive messages.
struct Piece {
    position: u64,
    lengths: Lengths,
    messages: Vec<u8>,
}

impl Piece {
    /// Whether messages at a position can be appended to this piece.
    fn continues_at(&self, position: u64) -> bool {
        let size = self.messages.len();
        size < PIECE_BYTES && self.position + size as u64 == position
    }
}

/// Reads consecutive sealed segments, up to the first damaged one. Returns `None` if that is the
/// very first. `pace` is called with the number of bytes after each read, and may pause or fail.
pub(crate) fn gather(
    segments: &[Segment],
    pace: &dyn Fn(u64) -> io::Result<()>,
) -> io::Result<Option<Gathered>> {
    let mut gathered = Gathered::default();
    for (sound, segment) in segments.iter().enumerate() {
        if !gathered.read(segment, pace)? {
            // Some of its messages have been added already, so the intact segments are read again.
            return if sound == 0 { Ok(None) } else { gather(&segments[..sound], pace) };
        }
        gathered.segments += 1;
    }
    Ok(Some(gathered))
}

impl Gathered {
    /// The streams, sorted by id.
    pub(crate) fn into_streams(self) -> impl Iterator<Item = (StreamId, StreamPart)> {
        let mut streams: Vec<_> = self.streams.into_iter().collect();
        streams.sort_unstable_by_key(|(id, _)| *id);
        streams.into_iter()
    }

    /// Adds a segment. Returns `false` if it is damaged.
    fn read(
        &mut self,
        segment: &Segment,
        pace: &dyn Fn(u64) -> io::Result<()>,
    ) -> io::Result<bool> {
        let length = segment.file.len()?;
        let mut at = SEGMENT_HEADER_BYTES;
        let mut wanted = SLICE_BYTES;
        while at < length {
            let mut slice = segment.file.read(at, wanted)?;
            let Ok(read) = self.add(segment, at, &mut slice) else { return Ok(false) };
            at += read as u64;
            if read == 0 {
                // Either the frame is larger than the slice, or it is damaged.
                match frame::size(&slice) {
                    Some(frame) if frame > wanted && frame as u64 <= length - at => wanted = frame,
                    _ => return Ok(false),
                }
            }
            pace(slice.len() as u64)?;
        }
        Ok(true)
    }

    /// Adds the complete frames in a slice of a segment. Returns their total size in bytes.
    fn add(
        &mut self,
        segment: &Segment,
        offset: u64,
        slice: &mut [u8],
    ) -> Result<usize, Malformed> {
        let mut at = 0;
        while let Some(framed) = frame::size(&slice[at..]).and_then(|n| slice.get_mut(at..at + n)) {
            if !frame::verify(framed, segment.salt.at(offset + at as u64)) {
                return Err(Malformed("checksum mismatch"));
            }
            let body = &framed[HEADER_BYTES..];
            if let Some(messages) = frame::decode_messages(body)? {
                let id = messages.id;
                let is_created = messages.creates;
                let part = self.streams.entry(hash(id), |(at, _)| *at == id, |(at, _)| hash(*at));
                let part = part.or_insert_with(|| (id, StreamPart::new(is_created)));
                part.into_mut().1.add(&messages)?;
            }
            at += framed.len();
        }
        Ok(at)
    }
}

impl StreamPart {
    fn new(is_created: bool) -> Self {
        Self { is_created, pieces: Vec::new() }
    }

    fn add(&mut self, messages: &Messages<'_>) -> Result<(), Malformed> {
        if messages.payload.is_empty() {
            return messages.read_lengths(&mut Lengths::default());
        }
        if !self.pieces.last().is_some_and(|last| last.continues_at(messages.position)) {
            let is_first = self.pieces.is_empty();
            // There may be very many streams, and most have only one piece. A stream that needs a
            // second one will probably fill it.
            self.pieces.reserve_exact(usize::from(is_first));
            let room = if is_first { 0 } else { PIECE_BYTES };
            self.pieces.push(Piece {
                position: messages.position,
                lengths: Lengths::default(),
                messages: Vec::with_capacity(room + messages.payload.len()),
            });
        }
        if let Some(piece) = self.pieces.last_mut() {
            messages.read_lengths(&mut piece.lengths)?;
            piece.messages.extend_from_slice(messages.payload);
        }
        Ok(())
    }

    /// The messages, in order.
    pub(crate) fn into_chunks(self) -> impl Iterator<Item = Chunk> {
        self.pieces.into_iter().filter_map(|Piece { position, lengths, messages }| {
            // No piece is empty, and the lengths match: both have been checked.
            Batch::many(Bytes::from(messages), lengths).map(|batch| Chunk { position, batch })
        })
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use streamkeeper_protocol::Timestamp;
    use streamkeeper_protocol::stream::Record;
    use uuid::Uuid;

    use super::*;
    use crate::env::Env;
    use crate::files::frame::RecordFrame;
    use crate::files::journal::{self, Frames, Journal, JournalDir, Preallocation};
    use crate::testing::SimEnv;

    const DIR: &str = "/journal";

    /// Creates segments of one stream, each with messages of these sizes.
    fn segments(env: &SimEnv, sizes: &[&[usize]]) -> Vec<Segment> {
        env.create_dir_all(Path::new(DIR)).unwrap();
        let dir = JournalDir::open(env, DIR.into()).unwrap();
        let id = StreamId::new(Uuid::from_u128(7));
        let ahead = Preallocation { step: 0, limit: 0 };
        let mut position = 0;
        let segment = |(number, sizes): (u64, &&[usize])| {
            let mut journal = Journal::begin(env, &dir, number, ahead, None).unwrap();
            let mut frames = Frames::default();
            for size in *sizes {
                let batch = Batch::one(Bytes::from(vec![number as u8; *size]));
                let at = Timestamp::from_millis(0);
                let record = Record::Appended {
                    batch,
                    producer: None,
                    note: None,
                    seq: None,
                    closes: false,
                    at,
                };
                frames.push(&RecordFrame { id, follows: 1, position, name: None, record });
                position += *size as u64;
            }
            journal.write(&mut frames).unwrap();
            journal.segment
        };
        (0..).zip(sizes).map(segment).collect()
    }

    /// Returns the number of gathered segments, and all messages.
    fn gathered(segments: &[Segment]) -> Option<(u64, Vec<u8>)> {
        let gathered = gather(segments, &|_| Ok(())).unwrap()?;
        let count = gathered.segments;
        let mut messages = Vec::new();
        for chunk in gathered.into_streams().flat_map(|(_, part)| part.into_chunks()) {
            assert_eq!(chunk.position, messages.len() as u64);
            messages.extend_from_slice(chunk.batch.payload());
        }
        Some((count, messages))
    }

    #[test]
    fn frames_may_be_larger_than_a_slice() {
        let sizes =
            [1, SLICE_BYTES - 60, 100_000, 3 * SLICE_BYTES, 2, SLICE_BYTES, 5, 2 * SLICE_BYTES];
        let segments = segments(&SimEnv::new(1), &[&sizes, &[9]]);
        let expected = [vec![0; sizes.iter().sum()], vec![1; 9]].concat();
        assert!(gathered(&segments) == Some((2, expected)));
    }

    #[test]
    fn records_after_damage_are_omitted() {
        let env = SimEnv::new(1);
        let segments = segments(&env, &[&[3, 3], &[3, 3], &[3]]);
        let damage = |number| {
            let path = journal::path(Path::new(DIR), number);
            env.flip_bit(&path, segments[number as usize].file.len().unwrap() - 1).unwrap();
        };
        damage(1);
        assert_eq!(gathered(&segments), Some((1, vec![0; 6])));
        damage(0);
        assert_eq!(gathered(&segments), None);
    }
}
