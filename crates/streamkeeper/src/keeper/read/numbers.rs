//! Message numbers: finds the offset of a message, and the number of the message at an offset.
//!
//! A stream's own messages follow those that it inherits, so a fork has the numbers of its source.

use std::collections::{BTreeMap, BTreeSet};

use streamkeeper_protocol::stream::{NumberSearch, Numbered, StreamId, Trimmed};
use streamkeeper_protocol::{Offset, ReadFrom, StreamName};
use streamkeeper_storage::{Chunk, Range, StorageError};

use crate::stream::{Live, unless_deleted};
use crate::{IntoStreamName, ReadError, Streamkeeper};

/// Number of bytes that are read at first to count messages. Each read is twice as large as the one
/// before.
const FIRST_READ_BYTES: u64 = 64 << 10;
const LARGEST_READ_BYTES: u64 = 1 << 20;

/// The offset of a message, and its number. Reads accept it as their start.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct NumberedOffset {
    /// The offset at which the message begins, or will begin.
    pub offset: Offset,
    /// Number of messages before it.
    pub number: u64,
}

impl From<NumberedOffset> for ReadFrom {
    fn from(numbered: NumberedOffset) -> Self {
        Self::At(numbered.offset)
    }
}

/// The messages that one incarnation contributes to a stream: `number` messages are before them.
#[derive(Debug, Clone, Copy)]
struct Contribution {
    id: StreamId,
    begin: u64,
    end: u64,
    number: u64,
}

impl Streamkeeper {
    /// Finds a message by its number: the first message of a stream has number 0. Dropped messages
    /// keep their numbers, and a fork has the numbers of its source. Takes about as long for any
    /// message, however long the stream is. Does not renew the stream's TTL.
    ///
    /// A number after the end gives the end, as it does for offsets.
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// use streamkeeper::{CreateRequest, Streamkeeper};
    ///
    /// let keeper = Streamkeeper::builder().memory().start().await?;
    /// keeper.create("events", CreateRequest::json().body(r#"["a", "b", "c"]"#)).await?;
    ///
    /// let second = keeper.find_message("events", 1).await?;
    /// let page = keeper.read_messages("events", second, 1 << 20).await?;
    /// assert_eq!(page.messages[0].data, r#""b""#);
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// [`ReadError::Trimmed`] if the message was dropped.
    pub async fn find_message(
        &self,
        name: impl IntoStreamName,
        number: u64,
    ) -> Result<NumberedOffset, ReadError> {
        let name = &name.into_stream_name()?;
        let (_, live) = self.find_live(name).await?;
        let search = self.find_number(name, &live, number);
        unless_deleted(&*self.system.runtime.storage, &live, search).await
    }

    /// See [`ServerExt::find_messages`](crate::server::ServerExt::find_messages).
    pub(crate) async fn find_numbers(
        &self,
        name: &StreamName,
        numbers: BTreeSet<u64>,
    ) -> Result<BTreeMap<u64, Offset>, ReadError> {
        if numbers.is_empty() {
            return Ok(BTreeMap::new());
        }
        let (_, live) = self.find_live(name).await?;
        let search = self.find_in_order(name, &live, numbers);
        unless_deleted(&*self.system.runtime.storage, &live, search).await
    }

    /// A search takes as long as reading the append that it ends in. So the messages after one that
    /// was found are read once, and answer all numbers among them.
    async fn find_in_order(
        &self,
        name: &StreamName,
        live: &Live,
        mut numbers: BTreeSet<u64>,
    ) -> Result<BTreeMap<u64, Offset>, ReadError> {
        let mut offsets = BTreeMap::new();
        let mut bytes = FIRST_READ_BYTES;
        while let Some(first) = numbers.pop_first() {
            let found = self.find_number(name, live, first).await?;
            offsets.insert(first, found.offset);
            // A message has at least one byte.
            if numbers.first().is_none_or(|next| next - found.number > bytes) {
                continue;
            }
            let page = self.page(live, found.into(), bytes).await?;
            let begins = page.chunks.iter().flat_map(|shared| shared.chunk.messages());
            let mut after = found.number;
            for (begin, _) in begins {
                if numbers.first() == Some(&after) {
                    numbers.pop_first();
                    offsets.insert(after, live.offset(begin));
                }
                after += 1;
            }
            let is_near = numbers.first().is_some_and(|next| next - after < after - found.number);
            bytes = if is_near { LARGEST_READ_BYTES.min(2 * bytes) } else { FIRST_READ_BYTES };
            // Reading cached data never waits.
            tokio::task::yield_now().await;
        }
        Ok(offsets)
    }

    async fn find_number(
        &self,
        name: &StreamName,
        live: &Live,
        number: u64,
    ) -> Result<NumberedOffset, ReadError> {
        let parts = self.parts(live).await?;
        let end = parts[parts.len() - 1].number + live.written;
        if number >= end {
            return Ok(NumberedOffset { offset: live.offset(live.tail), number: end });
        }
        let earliest = self.number_at(name, live, &parts, live.earliest).await?;
        let trimmed = Trimmed { earliest: live.offset(live.earliest) };
        if number < earliest {
            return Err(trimmed.into());
        }
        let at = parts.partition_point(|part| part.number <= number) - 1;
        let part = parts[at];
        let own = |number| number - part.number;
        let low = if live.earliest > part.begin {
            Numbered::new(live.earliest, own(earliest))
        } else {
            Numbered::new(part.begin, 0)
        };
        let next = parts.get(at + 1).map_or(end, |next| next.number);
        let search = NumberSearch::new(own(number), low, Numbered::new(part.end, own(next)));
        let name = (part.id == live.id).then_some(name);
        let position = self.search(name, part, search, own(number)).await?.ok_or(trimmed)?;
        Ok(NumberedOffset { offset: live.offset(position), number })
    }

    /// Returns the number of the message at an offset: the number of messages before it, including
    /// dropped ones. At the end of the stream, that is the number of the next message.
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// use streamkeeper::{CreateRequest, ReadFrom, Streamkeeper};
    ///
    /// let keeper = Streamkeeper::builder().memory().start().await?;
    /// keeper.create("events", CreateRequest::json().body(r#"["a", "b", "c"]"#)).await?;
    /// let page = keeper.read("events", ReadFrom::Start, 1 << 20).await?;
    /// assert_eq!(keeper.message_number("events", page.next_offset).await?, 3);
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// [`ReadError::Trimmed`] if the messages at the offset were dropped, and
    /// [`ReadError::Stale`] if the offset belongs to another stream.
    pub async fn message_number(
        &self,
        name: impl IntoStreamName,
        offset: Offset,
    ) -> Result<u64, ReadError> {
        let name = &name.into_stream_name()?;
        let (_, live) = self.find_live(name).await?;
        let position = live.start(ReadFrom::At(offset))?;
        let count = async {
            let parts = self.parts(&live).await?;
            self.number_at(name, &live, &parts, position).await
        };
        unless_deleted(&*self.system.runtime.storage, &live, count).await
    }

    /// See [`ServerExt::message_number_after`](crate::server::ServerExt::message_number_after).
    pub(crate) async fn number_after(
        &self,
        name: &StreamName,
        known: NumberedOffset,
        offset: Offset,
    ) -> Result<u64, ReadError> {
        let bytes = offset.position().checked_sub(known.offset.position());
        let Some(bytes) = bytes.filter(|bytes| *bytes <= FIRST_READ_BYTES) else {
            return self.message_number(name, offset).await;
        };
        if bytes == 0 {
            return Ok(known.number);
        }
        let (_, live) = self.find_live(name).await?;
        let page = self.page(&live, known.into(), bytes).await?;
        if (page.start, page.next_offset) == (known.offset, offset) {
            let counts = page.chunks.iter().map(|shared| shared.chunk.batch.count());
            Ok(known.number + counts.sum::<u64>())
        } else {
            self.message_number(name, offset).await
        }
    }

    /// The incarnations whose messages a stream has, in order. The last one is the stream itself.
    async fn parts(&self, live: &Live) -> Result<Vec<Contribution>, ReadError> {
        let lineage = live.lineage.as_deref().unwrap_or_default();
        let ends = match live.inherited.get() {
            Some(known) => known,
            None => {
                let mut ends = Vec::new();
                let mut begin = 0;
                let mut number = 0;
                for ancestor in lineage {
                    let part =
                        Contribution { id: ancestor.id, begin, end: ancestor.until, number: 0 };
                    number += self.count(None, part, ancestor.until).await?.ok_or_else(|| {
                        let id = ancestor.id;
                        StorageError::Corrupt(format!(
                            "the messages that a fork inherits from {id} are missing"
                        ))
                    })?;
                    begin = ancestor.until;
                    ends.push(number);
                }
                live.inherited.get_or_init(|| ends.into())
            }
        };
        let mut parts = Vec::with_capacity(lineage.len() + 1);
        let mut begin = 0;
        let mut number = 0;
        for (ancestor, end) in lineage.iter().zip(ends) {
            parts.push(Contribution { id: ancestor.id, begin, end: ancestor.until, number });
            (begin, number) = (ancestor.until, *end);
        }
        parts.push(Contribution { id: live.id, begin, end: live.tail, number });
        Ok(parts)
    }

    /// Number of messages before a position of a stream.
    async fn number_at(
        &self,
        name: &StreamName,
        live: &Live,
        parts: &[Contribution],
        position: u64,
    ) -> Result<u64, ReadError> {
        let own = parts[parts.len() - 1];
        if position == live.tail {
            return Ok(own.number + live.written);
        }
        if position == live.earliest.max(own.begin) {
            return Ok(own.number + live.dropped);
        }
        let part = parts.iter().find(|part| position < part.end).copied().unwrap_or(own);
        let name = (part.id == live.id).then_some(name);
        let counted = self.count(name, part, position).await?;
        let counted = counted.ok_or(Trimmed { earliest: live.offset(live.earliest) })?;
        Ok(part.number + counted)
    }

    /// Number of messages of a part that begin before a position, including dropped ones. `None` if
    /// the messages there were dropped meanwhile.
    async fn count(
        &self,
        name: Option<&StreamName>,
        part: Contribution,
        until: u64,
    ) -> Result<Option<u64>, ReadError> {
        let known = self.numbered_before(name, part, until).await?;
        let mut at = known.unwrap_or(Numbered::new(part.begin, 0));
        let mut bytes = FIRST_READ_BYTES;
        while at.position < until {
            let Some((from, chunks)) = self.numbered(name, part, at, until, bytes).await? else {
                // The kept messages may begin exactly there.
                return self.number_from_next(name, part, until).await;
            };
            at = after(from, &chunks);
            bytes = LARGEST_READ_BYTES.min(2 * bytes);
        }
        Ok(Some(at.messages))
    }

    /// Returns a numbered boundary at or before a position, if the storage knows one.
    async fn numbered_before(
        &self,
        name: Option<&StreamName>,
        part: Contribution,
        position: u64,
    ) -> Result<Option<Numbered>, ReadError> {
        let known = self.system.runtime.storage.numbered_before(name, part.id, position).await?;
        // With a wrong number, an erasure would destroy another message.
        if known.is_some_and(|known| known.position > position) {
            let why = format!("{}: the storage has numbered a message after {position}", part.id);
            return Err(StorageError::Corrupt(why).into());
        }
        Ok(known)
    }

    /// Finds the position of a message; `None` if it was dropped meanwhile.
    async fn search(
        &self,
        name: Option<&StreamName>,
        part: Contribution,
        mut search: NumberSearch,
        wanted: u64,
    ) -> Result<Option<u64>, ReadError> {
        let mut bytes = FIRST_READ_BYTES;
        loop {
            if let Some(position) = search.next_position() {
                let found = self.numbered_before(name, part, position).await?;
                search.learn(found.unwrap_or(search.low()), position);
                continue;
            }
            if search.low().messages == wanted {
                return Ok(Some(search.low().position));
            }
            let found = self.numbered(name, part, search.low(), part.end, bytes).await?;
            let Some((from, chunks)) = found.filter(|(from, _)| from.messages <= wanted) else {
                return Ok(None);
            };
            let mut begins = chunks.iter().flat_map(Chunk::messages).map(|(begin, _)| begin);
            let distance = usize::try_from(wanted - from.messages).unwrap_or(usize::MAX);
            if let Some(begin) = begins.nth(distance) {
                return Ok(Some(begin));
            }
            let next = after(from, &chunks);
            search.learn(next, next.position);
            bytes = LARGEST_READ_BYTES.min(2 * bytes);
        }
    }

    /// Reads messages from a numbered boundary on. If they were dropped meanwhile, returns the
    /// first ones that are left, with their boundary; `None` if there are none.
    async fn numbered(
        &self,
        name: Option<&StreamName>,
        part: Contribution,
        from: Numbered,
        until: u64,
        max_bytes: u64,
    ) -> Result<Option<(Numbered, Vec<Chunk>)>, ReadError> {
        let storage = &self.system.runtime.storage;
        let range =
            Range { name: name.cloned(), id: part.id, from: from.position, until, max_bytes };
        let chunks = storage.read(range).await?;
        let Some(first) = chunks.first() else { return Ok(None) };
        if first.position == from.position {
            return Ok(Some((from, chunks)));
        }
        let number = self.number_from_next(name, part, first.position).await?;
        let unknown = || StorageError::Unavailable("the storage does not number messages".into());
        Ok(Some((Numbered::new(first.position, number.ok_or_else(unknown)?), chunks)))
    }

    /// Numbers a boundary from the next one that the storage knows. It may know none among the
    /// messages that only forks keep. `None` if the messages there were dropped.
    async fn number_from_next(
        &self,
        name: Option<&StreamName>,
        part: Contribution,
        position: u64,
    ) -> Result<Option<u64>, ReadError> {
        // `at` has the number of messages between `position` and `chunks`.
        let mut at = Numbered::new(position, 0);
        let mut chunks = Vec::new();
        loop {
            let end = after(at, &chunks);
            let known = self.numbered_before(name, part, end.position).await?;
            if let Some(known) = known.filter(|known| known.position >= at.position) {
                let begins = chunks.iter().flat_map(Chunk::messages).map(|(begin, _)| begin);
                let between = begins.take_while(|begin| *begin < known.position).count() as u64;
                return Ok(known.messages.checked_sub(at.messages + between));
            }
            let id = part.id;
            let from = end.position;
            let max_bytes = LARGEST_READ_BYTES;
            let range = Range { name: name.cloned(), id, from, until: u64::MAX, max_bytes };
            (at, chunks) = (end, self.system.runtime.storage.read(range).await?);
            if chunks.first().is_none_or(|first| first.position != from) {
                return Ok(None);
            }
        }
    }
}

/// The boundary after messages that begin at `from`.
fn after(from: Numbered, chunks: &[Chunk]) -> Numbered {
    let count: u64 = chunks.iter().map(|chunk| chunk.batch.count()).sum();
    Numbered::new(chunks.last().map_or(from.position, Chunk::end), from.messages + count)
}
