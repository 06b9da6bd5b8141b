//! The memos of a cluster. They are stored as shared values instead of streams, because a stream
//! would belong to one node.

use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use streamkeeper::Timestamp;
use streamkeeper::server::Memos;
use streamkeeper_storage::StorageError;

use super::{SharedStorage, SharedValue};

pub(crate) struct SharedMemos(pub(crate) Arc<dyn SharedStorage>);

impl SharedMemos {
    /// A memo that was never written is empty.
    async fn value(&self, name: &str) -> Result<SharedValue, StorageError> {
        self.0.shared_value(&key(name), Vec::new()).await.map_err(StorageError::NotReady)
    }
}

fn key(name: &str) -> String {
    format!("note.{name}")
}

#[async_trait]
impl Memos for SharedMemos {
    fn is_shared(&self) -> bool {
        true
    }

    async fn read(&self, name: &str) -> Result<Option<Bytes>, StorageError> {
        let memo = self.value(name).await?.value;
        Ok((!memo.is_empty()).then(|| memo.into()))
    }

    async fn write(&self, name: &str, memo: Bytes, _: Timestamp) -> Result<(), StorageError> {
        let current = self.value(name).await?;
        self.0
            .replace_value(&key(name), memo.into(), &current)
            .await
            .map_err(StorageError::NotReady)
    }
}
