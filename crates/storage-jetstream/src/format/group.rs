//! Groups of records: the records of one stream that were written together.
//!
//! ```text
//! option: bytes of the state after the group
//! varint: count of records; of each: bytes of the record, varint size of its messages
//! the messages of all records, back to back
//! ```

use bytes::Bytes;
use streamkeeper_protocol::stream::{Record, StreamState};
use streamkeeper_protocol::{Batch, Lengths};
use streamkeeper_storage::Chunk;
use streamkeeper_storage::codec::{
    Malformed, Reader, Writer, decode_record, decode_state, encode_record,
};

/// Records of one stream, sometimes with the state after them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Group {
    pub(crate) state: Option<StreamState>,
    pub(crate) records: Vec<Record>,
    /// The encoded group up to its messages.
    pub(crate) head: Bytes,
    /// All messages, contiguous.
    payload: Bytes,
}

/// Records in their encoded form, which takes a third of the memory.
#[derive(Debug, Clone, Default)]
pub(crate) struct Records {
    count: u64,
    heads: Vec<u8>,
    messages: Vec<u8>,
}

impl Records {
    pub(crate) const NONE: &Self = &Self { count: 0, heads: Vec::new(), messages: Vec::new() };

    pub(crate) fn push(&mut self, record: &Record) {
        self.count += 1;
        encode_head(&mut self.heads, record);
        self.messages.extend_from_slice(record.batch().map_or(&[][..], |batch| batch.payload()));
    }

    /// The encoded size in bytes.
    pub(crate) fn size(&self) -> u64 {
        (self.heads.len() + self.messages.len()) as u64
    }
}

/// Encodes a group with the records `earlier` and `records`. The state is already encoded.
pub(crate) fn encode(state: Option<&[u8]>, earlier: &Records, records: &[Record]) -> Bytes {
    let payload: u64 = records.iter().filter_map(Record::batch).map(Batch::size).sum();
    let head = state.map_or(0, <[u8]>::len) + 64 * records.len() + 16;
    let mut buffer = Vec::with_capacity(head + (earlier.size() + payload) as usize);
    let mut w = Writer(&mut buffer);
    w.option(state, Writer::bytes);
    w.varint(earlier.count + records.len() as u64);
    buffer.extend_from_slice(&earlier.heads);
    records.iter().for_each(|record| encode_head(&mut buffer, record));
    buffer.extend_from_slice(&earlier.messages);
    for batch in records.iter().filter_map(Record::batch) {
        buffer.extend_from_slice(batch.payload());
    }
    buffer.into()
}

/// Appends a record without its messages, and their size.
fn encode_head(buffer: &mut Vec<u8>, record: &Record) {
    let mut head = Vec::with_capacity(64);
    encode_record(&mut head, record);
    let mut w = Writer(buffer);
    w.bytes(&head);
    w.varint(record.batch().map_or(0, Batch::size));
}

/// Decodes a group.
pub(crate) fn decode(bytes: &Bytes) -> Result<Group, Malformed> {
    let mut r = Reader(bytes);
    let state = r.option(Reader::bytes)?.map(decode_state).transpose()?;
    let count = r.count()?;
    let heads: Vec<(&[u8], u64)> =
        (0..count).map(|_| Ok((r.bytes()?, r.varint()?))).collect::<Result<_, Malformed>>()?;
    let mut head = bytes.clone();
    let payload = head.split_off(bytes.len() - r.0.len());
    let mut begin = 0;
    let mut records = Vec::with_capacity(count);
    for (head, size) in heads {
        let end = usize::try_from(size).ok().and_then(|size| size.checked_add(begin));
        let end = end.filter(|end| *end <= payload.len()).ok_or(Malformed("too few messages"))?;
        records.push(decode_record(&mut Reader(head), payload.slice(begin..end))?);
        begin = end;
    }
    if begin == payload.len() {
        Ok(Group { state, records, head, payload })
    } else {
        Err(Malformed("too many messages"))
    }
}

impl Group {
    /// Converts the messages to a chunk that begins at `position`; `None` if there are none.
    pub(crate) fn into_chunk(self, position: u64) -> Option<Chunk> {
        let mut lengths = Lengths::default();
        self.records.iter().filter_map(Record::batch).for_each(|b| lengths.extend(b.lengths()));
        let batch = (!lengths.is_empty()).then(|| Batch::many(self.payload, lengths)).flatten()?;
        Some(Chunk { position, batch })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use streamkeeper_protocol::Timestamp;

    fn appended(text: &'static str) -> Record {
        let at = Timestamp::from_millis(1);
        let batch = Batch::one(text.into());
        Record::Appended { batch, producer: None, note: None, seq: None, closes: false, at }
    }

    #[test]
    fn a_group_is_read_back_and_is_one_chunk() {
        let touched = Record::Touched { at: Timestamp::from_millis(2) };
        let records = vec![appended("one"), touched, appended("two")];
        let group = decode(&encode(None, Records::NONE, &records)).unwrap();
        let mut earlier = Records::default();
        records[..2].iter().for_each(|record| earlier.push(record));
        assert_eq!(decode(&encode(None, &earlier, &records[2..])).as_ref(), Ok(&group));
        assert_eq!((&group.records, &group.state), (&records, &None));
        let chunk = group.into_chunk(7).unwrap();
        assert_eq!((chunk.position, &chunk.batch.payload()[..]), (7, &b"onetwo"[..]));
        assert_eq!(chunk.batch.count(), 2);
        let quiet = decode(&encode(None, Records::NONE, &records[1..2])).unwrap();
        assert_eq!(quiet.into_chunk(0), None);
    }

    #[test]
    fn damage_is_no_panic() {
        let whole = encode(None, Records::NONE, &[appended("one"), appended("two")]);
        for end in 0..whole.len() {
            assert!(decode(&whole.slice(..end)).is_err(), "{end}");
        }
        for at in 0..whole.len() {
            let mut bytes = whole.to_vec();
            bytes[at] ^= 0x81;
            let _ = decode(&bytes.into());
        }
    }
}
