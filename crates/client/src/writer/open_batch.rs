//! The batch that takes items: encoded as they come, so that an item costs no allocation.

use bytes::{BufMut, Bytes, BytesMut};

use super::notes::Progress;

/// The encoding of items in a body.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Encoding {
    /// Concatenated.
    Bytes,
    /// A JSON array.
    Json,
}

/// A batch that is complete: its body never changes again.
#[derive(Debug)]
pub(crate) struct SealedBatch<R> {
    pub(crate) body: Bytes,
    /// The range of each item in the body.
    ends: Vec<(usize, usize)>,
    pub(crate) receipts: Vec<R>,
    pub(crate) close: bool,
    /// The input of the writer up to the end of the batch.
    pub(crate) received: Progress,
}

impl<R> SealedBatch<R> {
    /// A batch that only closes the stream.
    pub(crate) fn closing() -> Self {
        Self { close: true, ..OpenBatch::new(Encoding::Bytes).seal(Progress::default()) }
    }

    pub(crate) fn items(&self) -> usize {
        self.ends.len()
    }

    /// Returns a copy, and moves the receipts to it.
    pub(crate) fn copy_with_receipts(&mut self) -> Self {
        let receipts = std::mem::take(&mut self.receipts);
        Self { body: self.body.clone(), ends: self.ends.clone(), receipts, ..*self }
    }

    /// The sum of `of(size)` over all items.
    pub(crate) fn permits(&self, of: impl Fn(usize) -> usize) -> usize {
        self.ends.iter().map(|(begin, end)| of(end - begin)).sum()
    }

    /// The items, as they were appended.
    pub(crate) fn items_in_order(&self) -> Vec<Bytes> {
        self.ends.iter().map(|(begin, end)| self.body.slice(*begin..*end)).collect()
    }
}

/// A batch that takes items.
#[derive(Debug)]
pub(crate) struct OpenBatch<R> {
    encoding: Encoding,
    body: BytesMut,
    ends: Vec<(usize, usize)>,
    receipts: Vec<R>,
    /// Bytes and items of the previous batch, as a size hint for this one.
    expected: (usize, usize),
}

impl<R> OpenBatch<R> {
    pub(crate) fn new(encoding: Encoding) -> Self {
        let body = BytesMut::new();
        let ends = Vec::new();
        let receipts = Vec::new();
        Self { encoding, body, ends, receipts, expected: (0, 0) }
    }

    /// Sets the encoding, before the first item.
    pub(crate) fn encode_as(&mut self, encoding: Encoding) {
        self.encoding = encoding;
    }

    pub(crate) fn push(&mut self, item: &[u8], receipt: Option<R>) {
        // Allocated with the first item: an idle writer holds no memory.
        if self.ends.is_empty() {
            self.body.reserve(self.expected.0);
            self.ends.reserve(self.expected.1);
        }
        if self.encoding == Encoding::Json {
            self.body.put_u8(if self.ends.is_empty() { b'[' } else { b',' });
        }
        let begin = self.body.len();
        self.body.extend_from_slice(item);
        self.ends.push((begin, self.body.len()));
        self.receipts.extend(receipt);
    }

    pub(crate) fn items(&self) -> usize {
        self.ends.len()
    }

    /// The size of the sealed body if one more item of `item_bytes` is pushed.
    pub(crate) fn body_bytes_with(&self, item_bytes: usize) -> usize {
        match self.encoding {
            Encoding::Bytes => self.body.len() + item_bytes,
            // A bracket or a comma before the item, and a bracket after it.
            Encoding::Json => self.body.len() + item_bytes + 2,
        }
    }

    /// Completes the batch and begins the next.
    pub(crate) fn seal(&mut self, received: Progress) -> SealedBatch<R> {
        let expected = (self.body.len() + 1, self.ends.len());
        let next = Self { expected, ..Self::new(self.encoding) };
        let Self { mut body, ends, receipts, .. } = std::mem::replace(self, next);
        if self.encoding == Encoding::Json && !ends.is_empty() {
            body.put_u8(b']');
        }
        SealedBatch { body: body.freeze(), ends, receipts, close: false, received }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn items_are_encoded_and_come_back() {
        for (encoding, body) in [(Encoding::Json, "[1,[2],\"3\"]"), (Encoding::Bytes, "1[2]\"3\"")]
        {
            let mut open = OpenBatch::new(encoding);
            ["1", "[2]"].iter().for_each(|item| open.push(item.as_bytes(), Some(())));
            assert_eq!(open.body_bytes_with(3), body.len());
            open.push(b"\"3\"", Some(()));
            let sealed = open.seal(Progress::default());
            assert_eq!((sealed.body.as_ref(), sealed.receipts.len()), (body.as_bytes(), 3));
            assert_eq!(sealed.items_in_order(), ["1", "[2]", "\"3\""]);
            assert_eq!(open.items(), 0);
        }
    }
}
