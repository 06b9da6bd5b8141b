//! Resolves the start of a read (sections 5.6 and 8).

use serde::{Deserialize, Serialize};

use super::Epochs;
use crate::{Offset, ReadFrom};

/// The offset lies before the earliest available data.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the data before offset {earliest} was deleted, by a trim or by retention")]
pub struct Trimmed {
    /// The earliest available offset.
    pub earliest: Offset,
}

/// The offset belongs to an earlier stream with the same name, to another stream, or to lost data.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[error(
    "the offset is of another stream, a deleted one, or messages that were lost, as in a restore"
)]
pub struct Stale;

/// Reason why a read cannot start at an offset.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Misplaced {
    /// Retention has removed the data at the offset.
    #[error(transparent)]
    Trimmed(#[from] Trimmed),
    /// The offset belongs to another stream or incarnation.
    #[error(transparent)]
    Stale(#[from] Stale),
}

/// Returns the position at which a read starts. `-1` means the earliest data. Offsets past the tail
/// are reduced to the tail.
pub fn resolve_start(
    from: ReadFrom,
    epochs: &Epochs,
    earliest: u64,
    tail: u64,
) -> Result<u64, Misplaced> {
    match from {
        // The caller refines these: times with [`position_at`](super::StreamState::position_at),
        // and message counts by reading the messages.
        ReadFrom::Start | ReadFrom::Since(_) => Ok(earliest),
        ReadFrom::Now | ReadFrom::Last(_) | ReadFrom::Before(..) => Ok(tail),
        ReadFrom::At(offset) => match epochs.start_of_read(offset).ok_or(Stale)? {
            start if start < earliest => Err(Trimmed { earliest: epochs.offset(earliest) }.into()),
            start => Ok(start.min(tail)),
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_begin_within_what_is_kept() {
        let at = |position| ReadFrom::At(Offset::new(position));
        let id = "0190000000007000800000000000002a".parse().unwrap();
        let stream = Epochs::of(id);
        let start = |from| resolve_start(from, &stream, 10, 20);
        assert_eq!(start(ReadFrom::Start), Ok(10));
        assert_eq!(start(ReadFrom::Now), Ok(20));
        assert_eq!(start(at(15)), Ok(15));
        assert_eq!(start(at(99)), Ok(20));
        assert_eq!(start(at(9)), Err(Trimmed { earliest: Offset::new(10) }.into()));
        assert_eq!(start(ReadFrom::At(stream.offset(15))), Ok(15));
        let other: Offset = "0000000000000007_0000000000000015".parse().unwrap();
        assert_eq!(start(ReadFrom::At(other)), Err(Stale.into()));
    }
}
