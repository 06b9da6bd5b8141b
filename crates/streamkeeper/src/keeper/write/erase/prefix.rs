//! Erasing all that was deleted below a prefix, such as the streams of an account.

use std::fmt;
use std::sync::Arc;

use futures::future::join_all;
use streamkeeper_protocol::StreamName;
use streamkeeper_protocol::subscription::Erasure;
use streamkeeper_storage::{EraseProgress, NamePages, StorageError};

use super::EraseError;
use super::deleted::unread_until;
use crate::{ReadError, Streamkeeper};

/// Number of streams that are listed, or erased by name, at once. Erasures that wait at the same
/// time share a pass over the files.
const AT_ONCE: usize = 256;

/// The warning for a prefix such as `users/*/notes/`. It cannot be refused: names may contain a `*`.
const NO_WILDCARD: &str = "`*` is not a wildcard inside a prefix, so nothing was erased under names \
    without a `*`. To cover all names below users/ada/, pass the prefix users/ada/";

/// The names that [`Streamkeeper::erase_deleted_by_prefix`] covers. A `&str` converts to it.
#[derive(Clone)]
pub struct ErasePrefix {
    /// `None` for all names.
    prefix: Option<String>,
    on_progress: Arc<dyn Fn(EraseProgress) + Send + Sync>,
}

impl ErasePrefix {
    /// Covers the names that begin with a prefix. An empty one is refused. A final `*` only marks
    /// the end, as in other prefixes. Elsewhere a `*` is an ordinary character, and causes a
    /// [warning](ErasePrefixReport::warning).
    pub fn new(prefix: impl Into<String>) -> Self {
        Self { prefix: Some(prefix.into().trim_end_matches('*').to_owned()), ..Self::all() }
    }

    /// Covers all names.
    pub fn all() -> Self {
        Self { prefix: None, on_progress: Arc::new(|_| {}) }
    }

    /// Calls a function at the start, when the amount of work is known, and after each file. It
    /// must not block.
    #[must_use]
    pub fn on_progress(self, on_progress: impl Fn(EraseProgress) + Send + Sync + 'static) -> Self {
        Self { on_progress: Arc::new(on_progress), ..self }
    }
}

impl From<&str> for ErasePrefix {
    fn from(prefix: &str) -> Self {
        Self::new(prefix)
    }
}

impl From<String> for ErasePrefix {
    fn from(prefix: String) -> Self {
        Self::new(prefix)
    }
}

impl fmt::Debug for ErasePrefix {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ErasePrefix").field("prefix", &self.prefix).finish_non_exhaustive()
    }
}

/// The result of [`Streamkeeper::erase_deleted_by_prefix`].
#[derive(Debug, Clone, PartialEq, Eq)]
#[must_use = "its warning may say that the data is not erased"]
#[non_exhaustive]
pub struct ErasePrefixReport {
    /// The reason why the erasure may have missed the streams that you meant: the prefix looks like
    /// a pattern, such as `users/*/notes/`.
    pub warning: Option<String>,
}

impl Streamkeeper {
    /// Does [`erase_deleted`](Self::erase_deleted) for every name that begins with a prefix, also
    /// for names that no stream has any more. Nothing that can be read changes.
    ///
    /// Returns once the storage has no copy of the messages that were deleted before the call.
    /// Cancel safe: a repeated call continues with the files that are left.
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// use streamkeeper::{CreateRequest, EraseError, Streamkeeper};
    ///
    /// let keeper = Streamkeeper::builder().memory().start().await?;
    /// keeper.create("users/ada/chat", CreateRequest::text().body("secret")).await?;
    /// keeper.delete("users/ada/chat").await?;
    /// assert!(keeper.erase_deleted_by_prefix("users/*/chat").await?.warning.is_some());
    /// assert!(keeper.erase_deleted_by_prefix("users/ada/").await?.warning.is_none());
    /// assert_eq!(keeper.erase_deleted_by_prefix("").await, Err(EraseError::EmptyPrefix));
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// After [`EraseError::KeptForForks`], all messages that no fork reads are erased. After
    /// [`EraseError::EmptyPrefix`] and [`EraseError::Unsupported`], nothing has changed.
    pub async fn erase_deleted_by_prefix(
        &self,
        prefix: impl Into<ErasePrefix>,
    ) -> Result<ErasePrefixReport, EraseError> {
        let ErasePrefix { prefix, on_progress } = prefix.into();
        if prefix.as_deref() == Some("") {
            return Err(EraseError::EmptyPrefix);
        }
        let prefix = prefix.unwrap_or_default();
        let eraser = self.eraser()?;
        if !eraser.supports_prefixes() {
            return Err(EraseError::Unsupported);
        }
        // The caller learns that the request is accepted before it learns the outcome.
        on_progress(EraseProgress::default());
        tokio::task::yield_now().await;
        // This is first, so that a stream that ends in the meantime is erased by one of the others.
        let names = self.partly_deleted(&prefix).await?;
        // Before the files, which can take minutes. A subscription that fails does not keep them.
        let told = self.tell_subscriptions(Erasure::DeletedBelow(prefix.clone())).await;
        let erased = eraser.erase_ended_below(&prefix, &*on_progress).await;
        self.clear_caches();
        erased?;
        self.erase_each_deleted(&names).await?;
        told?;
        Ok(ErasePrefixReport { warning: prefix.contains('*').then(|| NO_WILDCARD.to_owned()) })
    }

    /// Removes the expired streams below a prefix. Returns the names of the streams that still
    /// exist in the storage, and may have messages that they cannot read.
    async fn partly_deleted(&self, prefix: &str) -> Result<Vec<StreamName>, ReadError> {
        let storage = &*self.system.runtime.storage;
        let mut found = Vec::new();
        let mut pages = NamePages::below(storage, prefix, None);
        while let Some(names) = pages.next(AT_ONCE).await? {
            for name in names.into_iter().filter(|name| !name.is_reserved()) {
                self.remove_if_expired(&name).await?;
                let has_unread = match storage.load_without_producers(&name).await {
                    Ok(state) => state.as_ref().and_then(unread_until).is_some(),
                    // It fails at the end, so that the others are erased.
                    Err(StorageError::Corrupt(_)) => true,
                    Err(error) => return Err(error.into()),
                };
                found.extend(has_unread.then_some(name));
            }
            tokio::task::yield_now().await;
        }
        Ok(found)
    }

    /// Erases what is deleted under each name, even if that fails for some.
    async fn erase_each_deleted(&self, names: &[StreamName]) -> Result<(), EraseError> {
        let mut failure = None;
        let mut kept_for = None::<Vec<StreamName>>;
        for names in names.chunks(AT_ONCE) {
            for outcome in join_all(names.iter().map(|name| self.erase_deleted_of(name))).await {
                match outcome {
                    Ok(()) => {}
                    Err(EraseError::KeptForForks { forks }) => {
                        kept_for.get_or_insert_default().extend(forks);
                    }
                    Err(error) => failure = failure.or(Some(error)),
                }
            }
        }
        let kept = kept_for.map(|mut forks| {
            forks.sort_by(|first, second| first.as_str().cmp(second.as_str()));
            forks.dedup();
            EraseError::KeptForForks { forks }
        });
        failure.or(kept).map_or(Ok(()), Err)
    }
}
