//! Updates of streams, and how they are parsed from an event. Pure.

use std::collections::BTreeSet;
use std::fmt;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use serde::Deserialize;
use serde_json::value::RawValue;

use crate::StreamOffset;
use crate::sse::Event;

/// Updates of one or more streams, and the position after them.
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let server = streamkeeper_testkit_http::Setup::default().start().await;
/// # let client =
/// #     streamkeeper_client::Client::new(format!("http://{}/v1/stream", server.address))?;
/// use futures::TryStreamExt;
///
/// let orders = client.stream("orders");
/// orders.create().content_type("application/json").data("[1,2]").await?;
/// let first = client.follow_many("-1").try_next().await?.expect("a stream is open");
/// assert_eq!(first.updates[0].items::<u32>()?, [1, 2]);
///
/// // A program that has stored the position continues there, also after a restart.
/// orders.append("3").await?;
/// let next = client.follow_many(first.next_offset).try_next().await?.expect("it is open");
/// assert_eq!(next.updates[0].items::<u32>()?, [3]);
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct StreamUpdates {
    /// The updates. Empty if they only report that the end of all streams was reached.
    pub updates: Vec<StreamUpdate>,
    /// The position after the updates in all streams, for
    /// [`Client::follow_many`](crate::Client::follow_many).
    pub next_offset: StreamOffset,
    /// Whether the end of all streams was reached.
    pub up_to_date: bool,
    /// `Some` if streams were deleted while there was no connection: the paths of those that
    /// continue. The server cannot name the others. Those for which this reader has returned an
    /// update get [`StreamStatus::Deleted`]; a program that continues at a stored position drops
    /// the rest itself.
    pub deleted_except: Option<Vec<String>>,
}

/// New data of a stream, a change of its status, or both.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct StreamUpdate {
    /// The path of the stream, in the form that [`Client::stream`](crate::Client::stream) takes.
    pub stream: String,
    /// The offset after the data, for requests to the stream itself.
    pub offset: Option<StreamOffset>,
    /// The data. For a JSON stream, an array of whole messages; empty if there are none.
    pub data: Bytes,
    /// Whether the data is that of a JSON stream.
    pub is_json: bool,
    /// The change of the status, if there is one.
    pub status: Option<StreamStatus>,
}

/// A change of a stream that is not data.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum StreamStatus {
    /// The stream is closed, and all of its data was returned.
    Closed,
    /// The stream was deleted or has expired. If it is created again, it is followed again.
    Deleted,
    /// The stream does not exist. It is followed once it is created.
    Missing,
    /// The credential may not read the stream.
    Forbidden,
    /// Data was removed before it could be returned. The next data is that at the offset.
    Trimmed,
    /// A loss of data has undone messages that were returned, or the close. The next data is that
    /// at the offset. If you keep a copy of the stream, discard it and read the stream again.
    Replaced,
    /// The stream cannot be read at the moment.
    Unavailable,
    /// The stream is new, and one more than the server follows on one connection.
    TooManyStreams,
    /// A status that this version does not know.
    Other(Box<str>),
}

/// An event violates the format.
#[derive(Debug, thiserror::Error)]
pub(super) enum BrokenUpdate {
    #[error("an event is not valid JSON: {0}")]
    Json(#[from] serde_json::Error),
    #[error("an event has data that is not base64: {0}")]
    Base64(#[from] base64::DecodeError),
    #[error("an event has no id")]
    NoId,
}

/// The data of an event.
#[derive(Deserialize)]
struct SentEvent {
    updates: Vec<SentUpdate>,
    #[serde(default, rename = "upToDate")]
    up_to_date: bool,
    deleted: Option<SentDeletion>,
}

#[derive(Deserialize)]
struct SentDeletion {
    except: Vec<String>,
}

#[derive(Deserialize)]
struct SentUpdate {
    stream: String,
    offset: Option<String>,
    status: Option<String>,
    /// Not parsed, so that numbers keep their digits and objects their order.
    messages: Option<Box<RawValue>>,
    text: Option<String>,
    base64: Option<String>,
}

impl StreamUpdates {
    pub(super) fn parse(event: &Event) -> Result<Self, BrokenUpdate> {
        let next_offset = event.id.as_deref().ok_or(BrokenUpdate::NoId)?.into();
        let SentEvent { updates, up_to_date, deleted } = serde_json::from_slice(&event.data)?;
        let updates = updates.into_iter().map(StreamUpdate::of).collect::<Result<_, _>>()?;
        Ok(Self { updates, next_offset, up_to_date, deleted_except: deleted.map(|it| it.except) })
    }

    /// Names the deleted streams among the `known` ones, and brings these up to date.
    pub(super) fn name_deleted(&mut self, known: &mut BTreeSet<String>) {
        if let Some(continued) = &self.deleted_except {
            let continued: BTreeSet<_> = continued.iter().collect();
            let gone = known.iter().filter(|stream| !continued.contains(stream)).map(|stream| {
                let stream = stream.clone();
                let status = Some(StreamStatus::Deleted);
                StreamUpdate { stream, offset: None, data: Bytes::new(), is_json: false, status }
            });
            self.updates.splice(..0, gone);
        }
        for StreamUpdate { stream, offset, status, .. } in &self.updates {
            if *status == Some(StreamStatus::Deleted) {
                known.remove(stream);
            } else if offset.is_some() && !known.contains(stream) {
                known.insert(stream.clone());
            }
        }
    }
}

impl StreamUpdate {
    fn of(sent: SentUpdate) -> Result<Self, BrokenUpdate> {
        let SentUpdate { stream, offset, status, messages, text, base64 } = sent;
        let is_json = messages.is_some();
        let data = match messages.map(|array| Box::<str>::from(array).into_string()).or(text) {
            Some(text) => text.into(),
            None => STANDARD.decode(base64.unwrap_or_default())?.into(),
        };
        Ok(Self {
            stream,
            offset: offset.map(Into::into),
            data,
            is_json,
            status: status.map(Into::into),
        })
    }

    /// Parses the items of a JSON stream, and [skips](crate::DataBatch::items) erased messages.
    ///
    /// # Errors
    ///
    /// The data is not a JSON array, or an item is not a valid `T`.
    #[cfg(feature = "json")]
    pub fn items<T: serde::de::DeserializeOwned>(&self) -> Result<Vec<T>, crate::InvalidItems> {
        crate::items::all(&self.data, self.offset.as_ref())
    }
}

impl From<String> for StreamStatus {
    fn from(name: String) -> Self {
        match name.as_str() {
            "closed" => Self::Closed,
            "deleted" => Self::Deleted,
            "missing" => Self::Missing,
            "forbidden" => Self::Forbidden,
            "trimmed" => Self::Trimmed,
            "replaced" => Self::Replaced,
            "unavailable" => Self::Unavailable,
            "too_many_streams" => Self::TooManyStreams,
            _ => Self::Other(name.into()),
        }
    }
}

impl fmt::Display for StreamStatus {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Closed => "closed",
            Self::Deleted => "deleted",
            Self::Missing => "missing",
            Self::Forbidden => "forbidden",
            Self::Trimmed => "trimmed",
            Self::Replaced => "replaced",
            Self::Unavailable => "unavailable",
            Self::TooManyStreams => "too many streams",
            Self::Other(name) => name,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(data: &'static str) -> Result<StreamUpdates, BrokenUpdate> {
        let id = Some("AQ".to_owned());
        StreamUpdates::parse(&Event { kind: "message".to_owned(), data: data.into(), id })
    }

    #[test]
    fn the_data_of_each_kind_of_stream_is_that_of_the_stream() {
        let event = r#"{"updates":[
            {"stream":"a","offset":"7","messages":[{"b":1.10,"a":2}],"status":"closed"},
            {"stream":"b \"","offset":"8","text":"x\ny"},
            {"stream":"c","offset":"9","base64":"/wo=","new":[1]},
            {"stream":"d","status":"asleep"}],"upToDate":true}"#;
        let parsed = parse(event).unwrap();
        assert!(parsed.up_to_date && parsed.next_offset.as_str() == "AQ");
        let data: Vec<_> = parsed.updates.iter().map(|update| update.data.as_ref()).collect();
        assert_eq!(data, [&br#"[{"b":1.10,"a":2}]"#[..], b"x\ny", b"\xff\n", b""]);
        let [a, b, _, d] = &parsed.updates[..] else { panic!("{parsed:?}") };
        assert!(a.is_json && a.status == Some(StreamStatus::Closed));
        assert!(!b.is_json && b.stream == "b \"" && b.offset == Some("8".into()));
        assert_eq!(d.status, Some(StreamStatus::Other("asleep".into())));
    }

    #[test]
    fn known_streams_that_do_not_continue_are_reported_as_deleted() {
        let mut known = BTreeSet::new();
        let mut news = |event| {
            let mut parsed = parse(event).unwrap();
            parsed.name_deleted(&mut known);
            let news = parsed.updates.iter().map(|it| format!("{} {:?}", it.stream, it.status));
            news.collect::<Vec<_>>()
        };
        news(r#"{"updates":[{"stream":"a","offset":"1"},{"stream":"b","offset":"1"}]}"#);
        let again = r#"{"updates":[{"stream":"a","offset":"1"}],"deleted":{"except":["b"]}}"#;
        assert_eq!(news(again), ["a Some(Deleted)", "a None"]);
        let all = news(r#"{"updates":[],"deleted":{"except":[]}}"#);
        assert_eq!(all, ["a Some(Deleted)", "b Some(Deleted)"]);
        assert!(news(r#"{"updates":[],"deleted":{"except":[]}}"#).is_empty());
    }

    #[test]
    fn broken_events_are_reported() {
        for data in ["", "{}", "[1]", r#"{"updates":[{}]}"#, r#"{"updates":[{"stream":1}]}"#] {
            assert!(parse(data).is_err(), "{data}");
        }
    }
}
