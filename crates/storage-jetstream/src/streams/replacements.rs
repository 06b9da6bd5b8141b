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

    /// The first replaced message among some sequence numbers, and its copy.
    pub(crate) fn first_in(&self, sequences: RangeInclusive<u64>) -> Option<(u64, u64)> {
        let first = self.copies.range(sequences.start()..).next();
        first.map(|(original, copy)| (*original, *copy)).filter(|it| it.0 <= *sequences.end())
    }

    /// Removes a copy that is not in JetStream any more, unless it has a successor.
    pub(crate) fn forget(&mut self, original: u64, copy: u64) {
        if self.copies.get(&original) == Some(&copy) {
            self.copies.remove(&original);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_latest_copy_is_read_and_makes_the_one_before_obsolete() {
        let mut all = Replacements::default();
        all.add(Replaced { original: 4, previous: 4 }, 10..=11);
        assert_eq!((all.first_in(1..=3), all.first_in(1..=9)), (None, Some((4, 10))));
        assert_eq!(all.obsolete, [4, 5]);
        all.add(Replaced { original: 4, previous: 10 }, 20..=21);
        assert_eq!(all.obsolete, [10, 11]);
        all.forget(4, 10);
        all.forget(5, 21);
        assert_eq!((all.first_in(4..=4), all.first_in(5..=9)), (Some((4, 20)), None));
    }
}
