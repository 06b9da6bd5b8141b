//! What a subscription reports of its backlog. The serialized form is the JSON of the HTTP API.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::{Offset, StreamName, Timestamp};

/// Default number of pending streams on a page.
const DEFAULT_LIMIT: usize = 100;

/// The summary of the work that a subscription has not processed yet.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Backlog {
    /// The number of streams with such work, including the running, failing and deferred ones.
    pub streams: usize,
    /// The bytes behind the cursors of these streams.
    pub bytes: u64,
    /// The number of streams that workers hold, or that the current claim or webhook call covers.
    /// It includes deleted streams whose batch or notice is held, so it can exceed `streams`.
    pub running: usize,
    /// The number of streams that run, or could run now. It omits those that pause after a failure
    /// or are deferred.
    #[serde(default)]
    pub runnable: usize,
    /// The number of streams whose last attempt has failed. If a webhook fails, that is all.
    pub failing: usize,
    /// The number of workers that hold a stream or ask for one. A claim or a webhook call counts
    /// as one while its lease lasts.
    pub workers: usize,
    /// The longest [wait](PendingStream::waited) of a stream; zero if none is pending.
    #[serde(rename = "oldest_ms", with = "millis")]
    pub oldest: Duration,
    /// Whether further streams wait to be linked, because
    /// [`MAX_LINKED_STREAMS`](crate::subscription::MAX_LINKED_STREAMS) had pending work.
    #[serde(rename = "full")]
    pub is_full: bool,
}

impl Backlog {
    /// Whether no work is pending.
    pub fn is_empty(&self) -> bool {
        self.streams == 0 && !self.is_full
    }
}

/// A stream with pending work.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct PendingStream {
    /// The stream.
    pub path: StreamName,
    /// The cursor, at which its next message begins.
    pub acked_offset: Offset,
    /// The offset after its last message.
    pub tail_offset: Offset,
    /// The bytes between these offsets.
    pub bytes: u64,
    /// The time for which it has had pending work without an acknowledgement, since the end of
    /// its last deferral. After a restart, it counts at most from the stream's last append.
    #[serde(rename = "waited_ms", with = "millis")]
    pub waited: Duration,
    /// Whether a worker or a webhook is processing it.
    #[serde(rename = "running")]
    pub is_running: bool,
    /// The name of that worker. A webhook has none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub worker: Option<String>,
    /// The number of failed attempts at the cursor, or of consecutive failures of the webhook.
    pub failures: u32,
    /// The last error, if it is known. It may quote a message, so show it only to those who may
    /// read the stream.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
    /// Whether it pauses because its handler has asked for that.
    #[serde(rename = "deferred", default, skip_serializing_if = "std::ops::Not::not")]
    pub is_deferred: bool,
    /// The time until its pause ends; `None` if it does not pause.
    #[serde(rename = "retry_in_ms", with = "optional_millis")]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retry_in: Option<Duration>,
}

/// The summary of a backlog, and a page of its streams.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct BacklogPage {
    /// The summary of all streams.
    pub backlog: Backlog,
    /// The streams of this page, oldest first.
    pub streams: Vec<PendingStream>,
    /// The cursor after which the next page starts; `None` on the last page.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<BacklogCursor>,
}

impl BacklogPage {
    /// The body of the response.
    pub fn to_json(&self) -> Vec<u8> {
        // Cannot fail, because the response contains no map.
        serde_json::to_vec(self).unwrap_or_default()
    }
}

/// Selects a page of the pending streams.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BacklogQuery {
    /// The only stream to list; `None` for all.
    pub stream: Option<StreamName>,
    /// The [`next`](BacklogPage::next) of the previous page; `None` for the first page.
    pub after: Option<BacklogCursor>,
    /// Maximum number of streams, from 1 to 1,000.
    pub limit: usize,
}

impl Default for BacklogQuery {
    /// The 100 oldest streams.
    fn default() -> Self {
        Self { stream: None, after: None, limit: DEFAULT_LIMIT }
    }
}

/// A place in the list of pending streams. Its text is opaque, and needs encoding in a URL.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct BacklogCursor {
    pub(super) since: Timestamp,
    pub(super) stream: StreamName,
}

/// The text is not a [`BacklogCursor`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("`after` must be the `next` of the previous page")]
pub struct InvalidBacklogCursor;

impl fmt::Display for BacklogCursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.since.as_millis(), self.stream.as_str())
    }
}

impl FromStr for BacklogCursor {
    type Err = InvalidBacklogCursor;

    fn from_str(text: &str) -> Result<Self, InvalidBacklogCursor> {
        let (since, stream) = text.split_once('.').ok_or(InvalidBacklogCursor)?;
        Ok(Self {
            since: Timestamp::from_millis(since.parse().map_err(|_| InvalidBacklogCursor)?),
            stream: StreamName::stored(stream).map_err(|_| InvalidBacklogCursor)?,
        })
    }
}

impl Serialize for BacklogCursor {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for BacklogCursor {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        String::deserialize(deserializer)?.parse().map_err(D::Error::custom)
    }
}

mod millis {
    use super::{Deserialize, Deserializer, Duration, Serializer};
    use crate::subscription::config::millis;

    pub(super) fn serialize<S: Serializer>(time: &Duration, to: S) -> Result<S::Ok, S::Error> {
        to.serialize_u64(millis(*time))
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Duration, D::Error> {
        u64::deserialize(from).map(Duration::from_millis)
    }
}

mod optional_millis {
    use super::{Deserialize, Deserializer, Duration, Serialize, Serializer};
    use crate::subscription::config::millis;

    pub(super) fn serialize<S: Serializer>(
        time: &Option<Duration>,
        to: S,
    ) -> Result<S::Ok, S::Error> {
        time.map(millis).serialize(to)
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(
        from: D,
    ) -> Result<Option<Duration>, D::Error> {
        Ok(Option::deserialize(from)?.map(Duration::from_millis))
    }
}
