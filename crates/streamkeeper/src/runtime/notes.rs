//! Notes: small values that one process leaves for the next, beside the streams.
//!
//! A note is the last message of a stream below `__ds/notes/`. So backups, archives and exports
//! contain it, and versions that do not know it ignore it. The log's `FORMAT.md` lists the notes.

use std::fmt;
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use streamkeeper_protocol::stream::{Record, StreamConfig, StreamState};
use streamkeeper_protocol::{Batch, StreamName, Timestamp};
use streamkeeper_storage::{Entry, NOTES_PREFIX, Range, Storage, StorageError};

use super::seeded::Rng;

/// The version of all notes.
const VERSION: u64 = 1;

/// A place for notes.
#[async_trait]
pub trait Notes: Send + Sync + 'static {
    /// Reads a note; `None` if it was never written. A lost note is [`StorageError::Corrupt`].
    async fn read(&self, name: &str) -> Result<Option<Bytes>, StorageError>;

    /// Replaces a note, durably.
    async fn write(&self, name: &str, note: Bytes, now: Timestamp) -> Result<(), StorageError>;

    /// Whether other running processes write the same notes.
    fn is_shared(&self) -> bool {
        false
    }
}

impl dyn Notes {
    /// Reads a note as JSON. A missing note is the default value.
    pub async fn load<T: DeserializeOwned + Default>(&self, name: &str) -> Result<T, StorageError> {
        let Some(note) = self.read(name).await? else { return Ok(T::default()) };
        let invalid =
            |why: &dyn fmt::Display| StorageError::Corrupt(format!("the note `{name}`: {why}"));
        let note: Value = serde_json::from_slice(&note).map_err(|error| invalid(&error))?;
        if note["version"] != VERSION {
            return Err(invalid(&format!("unknown version {}", note["version"])));
        }
        T::deserialize(&note["content"]).map_err(|error| invalid(&error))
    }

    /// Replaces a note by a value as JSON.
    pub async fn store(
        &self,
        name: &str,
        content: &(impl Serialize + Sync),
        now: Timestamp,
    ) -> Result<(), StorageError> {
        let note = json!({ "version": VERSION, "content": content });
        self.write(name, note.to_string().into(), now).await
    }
}

/// The notes in a storage that only one system uses.
pub struct StoredNotes(pub Arc<dyn Storage>);

impl StoredNotes {
    async fn state(&self, name: &StreamName) -> Result<Option<StreamState>, StorageError> {
        self.0.load_without_producers(name).await
    }
}

pub(super) fn stream_of(note: &str) -> Result<StreamName, StorageError> {
    let name = StreamName::stored(&format!("{NOTES_PREFIX}{note}"));
    name.map_err(|error| StorageError::NotReady(error.to_string()))
}

#[async_trait]
impl Notes for StoredNotes {
    async fn read(&self, name: &str) -> Result<Option<Bytes>, StorageError> {
        let name = stream_of(name)?;
        if !self.0.has_stream(&name) {
            return Ok(None);
        }
        let Some(state) = self.state(&name).await? else { return Ok(None) };
        if state.stored_bytes() == 0 {
            return Err(StorageError::Corrupt(format!("a repair has emptied `{name}`")));
        }
        // Only the last message contains the last byte.
        let from = state.tail.saturating_sub(1);
        let range = Range { name: Some(name), id: state.id, from, until: state.tail, max_bytes: 1 };
        Ok(self.0.read(range).await?.first().map(|chunk| chunk.batch.payload().clone()))
    }

    async fn write(&self, name: &str, note: Bytes, at: Timestamp) -> Result<(), StorageError> {
        let name = stream_of(name)?;
        let batch = Batch::one(note);
        let commit =
            |id, follows, record| self.0.commit(Entry { name: name.clone(), id, follows, record });
        let Some(state) = self.state(&name).await? else {
            let id =
                Rng::new(at.as_millis().unsigned_abs() ^ name.as_str().len() as u64).next_id(at);
            let config = StreamConfig::default();
            let created = Record::Created { id, config, origin: None, batch, closed: false, at };
            return commit(id, 0, created).await;
        };
        let appended =
            Record::Appended { batch, producer: None, note: None, seq: None, closes: false, at };
        commit(state.id, state.version, appended).await?;
        let truncated = Record::Truncated { before: state.tail, messages: state.messages };
        commit(state.id, state.version + 1, truncated).await
    }
}
