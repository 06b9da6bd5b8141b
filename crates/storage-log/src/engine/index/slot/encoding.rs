//! The form of a slot while its stream is inactive.

use std::ops::Range;

use streamkeeper_protocol::stream::{Numbered, StreamId};

use super::{JournalRef, Slot, State};
use crate::codec::{self, Malformed, Reader, Writer};
use crate::files::compacted::{CompactedState, Cover, Stretch};

impl Slot {
    /// Encodes everything in few bytes, for a stream that is inactive. Never written to disk.
    pub(crate) fn encode(&self, id: StreamId, buffer: &mut Vec<u8>) {
        let mut w = Writer(buffer);
        // One byte, because nearly all streams have none of them.
        let numbered = !self.numbers.is_empty();
        w.u8(u8::from(self.ended)
            | u8::from(self.producers.is_some()) << 1
            | u8::from(numbered) << 2
            | u8::from(!self.unread.is_empty()) << 3);
        if let Some((cover, state)) = &self.producers {
            write_cover(&mut w, cover);
            w.varint(state.offset);
            w.varint(u64::from(state.size));
            w.varint(u64::from(state.checksum));
        }
        w.option(self.corrupt.as_ref(), |w, reason| w.bytes(reason.as_bytes()));
        w.varint(self.compacted.len() as u64);
        for (cover, stretch) in &self.compacted {
            write_cover(&mut w, cover);
            w.varint(stretch.first);
            w.varint(stretch.end - stretch.first);
            w.varint(stretch.offset);
            w.varint(u64::from(stretch.size));
            w.varint(stretch.index);
        }
        w.varint(self.journal.records().count() as u64);
        for record in self.journal.records() {
            w.varint(record.segment);
            w.varint(record.first);
            w.varint(u64::from(record.size));
            w.varint(record.offset);
            w.varint(u64::from(record.length));
        }
        if numbered {
            w.varint(self.numbers.len() as u64);
            for number in &self.numbers {
                w.varint(number.position);
                w.varint(number.messages);
            }
        }
        w.varint(self.entries.len() as u64);
        for (cover, bytes) in &self.entries {
            write_cover(&mut w, cover);
            w.varint(u64::from(*bytes));
        }
        if !self.unread.is_empty() {
            w.varint(self.unread.len() as u64);
            for range in &self.unread {
                w.varint(range.start);
                w.varint(range.end);
            }
        }
        let encoded;
        let state = match &self.state {
            State::Cold(bytes) => bytes,
            State::Hot(state) => {
                encoded = codec::encode_state(state);
                &encoded[..]
            }
        };
        // The id is stored next to these bytes.
        match codec::without_id(state, id) {
            Some((begin, rest)) => {
                w.bool(true);
                buffer.extend_from_slice(&begin);
                buffer.extend_from_slice(rest);
            }
            None => {
                w.bool(false);
                buffer.extend_from_slice(state);
            }
        }
    }

    /// Decodes the result of [`encode`](Self::encode).
    pub(crate) fn decode(id: StreamId, bytes: &[u8]) -> Result<Self, Malformed> {
        let mut r = Reader(bytes);
        let flags = r.u8()?;
        let producers = (flags & 2 != 0).then(|| compacted_state(&mut r)).transpose()?;
        let corrupt = r.option(|r| r.text().map(str::to_owned))?;
        let compacted = {
            let count = r.count()?;
            (0..count).map(|_| compacted_stretch(&mut r)).collect::<Result<_, _>>()?
        };
        let journal = {
            let count = r.count()?;
            (0..count).map(|_| journal_ref(&mut r)).collect::<Result<_, _>>()?
        };
        let numbers = {
            let count = if flags & 4 != 0 { r.count()? } else { 0 };
            let number = |r: &mut Reader<'_>| Ok(Numbered::new(r.varint()?, r.varint()?));
            (0..count).map(|_| number(&mut r)).collect::<Result<_, Malformed>>()?
        };
        let entries = {
            let count = r.count()?;
            (0..count).map(|_| entry(&mut r)).collect::<Result<_, _>>()?
        };
        let unread = {
            let count = if flags & 8 != 0 { r.count()? } else { 0 };
            (0..count).map(|_| range(&mut r)).collect::<Result<_, _>>()?
        };
        let state = if r.bool()? {
            codec::with_id(r.0, id).ok_or(Malformed("no state"))?.into()
        } else {
            r.0.into()
        };
        let state = State::Cold(state);
        let ended = flags & 1 != 0;
        Ok(Self { state, producers, compacted, entries, unread, journal, numbers, corrupt, ended })
    }
}

fn write_cover(w: &mut Writer<'_>, cover: &Cover) {
    w.varint(cover.first);
    w.varint(cover.last - cover.first);
    w.varint(cover.generation);
}

fn read_cover(r: &mut Reader<'_>) -> Result<Cover, Malformed> {
    let first = r.varint()?;
    Ok(Cover { first, last: first + r.varint()?, generation: r.varint()? })
}

fn compacted_state(r: &mut Reader<'_>) -> Result<(Cover, CompactedState), Malformed> {
    let cover = read_cover(r)?;
    let offset = r.varint()?;
    let size = r.varint()? as u32;
    let checksum = r.varint()? as u32;
    Ok((cover, CompactedState { offset, size, checksum }))
}

fn compacted_stretch(r: &mut Reader<'_>) -> Result<(Cover, Stretch), Malformed> {
    let cover = read_cover(r)?;
    let first = r.varint()?;
    let end = first + r.varint()?;
    let offset = r.varint()?;
    Ok((cover, Stretch { first, end, offset, size: r.varint()? as u32, index: r.varint()? }))
}

fn entry(r: &mut Reader<'_>) -> Result<(Cover, u32), Malformed> {
    Ok((read_cover(r)?, r.varint()? as u32))
}

fn range(r: &mut Reader<'_>) -> Result<Range<u64>, Malformed> {
    Ok(r.varint()?..r.varint()?)
}

fn journal_ref(r: &mut Reader<'_>) -> Result<JournalRef, Malformed> {
    let segment = r.varint()?;
    let first = r.varint()?;
    let size = r.varint()? as u32;
    let offset = r.varint()?;
    Ok(JournalRef { first, size, segment, offset, length: r.varint()? as u32 })
}

#[cfg(test)]
mod tests {
    use super::*;
    use uuid::Uuid;

    #[test]
    fn an_encoded_slot_is_decoded_without_loss() {
        let id = StreamId::new(Uuid::from_u128(7));
        let cover = Cover { first: 3, last: 9, generation: 2 };
        let stretch =
            Stretch { first: 5, end: 1 << 40, offset: 32, size: u32::MAX, index: 1 << 33 };
        let record = JournalRef { first: 9, size: 1, segment: 4, offset: 1 << 35, length: 77 };
        let record = JournalRef { size: u32::MAX, ..record };
        for state in [&b"\x01\x01\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\x07rest"[..], b"", b"\xdaabc"] {
            let mut slot = Slot::cold(state);
            slot.compacted = vec![(cover, stretch), (cover, stretch)];
            slot.entries = vec![(cover, u32::MAX)];
            slot.unread = vec![7..1 << 40; state.len() % 3];
            slot.journal.extend([record]);
            slot.numbers = vec![Numbered::new(9, 1 << 40); state.len() % 2];
            let compacted = CompactedState { offset: 1 << 40, size: 1 << 30, checksum: u32::MAX };
            for corrupt in [None, Some("bit rot".to_owned())] {
                slot.producers = corrupt.is_some().then_some((cover, compacted));
                slot.corrupt = corrupt;
                slot.ended = !slot.ended;
                let mut bytes = Vec::new();
                slot.encode(id, &mut bytes);
                assert_eq!(Slot::decode(id, &bytes), Ok(slot.clone()));
            }
        }
    }
}
