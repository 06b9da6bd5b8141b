//! The streams that a claim or a call of a webhook receives.

use std::collections::HashMap;
use std::ops::Bound;

use super::ledger::Ledger;
use super::{MAX_WAKE_STREAMS, StreamInfo};
use crate::StreamName;

/// The streams that the last claim or webhook call has received.
#[derive(Debug, Clone, Default)]
pub(super) struct WakeStreams {
    /// The positions of their tails at that time.
    tails: HashMap<StreamName, u64>,
    /// The last of them. If one wake cannot contain all streams, the next one starts after it.
    last: Option<StreamName>,
}

impl WakeStreams {
    /// Returns the linked streams with pending work. If one wake cannot contain all of them,
    /// successive wakes rotate through them.
    pub(super) fn select(&mut self, ledger: &Ledger) -> Vec<StreamInfo> {
        let pending = ledger.pending();
        let after = self.last.take().filter(|_| pending.len() > MAX_WAKE_STREAMS);
        let from = after.as_ref().map_or(Bound::Unbounded, Bound::Excluded);
        let behind = pending.range::<StreamName, _>((from, Bound::Unbounded));
        let before = after.iter().flat_map(|after| pending.range::<StreamName, _>(..=after));
        let streams = behind.chain(before).take(MAX_WAKE_STREAMS);
        let streams: Vec<StreamInfo> = streams.filter_map(|path| info(ledger, path)).collect();
        self.last = streams.last().map(|last| last.path.clone());
        self.tails = streams.iter().map(|info| (info.path.clone(), info.tail)).collect();
        streams
    }

    /// Whether the holder of the lease has received data of a stream, and not acknowledged all.
    pub(super) fn is_in_lease(&self, ledger: &Ledger, stream: &StreamName) -> bool {
        let both = self.tails.get(stream).zip(ledger.waits().get(stream));
        ledger.state().has_lease() && both.is_some_and(|(tail, wait)| wait.acked < *tail)
    }

    /// The number of streams that are [in the lease](Self::is_in_lease).
    pub(super) fn count_in_lease(&self, ledger: &Ledger) -> usize {
        self.tails.keys().filter(|stream| self.is_in_lease(ledger, stream)).count()
    }
}

fn info(ledger: &Ledger, path: &StreamName) -> Option<StreamInfo> {
    let link = ledger.state().links.get(path)?;
    let tail = ledger.linked_tail(path).map_or(link.acked, |tail| tail.position);
    Some(StreamInfo {
        path: path.clone(),
        link_type: link.link_type(),
        life: link.life,
        acked: link.acked,
        tail,
        acked_offset: ledger.offset(path, link.acked),
        tail_offset: ledger.offset(path, tail),
        has_pending: ledger.pending().contains(path),
    })
}
