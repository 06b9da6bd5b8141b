//! Memos: small values that one process leaves for the next, beside the streams.
//!
//! A memo is the last message of a stream below `__ds/notes/`. So backups, archives and exports
//! contain it, and versions that do not know it ignore it. The log's `FORMAT.md` lists the memos.

use std::fmt;
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use streamkeeper_protocol::stream::{Record, StreamConfig, StreamState};
use streamkeeper_protocol::{Batch, StreamName, Timestamp};
use streamkeeper_storage::{Entry, MEMOS_PREFIX, Range, Storage, StorageError};

use super::seeded::Rng;

/// The version of all memos.
const VERSION: u64 = 1;

/// A place for memos.
#[async_trait]
pub trait Memos: Send + Sync + 'static {
    /// Reads a memo; `None` if it was never written. A lost memo is [`StorageError::Corrupt`].
    async fn read(&self, name: &str) -> Result<Option<Bytes>, StorageError>;

    /// Replaces a memo, durably.
    async fn write(&self, name: &str, memo: Bytes, now: Timestamp) -> Result<(), StorageError>;

    /// Whether other running processes write the same memos.
    fn is_shared(&self) -> bool {
        false
    }
}

impl dyn Memos {
    /// Reads a memo as JSON. A missing memo is the default value.
    pub async fn load<T: DeserializeOwned + Default>(&self, name: &str) -> Result<T, StorageError> {
        let Some(memo) = self.read(name).await? else { return Ok(T::default()) };
        let invalid =
            |why: &dyn fmt::Display| StorageError::Corrupt(format!("the note `{name}`: {why}"));
        let memo: Value = serde_json::from_slice(&memo).map_err(|error| invalid(&error))?;
        if memo["version"] != VERSION {
            return Err(invalid(&format!("unknown version {}", memo["version"])));
        }
        T::deserialize(&memo["content"]).map_err(|error| invalid(&error))
    }

    /// Replaces a memo by a value as JSON.
    pub async fn store(
        &self,
        name: &str,
        content: &(impl Serialize + Sync),
        now: Timestamp,
    ) -> Result<(), StorageError> {
        let memo = json!({ "version": VERSION, "content": content });
        self.write(name, memo.to_string().into(), now).await
    }
}

/// The memos in a storage that only one system uses.
pub struct StoredMemos(pub Arc<dyn Storage>);

impl StoredMemos {
    async fn state(&self, name: &StreamName) -> Result<Option<StreamState>, StorageError> {
        self.0.load_without_producers(name).await
    }
}

pub(super) fn stream_of(memo: &str) -> Result<StreamName, StorageError> {
    let name = StreamName::stored(&format!("{MEMOS_PREFIX}{memo}"));
    name.map_err(|error| StorageError::NotReady(error.to_string()))
}

#[async_trait]
impl Memos for StoredMemos {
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

    async fn write(&self, name: &str, memo: Bytes, at: Timestamp) -> Result<(), StorageError> {
        let name = stream_of(name)?;
        let batch = Batch::one(memo);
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
