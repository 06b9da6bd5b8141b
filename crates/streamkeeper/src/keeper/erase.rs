//! Erasing messages in place, for example on a request for privacy.
//!
//! The state of the stream does not change, so its actor is not involved.

use std::ops::Range;

use streamkeeper_protocol::{Filter, Offset, ReadFrom};
use streamkeeper_storage::{Revision, StorageError};

use super::Streamkeeper;
use crate::stream::Live;
use crate::{IntoStreamName, InvalidName, ReadError};

/// Number of bytes that are examined without a pause.
const PAGE_BYTES: u64 = 64 << 10;

/// Maximum number of separate ranges per call of the storage. Each takes 16 bytes.
const MAX_RANGES: usize = 1 << 16;

/// The messages that [`Streamkeeper::erase`] is to erase. Positions mean the same as for reads.
#[derive(Debug, Clone, Default)]
pub struct EraseRequest {
    parts: Vec<(ReadFrom, Option<ReadFrom>)>,
    filter: Option<Filter>,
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
    /// The stream is a fork, and a message belongs to its source.
    #[error(
        "the messages before {own} are inherited: erase them in the source, which changes all its forks; nothing was erased"
    )]
    Inherited {
        /// The offset of the fork's first own message.
        own: Offset,
    },
    /// The storage has no [`Eraser`](streamkeeper_storage::Eraser).
    #[error("this storage cannot erase single messages; trim or delete the stream instead")]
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
    /// let keeper = Streamkeeper::builder().start().await?;
    /// let body = r#"[{"user": "ada"}, {"user": "bob"}]"#;
    /// keeper.create("chat", CreateRequest::json().body(body)).await?;
    ///
    /// let all = EraseRequest::new().range(ReadFrom::Start, ReadFrom::Now);
    /// let erased = keeper.erase("chat", all.matching("user=ada".parse()?)).await?;
    /// assert_eq!(erased.messages, 1);
    /// assert!(keeper.read_all("chat").await?[0].json::<serde_json::Value>()?.is_null());
    /// # Ok(())
    /// # }
    /// ```
    pub async fn erase(
        &self,
        name: impl IntoStreamName,
        request: EraseRequest,
    ) -> Result<EraseReport, EraseError> {
        let (_, live) = self.find_live(&name.into_stream_name()?).await?;
        let eraser = self.system.runtime.storage.eraser().ok_or(EraseError::Unsupported)?;
        if request.filter.is_some() && !live.config.content_type.is_json() {
            return Err(EraseError::NotJson);
        }
        let mut search = Search::new(self, &live, &request).await?;
        while let Some(ranges) = search.next().await? {
            // These messages are before the tail, so they do not enter the cache again.
            live.recent.clear();
            eraser.erase(live.id, ranges).await?;
        }
        metrics::counter!("streamkeeper_erased_messages_total").increment(search.found.messages);
        Ok(search.found)
    }

    /// The revision of the stored messages. Programs that cache messages get it before they read,
    /// and make it a part of their keys.
    pub fn revision(&self) -> Revision {
        self.system.runtime.storage.eraser().map(|eraser| eraser.revision()).unwrap_or_default()
    }
}

/// The search for the messages of a request.
struct Search<'a> {
    keeper: &'a Streamkeeper,
    live: &'a Live,
    filter: Option<&'a Filter>,
    /// The positions that are not examined yet, last first. `None` at the end.
    left: Option<Vec<Range<u64>>>,
    /// The position after the last examined message.
    at: u64,
    found: EraseReport,
}

impl<'a> Search<'a> {
    async fn new(
        keeper: &'a Streamkeeper,
        live: &'a Live,
        request: &'a EraseRequest,
    ) -> Result<Self, EraseError> {
        let position = async |from| match from {
            ReadFrom::Since(_) => Err(EraseError::InexactPosition),
            from => Ok(keeper.beginning(live, from).await?),
        };
        let mut left = Vec::with_capacity(request.parts.len());
        for (from, until) in &request.parts {
            let start = position(*from).await?;
            let end = match until {
                None if !Self::names_message(keeper, live, *from, start).await? => {
                    return Err(EraseError::NoMessage);
                }
                None => start + 1,
                Some(until) => position(*until).await?,
            };
            if end < start {
                return Err(EraseError::ReversedRange);
            }
            left.push(start..end);
        }
        left.sort_by_key(|range| std::cmp::Reverse(range.start));
        let (filter, found) = (request.filter.as_ref(), EraseReport::default());
        Ok(Self { keeper, live, filter, left: Some(left), at: 0, found })
    }

    /// Whether a position names the message at `start`. Reads move a position outside of the stream
    /// to the nearest message, which must not be erased instead.
    async fn names_message(
        keeper: &Streamkeeper,
        live: &Live,
        position: ReadFrom,
        start: u64,
    ) -> Result<bool, ReadError> {
        let next = match position {
            ReadFrom::Last(count) => ReadFrom::Last(count.saturating_sub(1)),
            ReadFrom::Before(end, _) if end.position() > live.tail => return Ok(false),
            ReadFrom::Before(end, count) => ReadFrom::Before(end, count.saturating_sub(1)),
            _ => return Ok(start < live.tail),
        };
        Ok(start < keeper.beginning(live, next).await?)
    }

    /// Returns the sorted ranges of the next messages. The first result may be empty: the storage
    /// may still have copies of messages that the stream has dropped.
    async fn next(&mut self) -> Result<Option<Vec<Range<u64>>>, EraseError> {
        let Some(mut left) = self.left.take() else { return Ok(None) };
        let mut ranges = Vec::new();
        while let Some(part) = left.last() {
            self.at = self.at.max(part.start);
            if self.at >= part.end {
                left.pop();
            } else if ranges.len() >= MAX_RANGES {
                self.left = Some(left);
                break;
            } else {
                self.examine_page(part.end, &mut ranges).await?;
                tokio::task::yield_now().await;
            }
        }
        Ok(Some(ranges))
    }

    /// Adds the matching messages of the next page that begin before `end`.
    async fn examine_page(
        &mut self,
        end: u64,
        ranges: &mut Vec<Range<u64>>,
    ) -> Result<(), EraseError> {
        let live = self.live;
        let own = live.lineage.iter().flat_map(|all| all.last()).map(|last| last.until).next();
        let from = ReadFrom::At(live.offset(self.at));
        let page = self.keeper.page(live, from, PAGE_BYTES.min(end - self.at)).await?;
        self.at = page.next_offset.position();
        let matches = |data: &[u8]| self.filter.is_none_or(|filter| filter.matches(data));
        for message in page.messages().filter(|message| matches(&message.data)) {
            let (start, end) = (message.start.position(), message.offset.position());
            if let Some(own) = own.filter(|own| start < *own) {
                return Err(EraseError::Inherited { own: live.offset(own) });
            }
            self.found.messages += 1;
            self.found.bytes += end - start;
            match ranges.last_mut() {
                Some(last) if last.end == start => last.end = end,
                _ => ranges.push(start..end),
            }
        }
        Ok(())
    }
}
