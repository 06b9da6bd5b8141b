//! Entries of the footer: the data of one stream in a segment. Each is stored in the footer and in
//! a copy behind the stream's messages.
//!
//! A damaged footer is rebuilt from the copies. Each begins with a tag that depends on the salt of
//! the segment and on the location of the copy, so that a search finds the copies and never
//! mistakes data of a client for one.

use std::io;

use bytes::Bytes;
use streamkeeper_protocol::StreamName;
use streamkeeper_protocol::stream::StreamId;

use super::{Cover, Gap, HEADER_BYTES, MAGIC, Stretch};
use crate::codec::{Malformed, Reader, Writer, read_name};
use crate::env::File;
use crate::files::crc32c;
use crate::files::frame::{self, Salt};
use crate::files::other_version;

/// The salt follows the header, twice.
pub(super) const SALT_COPY_BYTES: usize = 16;
/// Offset of the first block in a segment that has a salt.
pub(super) const DATA_OFFSET: u64 = HEADER_BYTES + 2 * SALT_COPY_BYTES as u64;
/// The tag at the beginning of each copy.
const TAG_BYTES: usize = 4;
/// The first byte of a state that follows a list of gaps. Older builds take it for the format of
/// the state, and so refuse the segment.
const GAPS: u8 = 0xd0;
/// The space that a tombstone takes in a segment, in bytes.
pub(crate) const TOMBSTONE_BYTES: u64 = with_copy(17);

/// The space that the entry of a live stream takes in a segment, in bytes. An estimate, because
/// numbers differ in length.
pub(crate) fn entry_bytes(name: &StreamName, state: &[u8], stretches: &[Stretch]) -> u32 {
    let encoded = 20 + name.as_str().len() + state.len() + 7 * stretches.len();
    u32::try_from(with_copy(encoded)).unwrap_or(u32::MAX)
}

const fn with_copy(encoded: usize) -> u64 {
    (2 * encoded + frame::HEADER_BYTES + TAG_BYTES + 2) as u64
}

/// The entry of a stream in the footer of a compacted segment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct FooterEntry {
    pub(crate) id: StreamId,
    /// The name, the encoded state and the location of the messages; `None` if the stream has
    /// ended.
    pub(crate) live: Option<(StreamName, Box<[u8]>, Vec<Stretch>)>,
}

/// The entries of a footer. They remain encoded, because decoded ones need three times the memory.
#[derive(Debug, Default)]
pub(crate) struct Entries {
    encoded: Bytes,
    /// The streams whose entries are tombstones.
    pub(crate) ended: Vec<StreamId>,
}

impl Entries {
    /// Verifies that all entries in the body of a footer can be decoded.
    pub(super) fn of(body: &Bytes) -> Option<Self> {
        let mut ended = Vec::new();
        entries(body, |id, live| ended.extend(live.is_none().then_some(id))).ok()?;
        let mut r = Reader(body);
        r.count().ok()?;
        Some(Self { encoded: body.slice_ref(r.0), ended })
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.encoded.is_empty()
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = FooterEntry> {
        let mut r = Reader(&self.encoded);
        std::iter::from_fn(move || entry(&mut r, &mut FooterEntry::new).ok())
    }
}

impl FromIterator<FooterEntry> for Entries {
    fn from_iter<I: IntoIterator<Item = FooterEntry>>(entries: I) -> Self {
        let mut encoded = Vec::new();
        let mut ended = Vec::new();
        for entry in entries {
            entry.encode(&mut Writer(&mut encoded));
            ended.extend(entry.live.is_none().then_some(entry.id));
        }
        Self { encoded: encoded.into(), ended }
    }
}

impl FooterEntry {
    pub(super) fn new(id: StreamId, live: Option<(StreamName, &[u8], Vec<Stretch>)>) -> Self {
        Self { id, live: live.map(|(name, state, stretches)| (name, state.into(), stretches)) }
    }

    /// Encodes the entry. Returns the length of the buffer after the state.
    pub(super) fn encode(&self, w: &mut Writer<'_>) -> usize {
        w.id(self.id);
        w.bool(self.live.is_some());
        let Some((name, state, stretches)) = &self.live else { return w.0.len() };
        w.bytes(name.as_str().as_bytes());
        let gaps = encode_gaps(stretches);
        w.varint((gaps.len() + state.len()) as u64);
        w.0.extend_from_slice(&gaps);
        w.0.extend_from_slice(state);
        let state_end = w.0.len();
        let stored = stretches.iter().filter(|stretch| !stretch.is_gap());
        w.varint(stored.clone().count() as u64);
        for stretch in stored {
            w.varint(stretch.first);
            w.varint(stretch.end);
            w.varint(stretch.offset);
            w.varint(u64::from(stretch.size));
            w.varint(stretch.index);
        }
        state_end
    }
}

/// The bytes before a state: nothing, unless there are gaps among the stretches.
fn encode_gaps(stretches: &[Stretch]) -> Vec<u8> {
    let gaps: Vec<Gap> = stretches.iter().filter_map(Stretch::gap).collect();
    let mut bytes = Vec::new();
    if !gaps.is_empty() {
        let mut w = Writer(&mut bytes);
        w.u8(GAPS);
        w.varint(gaps.len() as u64);
        for Gap { from, until, messages } in gaps {
            [from, until, messages].into_iter().for_each(|number| w.varint(number));
        }
    }
    bytes
}

/// Moves the gaps before a state, if there are any, to their places among the stretches. Returns
/// the state.
fn take_gaps<'a>(state: &'a [u8], stretches: &mut Vec<Stretch>) -> Result<&'a [u8], Malformed> {
    let Some((&GAPS, rest)) = state.split_first() else { return Ok(state) };
    let mut r = Reader(rest);
    for _ in 0..r.count()? {
        let gap = Gap { from: r.varint()?, until: r.varint()?, messages: r.varint()? };
        if gap.until <= gap.from {
            return Err(Malformed("a gap is empty"));
        }
        stretches.push(gap.into());
    }
    stretches.sort_by_key(|stretch| stretch.first);
    Ok(r.0)
}

/// Decodes a footer: for each stream its id and, unless it has ended, its name, its encoded state
/// and the location of its messages.
pub(crate) fn entries<T>(
    body: &[u8],
    mut make: impl FnMut(StreamId, Option<(StreamName, &[u8], Vec<Stretch>)>) -> T,
) -> Result<Vec<T>, Malformed> {
    let mut r = Reader(body);
    let count = r.count()?;
    let entries = (0..count).map(|_| entry(&mut r, &mut make));
    let entries: Result<Vec<_>, Malformed> = entries.collect();
    let entries = entries?;
    r.finish()?;
    Ok(entries)
}

fn entry<T>(
    r: &mut Reader<'_>,
    make: &mut impl FnMut(StreamId, Option<(StreamName, &[u8], Vec<Stretch>)>) -> T,
) -> Result<T, Malformed> {
    let id = r.id()?;
    if !r.bool()? {
        return Ok(make(id, None));
    }
    let name = read_name(r)?;
    let state = r.bytes()?;
    let mut stretches = stretches(r)?;
    let state = take_gaps(state, &mut stretches)?;
    Ok(make(id, Some((name, state, stretches))))
}

fn stretches(r: &mut Reader<'_>) -> Result<Vec<Stretch>, Malformed> {
    let count = r.count()?;
    let stretch = |r: &mut Reader<'_>| {
        Ok(Stretch {
            first: r.varint()?,
            end: r.varint()?,
            offset: r.varint()?,
            size: u32::try_from(r.varint()?).map_err(|_| Malformed("a stretch is too large"))?,
            index: r.varint()?,
        })
    };
    (0..count).map(|_| stretch(r)).collect()
}

/// The first bytes of a segment.
pub(super) fn header(cover: Cover) -> [u8; HEADER_BYTES as usize] {
    let mut header = [0; HEADER_BYTES as usize];
    header[..8].copy_from_slice(MAGIC);
    for (at, number) in [cover.first, cover.last, cover.generation].into_iter().enumerate() {
        header[8 + 8 * at..16 + 8 * at].copy_from_slice(&number.to_le_bytes());
    }
    header
}

/// The salt as it follows the header: twice, each with a checksum.
pub(super) fn salt_header(cover: Cover, salt: Salt) -> [u8; 2 * SALT_COPY_BYTES] {
    let mut bytes = [0; 2 * SALT_COPY_BYTES];
    let salt = salt.0.to_le_bytes();
    let crc = crc32c::append(crc32c::of(&header(cover)), &salt).to_le_bytes();
    for copy in bytes.chunks_mut(SALT_COPY_BYTES) {
        copy[..8].copy_from_slice(&salt);
        copy[8..12].copy_from_slice(&crc);
    }
    bytes
}

/// The salt that follows the header, if one of its two copies is intact.
pub(super) fn read_salt(cover: Cover, bytes: &[u8; 2 * SALT_COPY_BYTES]) -> Option<Salt> {
    let salts = bytes.chunks(SALT_COPY_BYTES).filter_map(|copy| {
        let salt = Salt(u64::from_le_bytes(copy.get(..8)?.try_into().ok()?));
        (copy == &salt_header(cover, salt)[..SALT_COPY_BYTES]).then_some(salt)
    });
    salts.into_iter().next()
}

/// The version of a segment, if this build does not read it.
pub(crate) fn unknown_version(file: &dyn File) -> io::Result<Option<u8>> {
    let begin = file.read(0, DATA_OFFSET as usize)?;
    let Some((header, salts)) = begin.split_at_checked(HEADER_BYTES as usize) else {
        return Ok(None);
    };
    let is_intact = salts.as_chunks::<SALT_COPY_BYTES>().0.iter().any(|copy| {
        let (salt, crc) = copy.split_at(8);
        crc.starts_with(&crc32c::append(crc32c::of(header), salt).to_le_bytes())
    });
    Ok(other_version(header, MAGIC, is_intact))
}

/// Frames a copy of an encoded entry for its offset in the segment.
pub(super) fn seal_copy(salt: Salt, offset: u64, ordinal: u64, encoded: &[u8]) -> Vec<u8> {
    let mut framed = Vec::with_capacity(frame::HEADER_BYTES + TAG_BYTES + 10 + encoded.len());
    framed.extend_from_slice(&[0; frame::HEADER_BYTES]);
    framed.extend_from_slice(&salt.at(offset).to_le_bytes());
    Writer(&mut framed).varint(ordinal);
    framed.extend_from_slice(encoded);
    frame::seal(&mut framed, salt.at(offset));
    framed
}

/// Whether `bytes`, which are at an offset of the segment, may be a copy.
pub(super) fn is_tagged(salt: Salt, offset: u64, bytes: &[u8]) -> bool {
    let tag = bytes.get(frame::HEADER_BYTES..frame::HEADER_BYTES + TAG_BYTES);
    tag == Some(&salt.at(offset).to_le_bytes())
}

/// The ordinal and the entry of an intact copy; `None` for anything else.
pub(super) fn open_copy(salt: Salt, offset: u64, framed: &Bytes) -> Option<(u64, FooterEntry)> {
    let (header, body) = framed.split_first_chunk::<{ frame::HEADER_BYTES }>()?;
    let whole = frame::body_length(*header) == Some(body.len());
    if !whole || !frame::is_intact(*header, body, salt.at(offset)) {
        return None;
    }
    let mut r = Reader(body.get(TAG_BYTES..)?);
    let ordinal = r.varint().ok()?;
    let entry = entry(&mut r, &mut FooterEntry::new).ok()?;
    r.0.is_empty().then_some((ordinal, entry))
}
