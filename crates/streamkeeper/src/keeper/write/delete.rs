//! Deleting a stream, and removing the expired ones.

use streamkeeper_protocol::StreamName;
use streamkeeper_protocol::stream::DeleteRejection;
use streamkeeper_storage::{NamePages, StorageError};

use crate::registry::CallError;
use crate::retention::compact;
use crate::stream::Message;
use crate::{DeleteError, IntoStreamName, Streamkeeper, Unavailable};

/// Number of streams that can expire to list at once.
const SCHEDULED_AT_ONCE: usize = 1000;

impl Streamkeeper {
    /// Deletes a stream (PROTOCOL.md section 5.4). A stream that has forks is soft-deleted.
    ///
    /// Returns once the deletion is durable. Live readers of the stream end, and so does its
    /// quarantine. Not cancel safe: the stream may be deleted even if the call is dropped.
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// use streamkeeper::{CreateRequest, ReadError, StreamName, Streamkeeper};
    ///
    /// let keeper = Streamkeeper::builder().memory().start().await?;
    /// let name = StreamName::new("chat/1")?;
    /// keeper.create(&name, CreateRequest::text()).await?;
    /// keeper.delete(&name).await?;
    /// assert_eq!(keeper.metadata(&name).await, Err(ReadError::NotFound));
    /// # Ok(())
    /// # }
    /// ```
    pub async fn delete(&self, name: impl IntoStreamName) -> Result<(), DeleteError> {
        let name = &name.into_stream_name()?;
        let bound = self.bound;
        let deleted =
            self.system.registry.call(name, |reply| Message::Delete { bound, reply }).await;
        let Err(DeleteError::Unavailable(Unavailable::Storage(StorageError::Corrupt(_)))) = deleted
        else {
            return deleted;
        };
        // Without its state, the stream has no actor.
        match self.system.runtime.storage.delete_corrupt(name, bound).await {
            Err(StorageError::NotFound | StorageError::Conflict) => deleted,
            outcome => outcome.map_err(|error| Unavailable::from(error).into()),
        }
    }

    /// Removes all expired streams now, and returns their number. Without this call, the system
    /// removes them within seconds; requests never see them.
    ///
    /// Looks at every stream that can expire. Streams that have forks count, too: their data stays
    /// until the last fork ends. Cancel safe: the streams that are left expire by themselves.
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// use std::time::Duration;
    /// use streamkeeper::prelude::*;
    ///
    /// let keeper = Streamkeeper::builder().memory().start().await?;
    /// keeper.create("session", CreateRequest::json().ttl(Duration::from_secs(60))).await?;
    /// assert_eq!(keeper.remove_expired().await?, 0);
    /// # Ok(())
    /// # }
    /// ```
    pub async fn remove_expired(&self) -> Result<u64, Unavailable> {
        self.system.runtime.check_running()?;
        let mut removed = 0;
        let mut pages = NamePages::scheduled(&*self.system.runtime.storage);
        while let Some(names) = pages.next(SCHEDULED_AT_ONCE).await? {
            for name in names {
                removed += u64::from(self.remove_if_expired(&name).await?);
            }
        }
        Ok(removed)
    }

    pub(super) async fn remove_if_expired(&self, name: &StreamName) -> Result<bool, Unavailable> {
        let registry = &self.system.registry;
        let state = self.system.runtime.storage.load_without_producers(name).await;
        let is_there = match state {
            Ok(state) => state.is_some_and(|state| !state.soft_deleted),
            // It cannot be removed, and does not concern the others.
            Err(StorageError::Corrupt(_)) => false,
            Err(error) => return Err(error.into()),
        };
        if !is_there || registry.is_readable(name).await? {
            return Ok(false);
        }
        // The actor removes an expired stream first, and answers when that is durable.
        match compact(&self.system.retention, name).await {
            Ok(()) | Err(CallError::NotFound) => Ok(true),
            Err(CallError::Unavailable(why)) => Err(why),
        }
    }
}

impl From<CallError> for DeleteError {
    fn from(error: CallError) -> Self {
        match error {
            CallError::NotFound => DeleteRejection::NotFound.into(),
            CallError::Unavailable(why) => why.into(),
        }
    }
}
