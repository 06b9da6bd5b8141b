//! Large states. A stream can have many producers, so its state may have many megabytes. Memory
//! holds only the producers that have appended since the last compaction. The others are
//! read from the compacted segment when the stream is loaded or compacted again; commits do not
//! need them.

use std::ops::Range;

use streamkeeper_protocol::stream::{Producers, StreamState};
use streamkeeper_storage::StorageError;

use super::slot::Slot;
use super::stream::Stream;
use crate::codec;
use crate::engine::Engine;
use crate::files::compacted::{CompactedReader, CompactedState, Cover};

/// A state from memory, and the location of the producers that it lacks.
pub(crate) struct FoundState {
    state: StreamState,
    compacted: Option<(CompactedReader, CompactedState)>,
}

/// A state to write to a compacted segment.
pub(crate) struct StateToCompact {
    pub(crate) encoded: Vec<u8>,
    /// The earliest kept position.
    pub(crate) kept: u64,
    /// Later positions that no fork can read.
    pub(crate) unread: Vec<Range<u64>>,
    /// The producers that memory held, if it does not need them once the state is compacted.
    pub(crate) producers: Option<Producers>,
}

impl FoundState {
    /// Whether nothing must be read from disk.
    pub(crate) fn is_whole(&self) -> bool {
        self.compacted.is_none()
    }

    /// Returns the whole state. Blocks on the disk, if [`is_whole`](Self::is_whole) is false.
    pub(crate) fn read(mut self) -> Result<StreamState, StorageError> {
        if let Some((reader, at)) = self.compacted {
            let bytes = reader.read_state(self.state.id, &at)?;
            let compacted = codec::unmark(&bytes).and_then(|(_, state)| codec::decode_state(state));
            let compacted =
                compacted.map_err(|error| reader.corrupt(&format!("a state: {error}")))?;
            let mut producers = compacted.producers;
            producers.update(&self.state.producers);
            producers.forget_idle(self.state.touched_at);
            self.state.producers = producers;
        }
        Ok(self.state)
    }
}

impl Engine {
    /// Adds the location of the missing producers to a state. Call it while the stream is locked,
    /// so that their segment exists.
    pub(crate) fn with_location(
        &self,
        state: StreamState,
        compacted: Option<(Cover, CompactedState)>,
    ) -> Result<FoundState, StorageError> {
        let missing =
            || StorageError::Corrupt("a compacted segment with a state is missing".into());
        let locate = |(cover, at)| {
            let segments = self.compacted.read();
            segments.get(&cover).map(|segment| (segment.reader.clone(), at)).ok_or_else(missing)
        };
        Ok(FoundState { state, compacted: compacted.map(locate).transpose()? })
    }

    /// The durable state of a stream as it is written to a compacted segment. Only the thread that
    /// removes compacted segments may call it.
    pub(crate) fn state_to_compact(&self, stream: &Stream) -> Result<StateToCompact, StorageError> {
        let found = stream.peek(|slot| match slot.producers {
            None => Err(small_state(slot, self.options.large_state_bytes())),
            Some(compacted) => Ok((slot.without_messages(), compacted)),
        });
        let (mut slot, compacted) = match found {
            Ok(large) => large,
            Err(small) => return Ok(small),
        };
        let kept = slot.extent().kept;
        let in_memory = slot.decoded()?.clone();
        let producers = Some(in_memory.producers.clone());
        match self.with_location(in_memory, Some(compacted)).and_then(FoundState::read) {
            Ok(state) => *slot.decoded()? = state,
            // Both copies are damaged. The messages stay readable for a repair.
            Err(error @ StorageError::Corrupt(_)) => {
                self.mark_damaged(compacted.0, &error);
                slot.corrupt.get_or_insert(error.to_string());
                stream.edit(|known| known.corrupt.clone_from(&slot.corrupt));
            }
            Err(error) => return Err(error),
        }
        Ok(StateToCompact { encoded: slot.compacted_state(), kept, unread: slot.unread, producers })
    }
}

/// The state of a stream whose producers are all in memory. If it is large, they need not stay.
fn small_state(slot: &mut Slot, large_bytes: usize) -> StateToCompact {
    let encoded = slot.compacted_state();
    let kept = slot.extent().kept;
    let is_large = encoded.len() >= large_bytes;
    let producers = is_large.then(|| slot.state().ok().map(|state| state.producers.clone()));
    let producers = producers.flatten().filter(|producers| !producers.is_empty());
    StateToCompact { encoded, kept, unread: slot.unread.clone(), producers }
}
