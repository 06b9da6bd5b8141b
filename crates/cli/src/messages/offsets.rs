//! Arithmetic with the offsets of Streamkeeper, which count bytes. Pure.

use streamkeeper_client::{Stream, StreamOffset};
use streamkeeper_protocol::Offset;

/// The end of an item, as its distance from a later offset. Most items are printed without their
/// offset, so it is computed only on demand.
#[derive(Debug, Clone)]
pub(crate) struct End {
    later: StreamOffset,
    bytes_before: usize,
}

impl From<StreamOffset> for End {
    fn from(offset: StreamOffset) -> Self {
        Self { later: offset, bytes_before: 0 }
    }
}

impl End {
    pub(crate) fn earlier(self, bytes: usize) -> Self {
        Self { bytes_before: self.bytes_before + bytes, ..self }
    }

    /// Returns `None` if the offset would have to be computed from that of another server.
    pub(crate) fn offset(&self) -> Option<StreamOffset> {
        match self.bytes_before {
            0 => Some(self.later.clone()),
            bytes => earlier(&self.later, bytes),
        }
    }
}

/// Requests pages in which all offsets have the epoch of the page's end. Otherwise the offset that
/// is computed for a message would change whenever a restart begins another epoch.
pub(crate) fn countable(stream: Stream) -> Stream {
    stream.with_parameter("page-end", "epoch")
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
