//! The streams in which a server leaves memos for its successor.
//!
//! They are stored like other streams, so that copies contain them, but users never see them.
//! [`NamePages`](crate::NamePages) leaves them out of listings, and [`Totals`] out of counts.

/// The beginning of the names of these streams.
pub const MEMOS_PREFIX: &str = "__ds/notes/";

/// The memo about the steps of the clock.
pub const CLOCK_MEMO: &str = "clock";

/// The memo about the retention rules.
pub const RULES_MEMO: &str = "retention-rules";

/// Whether a stream contains a memo.
pub fn is_memo(name: &str) -> bool {
    name.starts_with(MEMOS_PREFIX)
}

/// The number and size of the streams that a tool has processed, without the memos.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Totals {
    /// Number of streams.
    pub streams: u64,
    /// Size of their messages in bytes.
    pub bytes: u64,
}

impl Totals {
    /// Counts a stream.
    pub fn add(&mut self, name: &str, bytes: u64) {
        if !is_memo(name) {
            self.streams += 1;
            self.bytes += bytes;
        }
    }
}
