//! The order in which streams with news are read.

use std::collections::{HashSet, VecDeque};
use std::hash::Hash;

/// Streams that wait for their turn, each at most once. A stream with much data gets one turn after
/// another like all the others, so it delays none of them.
#[derive(Debug)]
pub(super) struct Turns<T> {
    order: VecDeque<T>,
    /// The members of `order`.
    waiting: HashSet<T>,
}

impl<T> Default for Turns<T> {
    fn default() -> Self {
        Self { order: VecDeque::new(), waiting: HashSet::new() }
    }
}

impl<T: Clone + Eq + Hash> Turns<T> {
    /// Adds a stream behind all others, unless it is waiting already.
    pub(super) fn add(&mut self, stream: &T) {
        if self.waiting.insert(stream.clone()) {
            self.order.push_back(stream.clone());
        }
    }

    /// Gives a stream the next turn.
    pub(super) fn add_first(&mut self, stream: &T) {
        if !self.waiting.insert(stream.clone()) {
            self.order.retain(|waiting| waiting != stream);
        }
        self.order.push_front(stream.clone());
    }

    /// Takes the stream whose turn it is.
    pub(super) fn next(&mut self) -> Option<T> {
        let stream = self.order.pop_front()?;
        self.waiting.remove(&stream);
        Some(stream)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.order.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_busy_stream_delays_no_other() {
        let mut turns = Turns::default();
        for stream in ["busy", "a", "busy", "b"] {
            turns.add(&stream);
        }
        let mut order = Vec::new();
        while let Some(stream) = turns.next() {
            order.push(stream);
            if stream == "busy" && order.len() < 6 {
                turns.add(&"busy");
            }
        }
        assert_eq!(order, ["busy", "a", "b", "busy", "busy", "busy"]);
    }

    #[test]
    fn a_stream_may_be_put_first_and_still_waits_only_once() {
        let mut turns = Turns::default();
        turns.add(&1);
        turns.add(&2);
        turns.add_first(&2);
        turns.add_first(&3);
        let order: Vec<u32> = std::iter::from_fn(|| turns.next()).collect();
        assert_eq!(order, [3, 2, 1]);
        assert!(turns.is_empty());
    }
}
