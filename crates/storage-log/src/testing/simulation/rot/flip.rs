//! The location of a flipped bit, and the streams that it may affect.

use std::path::{Path, PathBuf};

use streamkeeper_protocol::stream::{Record, StreamId};

use super::super::state::{LogSimulation, dir};
use crate::env::Env;
use crate::files::compacted::{CompactedReader, Cover};
use crate::files::crc32c;
use crate::files::frame::{self, Frame, HEADER_BYTES};
use crate::files::journal::{self, Opened, SEGMENT_HEADER_BYTES};

/// The part of the log that contains a bit.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum DamagedPart {
    /// A record of a stream in the journal.
    Record {
        id: StreamId,
        /// The bit belongs to the bytes that identify the stream.
        anonymous: bool,
        /// The stream is known only from this record.
        creates: bool,
    },
    /// A mark in the journal.
    Mark,
    /// Messages of a stream in a compacted segment.
    Stretch(StreamId),
    /// Metadata of a whole compacted segment, of which there are copies.
    Segment,
    /// Unused data.
    Nothing,
}

/// A flipped bit.
#[derive(Debug)]
pub(super) struct FlippedBit {
    path: PathBuf,
    offset: u64,
    right: u8,
    /// The checksum of the whole file before the change.
    whole: u32,
    pub(super) part: DamagedPart,
}

impl FlippedBit {
    pub(super) fn flip(&self, sim: &LogSimulation) {
        sim.env.flip_bit(&self.path, self.offset).expect("there is such a byte");
    }

    /// Restores the byte if the file still exists. A compacted segment may have been replaced by
    /// another one with the same name: if the power failed before its name was durable, it was
    /// compacted again.
    pub(super) fn restore(&self, sim: &LogSimulation) {
        if let Ok(mut bytes) = sim.env.read_file(&self.path) {
            let Some(byte) = bytes.get_mut(self.offset as usize) else { return };
            *byte = self.right;
            let is_compacted = self.path.extension().is_some_and(|extension| extension == "filed");
            if is_compacted && crc32c::of(&bytes) != self.whole {
                return;
            }
            sim.env.write_file(&self.path, &bytes).expect("it is written");
        }
    }

    /// The stream, if the bit belongs to a record.
    pub(super) fn stream(&self) -> Option<StreamId> {
        match self.part {
            DamagedPart::Record { id, .. } => Some(id),
            _ => None,
        }
    }

    /// Whether requests for a stream may return `Corrupt`.
    pub(super) fn may_be_corrupt(&self, of: StreamId) -> bool {
        match self.part {
            DamagedPart::Record { id, .. } | DamagedPart::Stretch(id) => id == of,
            DamagedPart::Segment | DamagedPart::Mark | DamagedPart::Nothing => false,
        }
    }

    /// Whether a stream may lack its last records, because the damaged record cannot be assigned to
    /// it.
    pub(super) fn may_be_stale(&self, of: StreamId) -> bool {
        matches!(self.part, DamagedPart::Record { id, anonymous: true, .. } if id == of)
    }

    /// Whether a stream may be missing, because no other record contains it.
    pub(super) fn may_be_absent(&self, of: StreamId) -> bool {
        matches!(self.part, DamagedPart::Record { id, creates: true, .. } if id == of)
    }
}

/// Draws a bit in a file of the log; `None` if no bit may be flipped.
pub(super) fn draw(sim: &mut LogSimulation) -> Option<FlippedBit> {
    let of_log = |path: &PathBuf| path.extension().is_some_and(|e| e == "journal" || e == "filed");
    let paths: Vec<PathBuf> = sim.env.paths().into_iter().filter(of_log).collect();
    let written =
        paths.iter().filter(|path| path.extension().is_some_and(|e| e == "journal")).max();
    for _ in 0..4 {
        let path = paths.get(sim.chance.below(paths.len() as u64) as usize)?;
        let bytes = sim.env.read_file(path).ok()?;
        let is_compacted = path.extension().is_some_and(|e| e == "filed");
        let least = if is_compacted { 0 } else { SEGMENT_HEADER_BYTES };
        // Zeros at the end of the journal were written ahead of the data.
        let last = if is_compacted {
            bytes.len().checked_sub(1)
        } else {
            bytes.iter().rposition(|byte| *byte != 0)
        };
        let Some(last) = last.filter(|last| *last as u64 >= least) else { continue };
        let offset = sim.chance.between(least, last as u64);
        let part = if is_compacted {
            part_of_compacted(sim, path, &bytes, offset)
        } else {
            part_of_journal(sim, path, &bytes, offset, Some(path) == written)
        };
        if let Some(part) = part {
            return Some(FlippedBit {
                path: path.clone(),
                offset,
                right: bytes[offset as usize],
                whole: crc32c::of(&bytes),
                part,
            });
        }
    }
    None
}

fn part_of_journal(
    sim: &LogSimulation,
    path: &Path,
    bytes: &[u8],
    offset: u64,
    is_last: bool,
) -> Option<DamagedPart> {
    let number = u64::from_str_radix(path.file_stem()?.to_str()?, 16).ok()?;
    let opened = journal::open(&sim.env, &dir().join("journal"), number).ok()?;
    let Opened::Segment(segment) = opened else { return None };
    let mut at = SEGMENT_HEADER_BYTES as usize;
    let mut part = None;
    let mut last_mark = at;
    while let Some(header) = bytes.get(at..at + HEADER_BYTES) {
        let header = <[u8; HEADER_BYTES]>::try_from(header).ok()?;
        let Some(length) = frame::body_length(header) else { break };
        let Some(body) = bytes.get(at + HEADER_BYTES..at + HEADER_BYTES + length) else { break };
        if !frame::is_intact(header, body, segment.salt.at(at as u64)) {
            break;
        }
        let frame = frame::decode(&bytes::Bytes::copy_from_slice(body)).ok()?;
        let end = at + HEADER_BYTES + length;
        if matches!(frame, Frame::Mark(_)) {
            last_mark = at;
        }
        if (at..end).contains(&(offset as usize)) {
            part = Some(part_of_frame(frame, offset as usize - at));
        }
        at = end;
    }
    // The last batch is excluded, and a torn one, too.
    let excluded = is_last && offset as usize >= last_mark;
    part.filter(|_| !excluded)
}

fn part_of_frame(frame: Frame, offset: usize) -> DamagedPart {
    match frame {
        Frame::Mark(_) => DamagedPart::Mark,
        Frame::Record(frame) => DamagedPart::Record {
            id: frame.id,
            anonymous: (HEADER_BYTES..HEADER_BYTES + 17).contains(&offset),
            creates: matches!(frame.record, Record::Created { .. }),
        },
    }
}

fn part_of_compacted(
    sim: &LogSimulation,
    path: &Path,
    bytes: &[u8],
    offset: u64,
) -> Option<DamagedPart> {
    let cover = Cover::parse(path.file_name()?.to_str()?)?;
    let reader = CompactedReader { cover, file: sim.env.open(path).ok()? };
    let footer = reader.footer().ok()?;
    let trailer = bytes.len() - 16;
    let footer_at = u64::from_le_bytes(bytes[trailer..trailer + 8].try_into().ok()?);
    match offset {
        0..8 => return Some(DamagedPart::Segment),
        8..64 => return Some(DamagedPart::Nothing),
        _ if offset >= footer_at => return Some(DamagedPart::Segment),
        _ => {}
    }
    // An index follows the blocks of its stretch.
    let stretches = footer.into_iter().filter_map(|entry| Some((entry.id, entry.live?.2)));
    let stretches = stretches
        .flat_map(|(id, stretches)| stretches.into_iter().map(move |stretch| (id, stretch.offset)));
    let stretch = stretches.filter(|(_, begin)| *begin <= offset).max_by_key(|(_, begin)| *begin);
    stretch.map(|(id, _)| DamagedPart::Stretch(id))
}
