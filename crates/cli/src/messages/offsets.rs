//! Arithmetic with the offsets of Streamkeeper, which count bytes. Pure.

use std::sync::Arc;

use streamkeeper_client::StreamOffset;
use streamkeeper_protocol::Offset;

use super::epochs::in_own_epoch;

/// The end of an item, as its distance from a later offset. Most items are printed without their
/// offset, so it is computed only on demand.
#[derive(Debug, Clone)]
pub(crate) struct End {
    later: StreamOffset,
    bytes_before: usize,
    /// The ends of the epochs that the distance may span.
    epochs: Arc<[Offset]>,
}

impl From<StreamOffset> for End {
    fn from(offset: StreamOffset) -> Self {
        Self { later: offset, bytes_before: 0, epochs: Arc::default() }
    }
}

impl End {
    /// The end of a batch that may span these epochs.
    pub(crate) fn of_batch(later: StreamOffset, epochs: Arc<[Offset]>) -> Self {
        Self { later, bytes_before: 0, epochs }
    }

    pub(crate) fn earlier(self, bytes: usize) -> Self {
        Self { bytes_before: self.bytes_before + bytes, ..self }
    }

    /// Returns `None` if the offset would have to be computed from that of another server.
    pub(crate) fn offset(&self) -> Option<StreamOffset> {
        match self.bytes_before {
            0 => Some(self.later.clone()),
            bytes => {
                let counted = self.later.as_str().parse::<Offset>().ok()?.earlier(bytes as u64)?;
                Some(in_own_epoch(counted, &self.epochs).to_string().into())
            }
        }
    }
}

/// Whether a position has the form of an offset of Streamkeeper.
pub(crate) fn is_offset(text: &str) -> bool {
    text.parse::<Offset>().is_ok()
}

/// The offset some bytes before another one, if that has the form of Streamkeeper.
pub(crate) fn earlier(offset: &StreamOffset, by: usize) -> Option<StreamOffset> {
    Some(offset.as_str().parse::<Offset>().ok()?.earlier(by as u64)?.to_string().into())
}

/// Bytes between two offsets of Streamkeeper.
pub(crate) fn distance(from: &str, to: &StreamOffset) -> Option<usize> {
    let position = |offset: &str| offset.parse().ok().map(Offset::position);
    position(to.as_str())?.checked_sub(position(from)?)?.try_into().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn offsets_of_streamkeeper_count_bytes() {
        let end = StreamOffset::from("0901759858850485_0000000000000014");
        let start = earlier(&end, 10).expect("an offset");
        assert_eq!(start.as_str(), "0901759858850485_0000000000000004");
        assert_eq!(distance(start.as_str(), &end), Some(10));
        assert_eq!(earlier(&end, 15), None);
        for other in ["-1", "now", "12", "a_b", "1_2"] {
            assert_eq!(distance(other, &end), None, "{other}");
        }
    }
}
