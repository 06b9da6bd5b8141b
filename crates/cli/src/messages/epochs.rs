//! The epochs of a stream: the first half of its offsets, which changes after a restart. Without
//! them, an offset that is counted back from the end of a page would change with each restart.

use std::sync::Arc;

use streamkeeper_client::{Client, DataBatch, StreamOffset};
use streamkeeper_protocol::Offset;

/// The last offset of each earlier epoch of a stream.
#[derive(Debug, Clone, Default)]
pub(crate) struct EpochEnds {
    /// Oldest first.
    pub(super) ends: Arc<[Offset]>,
    /// An offset in the newest epoch that the list covers.
    known_until: Option<StreamOffset>,
}

impl EpochEnds {
    /// The empty list of a reader that needs no offsets before this one.
    pub(crate) fn known_until(first: Option<StreamOffset>) -> Self {
        Self { known_until: first, ..Self::default() }
    }

    /// Asks the server if a batch ends in an epoch that the list does not cover.
    ///
    /// A failure leaves the list as it is. The server also accepts a later epoch for a position,
    /// and the next read reports what is wrong.
    pub(crate) async fn update(&mut self, client: &Client, path: &str, batch: &DataBatch) {
        if batch.data.is_empty()
            || epoch(&batch.next_offset) <= self.known_until.as_ref().and_then(epoch)
        {
            return;
        }
        let listing = client.stream(path).with_parameter("epochs", "true");
        let Ok(listed) = listing.read(StreamOffset::now()).await else { return };
        let ends: Vec<&str> = serde_json::from_slice(&listed.data).unwrap_or_default();
        self.ends = ends.into_iter().filter_map(|end| end.parse().ok()).collect();
        self.known_until = Some(listed.next_offset);
    }
}

/// Replaces the epoch of an offset that was counted back from a later one.
pub(super) fn in_own_epoch(counted: Offset, ends: &[Offset]) -> Offset {
    let end = ends.get(ends.partition_point(|end| end.position() < counted.position()));
    let own = end.and_then(|end| end.earlier(end.position() - counted.position()));
    // A later epoch is that of a stream which has taken the name meanwhile.
    own.filter(|own| own.token() < counted.token()).unwrap_or(counted)
}

fn epoch(offset: &StreamOffset) -> Option<&str> {
    offset.as_str().split_once('_').map(|(epoch, _)| epoch)
}
