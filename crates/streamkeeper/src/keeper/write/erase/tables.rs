//! Shows a [`TableErasure`] the messages of a table and of its forks.

use std::ops::Range;

use streamkeeper_protocol::json::{TableErasure, TableView};
use streamkeeper_protocol::stream::{StreamId, StreamState};
use streamkeeper_storage::{self as storage, StorageError};

use super::forks::{Heir, Source, first_own};
use super::search::{PAGE_BYTES, Search};
use crate::ReadError;

/// Memory for the rows of a table. Further rows need another pass over the table.
const ROWS_BYTES: usize = if cfg!(test) { 1000 } else { 32 << 20 };

impl Search<'_> {
    /// Decides how the named changes of a stream are erased, from a position on. Also returns the
    /// position before which they have all found room.
    pub(super) async fn plan(
        &self,
        table: &Source,
        from: u64,
    ) -> Result<(TableErasure, u64), ReadError> {
        let config = &table.state.config;
        let mut erasure = TableErasure::new(config.folded);
        let mut end = table.until;
        let mut named = None::<Range<u64>>;
        let mut visit = |message: Range<u64>, data: &[u8]| {
            if erasure.bytes() >= ROWS_BYTES {
                end = message.start;
                return false;
            }
            if self.names(&message, data) {
                erasure.name(data);
                named.get_or_insert(message.clone()).end = message.end;
            }
            true
        };
        if config.content_type.is_json() {
            self.scan(from..table.until, false, &mut visit).await?;
        }
        let Some(named) = named.filter(|_| erasure.bytes() > 0) else { return Ok((erasure, end)) };
        let mut heirs = self.keeper.heirs(&table.state).await?;
        heirs.sort_by_key(|heir| heir.positions.end);
        let readers = Readers { search: self, table, heirs: &heirs, named_until: named.end };
        if config.folded {
            let first = first_own(&table.state).max(table.state.kept());
            return Ok((readers.show(erasure, first).await?, end));
        }
        // In most histories, another change of the type follows soon, and no reset matters.
        let mut decided = readers.show(erasure.clone(), named.start).await?;
        if decided.has_placeholders() {
            let firsts = heirs.iter().map(|heir| heir.positions.start);
            decided = readers.show(erasure, firsts.fold(table.state.earliest, u64::min)).await?;
        }
        Ok((decided, end))
    }
}

/// A table and its forks.
struct Readers<'a> {
    search: &'a Search<'a>,
    table: &'a Source,
    /// Sorted by their fork points.
    heirs: &'a [Heir],
    /// The position after the last named message.
    named_until: u64,
}

impl Readers<'_> {
    /// Shows an erasure the messages of all readers from a position on. The table is read once.
    async fn show(&self, mut erasure: TableErasure, from: u64) -> Result<TableErasure, ReadError> {
        let Source { state: table, is_readable, .. } = self.table;
        let mut view = TableView::default();
        let mut at = from;
        for Heir { state, positions, .. } in self.heirs {
            self.examine(&erasure, &mut view, table, at..positions.end).await?;
            at = at.max(positions.end);
            let mut of_fork = erasure.fork(&mut view, positions);
            if let Some(fork) = state {
                match self.examine(&erasure, &mut of_fork, fork, positions.end..fork.tail).await {
                    // The fork has ended meanwhile.
                    Err(StorageError::NotFound) => continue,
                    examined => examined?,
                }
            }
            erasure.finish(of_fork, positions);
        }
        if *is_readable {
            self.examine(&erasure, &mut view, table, at..table.tail).await?;
            erasure.finish(view, &(table.earliest..table.tail));
        }
        Ok(erasure)
    }

    /// Adds the messages of a stream between two positions to a view. They are read from the
    /// storage, because another system may serve the stream.
    async fn examine(
        &self,
        erasure: &TableErasure,
        view: &mut TableView,
        stream: &StreamState,
        positions: Range<u64>,
    ) -> Result<(), StorageError> {
        let storage = &self.search.keeper.system.runtime.storage;
        let mut at = positions.start;
        for (id, until) in owners(stream) {
            let until = until.min(positions.end);
            let shared_until = self.search.shares_until(id);
            while at < until && !(at >= self.named_until && erasure.is_decided(view)) {
                let range =
                    storage::Range { name: None, id, from: at, until, max_bytes: PAGE_BYTES };
                let chunks = storage.read(range).await?;
                // A trim may have dropped the rest.
                at = chunks.last().map_or(until, |chunk| chunk.end());
                for chunk in chunks {
                    for (start, end) in chunk.messages() {
                        // The casts are safe, because the chunk is in memory. The comma is omitted.
                        let index = |position: u64| (position - chunk.position) as usize;
                        let data = &chunk.batch.payload()[index(start)..index(end) - 1];
                        let is_named =
                            start < shared_until && self.search.names(&(start..end), data);
                        erasure.examine(view, start, data, is_named);
                    }
                }
                tokio::task::yield_now().await;
            }
        }
        Ok(())
    }
}

/// The streams that store the messages of a stream, in order, each with its end position.
fn owners(stream: &StreamState) -> Vec<(StreamId, u64)> {
    let ancestors = stream.origin.iter().flat_map(|origin| origin.lineage.iter());
    let inherited = ancestors.map(|ancestor| (ancestor.id, ancestor.until));
    inherited.chain([(stream.id, stream.tail)]).collect()
}
