//! Requests of callers and their results.

use std::num::NonZeroU64;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use streamkeeper_protocol::stream::{Expiry, ProducerState, Retention, StreamId};
use streamkeeper_protocol::{
    ContentType, IfMatch, Offset, Producer, ProducerNote, StreamName, StreamSeq, Timestamp, Ttl,
};

use crate::trace_parent::TraceContext;

/// A request to create a stream, or to confirm that it exists as described (PROTOCOL.md section
/// 5.1).
#[derive(Debug, Clone, Default)]
pub struct CreateRequest {
    /// The content type of its messages. `None`: that of the source for a fork, else
    /// `application/octet-stream`.
    pub content_type: Option<ContentType>,
    /// The TTL or expiry time. `None`: that of the source for a fork, else it never expires.
    pub expiry: Option<Expiry>,
    /// The retention policy. Default: that of the source for a fork, else everything is kept.
    pub retention: Option<Retention>,
    /// Maximum size of its messages in stored form, in bytes; appends beyond it are rejected.
    /// `None`: that of the source for a fork, else no such limit.
    pub size_limit: Option<NonZeroU64>,
    /// Whether it is a table that drops the changes that later ones replace; see
    /// [`folded`](Self::folded).
    pub folded: bool,
    /// Whether the stream is created closed.
    pub closed: bool,
    /// The initial messages, in the format that clients send; may be empty.
    pub body: Bytes,
    /// The source, for a fork.
    pub fork: Option<ForkFrom>,
}

impl CreateRequest {
    /// Creates a stream of that content type.
    ///
    /// ```
    /// use std::time::Duration;
    /// use streamkeeper::{CreateRequest, Retention};
    ///
    /// # fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// let request = CreateRequest::of("text/csv".parse()?)
    ///     .body("id,name\n")
    ///     .ttl(Duration::from_secs(3600))
    ///     .retention(Retention::max_messages(10_000));
    /// # Ok(())
    /// # }
    /// ```
    pub fn of(content_type: ContentType) -> Self {
        Self { content_type: Some(content_type), ..Self::default() }
    }

    /// Creates a stream of JSON values.
    pub fn json() -> Self {
        Self::of(ContentType::json())
    }

    /// Creates a stream of plain text.
    pub fn text() -> Self {
        Self::of(ContentType::text())
    }

    /// Creates a stream of bytes (`application/octet-stream`).
    pub fn bytes() -> Self {
        Self::of(ContentType::default())
    }

    /// Creates a fork of all current messages of the source.
    pub fn fork_of(source: StreamName) -> Self {
        let fork = ForkFrom { source, offset: None, sub_offset: 0 };
        Self { fork: Some(fork), ..Self::default() }
    }

    /// Creates a fork of the source's messages before an offset.
    pub fn fork_at(source: StreamName, offset: Offset) -> Self {
        let fork = ForkFrom { source, offset: Some(offset), sub_offset: 0 };
        Self { fork: Some(fork), ..Self::default() }
    }

    /// Sets the initial messages from a value: one JSON message, or one for each element of a
    /// sequence.
    ///
    /// Fails if the value cannot be serialized as JSON.
    pub fn body_of(self, value: &(impl Serialize + ?Sized)) -> Result<Self, serde_json::Error> {
        Ok(self.body(serde_json::to_vec(value)?))
    }

    /// Sets the initial messages.
    pub fn body(self, body: impl Into<Bytes>) -> Self {
        Self { body: body.into(), ..self }
    }

    /// Sets the TTL: the stream expires when it was neither read nor written for this time. The TTL
    /// is rounded up to whole seconds and is at most a hundred years.
    pub fn ttl(self, ttl: Duration) -> Self {
        Self { expiry: Some(Expiry::Ttl(Ttl::saturating(ttl))), ..self }
    }

    /// Sets the expiry time: a [`Timestamp`], `SystemTime` or `chrono::DateTime<Utc>`.
    pub fn expires_at(self, at: impl Into<Timestamp>) -> Self {
        Self { expiry: Some(Expiry::At(at.into())), ..self }
    }

    /// Sets the retention policy. It never changes afterwards, so `create` fails if the stream
    /// exists with another one. For limits that you can change, use
    /// [`Builder::retention_rule`](crate::Builder::retention_rule).
    pub fn retention(self, retention: Retention) -> Self {
        Self { retention: Some(retention), ..self }
    }

    /// Sets the maximum size in bytes, at least one. Appends beyond it are rejected until retention
    /// has dropped messages.
    pub fn size_limit(self, bytes: u64) -> Self {
        Self { size_limit: NonZeroU64::new(bytes.max(1)), ..self }
    }

    /// Makes a JSON stream a folded table: the log drops the changes that [`Fold`] finds unneeded,
    /// and reads skip them. Offsets and message numbers do not change. The stream can be forked
    /// only at its tail. Retention would drop rows, so it does not apply to a folded table, and a
    /// folded fork that would have retention or a size limit is rejected.
    ///
    /// [`Fold`]: streamkeeper_protocol::Fold
    pub fn folded(self) -> Self {
        Self { folded: true, ..self }
    }

    /// Creates the stream closed.
    pub fn closed(self) -> Self {
        Self { closed: true, ..self }
    }
}

/// The source and the position of a fork (section 4.2).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ForkFrom {
    /// The source stream.
    pub source: StreamName,
    /// The fork offset. `None`: the source's tail.
    pub offset: Option<Offset>,
    /// Amount to inherit after the offset: messages of a JSON stream, bytes of others.
    pub sub_offset: u64,
}

/// The result of a creation: a stream that exists as described.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Created {
    /// This incarnation of the stream, for [`bound_to`](crate::Streamkeeper::bound_to).
    #[serde(skip)]
    pub id: StreamId,
    /// Whether the stream was created by this request.
    pub fresh: bool,
    /// Its content type, as given at creation.
    pub content_type: ContentType,
    /// The offset after its last message.
    pub next_offset: Offset,
    /// Whether it is closed.
    pub closed: bool,
}

/// A request to append messages, to close the stream, or both in one step (sections 5.2 and 5.3).
#[derive(Debug, Clone, Default)]
pub struct AppendRequest {
    /// The content type of the messages. Required if there are any, unless
    /// [`stream_type`](Self::stream_type) is set.
    pub content_type: Option<ContentType>,
    /// Whether messages without a content type get the stream's. Default: no, they are rejected.
    pub stream_type: bool,
    /// The messages, in the format that clients send; empty to close the stream only.
    pub body: Bytes,
    /// Our extension: the expected tail of the stream. Cannot be combined with a producer.
    pub if_match: Option<IfMatch>,
    /// The idempotent producer (section 5.2.1).
    pub producer: Option<Producer>,
    /// Our extension: the text to store with the producer, see [`note`](Self::note).
    pub note: Option<ProducerNote>,
    /// Whether the request is one step of a [claim](crate::Streamkeeper::claim_producer).
    #[doc(hidden)]
    pub claim: bool,
    /// The writer's sequence number, scoped to the stream.
    pub seq: Option<StreamSeq>,
    /// Whether to close the stream.
    pub close: bool,
    /// The trace of the request. It is passed on to the webhooks that the request triggers.
    pub trace: Option<Arc<TraceContext>>,
}

impl AppendRequest {
    /// Appends messages of that content type.
    pub fn of(content_type: ContentType, body: impl Into<Bytes>) -> Self {
        Self { content_type: Some(content_type), body: body.into(), ..Self::default() }
    }

    /// Appends messages of the stream's own content type.
    ///
    /// ```
    /// use streamkeeper::AppendRequest;
    ///
    /// let request = AppendRequest::messages("id,name\n");
    /// ```
    pub fn messages(body: impl Into<Bytes>) -> Self {
        Self { stream_type: true, body: body.into(), ..Self::default() }
    }

    /// Appends a value as JSON: one message, or one for each element of a sequence. A tuple is a
    /// sequence too, so pass `&[tuple]` to store it as one message.
    ///
    /// Fails if the value cannot be serialized as JSON.
    pub fn json_of(value: &(impl Serialize + ?Sized)) -> Result<Self, serde_json::Error> {
        serde_json::to_vec(value).map(Self::json)
    }

    /// Appends one JSON value, or each value of an array as a message.
    ///
    /// ```
    /// use streamkeeper::AppendRequest;
    ///
    /// let one = AppendRequest::json(r#"{"id": 1}"#);
    /// let two_and_no_more = AppendRequest::json("[1, 2]").and_close();
    /// ```
    pub fn json(body: impl Into<Bytes>) -> Self {
        Self::of(ContentType::json(), body)
    }

    /// Appends a message of plain text. A message cannot be empty, so append the lines of a log
    /// with their line endings.
    pub fn text(body: impl Into<Bytes>) -> Self {
        Self::of(ContentType::text(), body)
    }

    /// Appends a message of bytes (`application/octet-stream`).
    pub fn bytes(body: impl Into<Bytes>) -> Self {
        Self::of(ContentType::default(), body)
    }

    /// Closes the stream without a message.
    pub fn closing() -> Self {
        Self { close: true, ..Self::default() }
    }

    /// Closes the stream in the same step.
    pub fn and_close(self) -> Self {
        Self { close: true, ..self }
    }

    /// Sets the idempotent producer (section 5.2.1), so that a retry is never written twice. A
    /// stream never forgets an id that you choose; beyond
    /// [`MAX_PRODUCERS`](crate::protocol::stream::MAX_PRODUCERS) it rejects new ones.
    pub fn producer(self, producer: Producer) -> Self {
        Self { producer: Some(producer), ..self }
    }

    /// Appends only if the stream does not remember an append with this key. Otherwise the outcome
    /// is [`AppendOutcome::Duplicate`], whatever the messages are. The key replaces a producer, and
    /// the request needs messages.
    pub fn idempotency_key(self, key: crate::IdempotencyKey) -> Self {
        self.producer(key.producer())
    }

    /// Stores a text with the producer, atomically with the append. The producer's next
    /// [claim](crate::Streamkeeper::claim_producer) returns it. The request needs no messages.
    /// An append with messages and without a note removes the note.
    pub fn note(self, note: ProducerNote) -> Self {
        Self { note: Some(note), ..self }
    }

    /// Appends only if the stream's tail is at this offset: no other append has happened since it
    /// was read.
    pub fn if_match(self, tail: Offset) -> Self {
        Self { if_match: Some(IfMatch::tail(tail)), ..self }
    }

    /// Sets the distributed trace that the request belongs to.
    pub fn trace(self, trace: impl Into<TraceContext>) -> Self {
        Self { trace: Some(Arc::new(trace.into())), ..self }
    }

    /// Sets the writer's sequence number.
    pub fn seq(self, seq: StreamSeq) -> Self {
        Self { seq: Some(seq), ..self }
    }
}

/// A request to append messages while they are written, an extension. See
/// [`Streamkeeper::append_live`](crate::Streamkeeper::append_live).
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct LiveAppendRequest {
    /// The content type of the messages. `None`: that of the stream.
    pub content_type: Option<ContentType>,
    /// The expected tail of the stream. It holds for the whole append: another append between two
    /// messages ends this one.
    pub if_match: Option<IfMatch>,
    /// Whether to close the stream after the last message.
    pub close: bool,
    /// Maximum size of a message in bytes. Default: 16 MiB.
    pub max_message_bytes: usize,
    /// The trace of the request. It is passed on to the webhooks that the messages trigger.
    pub trace: Option<Arc<TraceContext>>,
}

impl Default for LiveAppendRequest {
    fn default() -> Self {
        let max_message_bytes = 16 << 20;
        Self { content_type: None, if_match: None, close: false, max_message_bytes, trace: None }
    }
}

impl LiveAppendRequest {
    /// Sets the content type of the messages, which must be that of the stream.
    pub fn content_type(self, content_type: Option<ContentType>) -> Self {
        Self { content_type, ..self }
    }

    /// Appends only at this tail, and only while there are no other appends.
    pub fn if_match(self, tail: impl Into<IfMatch>) -> Self {
        Self { if_match: Some(tail.into()), ..self }
    }

    /// Closes the stream after the last message.
    pub fn and_close(self) -> Self {
        Self { close: true, ..self }
    }

    /// Sets the maximum size of a message in bytes.
    pub fn max_message_bytes(self, max_message_bytes: usize) -> Self {
        Self { max_message_bytes, ..self }
    }

    /// Sets the distributed trace that the request belongs to.
    pub fn trace(self, trace: Option<Arc<TraceContext>>) -> Self {
        Self { trace, ..self }
    }
}

/// The result of an append.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Appended {
    /// The incarnation of the stream.
    #[serde(skip)]
    pub id: StreamId,
    /// The effect of the request.
    pub outcome: AppendOutcome,
    /// The offset after the stream's last message.
    pub next_offset: Offset,
    /// Whether the stream is closed.
    pub closed: bool,
    /// The stored state of the producer, if the append has one.
    pub producer: Option<ProducerState>,
    /// The note of the producer, if the request was one step of a claim.
    #[doc(hidden)]
    #[serde(skip)]
    pub note: Option<ProducerNote>,
}

/// The effect of an append.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum AppendOutcome {
    /// Messages were appended, and the stream may have been closed. Or only a note was stored.
    Appended,
    /// The stream was closed, by this request or earlier.
    Closed,
    /// The producer has sent this append before, or an earlier append had its idempotency key.
    Duplicate,
}

/// Metadata of a stream (section 5.5).
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Metadata {
    /// This incarnation of the stream.
    pub id: StreamId,
    /// Creation time.
    pub created_at: Timestamp,
    /// Its content type, as given at creation.
    pub content_type: ContentType,
    /// Its TTL or expiry time.
    pub expiry: Expiry,
    /// Its retention policy.
    pub retention: Retention,
    /// Maximum size of its messages, in bytes.
    pub size_limit: Option<NonZeroU64>,
    /// Whether it is a [folded table](CreateRequest::folded). The number and the size of its
    /// messages include those that were dropped.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub folded: bool,
    /// Number of messages that can be read. `None` for a fork with inherited messages, which are
    /// not counted.
    pub message_count: Option<u64>,
    /// Size of the messages that can be read, in bytes of their stored form, which adds a comma to
    /// each JSON message. Includes the inherited messages of a fork.
    pub bytes: u64,
    /// The offset of its earliest message.
    pub earliest_offset: Offset,
    /// The offset after its last message.
    pub next_offset: Offset,
    /// Whether it is closed.
    pub closed: bool,
    /// The epochs of its offsets.
    #[serde(skip)]
    pub epochs: streamkeeper_protocol::stream::Epochs,
    /// Time of its last message, or of its creation.
    #[serde(skip)]
    pub appended_at: Timestamp,
    /// Number of its forks, which keep its name in use after a deletion.
    #[serde(skip)]
    pub fork_count: u64,
}
