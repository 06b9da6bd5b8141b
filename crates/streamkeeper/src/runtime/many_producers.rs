//! The streams that approach the limit of producers, so that operators learn of them early.

use std::collections::BTreeMap;

use parking_lot::Mutex;
use streamkeeper_protocol::StreamName;
use streamkeeper_protocol::stream::MAX_PRODUCERS;

/// Number of producers with chosen ids from which a stream is reported.
const REPORTED_FROM: usize = MAX_PRODUCERS / 5;

/// The number of producers of each reported stream. It contains only streams that were active since
/// the start, and stays small because each entry stands for megabytes of stored state.
#[derive(Default)]
pub(crate) struct ManyProducers(Mutex<BTreeMap<StreamName, usize>>);

impl ManyProducers {
    /// Notes that the number of a stream's producers has changed. It is 0 if the stream has ended.
    pub(crate) fn note(&self, name: &StreamName, before: usize, after: usize) {
        if before == after || before.max(after) < REPORTED_FROM {
            return;
        }
        if after < REPORTED_FROM {
            self.0.lock().remove(name);
            return;
        }
        let is_new = self.0.lock().insert(name.clone(), after).is_none();
        if is_new {
            tracing::warn!(
                stream = %name,
                producers = after,
                limit = MAX_PRODUCERS,
                "a stream approaches its limit of producers; reuse their ids with higher epochs"
            );
        }
    }

    /// The number of producers of each reported stream.
    pub(crate) fn counts(&self) -> Vec<usize> {
        self.0.lock().values().copied().collect()
    }
}
