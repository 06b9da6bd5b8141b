//! Chunks, the results of a read.

use std::ops::Range;

use bytes::BytesMut;
use streamkeeper_protocol::stream::StreamConfig;
use streamkeeper_protocol::{Batch, Lengths, blank};

/// Whole messages of a stream, contiguous.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Chunk {
    /// The position of the first message, in bytes from the beginning of the stream.
    pub position: u64,
    /// The messages, in stored form.
    pub batch: Batch,
}

impl Chunk {
    /// The position after the last message.
    pub fn end(&self) -> u64 {
        self.position + self.batch.size()
    }

    /// The positions at which each message begins and ends.
    pub fn messages(&self) -> impl Iterator<Item = (u64, u64)> + '_ {
        let mut begin = self.position;
        self.batch.ends().map(move |end| {
            let message = (begin, self.position + end);
            begin = message.1;
            message
        })
    }

    /// The part of the chunk within a read's range; `None` if they do not overlap.
    ///
    /// Begins with the message that contains `from` and ends with a whole message. Returns at most
    /// `max_bytes`, but at least one message. Cuts a message that extends past `until`: only the
    /// point of a fork lies inside a message. Shares the bytes.
    pub fn slice(&self, from: u64, until: u64, max_bytes: u64) -> Option<Self> {
        if from >= self.end() || until <= self.position || until <= from {
            return None;
        }
        if from <= self.position && until >= self.end() && self.batch.size() <= max_bytes {
            return Some(self.clone());
        }
        let within = |position: u64| position.saturating_sub(self.position);
        let (begin, batch) = self.batch.slice(within(from), within(until), max_bytes)?;
        Some(Self { position: self.position + begin, batch })
    }

    /// Returns a copy in which `overwrite` has changed each message that begins in one of some
    /// sorted ranges; `None` if the chunk is outside of all ranges.
    pub fn overwritten(
        &self,
        ranges: &[Range<u64>],
        overwrite: impl Fn(&mut [u8]),
    ) -> Option<Self> {
        self.overwritten_at(ranges, |_, message| overwrite(message))
    }

    /// Returns a copy with blanks, as [`Eraser::erase`] describes them; `None` if
    /// the chunk is outside of all ranges.
    ///
    /// [`Eraser::erase`]: crate::Eraser::erase
    pub fn erased(
        &self,
        ranges: &[Range<u64>],
        placeholders: &[u64],
        config: &StreamConfig,
    ) -> Option<Self> {
        self.overwritten_at(ranges, |position, message| {
            if placeholders.binary_search(&position).is_ok() {
                blank::erase_keeping_type(message, config);
            } else {
                blank::erase(message, config);
            }
        })
    }

    /// Like [`overwritten`](Self::overwritten), and also passes the position of each message.
    fn overwritten_at(
        &self,
        ranges: &[Range<u64>],
        overwrite: impl Fn(u64, &mut [u8]),
    ) -> Option<Self> {
        let mut ranges = &ranges[ranges.partition_point(|range| range.end <= self.position)..];
        ranges.first().filter(|range| range.start < self.end())?;
        let mut payload = self.batch.payload().to_vec();
        for (begin, end) in self.messages() {
            ranges = &ranges[ranges.iter().take_while(|range| range.end <= begin).count()..];
            if ranges.first().is_some_and(|range| range.contains(&begin)) {
                // The casts are safe, because the chunk is in memory.
                let index = |position: u64| (position - self.position) as usize;
                overwrite(begin, &mut payload[index(begin)..index(end)]);
            }
        }
        let mut lengths = Lengths::default();
        lengths.extend(self.batch.lengths());
        Some(Self { position: self.position, batch: Batch::many(payload.into(), lengths)? })
    }

    /// Joins contiguous chunks into one, which is cheaper for readers. Copies the messages, unless
    /// there is only one chunk. `None` if `chunks` is empty.
    pub fn join(chunks: &[Self]) -> Option<Self> {
        let first = chunks.first()?;
        let last = chunks.last()?;
        if chunks.len() == 1 {
            return Some(first.clone());
        }
        let size = usize::try_from(last.end() - first.position).ok()?;
        let mut payload = BytesMut::with_capacity(size);
        let mut lengths = Lengths::default();
        for chunk in chunks {
            payload.extend_from_slice(chunk.batch.payload());
            lengths.extend(chunk.batch.lengths());
        }
        let batch = Batch::many(payload.freeze(), lengths)?;
        Some(Self { position: first.position, batch })
    }

    /// The result of [`Storage::read`](crate::Storage::read) for contiguous chunks: the messages in
    /// `from..until`, at most `max_bytes` in total, but at least one message. Shares the bytes.
    pub fn page(chunks: &[Self], from: u64, until: u64, max_bytes: u64) -> Vec<Self> {
        let first = chunks.partition_point(|chunk| chunk.end() <= from);
        let mut page: Vec<Self> = Vec::new();
        let mut room = max_bytes;
        for chunk in &chunks[first..] {
            // Only the first message of a page may exceed the size of the page.
            let fits = chunk.messages().next().is_some_and(|(begin, end)| end - begin <= room);
            if !page.is_empty() && !fits {
                break;
            }
            let Some(slice) = chunk.slice(from, until, room) else { break };
            let is_whole = slice.end() == chunk.end();
            room = room.saturating_sub(slice.batch.size());
            page.push(slice);
            if !is_whole {
                break;
            }
        }
        page
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;

    fn chunk() -> Chunk {
        let batch = Batch::many(Bytes::from_static(b"1,22,333,"), vec![2, 3, 4]).unwrap();
        Chunk { position: 100, batch }
    }

    fn text(chunk: Option<Chunk>) -> Option<(u64, String)> {
        chunk.map(|c| (c.position, String::from_utf8(c.batch.payload().to_vec()).unwrap()))
    }

    #[test]
    fn a_slice_is_whole_messages() {
        let all = u64::MAX;
        let cases = [
            ((0, all, all), Some((100, "1,22,333,"))),
            ((101, all, all), Some((100, "1,22,333,"))),
            ((102, all, all), Some((102, "22,333,"))),
            ((108, all, all), Some((105, "333,"))),
            ((109, all, all), None),
            ((0, 100, all), None),
            ((0, 102, all), Some((100, "1,"))),
            ((0, 104, all), Some((100, "1,22"))),
            ((0, all, 5), Some((100, "1,22,"))),
            ((0, all, 4), Some((100, "1,"))),
            ((0, all, 0), Some((100, "1,"))),
            ((106, all, 1), Some((105, "333,"))),
        ];
        for ((from, until, max), expected) in cases {
            let expected = expected.map(|(position, text)| (position, text.to_owned()));
            assert_eq!(text(chunk().slice(from, until, max)), expected, "{from} {until} {max}");
        }
    }

    #[test]
    fn joined_chunks_have_the_same_messages() {
        let next = Chunk { position: 109, ..chunk() };
        let joined = Chunk::join(&[chunk(), next.clone()]).unwrap();
        let messages: Vec<_> = chunk().messages().chain(next.messages()).collect();
        assert_eq!(joined.messages().collect::<Vec<_>>(), messages);
        assert_eq!(text(Some(joined)), Some((100, "1,22,333,1,22,333,".to_owned())));
        assert_eq!((Chunk::join(&[chunk()]), Chunk::join(&[])), (Some(chunk()), None));
    }

    #[test]
    fn a_page_spans_chunks_as_long_as_their_messages_fit() {
        let next = Chunk { position: 109, ..chunk() };
        let cases = [
            ((0, u64::MAX, 18), (100, 118)),
            ((0, u64::MAX, 14), (100, 114)),
            ((0, u64::MAX, 10), (100, 109)),
            ((0, u64::MAX, 8), (100, 105)),
            ((105, 112, 18), (105, 112)),
            ((109, u64::MAX, 1), (109, 111)),
        ];
        for ((from, until, max), (begin, end)) in cases {
            let page = Chunk::page(&[chunk(), next.clone()], from, until, max);
            let found = page.first().zip(page.last()).map(|(a, b)| (a.position, b.end()));
            assert_eq!(found, Some((begin, end)), "{from} {until} {max}");
        }
        assert_eq!(Chunk::page(&[chunk(), next], 118, u64::MAX, 9), []);
    }
}
