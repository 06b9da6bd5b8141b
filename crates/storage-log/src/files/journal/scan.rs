//! Reads a journal segment from its beginning and classifies its damage.

use std::io;
use std::ops::Range;

use bytes::Bytes;
use streamkeeper_protocol::stream::StreamId;
use streamkeeper_storage::{CLOCK_MEMO, MEMOS_PREFIX, RULES_MEMO};

use super::spare::END_BYTES;
use super::{SEGMENT_HEADER_BYTES, Segment};
use crate::files::frame::{self, Frame, HEADER_BYTES, RecordFrame, Salt};

/// The content of a journal segment.
#[derive(Debug)]
pub(crate) struct Scan {
    /// The intact records, with the offset and the length of their frames.
    pub(crate) records: Vec<(u64, u32, RecordFrame)>,
    /// Frames that were durable and are unreadable.
    pub(crate) corrupt: Vec<CorruptFrame>,
    /// Offset of an intact frame that this version cannot read: a newer build wrote it.
    pub(crate) newer: Option<u64>,
    /// End of the segment. The rest of the file is to be truncated.
    pub(crate) end: u64,
    /// Whether a crash interrupted the write of a batch at the end. Such a batch was never
    /// acknowledged. Zeros there mean that no write had begun, whatever the file held before.
    pub(crate) is_torn: bool,
    /// The length of the file.
    pub(crate) length: u64,
    /// Start of the last complete batch, or of the file. No later mark proves that this part is
    /// durable.
    pub(crate) unproven: u64,
}

/// A frame that was durable and is unreadable.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct CorruptFrame {
    pub(crate) offset: u64,
    /// The stream id in its bytes, which may be damaged as well.
    pub(crate) id: Option<StreamId>,
    /// The server's memos that its bytes seem to contain.
    pub(crate) memos: Vec<&'static str>,
}

/// Recognizes memos in damaged bytes, by the name of their stream or by a key of their content.
fn memos_in(bytes: &[u8]) -> Vec<&'static str> {
    let contains = |text: &str| memchr::memmem::find(bytes, text.as_bytes()).is_some();
    let memos = [(CLOCK_MEMO, r#""is_open":"#), (RULES_MEMO, r#""lost":["#)].into_iter();
    let found = memos.filter(|(name, key)| {
        contains(&format!("{MEMOS_PREFIX}{name}")) || (contains(key) && contains(r#""version":1"#))
    });
    found.map(|(name, _)| name).collect()
}

/// Reads a whole segment. `sealed`: another segment follows it, so that all of it was durable.
pub(crate) fn scan(segment: &Segment, sealed: bool) -> io::Result<Scan> {
    let mut records = Vec::new();
    let mut scan = scan_with(segment, sealed, |record| records.push(record))?;
    records.append(&mut scan.records);
    Ok(Scan { records, ..scan })
}

/// Like [`scan`], but passes the records before the first damage to `take`, and returns only the
/// later ones. Decoded records can be several times as large as the segment.
pub(crate) fn scan_with(
    segment: &Segment,
    sealed: bool,
    take: impl FnMut((u64, u32, RecordFrame)),
) -> io::Result<Scan> {
    Ok(Scanner::read(segment)?.scan(sealed, take))
}

struct Scanner {
    bytes: Bytes,
    salt: Salt,
}

impl Scanner {
    fn read(segment: &Segment) -> io::Result<Self> {
        let length = usize::try_from(segment.file.len()?).map_err(io::Error::other)?;
        let bytes = Bytes::from(segment.file.read(0, length)?);
        Ok(Self { bytes, salt: segment.salt })
    }

    fn scan(&self, sealed: bool, mut take: impl FnMut((u64, u32, RecordFrame))) -> Scan {
        let length = self.bytes.len();
        // An open segment ends with zeros that prepare the space for later frames. In a sealed
        // segment, all bytes were durable, so zeros at its end are damage.
        let written = self.bytes.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1);
        let written = if sealed { length } else { written };
        let mut durable = if sealed { length } else { 0 };
        let mut marks = Vec::new();
        let mut newer = None;
        let mut records = Vec::new();
        let mut damaged = Vec::new();
        // The checksums of these frames match, so no crash has torn them.
        let mut contradictory = Vec::new();
        let mut at = SEGMENT_HEADER_BYTES as usize;
        while at < written {
            match self.intact_frame(at) {
                Some((next, Frame::Mark(mark))) => {
                    durable = durable.max(usize::try_from(mark).unwrap_or(0));
                    marks.push(at as u64);
                    at = next;
                }
                Some((next, Frame::Record(record))) if record.is_consistent() => {
                    let record = (at as u64, (next - at) as u32, record);
                    if damaged.is_empty() && contradictory.is_empty() {
                        take(record);
                    } else {
                        records.push(record);
                    }
                    at = next;
                }
                Some((next, Frame::Record(record))) => {
                    let id = Some(record.id);
                    contradictory.push(CorruptFrame { offset: at as u64, id, memos: Vec::new() });
                    at = next;
                }
                None => {
                    newer = newer.or(self.intact_body(at).map(|_| at as u64));
                    let next = self.resume(at);
                    let memos = memos_in(&self.bytes[at..next.min(written)]);
                    damaged.push(CorruptFrame { offset: at as u64, id: self.stream_id(at), memos });
                    at = next;
                }
            }
        }
        // Marks and later segments prove which bytes were durable. Damage after those bytes is a
        // batch that a crash has torn.
        let torn = damaged.iter().map(|damage| damage.offset).find(|at| *at >= durable as u64);
        damaged.append(&mut contradictory);
        damaged.sort_unstable_by_key(|damage| damage.offset);
        if let Some(torn) = torn {
            records.retain(|(offset, ..)| *offset < torn);
            damaged.retain(|damage| damage.offset < torn);
        }
        // A file may be shorter than its header, or hold nothing else.
        let end = torn.unwrap_or(at.min(length) as u64);
        let is_torn = torn.is_some_and(|torn| {
            self.bytes[torn as usize..].iter().take(END_BYTES).any(|byte| *byte != 0)
        });
        let unproven = marks.into_iter().rfind(|mark| *mark < end).unwrap_or(0);
        Scan { records, corrupt: damaged, newer, end, is_torn, length: length as u64, unproven }
    }

    /// The frame at an offset and the offset behind it, if it is whole.
    fn intact_frame(&self, at: usize) -> Option<(usize, Frame)> {
        let body = self.intact_body(at)?;
        let end = body.end;
        Some((end, self.frame(body)?))
    }

    /// The location of a frame's body, if its checksum matches.
    fn intact_body(&self, at: usize) -> Option<Range<usize>> {
        let (header, body) = self.frame_bytes(at)?;
        let intact = frame::is_intact(header, &self.bytes[body.clone()], self.salt.at(at as u64));
        intact.then_some(body)
    }

    fn frame(&self, body: Range<usize>) -> Option<Frame> {
        frame::decode(&self.bytes.slice(body)).ok()
    }

    fn frame_bytes(&self, at: usize) -> Option<([u8; HEADER_BYTES], Range<usize>)> {
        let header = self.bytes.get(at..at + HEADER_BYTES)?;
        let header = <[u8; HEADER_BYTES]>::try_from(header).ok()?;
        let begin = at + HEADER_BYTES;
        let end = begin.checked_add(frame::body_length(header)?)?;
        (end <= self.bytes.len()).then_some((header, begin..end))
    }

    /// The stream that a damaged frame names, if it is damaged elsewhere.
    fn stream_id(&self, at: usize) -> Option<StreamId> {
        frame::stream_id(self.bytes.get(at + HEADER_BYTES..)?)
    }

    /// Offset of the next intact frame after a damaged one. The length of the damaged frame cannot
    /// be trusted. Frames are salted, so no other data can look like one.
    fn resume(&self, at: usize) -> usize {
        let length = self.bytes.len();
        (at + 1..length).find(|at| self.is_frame(*at)).unwrap_or(length)
    }

    /// Whether there is an intact frame at an offset. Checks the plausibility of the header before
    /// it computes the checksum, so that a search through garbage is fast.
    fn is_frame(&self, at: usize) -> bool {
        let plausible =
            self.frame_bytes(at).is_some_and(|(_, body)| frame::is_plausible(&self.bytes[body]));
        plausible && self.intact_frame(at).is_some()
    }
}
