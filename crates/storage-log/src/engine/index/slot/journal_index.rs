//! The locations of a stream's records in the journal. A stream of tokens has one record for each
//! token, so they are packed as differences, at about six bytes each.

#[cfg(test)]
mod tests;

use crate::codec::{Reader, Writer};

/// The largest size of a packed record in bytes.
const MAX_PACKED_BYTES: usize = 20;

/// A journal record of this size in bytes is read alone. If it does not fit into a page as a whole,
/// it is left for the next one.
pub(crate) const LARGE_BYTES: u64 = 64 * 1024;

/// The location of a record with messages that is still in the journal.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct JournalRef {
    pub(crate) first: u64,
    /// The size of the messages. It is less than the `length` of their frame.
    pub(crate) size: u32,
    pub(crate) segment: u64,
    pub(crate) offset: u64,
    pub(crate) length: u32,
}

impl JournalRef {
    /// The position after the messages.
    pub(crate) fn end(&self) -> u64 {
        self.first + u64::from(self.size)
    }
}

/// The records of a stream, in the order of their positions.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct JournalIndex(Vec<Group>);

/// Consecutive records that are read and cached together: those of one segment whose messages begin
/// in the same [`LARGE_BYTES`] of the stream. A large record is a group of its own.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Group {
    first: JournalRef,
    /// The position after the last message.
    end: u64,
    /// The offset of the last record.
    last_offset: u64,
    /// Three varints for each further record: its distance in the file from the record before it,
    /// its size, and the rest of its length.
    packed: Vec<u8>,
}

/// An iterator over the records of a group.
struct Records<'a> {
    next: Option<JournalRef>,
    /// The records after the next one.
    packed: Reader<'a>,
}

impl JournalIndex {
    pub(crate) fn first(&self) -> Option<&JournalRef> {
        self.0.first().map(Group::first)
    }

    pub(crate) fn records(&self) -> impl Iterator<Item = JournalRef> {
        self.0.iter().flat_map(Group::records)
    }

    /// The groups that end after a position.
    pub(crate) fn groups_from(&self, position: u64) -> &[Group] {
        &self.0[self.0.partition_point(|group| group.end <= position)..]
    }

    /// Drops the records of the given segments, and frees their memory.
    pub(crate) fn drop_segments(&mut self, is_dropped: impl Fn(u64) -> bool) {
        self.0.retain(|group| !is_dropped(group.first.segment));
        self.0.shrink_to_fit();
    }

    /// Drops the records that end at or before a position.
    pub(crate) fn truncate(&mut self, position: u64) {
        let dropped = self.0.len() - self.groups_from(position).len();
        self.0.drain(..dropped);
        if let Some(group) = self.0.first_mut() {
            group.truncate(position);
        }
    }

    fn push(&mut self, record: JournalRef) {
        if let Some(group) = self.0.last_mut().filter(|group| group.takes(&record)) {
            return group.push(&record);
        }
        reserve(&mut self.0, 1);
        let end = record.end();
        self.0.push(Group { first: record, end, last_offset: record.offset, packed: Vec::new() });
    }
}

impl Extend<JournalRef> for JournalIndex {
    fn extend<I: IntoIterator<Item = JournalRef>>(&mut self, records: I) {
        for record in records {
            self.push(record);
        }
    }
}

impl FromIterator<JournalRef> for JournalIndex {
    fn from_iter<I: IntoIterator<Item = JournalRef>>(records: I) -> Self {
        let mut index = Self::default();
        index.extend(records);
        index
    }
}

impl Group {
    pub(crate) fn first(&self) -> &JournalRef {
        &self.first
    }

    /// The position after the last message.
    pub(crate) fn end(&self) -> u64 {
        self.end
    }

    pub(crate) fn records(&self) -> impl Iterator<Item = JournalRef> {
        self.unpack()
    }

    fn unpack(&self) -> Records<'_> {
        Records { next: Some(self.first), packed: Reader(&self.packed) }
    }

    /// Whether a record belongs at the end of this group. None follows a large record, because it
    /// would begin in another part of the stream.
    fn takes(&self, record: &JournalRef) -> bool {
        record.segment == self.first.segment
            && record.first == self.end
            && record.first / LARGE_BYTES == self.first.first / LARGE_BYTES
            && u64::from(record.size) < LARGE_BYTES
    }

    fn push(&mut self, record: &JournalRef) {
        reserve(&mut self.packed, MAX_PACKED_BYTES);
        let mut writer = Writer(&mut self.packed);
        writer.varint(record.offset.wrapping_sub(self.last_offset));
        writer.varint(record.size.into());
        writer.varint(record.length.wrapping_sub(record.size).into());
        self.end = record.end();
        self.last_offset = record.offset;
    }

    /// Drops the records that end at or before a position, which must be before the group's end.
    fn truncate(&mut self, position: u64) {
        debug_assert!(position < self.end, "a group keeps at least one record");
        let mut records = self.unpack();
        while records.next.is_some_and(|record| record.end() <= position) {
            records.next();
        }
        let dropped = self.packed.len() - records.packed.0.len();
        self.first = records.next.unwrap_or(self.first);
        self.packed.drain(..dropped);
    }
}

impl Records<'_> {
    fn unpack_after(&mut self, before: &JournalRef) -> Option<JournalRef> {
        let offset = before.offset.wrapping_add(self.packed.varint().ok()?);
        let size = self.packed.varint().ok()? as u32;
        let length = size.wrapping_add(self.packed.varint().ok()? as u32);
        Some(JournalRef { first: before.end(), size, segment: before.segment, offset, length })
    }
}

impl Iterator for Records<'_> {
    type Item = JournalRef;

    fn next(&mut self) -> Option<JournalRef> {
        let record = self.next?;
        self.next = self.unpack_after(&record);
        Some(record)
    }
}

/// Makes room for `more` items. Grows by a quarter, because doubling would leave much unused.
fn reserve<T>(items: &mut Vec<T>, more: usize) {
    if items.capacity() - items.len() < more {
        items.reserve_exact(more + items.len() / 4);
    }
}
