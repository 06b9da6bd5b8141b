//! Replacements: copies of groups with blanks, which readers get instead of the originals.
//!
//! JetStream cannot change a message. So an erasure stores a copy on a subject of its own, and then
//! has the original overwritten. Readers see the copy under the sequence numbers of the original.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use crate::format::names::Replaced;

/// The replacements of one stream.
#[derive(Debug, Default)]
pub(crate) struct Replacements {
    /// The sequence number of each message's copy, by that of its original.
    copies: BTreeMap<u64, u64>,
    /// Messages that no reader needs, and that may not be overwritten yet.
    pub(crate) obsolete: Vec<u64>,
    /// Whether all nodes have learned of the latest replacement.
    pub(crate) is_announced: bool,
}

impl Replacements {
    /// Adds the latest replacement, which is `stored` at some sequence numbers. It was written only
    /// after all that was obsolete before had been overwritten.
    pub(crate) fn add(&mut self, replaced: Replaced, stored: RangeInclusive<u64>) {
        self.obsolete = (replaced.previous..).take(stored.clone().count()).collect();
        self.copies.extend((replaced.original..).zip(stored));
        self.is_announced = false;
    }

    /// The replacements of a checkpoint, with `copies` in the form of [`copies`](Self::copies).
    pub(crate) fn of(copies: &[u64], obsolete: Vec<u64>) -> Self {
        let copies =
            copies.as_chunks().0.iter().map(|&[original, copy]| (original, copy)).collect();
        Self { copies, obsolete, is_announced: false }
    }

    /// The sequence numbers of the replaced messages, each followed by that of its copy.
    pub(crate) fn copies(&self) -> Vec<u64> {
        self.copies.iter().flat_map(|(original, copy)| [*original, *copy]).collect()
    }

    pub(crate) fn copy_of(&self, original: u64) -> Option<u64> {
        self.copies.get(&original).copied()
    }

    /// The replaced messages before a sequence number.
    pub(crate) fn originals_before(&self, sequence: u64) -> Vec<u64> {
        self.copies.range(..sequence).map(|(original, _)| *original).collect()
    }

    /// Forgets the deleted copies of the messages up to a sequence number.
    pub(crate) fn forget_until(&mut self, original: u64) {
        self.copies = self.copies.split_off(&(original + 1));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_latest_copy_is_read_and_makes_the_one_before_obsolete() {
        let mut all = Replacements::default();
        all.add(Replaced { original: 4, previous: 4 }, 10..=11);
        assert_eq!((all.copy_of(3), all.copy_of(4)), (None, Some(10)));
        assert_eq!(all.obsolete, [4, 5]);
        all.add(Replaced { original: 4, previous: 10 }, 20..=21);
        assert_eq!(all.obsolete, [10, 11]);
        all.forget_until(4);
        assert_eq!((all.copy_of(4), all.copy_of(5)), (None, Some(21)));
    }
}
