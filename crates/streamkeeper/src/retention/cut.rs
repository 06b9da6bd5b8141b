//! Finds the message boundary at which a planned trim ends, by reading from storage.

use streamkeeper_protocol::StreamName;
use streamkeeper_protocol::stream::{Compaction, Cut};
use streamkeeper_storage::{Storage, StorageError};

use crate::stream::{Live, read_through};

/// The bytes read at once when searching for the cut.
const PAGE_BYTES: u64 = 256 << 10;

/// Finds the cut; `None` if the messages or the stream have been dropped meanwhile.
pub(super) async fn find_cut(
    storage: &dyn Storage,
    name: &StreamName,
    live: &Live,
    plan: Compaction,
) -> Result<Option<Cut>, StorageError> {
    match (CutSearch { storage, name, live, plan }).run().await {
        Err(StorageError::NotFound) => Ok(None),
        found => found,
    }
}

struct CutSearch<'a> {
    storage: &'a dyn Storage,
    name: &'a StreamName,
    live: &'a Live,
    plan: Compaction,
}

impl CutSearch<'_> {
    async fn run(mut self) -> Result<Option<Cut>, StorageError> {
        let mut ends = Vec::new();
        let mut pages = 0_u64;
        loop {
            if let Some(cut) = self.plan.look(self.own_start(), ends.drain(..)) {
                return Ok(Some(cut));
            }
            // A stream's marks fit its own limits. For those of a rule, the cut may be far away.
            if pages == 1 {
                self.skip_ahead().await?;
            }
            let from = self.plan.from.position;
            let chunks = read_through(self.storage, self.live, from..self.live.tail, PAGE_BYTES);
            let chunks = chunks.await?;
            if chunks.first().is_none_or(|first| first.position != from) {
                return Ok(None);
            }
            ends.extend(chunks.iter().flat_map(|chunk| chunk.messages()).map(|(_, end)| end));
            drop(chunks);
            pages += 1;
            // Storage may never make this loop wait, so yield explicitly.
            tokio::task::yield_now().await;
        }
    }

    /// The position at which the stream's own messages begin.
    fn own_start(&self) -> u64 {
        let parent = self.live.lineage.as_ref().and_then(|lineage| lineage.last());
        parent.map_or(0, |parent| parent.until)
    }

    /// Moves the search close to the cut, by bisecting the boundaries that the storage knows.
    async fn skip_ahead(&mut self) -> Result<(), StorageError> {
        let mut low = self.plan.from.position.max(self.own_start());
        let mut high = self.live.tail;
        while high.saturating_sub(low) > PAGE_BYTES {
            let middle = low + (high - low) / 2;
            let known = self.storage.numbered_before(Some(self.name), self.live.id, middle).await?;
            let Compaction { from, min_position, min_messages, .. } = &mut self.plan;
            match known.filter(|known| known.position > from.position) {
                Some(known) if known.position < *min_position || known.messages < *min_messages => {
                    from.position = known.position;
                    from.messages = known.messages;
                    low = middle;
                }
                Some(known) => high = known.position,
                None => low = middle,
            }
        }
        Ok(())
    }
}
