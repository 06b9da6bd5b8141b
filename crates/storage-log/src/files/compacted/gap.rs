//! Gaps: messages that a compacted segment omits between others, because no fork reads them.
//!
//! The number of these messages remains, because the number of an earlier message is counted back
//! from a later one.

use serde::{Deserialize, Serialize};

use super::Stretch;

/// Consecutive messages of a stream that are not stored, because no fork can read them.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Gap {
    /// The position of the first message.
    pub from: u64,
    /// The position after the last message.
    pub until: u64,
    /// Number of messages.
    pub messages: u64,
}

impl From<Gap> for Stretch {
    fn from(gap: Gap) -> Self {
        Self { first: gap.from, end: gap.until, offset: gap.messages, size: 0, index: 0 }
    }
}

impl Stretch {
    /// Whether the segment omits the messages of this stretch.
    pub(crate) fn is_gap(&self) -> bool {
        self.size == 0
    }

    /// The stretch as a gap; `None` if its messages are stored.
    pub(crate) fn gap(&self) -> Option<Gap> {
        self.is_gap().then_some(Gap { from: self.first, until: self.end, messages: self.offset })
    }
}
