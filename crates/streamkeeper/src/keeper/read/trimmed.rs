//! Reads of trimmed messages, and reads that a trim has overtaken.
//!
//! The storage drops messages before the actor publishes the view that says so. A caller who has
//! learnt of a trim from the storage must answer like that view, and only after it is published.

use std::ops::Range;

use streamkeeper_protocol::StreamName;
use streamkeeper_protocol::stream::{Cut, Trimmed};
use streamkeeper_storage::StorageError;

use super::page_of;
use crate::stream::{Live, Message, Removal, read_through};
use crate::{Page, ReadError, SharedChunk, Streamkeeper};

impl Streamkeeper {
    /// Reads the first page of trimmed messages that the storage still has between two positions.
    /// The storage may have dropped messages that no fork needs, so the page may begin later, or
    /// be empty.
    pub(in crate::keeper) async fn trimmed_page(
        &self,
        live: &Live,
        positions: Range<u64>,
        max_bytes: u64,
    ) -> Result<Page, ReadError> {
        let end = positions.end;
        let stored =
            read_through(&*self.system.runtime.storage, live, positions, max_bytes).await?;
        Ok(page_of(live, end, stored.into_iter().map(SharedChunk::new).collect()))
    }

    /// Returns the current view of the same incarnation, once it begins at `earliest` or later. The
    /// storage must have dropped the messages before that position.
    pub(in crate::keeper) async fn view_after_trim(
        &self,
        name: &StreamName,
        live: &Live,
        earliest: u64,
    ) -> Result<Live, ReadError> {
        let (_, mut current) = self.find_live(name).await?;
        if current.earliest < earliest {
            // It drops nothing, and is answered after all earlier records are published.
            let removal = Removal::Requested(Cut { before: 0, messages: 0 });
            let barrier = |reply| Message::Remove { id: live.id, removal, reply };
            self.system.registry.call(name, barrier).await?;
            (_, current) = self.find_live(name).await?;
        }
        if current.id == live.id { Ok(current) } else { Err(ReadError::NotFound) }
    }

    /// Returns the view with which to read again, after the storage has not returned the message
    /// at `position`. `None` if the reason is unknown.
    pub(super) async fn view_without(
        &self,
        live: &Live,
        position: u64,
    ) -> Result<Option<Live>, ReadError> {
        let storage = &self.system.runtime.storage;
        let Some(name) = storage.name_of(live.id) else { return Ok(None) };
        let state = storage.load_without_producers(&name).await.ok().flatten();
        let Some(state) = state.filter(|state| state.id == live.id) else { return Ok(None) };
        if state.earliest <= position {
            let lost = StorageError::Corrupt(format!("no data at position {position}"));
            return if live.lineage.is_none() { Err(lost.into()) } else { Ok(None) };
        }
        // Reads work while the actor cannot answer.
        let current = self.view_after_trim(&name, live, state.earliest).await.ok();
        let current = current.filter(|current| current.earliest >= state.earliest);
        let earliest = current.as_ref().map_or(state.earliest, |current| current.earliest);
        if earliest > live.tail {
            return current.map(Some).ok_or(Trimmed { earliest: live.offset(earliest) }.into());
        }
        // The caller has planned its page with the old tail.
        let mut trimmed = live.clone();
        trimmed.earliest = earliest;
        Ok(Some(trimmed))
    }
}
