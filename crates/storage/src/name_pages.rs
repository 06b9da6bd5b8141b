//! Paging through the names of a storage.

use streamkeeper_protocol::StreamName;

use crate::{Storage, StorageError, is_memo};

/// The sorted names of a storage's streams, a page at a time, without the server's memos. A page
/// may be shorter than its limit, so only an empty one is the end.
#[doc(hidden)]
pub struct NamePages<'a> {
    storage: &'a dyn Storage,
    /// `None` for the scheduled streams.
    prefix: Option<&'a str>,
    after: Option<StreamName>,
}

impl<'a> NamePages<'a> {
    /// The pages of [`Storage::list`].
    pub fn below(storage: &'a dyn Storage, prefix: &'a str, after: Option<&StreamName>) -> Self {
        Self { storage, prefix: Some(prefix), after: after.cloned() }
    }

    /// The pages of [`Storage::scheduled`].
    pub fn scheduled(storage: &'a dyn Storage) -> Self {
        Self { storage, prefix: None, after: None }
    }

    /// Returns between one and `limit` names; `None` at the end. After an error, the next call asks
    /// for the same page again. Cancel safe.
    pub async fn next(&mut self, limit: usize) -> Result<Option<Vec<StreamName>>, StorageError> {
        loop {
            let mut names = match self.prefix {
                Some(prefix) => self.storage.list(prefix, self.after.as_ref(), limit).await?,
                None => self.storage.scheduled(self.after.as_ref(), limit).await?,
            };
            let Some(last) = names.last() else { return Ok(None) };
            self.after = Some(last.clone());
            names.retain(|name| !is_memo(name.as_str()));
            if !names.is_empty() {
                return Ok(Some(names));
            }
        }
    }
}
