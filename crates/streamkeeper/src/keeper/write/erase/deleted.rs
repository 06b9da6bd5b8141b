//! Erasing the messages that cannot be read any more, and so cannot be named.

use streamkeeper_protocol::StreamName;
use streamkeeper_protocol::stream::StreamState;
use streamkeeper_protocol::subscription::Erasure;

use super::EraseError;
use super::forks::first_own;
use crate::{ErasePrefix, IntoStreamName, ReadError, Streamkeeper};

/// The position before which a stream cannot read its own messages; `None` if it can read all.
pub(super) fn unread_until(state: &StreamState) -> Option<u64> {
    let end = if state.soft_deleted { state.tail } else { state.earliest };
    (end > first_own(state)).then_some(end)
}

impl Streamkeeper {
    /// Erases all that was deleted under a name: streams that were deleted or have expired, and
    /// messages that were trimmed. Nothing that can be read changes, so the name may be unused, or
    /// belong to a new stream. Workers lose their holds on the deleted streams.
    ///
    /// A name that ends with `/` also covers [all names below it](Self::erase_deleted_by_prefix).
    /// One that ends with `*` is refused, because it looks like a pattern.
    ///
    /// Returns once the storage has no copy of these messages. Those that forks still read stay,
    /// and the result is [`EraseError::KeptForForks`]. Messages that a deleted fork has inherited
    /// belong to the name of its source. Cancel safe, and safe to repeat.
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// use streamkeeper::{CreateRequest, Streamkeeper};
    ///
    /// let keeper = Streamkeeper::builder().memory().start().await?;
    /// keeper.create("users/ada", CreateRequest::text().body("secret")).await?;
    /// keeper.delete("users/ada").await?;
    /// keeper.erase_deleted("users/ada").await?;
    /// # Ok(())
    /// # }
    /// ```
    pub async fn erase_deleted(&self, name: impl IntoStreamName) -> Result<(), EraseError> {
        let name = name.into_stream_name()?;
        match name.as_str() {
            folder if folder.ends_with('/') => {
                self.erase_deleted_by_prefix(ErasePrefix::new(folder)).await.map(drop)
            }
            pattern if pattern.ends_with('*') => Err(EraseError::Wildcard),
            _ => {
                let erased = self.erase_deleted_of(&name).await;
                if erased != Err(EraseError::Unsupported) {
                    self.tell_subscriptions(Erasure::Deleted(name)).await?;
                }
                erased
            }
        }
    }

    /// Erases all that was deleted under exactly this name.
    pub(super) async fn erase_deleted_of(&self, name: &StreamName) -> Result<(), EraseError> {
        let eraser = self.eraser()?;
        self.remove_if_expired(name).await.map_err(ReadError::from)?;
        let state = self.system.runtime.storage.load_without_producers(name).await?;
        // This is first, because a request that is refused must change nothing.
        if !eraser.erase_ended(name).await? {
            return Err(EraseError::Unsupported);
        }
        let kept_for = match state {
            Some(state) => self.erase_unread(name, &state).await?,
            None => None,
        };
        self.clear_caches();
        kept_for.map_or(Ok(()), |forks| Err(EraseError::KeptForForks { forks }))
    }

    /// Erases the messages of a stream that neither it nor a fork can read. Returns the known names
    /// of the forks if only forks read some messages.
    async fn erase_unread(
        &self,
        name: &StreamName,
        state: &StreamState,
    ) -> Result<Option<Vec<StreamName>>, EraseError> {
        let Some(end) = unread_until(state) else { return Ok(None) };
        let mut heirs = self.heirs(state).await?;
        heirs.retain(|heir| heir.positions.start < end);
        heirs.sort_by_key(|heir| heir.positions.start);
        let mut unread = Vec::new();
        let mut at = state.kept().max(first_own(state));
        for read in heirs.iter().map(|heir| heir.positions.clone()).chain(std::iter::once(end..end))
        {
            unread.extend((at < read.start).then_some(at..read.start));
            at = at.max(read.end);
        }
        match self.erase_ranges(name, state.id, unread, Vec::new()).await {
            // The stream has ended meanwhile.
            Err(EraseError::Read(ReadError::NotFound)) => {
                self.eraser()?.erase_ended(name).await?;
            }
            erased => erased?,
        }
        Ok((!heirs.is_empty()).then(|| heirs.into_iter().filter_map(|heir| heir.name).collect()))
    }
}
