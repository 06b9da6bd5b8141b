//! The lengths of the messages in a batch.

/// The lengths of messages in bytes. Packed, because a message may be a single byte.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Lengths {
    /// LEB128: seven bits per byte, lowest first. The highest bit of a byte marks that more bytes
    /// follow.
    packed: Vec<u8>,
    count: u64,
    total: u64,
    has_zero: bool,
}

impl Lengths {
    /// Adds the length of a message.
    pub fn push(&mut self, length: u32) {
        self.count += 1;
        self.total += u64::from(length);
        self.has_zero |= length == 0;
        let mut left = length;
        while left >= 0x80 {
            self.packed.push((left & 0x7f) as u8 | 0x80);
            left >>= 7;
        }
        self.packed.push(left as u8);
    }

    /// Parses `count` [packed](Self::packed) lengths at the start of `bytes` and adds them. Returns
    /// the number of bytes that they occupy. If `bytes` holds fewer lengths, returns `None` and
    /// adds nothing.
    pub fn unpack(&mut self, count: u64, bytes: &[u8]) -> Option<usize> {
        let mut at = 0;
        let mut total = 0;
        let mut has_zero = false;
        let mut left = count;
        while left > 0 {
            if left >= 8
                && let Some(sum) = sum_of_eight(bytes, at)
            {
                total += sum;
                at += 8;
                left -= 8;
                continue;
            }
            left -= 1;
            let length = next(bytes, &mut at)?;
            total += u64::from(length);
            has_zero |= length == 0;
        }
        self.packed.extend_from_slice(&bytes[..at]);
        self.count += count;
        self.total += total;
        self.has_zero |= has_zero;
        Some(at)
    }

    /// The lengths as LEB128 numbers, which is also their stored form.
    pub fn packed(&self) -> &[u8] {
        &self.packed
    }

    /// Whether there are no lengths.
    pub fn is_empty(&self) -> bool {
        self.count == 0
    }

    /// The number of lengths.
    pub fn count(&self) -> u64 {
        self.count
    }

    /// The sum of the lengths.
    pub fn total(&self) -> u64 {
        self.total
    }

    /// Whether the lengths fit non-empty messages with a total of `size` bytes.
    pub fn add_up_to(&self, size: u64) -> bool {
        self.total == size && !self.has_zero
    }

    /// Appends other lengths.
    pub fn append(&mut self, others: &Self) {
        self.packed.extend_from_slice(&others.packed);
        self.count += others.count;
        self.total += others.total;
        self.has_zero |= others.has_zero;
    }

    /// Removes all lengths and keeps the allocated memory.
    pub fn clear(&mut self) {
        let mut packed = std::mem::take(&mut self.packed);
        packed.clear();
        *self = Self { packed, ..Self::default() };
    }

    pub(super) fn shrink_to_fit(&mut self) {
        self.packed.shrink_to_fit();
    }

    /// Iterates over the lengths.
    pub fn iter(&self) -> impl Iterator<Item = u32> + '_ {
        let mut at = 0;
        std::iter::from_fn(move || next(&self.packed, &mut at))
    }

    /// See [`Batch::slice`](super::Batch::slice).
    pub(super) fn slice(&self, from: u64, until: u64, most: u64) -> (u64, Self) {
        let mut part = Self::default();
        // Start of the part and end of the last included message, each as a message position and as
        // an index into `packed`.
        let mut begin = 0;
        let mut first = 0;
        let mut end = 0;
        let mut last = 0;
        let mut cut = 0;
        while end < until {
            // Eight messages at once, if all of them are before the part, or all are in it.
            if let Some(next_end) = sum_of_eight(&self.packed, last).map(|sum| end + sum)
                && next_end <= until
            {
                if next_end <= from {
                    (end, last) = (next_end, last + 8);
                    (begin, first) = (end, last);
                    continue;
                }
                if end >= from && next_end - begin <= most {
                    (end, last) = (next_end, last + 8);
                    part.count += 8;
                    continue;
                }
            }
            let mut at = last;
            let Some(length) = next(&self.packed, &mut at) else { break };
            let next_end = end + u64::from(length);
            if next_end <= from {
                (begin, first) = (next_end, at);
            } else if part.count > 0 && next_end.min(until) - begin > most {
                break;
            } else if next_end > until {
                cut = until - end;
                break;
            } else {
                part.count += 1;
            }
            (end, last) = (next_end, at);
        }
        part.packed.extend_from_slice(&self.packed[first..last]);
        part.total = end - begin;
        if cut > 0 {
            // `cut` fits, because it is less than the length of its message.
            part.push(cut as u32);
        }
        (begin, part)
    }
}

/// The sum of the eight lengths from index `at` on, if each of them is from 1 to 127. A replay of
/// small messages would otherwise spend much of its time on their lengths.
#[inline]
fn sum_of_eight(packed: &[u8], at: usize) -> Option<u64> {
    const ONES: u64 = 0x0101_0101_0101_0101;
    const EVEN_BYTES: u64 = 0x00ff_00ff_00ff_00ff;
    let word = u64::from_le_bytes(*packed.get(at..)?.first_chunk()?);
    // Subtracting one sets the highest bit of a byte that is zero.
    if (word | word.wrapping_sub(ONES)) & (ONES << 7) != 0 {
        return None;
    }
    let pairs = (word & EVEN_BYTES) + ((word >> 8) & EVEN_BYTES);
    // The multiplication adds the four sums of pairs in the highest 16 bits.
    Some(pairs.wrapping_mul(0x0001_0001_0001_0001) >> 48)
}

/// Decodes the number at index `at` and advances `at`. `None` at the end, or if the number is not
/// in canonical form.
#[inline]
fn next(packed: &[u8], at: &mut usize) -> Option<u32> {
    let mut length = 0;
    for shift in [0, 7, 14, 21, 28] {
        let byte = *packed.get(*at)?;
        *at += 1;
        let bits = u32::from(byte & 0x7f);
        if bits << shift >> shift != bits {
            return None;
        }
        length |= bits << shift;
        if byte < 0x80 {
            return (byte > 0 || shift == 0).then_some(length);
        }
    }
    None
}

impl Extend<u32> for Lengths {
    fn extend<I: IntoIterator<Item = u32>>(&mut self, lengths: I) {
        lengths.into_iter().for_each(|length| self.push(length));
    }
}

impl FromIterator<u32> for Lengths {
    fn from_iter<I: IntoIterator<Item = u32>>(lengths: I) -> Self {
        let mut packed = Self::default();
        packed.extend(lengths);
        packed
    }
}

impl From<Vec<u32>> for Lengths {
    fn from(lengths: Vec<u32>) -> Self {
        lengths.into_iter().collect()
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// Long runs of one-byte lengths, between a few of the given others.
    fn mostly_small(others: impl Strategy<Value = u32>) -> impl Strategy<Value = Vec<u32>> {
        prop::collection::vec(prop_oneof![20 => 1..128_u32, 5 => Just(127), 1 => others], 0..100)
    }

    /// What `slice` returns, computed from the start and end of each message.
    fn expected_slice(sizes: &[u32], from: u64, until: u64, most: u64) -> (u64, Lengths) {
        let mut begin = 0;
        let mut end = 0;
        let mut part = Lengths::default();
        for size in sizes {
            let start = end;
            end += u64::from(*size);
            if end <= from {
                begin = end;
            } else if start < until && (part.is_empty() || end.min(until) - begin <= most) {
                part.push((end.min(until) - start) as u32);
            }
        }
        (begin, part)
    }

    proptest! {
        #[test]
        fn any_number_of_lengths_is_unpacked(sizes in mostly_small(prop_oneof![Just(0), 128..300_u32])) {
            let all = Lengths::from(sizes.clone());
            for count in 0..=sizes.len() {
                let expected = Lengths::from(sizes[..count].to_vec());
                let mut unpacked = Lengths::default();
                let used = unpacked.unpack(count as u64, all.packed());
                prop_assert_eq!(used, Some(expected.packed().len()));
                prop_assert_eq!(unpacked, expected);
            }
            prop_assert_eq!(Lengths::default().unpack(all.count() + 1, all.packed()), None);
        }

        #[test]
        fn a_slice_has_the_messages_that_fit(
            sizes in mostly_small(128..300_u32),
            cuts in prop::collection::vec((0..4000_u64, 1..4000_u64, 0..4000_u64), 50),
        ) {
            let lengths = Lengths::from(sizes.clone());
            for (from, length, most) in cuts {
                let expected = expected_slice(&sizes, from, from + length, most);
                prop_assert_eq!(lengths.slice(from, from + length, most), expected);
            }
        }
    }

    #[test]
    fn lengths_of_any_size_are_packed_and_read_back() {
        let sizes = [1, 127, 128, 16_383, 16_384, 2_097_151, 2_097_152, 268_435_456, u32::MAX];
        let lengths = Lengths::from(sizes.to_vec());
        assert_eq!(lengths.iter().collect::<Vec<_>>(), sizes);
        let mut bytes = lengths.packed().to_vec();
        bytes.push(9);
        let mut unpacked = Lengths::default();
        assert_eq!(unpacked.unpack(sizes.len() as u64, &bytes), Some(bytes.len() - 1));
        assert_eq!(unpacked, lengths);
    }

    #[test]
    fn only_what_was_packed_is_unpacked() {
        for bytes in [&[][..], &[0x80], &[0x80, 0], &[0xff, 0xff, 0xff, 0xff, 0x10], &[0x80; 9]] {
            let mut lengths = Lengths::from(vec![7]);
            let bytes = [&[5], bytes].concat();
            assert_eq!(lengths.unpack(2, &bytes), None, "{bytes:x?}");
            assert_eq!(lengths, Lengths::from(vec![7]), "{bytes:x?}");
        }
    }
}
