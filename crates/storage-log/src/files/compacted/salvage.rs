//! Recovers a damaged compacted segment: its identity and the remains of its footer.
//!
//! A damaged footer is rebuilt from the copies of its entries, which are stored after the messages
//! of each stream. The search skips intact frames by their lengths. After a damaged one, it looks
//! for the tag of the next copy: the salt is secret, so no other data can look like a copy.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use bytes::Bytes;
use streamkeeper_protocol::stream::StreamId;

use super::entry::{self, DATA_OFFSET, Entries, FooterEntry, SALT_COPY_BYTES};
use super::writer::trailer;
use super::{Cover, HEADER_BYTES, MAGIC, TRAILER_BYTES};
use crate::codec::Writer;
use crate::env::File;
use crate::files::crc32c;
use crate::files::frame::{self, Salt};
use crate::files::journal;

/// Number of bytes that are searched at once for a copy of an entry.
const SEARCH_BYTES: usize = 1 << 20;
/// The polynomial of CRC-32C, reflected.
const POLYNOMIAL: u32 = 0x82f6_3b78;

/// The offset of damage, and a description.
pub(crate) type Damage = (u64, String);

/// The recovered part of a footer.
#[derive(Debug)]
pub(crate) struct Footer {
    /// The entries, in order.
    pub(crate) entries: Entries,
    /// Whether no entry is missing.
    pub(crate) complete: bool,
    pub(crate) damage: Vec<Damage>,
}

/// The cover that a segment was written for, from its header: its name may differ. `None` if the
/// header is damaged.
pub(crate) fn identity(file: &dyn File) -> io::Result<Option<Cover>> {
    let Some(header) = read_array::<{ HEADER_BYTES as usize }>(file, 0)? else { return Ok(None) };
    if &header[..8] != MAGIC {
        return Ok(None);
    }
    let number = |at: usize| header[at..at + 8].try_into().map_or_default(u64::from_le_bytes);
    let cover = Cover { first: number(8), last: number(16), generation: number(24) };
    if read_salt(cover, file)?.is_some() {
        return Ok(Some(cover));
    }
    let at = file.len()?.saturating_sub(TRAILER_BYTES);
    let Some(ending) = read_array::<{ TRAILER_BYTES as usize }>(file, at)? else { return Ok(None) };
    Ok((ending == trailer(cover, footer_offset(&ending))).then_some(cover))
}

/// Reads the footer, or the copies of its entries if it is damaged. If `thorough`, also verifies
/// the copies of an intact footer.
pub(crate) fn read_footer(
    cover: Cover,
    file: &Arc<dyn File>,
    thorough: bool,
) -> io::Result<Footer> {
    let length = file.len()?;
    let at = length.saturating_sub(TRAILER_BYTES);
    let mut damage = Vec::new();
    let header = read_array::<{ HEADER_BYTES as usize }>(&**file, 0)?;
    if header.is_none_or(|header| header != entry::header(cover)) {
        damage.push((0, "the header is damaged".into()));
    }
    let salt = read_salt(cover, &**file)?;
    if let Some(salt) = salt {
        let copies = read_array(&**file, HEADER_BYTES)?;
        if copies != Some(entry::salt_header(cover, salt)) {
            damage.push((HEADER_BYTES, "one of the two copies of the salt is damaged".into()));
        }
    }
    let ending = read_array::<{ TRAILER_BYTES as usize }>(&**file, at)?;
    let claimed = ending.map_or(0, |ending| footer_offset(&ending));
    let is_trailer = ending.is_some_and(|ending| ending == trailer(cover, claimed));
    if let Some(entries) = footer_at(&**file, claimed, at)? {
        if !is_trailer {
            damage.push((at, "the trailer is damaged".into()));
        }
        if let Some(salt) = salt.filter(|_| thorough) {
            damage.extend(check_copies(&**file, salt, &entries, claimed)?);
        }
        return Ok(Footer { entries, complete: true, damage });
    }
    if let Some(salt) = salt {
        let search = search(&**file, salt, length)?;
        return search.footer(&**file, is_trailer.then_some(claimed), at, damage);
    }
    // A segment of an older version has no copies. Its footer is the last frame.
    let offset = if is_trailer {
        Some(claimed)
    } else {
        walk(&**file, HEADER_BYTES, at).last().map(|(offset, _)| *offset)
    };
    let found = offset.map(|offset| older_footer(&**file, offset, at)).transpose()?.flatten();
    Ok(match found {
        Some((entries, what)) => {
            let place = if is_trailer { claimed } else { at };
            damage.push((place, what.into()));
            Footer { entries, complete: true, damage }
        }
        None => {
            let what =
                "the footer is damaged, and nothing is left to find out which streams it listed";
            damage.push((claimed.min(length), what.into()));
            Footer { entries: Entries::default(), complete: false, damage }
        }
    })
}

/// Follows frames by their lengths, damaged or not. Returns their offsets and sizes.
pub(crate) fn walk(file: &dyn File, from: u64, until: u64) -> Vec<(u64, u64)> {
    let mut frames = Vec::new();
    let mut at = from;
    while let Ok(Some(size)) = frame_size(file, at, until) {
        frames.push((at, size));
        at += size;
    }
    frames
}

/// The size of the frame at an offset, if it ends at or before `until`.
fn frame_size(file: &dyn File, at: u64, until: u64) -> io::Result<Option<u64>> {
    let Some(header) = read_array::<{ frame::HEADER_BYTES }>(file, at)? else { return Ok(None) };
    let size = frame::body_length(header).map(|length| (frame::HEADER_BYTES + length) as u64);
    Ok(size.filter(|size| at.checked_add(*size).is_some_and(|end| end <= until)))
}

fn read_salt(cover: Cover, file: &dyn File) -> io::Result<Option<Salt>> {
    let copies = read_array::<{ 2 * SALT_COPY_BYTES }>(file, HEADER_BYTES)?;
    Ok(copies.and_then(|copies| entry::read_salt(cover, &copies)))
}

/// The entries of the footer between `offset` and `end`; `None` if it is damaged.
fn footer_at(file: &dyn File, offset: u64, end: u64) -> io::Result<Option<Entries>> {
    if offset < HEADER_BYTES || offset >= end {
        return Ok(None);
    }
    let framed = Bytes::from(read(file, offset, end - offset)?);
    Ok(frame::unseal(&framed).and_then(|body| Entries::of(&body)))
}

/// Like `footer_at`, for a segment without copies: corrects a single flipped bit.
fn older_footer(
    file: &dyn File,
    offset: u64,
    end: u64,
) -> io::Result<Option<(Entries, &'static str)>> {
    if let Some(entries) = footer_at(file, offset, end)? {
        return Ok(Some((entries, "the trailer is damaged")));
    }
    if offset < HEADER_BYTES || offset >= end {
        return Ok(None);
    }
    let mut framed = read(file, offset, end - offset)?;
    let entries = correct_bit(&mut framed)
        .and_then(|()| Entries::of(&Bytes::from(framed).slice(frame::HEADER_BYTES..)));
    Ok(entries.map(|entries| (entries, "one bit of the footer is wrong")))
}

/// Corrects a single flipped bit of a frame; `None` if the damage is larger.
///
/// A CRC identifies any single flipped bit. Several flipped bits can produce the same result as a
/// single one. So use this only for data with another check: a footer must match the blocks that it
/// lists.
fn correct_bit(framed: &mut [u8]) -> Option<()> {
    let length = u32::try_from(framed.len().checked_sub(frame::HEADER_BYTES)?).ok()?;
    let length_field = framed.get_mut(..4)?;
    let wrong = u32::from_le_bytes(length_field.try_into().ok()?) ^ length;
    length_field.copy_from_slice(&length.to_le_bytes());
    if wrong.count_ones() > 1 {
        return None;
    }
    let (header, body) = framed.split_at_mut(frame::HEADER_BYTES);
    let stored = u32::from_le_bytes(header[4..].try_into().ok()?);
    let actual = crc32c::append(crc32c::of(&length.to_le_bytes()), body);
    let syndrome = stored ^ actual;
    if syndrome.count_ones() <= 1 {
        header[4..].copy_from_slice(&actual.to_le_bytes());
        return Some(());
    }
    if wrong != 0 {
        return None;
    }
    let mut of_bit = POLYNOMIAL;
    for byte in body.iter_mut().rev() {
        for bit in (0..8).rev() {
            if of_bit == syndrome {
                *byte ^= 1 << bit;
                header[4..].copy_from_slice(&stored.to_le_bytes());
                return Some(());
            }
            of_bit = (of_bit >> 1) ^ (if of_bit & 1 == 1 { POLYNOMIAL } else { 0 });
        }
    }
    None
}

/// Checks that each entry has its copy. If an index is damaged, its size is unknown, and so are the
/// locations of the copies up to the next stream with messages.
fn check_copies(
    file: &dyn File,
    salt: Salt,
    entries: &Entries,
    footer: u64,
) -> io::Result<Option<Damage>> {
    let mut at = Some(DATA_OFFSET);
    let mut encoded = Vec::new();
    for (ordinal, entry) in entries.iter().enumerate() {
        let stretches = entry.live.as_ref().map_or(&[][..], |(.., stretches)| stretches);
        for stretch in stretches.iter().filter(|stretch| !stretch.is_gap()) {
            at = match stretch.index {
                0 => stretch.offset.checked_add(u64::from(stretch.size)),
                index => frame_size(file, index, footer)?.map(|size| index + size),
            };
        }
        let Some(offset) = at else { continue };
        encoded.clear();
        entry.encode(&mut Writer(&mut encoded));
        let copy = entry::seal_copy(salt, offset, ordinal as u64, &encoded);
        if offset > footer || file.read(offset, copy.len())? != copy {
            return Ok(Some((offset, "the copy of an entry of the footer is damaged".into())));
        }
        at = Some(offset + copy.len() as u64);
    }
    let rest = at.filter(|at| *at != footer);
    Ok(rest.map(|at| (at, "there are unknown bytes between the last entry and the footer".into())))
}

/// The entries whose copies were found.
#[derive(Default)]
struct Search {
    found: BTreeMap<u64, FooterEntry>,
    /// The end of the copy with the highest ordinal.
    end: u64,
}

/// Searches a segment for copies of footer entries.
fn search(file: &dyn File, salt: Salt, length: u64) -> io::Result<Search> {
    let mut search = Search { end: DATA_OFFSET, ..Search::default() };
    let mut at = DATA_OFFSET;
    while at < length {
        let next = match frame_size(file, at, length)? {
            Some(size) => {
                let framed = Bytes::from(read(file, at, size)?);
                match entry::open_copy(salt, at, &framed) {
                    Some(copy) => Some(search.take(copy, at + size)),
                    None => frame::is_whole(&framed).then_some(at + size),
                }
            }
            None => None,
        };
        at = match next {
            Some(next) => next,
            None => find_copy(file, salt, at + 1, length)?,
        };
    }
    Ok(search)
}

/// The offset of the next copy at or after `from`, or the length of the file if there is none.
fn find_copy(file: &dyn File, salt: Salt, from: u64, length: u64) -> io::Result<u64> {
    let mut at = from;
    while at < length {
        let window = read(file, at, SEARCH_BYTES as u64)?;
        for (offset, index) in (at..).zip(0..window.len()) {
            if !entry::is_tagged(salt, offset, &window[index..]) {
                continue;
            }
            if let Some(size) = frame_size(file, offset, length)? {
                let framed = Bytes::from(read(file, offset, size)?);
                if entry::open_copy(salt, offset, &framed).is_some() {
                    return Ok(offset);
                }
            }
        }
        // A tag may cross the end of the window.
        if window.len() == SEARCH_BYTES {
            at += (SEARCH_BYTES - 2 * frame::HEADER_BYTES) as u64
        } else {
            break;
        }
    }
    Ok(length)
}

impl Search {
    fn take(&mut self, (ordinal, entry): (u64, FooterEntry), end: u64) -> u64 {
        self.found.insert(ordinal, entry);
        self.end = end;
        end
    }

    /// Rebuilds the footer from the copies. `footer` is its original offset, if known, and `at` the
    /// expected offset of the trailer.
    fn footer(
        self,
        file: &dyn File,
        footer: Option<u64>,
        at: u64,
        mut damage: Vec<Damage>,
    ) -> io::Result<Footer> {
        let Self { found, end } = self;
        // The footer follows the last copy and ends at the trailer.
        let is_last = match footer {
            Some(footer) => footer == end,
            None => frame_size(file, end, at)?.is_some_and(|size| end + size == at),
        };
        let mut holes = Vec::new();
        let mut next = 0;
        let mut before = None;
        for (ordinal, entry) in &found {
            if *ordinal != next {
                holes.push(between(before, Some(entry.id)));
            }
            (next, before) = (ordinal + 1, Some(entry.id));
        }
        if !is_last {
            holes.push(between(before, None));
        }
        let complete = holes.is_empty();
        let what = if complete {
            "the footer is damaged; it is rebuilt from the copies of its entries".to_owned()
        } else {
            format!(
                "the footer is damaged, and so are some copies of its entries: the affected streams are \
             unknown, but their ids lie {}",
                holes.join(", or ")
            )
        };
        damage.push((footer.unwrap_or(end), what));
        Ok(Footer { entries: found.into_values().collect(), complete, damage })
    }
}

fn between(from: Option<StreamId>, until: Option<StreamId>) -> String {
    match (from, until) {
        (Some(from), Some(until)) => format!("between {from} and {until}"),
        (Some(from), None) => format!("above {from}"),
        (None, Some(until)) => format!("below {until}"),
        (None, None) => "anywhere".into(),
    }
}

fn footer_offset(ending: &[u8; TRAILER_BYTES as usize]) -> u64 {
    ending.first_chunk().copied().map_or(0, u64::from_le_bytes)
}

fn read_array<const N: usize>(file: &dyn File, at: u64) -> io::Result<Option<[u8; N]>> {
    let mut bytes = [0; N];
    let read = journal::read_full(file, &mut bytes, at)?;
    Ok((read == N).then_some(bytes))
}

fn read(file: &dyn File, at: u64, length: u64) -> io::Result<Vec<u8>> {
    let rest = file.len()?.saturating_sub(at).min(length);
    file.read(at, usize::try_from(rest).map_err(io::Error::other)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_wrong_bit_of_a_frame_is_put_right_and_two_are_not() {
        let right = frame::seal_body(b"some streams and their states");
        for bit in 0..right.len() * 8 {
            let mut wrong = right.clone();
            wrong[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(correct_bit(&mut wrong), Some(()), "bit {bit}");
            assert_eq!(wrong, right, "bit {bit}");
            let other = (bit + 77) % (right.len() * 8);
            wrong[bit / 8] ^= 1 << (bit % 8);
            wrong[other / 8] ^= 1 << (other % 8);
            assert!(correct_bit(&mut wrong).is_none() || wrong != right, "bits {bit}, {other}");
        }
    }
}
