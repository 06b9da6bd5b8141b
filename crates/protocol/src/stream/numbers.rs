//! Message numbers, our extension. The number of a message is the number of messages before it, so
//! the first one of a stream has number 0. Dropped messages count.
//!
//! A storage knows the numbers of some message boundaries. [`NumberSearch`] finds a message between
//! them in a few steps, however long the stream is.

use super::StreamState;

/// A message boundary, and the number of messages of the incarnation before it, including dropped
/// ones.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct Numbered {
    /// The position in bytes.
    pub position: u64,
    /// Number of messages before it, which is the number of the message that begins there.
    pub messages: u64,
}

impl Numbered {
    /// Creates a numbered boundary.
    pub const fn new(position: u64, messages: u64) -> Self {
        Self { position, messages }
    }
}

impl StreamState {
    /// The position at which the stream's own messages begin: the fork point, or 0.
    pub fn own_start(&self) -> u64 {
        self.origin.as_ref().map_or(0, |origin| origin.point())
    }

    /// The last boundary at or before a position whose number is known without reading any
    /// messages. `None` if the messages there were dropped, and only forks still have them.
    pub fn numbered_before(&self, position: u64) -> Option<Numbered> {
        let begin = Numbered::new(self.earliest.max(self.own_start()), self.dropped);
        let marks = self.numbered_marks().map(|mark| Numbered::new(mark.position, mark.messages));
        [begin].into_iter().chain(marks).take_while(|known| known.position <= position).last()
    }
}

/// Messages are read in steps of this size in bytes. Closer boundaries are not searched for.
const NEAR_BYTES: u64 = 64 << 10;

/// The search for the message with a number, among the messages of one incarnation.
///
/// Interpolates between two boundaries with known numbers. Every other step halves the range, so
/// messages of very different sizes do not slow it down.
#[derive(Debug, Clone, Copy)]
pub struct NumberSearch {
    wanted: u64,
    /// At or before the message.
    low: Numbered,
    /// After the message.
    high: Numbered,
    /// No boundary between `low` and this position is known.
    searched: u64,
    /// Whether the next position to ask for is the middle.
    halves: bool,
    /// Whether the last step was to read messages.
    has_read: bool,
}

impl NumberSearch {
    /// Searches between two boundaries. `low` has no more messages before it than the wanted one,
    /// and `high` has more.
    pub fn new(wanted: u64, low: Numbered, high: Numbered) -> Self {
        Self { wanted, low, high, searched: low.position, halves: false, has_read: false }
    }

    /// Returns the next step: a position for which to ask the storage for the last numbered
    /// boundary at or before it. `None` if the next step is to read messages from
    /// [`low`](Self::low) on.
    ///
    /// Pass the boundary that was found, or the one after the messages, to [`learn`](Self::learn).
    pub fn next_position(&mut self) -> Option<u64> {
        let begin = self.searched.max(self.low.position);
        if self.high.position.saturating_sub(begin) <= NEAR_BYTES {
            return None;
        }
        let bytes = u128::from(self.high.position - self.low.position);
        let messages = u128::from((self.high.messages - self.low.messages).max(1));
        let distance = u128::from(self.wanted - self.low.messages) * bytes / messages;
        // No more than the distance to `high`, which is a `u64`. The estimate is a little before
        // the message, because the boundary that is found should not be after it.
        let estimate = (self.low.position + distance as u64).saturating_sub(NEAR_BYTES / 2);
        // If the message was not there, the estimate is wrong, and the range must get smaller
        // first.
        self.has_read = estimate <= begin && !self.has_read;
        if self.has_read {
            return None;
        }
        let guess = if self.halves || estimate <= begin {
            begin + (self.high.position - begin) / 2
        } else {
            estimate
        };
        self.halves = !self.halves;
        Some(guess)
    }

    /// The last known boundary before the message.
    pub fn low(&self) -> Numbered {
        self.low
    }

    /// Adds a boundary. No other boundary between it and the position `searched` is known.
    pub fn learn(&mut self, found: Numbered, searched: u64) {
        if found.messages > self.wanted {
            self.high = found;
            return;
        }
        if found.position > self.low.position {
            self.low = found;
        }
        self.searched = self.searched.max(searched);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    /// Finds a message of a stream whose storage knows every `dense`-th boundary. Returns its
    /// position and the number of steps.
    fn find(ends: &[u64], dense: usize, wanted: usize) -> (u64, u32) {
        let begin = |number: usize| if number == 0 { 0 } else { ends[number - 1] };
        let at = |number: usize| Numbered::new(begin(number), number as u64);
        let mut search = NumberSearch::new(wanted as u64, at(0), at(ends.len()));
        for steps in 1.. {
            if let Some(position) = search.next_position() {
                let number = ends.partition_point(|end| *end <= position);
                search.learn(at(number / dense * dense), position);
                continue;
            }
            let first = search.low().messages as usize;
            let until = search.low().position + NEAR_BYTES;
            let end = ends.partition_point(|end| *end <= until).max(first + 1);
            if (first..end).contains(&wanted) {
                return (begin(wanted), steps);
            }
            search.learn(at(end), begin(end));
        }
        unreachable!()
    }

    fn ends(sizes: impl Iterator<Item = u64>) -> Vec<u64> {
        let mut end = 0;
        let add = |size| {
            end += size;
            end
        };
        sizes.map(add).collect()
    }

    #[test]
    fn a_message_of_a_long_stream_is_found_in_a_few_steps() {
        let count = 1_000_000;
        let even = ends((0..count).map(|number| 50 + number % 100));
        // The second half has much larger messages.
        let uneven = ends((0..count).map(|number| if number < count / 2 { 10 } else { 2000 }));
        for (ends, most) in [(even, 2), (uneven, 20)] {
            for wanted in (0..count as usize).step_by(99_991).chain([0, 1, 999_999]) {
                let (position, steps) = find(&ends, 100, wanted);
                assert_eq!(position, if wanted == 0 { 0 } else { ends[wanted - 1] });
                assert!(steps <= most, "{steps} steps for message {wanted}");
            }
        }
    }

    proptest! {
        #[test]
        fn every_message_is_found(
            sizes in proptest::collection::vec(1u64..200_000, 1..300),
            dense in 1usize..400,
            wanted in 0usize..300,
        ) {
            let ends = ends(sizes.into_iter());
            let wanted = wanted % ends.len();
            let (position, steps) = find(&ends, dense, wanted);
            prop_assert_eq!(position, if wanted == 0 { 0 } else { ends[wanted - 1] });
            prop_assert!(steps < 1000);
        }
    }
}
