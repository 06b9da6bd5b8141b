//! The latest records of a stream, which JetStream has only in the journal of its shard.

use streamkeeper_protocol::stream::Record;
use streamkeeper_storage::{Chunk, Range, StorageError};

use crate::format::group::{self, Group, Records};

/// The records that follow the last group of a stream. They stay in memory until its next group
/// contains them.
#[derive(Debug, Clone)]
pub(crate) struct Journaled {
    /// The tail of the stream before the first record.
    pub(crate) position: u64,
    pub(crate) records: Records,
}

impl Journaled {
    pub(crate) fn at(position: u64) -> Self {
        Self { position, records: Records::default() }
    }

    pub(crate) fn push(&mut self, record: &Record) {
        self.records.push(record);
    }

    /// Completes the page for a range with the messages of these records. The chunks that it has so
    /// far end where they begin.
    pub(crate) fn complete(
        &self,
        mut page: Vec<Chunk>,
        range: &Range,
    ) -> Result<Vec<Chunk>, StorageError> {
        page.extend(self.group()?.into_chunk(self.position));
        Ok(Chunk::page(&page, range.from, range.until, range.max_bytes))
    }

    /// Decodes the records, as a group without a state.
    pub(crate) fn group(&self) -> Result<Group, StorageError> {
        let decoded = group::decode(&group::encode(None, &self.records, &[]));
        decoded.map_err(|error| StorageError::Corrupt(format!("records of the journal: {error}")))
    }
}
