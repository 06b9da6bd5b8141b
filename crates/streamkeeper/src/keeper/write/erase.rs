//! Erasing messages in place, for example on a request for privacy.
//!
//! The state of the stream does not change, so its actor is not involved.

mod deleted;
mod forks;
mod prefix;
mod search;
mod tables;

use std::ops::Range;
use std::sync::Weak;

use streamkeeper_protocol::stream::StreamId;
use streamkeeper_protocol::subscription::Erasure;
use streamkeeper_protocol::{Filter, Offset, ReadFrom, StreamName};
use streamkeeper_storage::{Eraser, StorageError};

use self::forks::{Source, first_own};
pub use self::prefix::{ErasePrefix, ErasePrefixReport};
use self::search::Search;
use crate::keeper::ServerExt;
use crate::runtime::MessageCache;
use crate::{IntoStreamName, InvalidName, ReadError, Streamkeeper};

/// The messages that [`Streamkeeper::erase`] is to erase. Positions mean the same as for reads.
#[derive(Debug, Clone, Default)]
pub struct EraseRequest {
    parts: Vec<(ReadFrom, Option<ReadFrom>)>,
    filter: Option<Filter>,
    in_siblings: bool,
}

impl EraseRequest {
    /// Creates a request without messages.
    pub fn new() -> Self {
        Self::default()
    }

    /// Adds the message that a read from `at` returns first. For a [`Message`](crate::Message),
    /// that is its `start`, not its `offset`.
    #[must_use]
    pub fn message(mut self, at: impl Into<ReadFrom>) -> Self {
        self.parts.push((at.into(), None));
        self
    }

    /// Adds the messages from one position up to another, without the message at `until`.
    #[must_use]
    pub fn range(mut self, from: impl Into<ReadFrom>, until: impl Into<ReadFrom>) -> Self {
        self.parts.push((from.into(), Some(until.into())));
        self
    }

    /// Erases only those of the added messages that a filter matches. Needs a JSON stream.
    #[must_use]
    pub fn matching(self, filter: Filter) -> Self {
        Self { filter: Some(filter), ..self }
    }

    /// Erases inherited messages even if their source has other forks, which lose them, too.
    #[must_use]
    pub fn in_sibling_forks(self) -> Self {
        Self { in_siblings: true, ..self }
    }
}

/// The messages that were [erased](Streamkeeper::erase).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
#[non_exhaustive]
pub struct EraseReport {
    /// Number of messages.
    pub messages: u64,
    /// Their size in bytes, in stored form.
    pub bytes: u64,
}

/// Reason why messages were not erased.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum EraseError {
    /// The stream or a position cannot be read, or the storage has failed.
    #[error(transparent)]
    Read(#[from] ReadError),
    /// A single message was named outside of the stream.
    #[error(
        "there is no message at this position, because it is outside of the stream; nothing was erased"
    )]
    NoMessage,
    /// A range ends before it begins.
    #[error("a range ends before it begins; nothing was erased")]
    ReversedRange,
    /// A position is a time.
    #[error("a time does not name a message exactly, so give an offset; nothing was erased")]
    InexactPosition,
    /// The request has a filter, and the stream is not JSON.
    #[error("a filter needs a stream of application/json; nothing was erased")]
    NotJson,
    /// A JSON message is a single digit. Its blank would be `0`, which readers take for a value.
    #[error(
        "the message that begins at {start} is a single digit, which leaves no room for a blank that readers can recognize: leave it out, or delete the stream; nothing was erased"
    )]
    #[non_exhaustive]
    TooShort {
        /// The start of the first such message.
        start: Offset,
    },
    /// The stream is a fork, and a source can still read one of the messages.
    #[error(
        "the messages before {own} are inherited, and a source still has some of them: erase them there, which changes all its forks; nothing was erased"
    )]
    Inherited {
        /// The offset of the fork's first own message.
        own: Offset,
    },
    /// A message is inherited from sources that have other forks, and the request is not
    /// [for them](EraseRequest::in_sibling_forks).
    #[error("the messages are inherited from a source that has other forks; nothing was erased")]
    #[non_exhaustive]
    Shared {
        /// The sources with other forks.
        sources: Vec<StreamName>,
    },
    /// Forks still read some [deleted](Streamkeeper::erase_deleted) messages. The others are
    /// erased.
    #[error(
        "forks still read some of the deleted messages, and the others are erased: erase them in a fork, or delete the forks and repeat this"
    )]
    #[non_exhaustive]
    KeptForForks {
        /// The names of these forks, as far as the storage knows them.
        forks: Vec<StreamName>,
    },
    /// The [prefix](Streamkeeper::erase_deleted_by_prefix) is empty.
    #[error("the prefix is empty, and `ErasePrefix::all` covers all names; nothing was erased")]
    EmptyPrefix,
    /// The name for [erasing what is deleted](Streamkeeper::erase_deleted) ends with `*`.
    #[error(
        "a final `*` is no wildcard here: end the name with `/` for all names below it, or erase by prefix; nothing was erased"
    )]
    Wildcard,
    /// The storage has no [`Eraser`], or it cannot erase deleted messages.
    #[error(
        "this storage cannot erase these messages. A trim or a deletion makes them unreadable, but \
         their bytes may stay in its files"
    )]
    Unsupported,
}

impl EraseError {
    /// Whether the same request may succeed later.
    pub fn is_retryable(&self) -> bool {
        matches!(self, Self::Read(error) if error.is_retryable())
    }

    /// Whether some of the messages may be erased nevertheless.
    pub fn outcome_unknown(&self) -> bool {
        matches!(self, Self::Read(ReadError::Unavailable(_)))
    }
}

impl From<InvalidName> for EraseError {
    fn from(error: InvalidName) -> Self {
        Self::Read(error.into())
    }
}

impl From<StorageError> for EraseError {
    fn from(error: StorageError) -> Self {
        Self::Read(error.into())
    }
}

impl Streamkeeper {
    /// Replaces messages by [blanks](streamkeeper_protocol::blank::erase) of the same length, so
    /// that offsets and message numbers stay. Forks of the stream lose them, too.
    ///
    /// A fork erases inherited messages that no source can read any more. In a folded table, a
    /// change that readers need takes the earlier changes of its row with it. A change that a
    /// `reset` needs becomes a [placeholder](streamkeeper_protocol::blank::erase_keeping_type).
    ///
    /// Returns once the storage has no copy of them, nor of the messages that the stream has
    /// dropped. The log rewrites files for that. Works for closed streams, and does not renew the
    /// TTL.
    ///
    /// Not cancel safe: a dropped call may erase any of the messages. Repeating it is safe.
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// use streamkeeper::{CreateRequest, EraseRequest, ReadFrom, Streamkeeper};
    ///
    /// let keeper = Streamkeeper::builder().memory().start().await?;
    /// let body = r#"[{"user": "ada"}, {"user": "bob"}]"#;
    /// keeper.create("chat", CreateRequest::json().body(body)).await?;
    ///
    /// let all = EraseRequest::new().range(ReadFrom::Start, ReadFrom::Now);
    /// let erased = keeper.erase("chat", all.matching("user=ada".parse()?)).await?;
    /// assert_eq!(erased.messages, 1);
    /// assert_eq!(keeper.read_all("chat").await?[0].value::<serde_json::Value>()?, None);
    /// # Ok(())
    /// # }
    /// ```
    pub async fn erase(
        &self,
        name: impl IntoStreamName,
        request: EraseRequest,
    ) -> Result<EraseReport, EraseError> {
        let name = &name.into_stream_name()?;
        let (_, live) = self.find_live(name).await?;
        self.eraser()?;
        if self.system.life_cycle.storage_layout().is_some_and(|layout| !layout.can_erase(name)) {
            return Err(EraseError::Unsupported);
        }
        if request.filter.is_some() && !live.config.content_type.is_json() {
            return Err(EraseError::NotJson);
        }
        let search = Search::new(self, &live, &request).await?;
        let streams = self.sources(name, live.id, search.first_from(0), live.tail).await?;
        let mut shared = Vec::new();
        for Source { name, state, is_readable, until } in &streams[1..] {
            if *is_readable && search.names_any(state.earliest..*until).await? {
                return Err(EraseError::Inherited {
                    own: live.offset(first_own(&streams[0].state)),
                });
            }
            if state.forks.len() > 1 && !request.in_siblings && search.names_any(0..*until).await? {
                shared.push(name.clone());
            }
        }
        if !shared.is_empty() {
            return Err(EraseError::Shared { sources: shared });
        }
        search.check_room_for_blanks().await?;
        let mut found = EraseReport::default();
        for stream in streams.iter().rev() {
            search.erase_in(stream, &mut found).await?;
        }
        metrics::counter!("streamkeeper_erased_messages_total").increment(found.messages);
        // This is last, so that each later hold reads blanks.
        self.tell_subscriptions(Erasure::Messages(name.clone())).await?;
        Ok(found)
    }

    /// Ends the holds whose handlers could store the erased data again.
    async fn tell_subscriptions(&self, erasure: Erasure) -> Result<(), EraseError> {
        Ok(self.subscriptions().erased(erasure).await.map_err(ReadError::from)?)
    }

    fn eraser(&self) -> Result<&dyn Eraser, EraseError> {
        self.system.runtime.storage.eraser().ok_or(EraseError::Unsupported)
    }

    /// Erases the messages of an incarnation that begin in some sorted ranges, in the storage and
    /// in all caches. Another system may serve it.
    async fn erase_ranges(
        &self,
        name: &StreamName,
        id: StreamId,
        ranges: Vec<Range<u64>>,
        placeholders: Vec<u64>,
    ) -> Result<(), EraseError> {
        let others = self.system.runtime.fork_sources.as_ref().filter(|_| !ranges.is_empty());
        match (self.erase_here(name, id, ranges.clone(), placeholders.clone()).await, others) {
            (Err(StorageError::Fenced), Some(others)) => {
                Ok(others.erase_in(id, &ranges, &placeholders).await?)
            }
            (erased, _) => Ok(erased?),
        }
    }

    /// See [`ServerExt::erase_here`](crate::server::ServerExt::erase_here).
    pub(crate) async fn erase_here(
        &self,
        name: &StreamName,
        id: StreamId,
        ranges: Vec<Range<u64>>,
        placeholders: Vec<u64>,
    ) -> Result<(), StorageError> {
        let view = self.system.registry.running(name).map(|handle| handle.view());
        // These messages are before the tail, so they do not enter this cache again.
        view.iter().filter_map(|view| view.live()).for_each(|live| live.recent.clear());
        let eraser = self.eraser().map_err(|_| StorageError::Fenced)?;
        let erased = eraser.erase(id, ranges, placeholders).await;
        self.system.runtime.erasure_counts.add(id);
        self.clear_caches();
        erased
    }

    /// Empties the caches of messages, after an erasure by any system on the storage.
    pub(crate) fn clear_caches(&self) {
        self.system.runtime.message_caches.clear(self.revision());
    }

    /// See [`ServerExt::add_cache`](crate::server::ServerExt::add_cache).
    pub(crate) fn add_message_cache(&self, cache: Weak<dyn MessageCache>) {
        self.system.runtime.message_caches.add(cache);
    }
}
