//! Appending and closing.

use std::collections::BTreeMap;
use std::future::IntoFuture;

use bytes::Bytes;
use futures::FutureExt;
use futures::future::BoxFuture;
use http::Method;
use streamkeeper_protocol::header_name::{
    IDEMPOTENCY_KEY, IDEMPOTENT_REPLAYED, PRODUCER_CLAIM, PRODUCER_EPOCH, PRODUCER_ID,
    PRODUCER_NOTE, PRODUCER_SEQ, STREAM_CLOSED, STREAM_SEQ,
};

use super::{Stream, idempotency_key};
use crate::error::BufferedResponse;
use crate::request::{Call, Repeatable, Retries};
use crate::{AppendError, StreamError, StreamOffset};

/// An append, sent when it is awaited.
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let server = streamkeeper_testkit_http::Setup::default().start().await;
/// # let client =
/// #     streamkeeper_client::Client::new(format!("http://{}/v1/stream", server.address))?;
/// let stream = client.stream("events");
/// stream.create().content_type("text/plain").await?;
/// // Of a producer: sending it again writes nothing.
/// let first = stream.append("one").producer("importer", 0, 0).await?;
/// let again = stream.append("one").producer("importer", 0, 0).await?;
/// assert!(!first.duplicate && again.duplicate);
/// // The last data and the end, in one step.
/// stream.append("two").close().await?;
/// assert_eq!(stream.read_all("-1").await?.text()?, "onetwo");
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone)]
#[must_use = "an append is sent when it is awaited"]
pub struct Append {
    pub(super) stream: Stream,
    data: Bytes,
    content_type: Option<String>,
    /// Whether this crate has serialized the data as JSON.
    is_json: bool,
    /// The other options, as the headers that they are sent in.
    headers: BTreeMap<&'static str, String>,
    repeat: bool,
    /// Whether a 401 or 403 from a proxy counts as an outage.
    pub(crate) is_endless: bool,
}

/// An append that the server confirmed.
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let server = streamkeeper_testkit_http::Setup::default().start().await;
/// # let client =
/// #     streamkeeper_client::Client::new(format!("http://{}/v1/stream", server.address))?;
/// let stream = client.stream("a");
/// stream.create().await?;
/// let first = stream.append("one").await?;
/// // Only if no other client has appended since.
/// stream.append("two").if_ends_at(first.next_offset.unwrap()).await?;
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Appended {
    /// The end of the stream after the append, if the server reports it.
    pub next_offset: Option<StreamOffset>,
    /// Whether the server had already received this append from the producer, or one with the
    /// same idempotency key. Nothing was written this time.
    pub duplicate: bool,
    /// Whether the stream is closed.
    pub closed: bool,
    /// The highest sequence number of the producer.
    pub producer_seq: Option<u64>,
    /// The epoch of the producer.
    pub producer_epoch: Option<u64>,
}

impl Appended {
    /// Whether the server has not reported a [repeat](Self::duplicate).
    ///
    /// It is also `false` if an earlier attempt of the same call has stored the data, and its
    /// response was lost. So do not let work that must happen depend on it.
    pub fn is_new(&self) -> bool {
        !self.duplicate
    }
}

/// The facts about the attempts of an append that a writer needs besides its result.
#[derive(Debug, Default)]
pub(crate) struct Attempts {
    /// Whether an attempt may have been executed without a confirmation.
    pub(crate) in_doubt: bool,
    /// The incarnation of the stream, if the response has it.
    pub(crate) incarnation: Option<String>,
    /// The note of the producer, which only the response to a claim has.
    pub(crate) note: Option<String>,
}

impl Append {
    pub(super) fn new(stream: Stream, data: Bytes) -> Self {
        Self {
            stream,
            data,
            content_type: None,
            is_json: false,
            headers: BTreeMap::new(),
            repeat: false,
            is_endless: false,
        }
    }

    fn with(mut self, name: &'static str, value: impl ToString) -> Self {
        self.headers.insert(name, value.to_string());
        self
    }

    /// The content type. Default: that of the stream, which is requested once if unknown.
    pub fn content_type(mut self, content_type: impl Into<String>) -> Self {
        self.content_type = Some(content_type.into());
        self
    }

    /// A sequence number of the application (`Stream-Seq`). It is compared as text and must be
    /// greater than that of the last append.
    pub fn seq(self, seq: impl Into<String>) -> Self {
        self.with(STREAM_SEQ, seq.into())
    }

    /// Identifies the producer and the append, so that the server can drop duplicates.
    pub fn producer(self, id: impl Into<String>, epoch: u64, seq: u64) -> Self {
        self.with(PRODUCER_ID, id.into()).with(PRODUCER_EPOCH, epoch).with(PRODUCER_SEQ, seq)
    }

    /// Stores the data only if the stream has no earlier append with this key, such as the id of an
    /// event (`Idempotency-Key`). A repeat succeeds, stores nothing, and returns the end of the
    /// stream. So the append is also retried after an unknown outcome. It is cancel safe: repeat it.
    ///
    /// A key has 1 to 256 printable ASCII characters. A stream remembers it for at least a week, as
    /// long as it is among the stream's 100,000 newest.
    ///
    /// A missing stream is created, with the content type of this append or of the handle, or as
    /// JSON for `append_json`. For other settings, such as a TTL, create it first.
    ///
    /// Before a client sends its first key, it checks that the server supports keys. Otherwise the
    /// append fails with [`AppendError::NoIdempotencyKeys`]. A key cannot be combined with
    /// [`producer`](Self::producer), or with `append_many`.
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let server = streamkeeper_testkit_http::Setup::default().start().await;
    /// # let client =
    /// #     streamkeeper_client::Client::new(format!("http://{}/v1/stream", server.address))?;
    /// let events = client.stream("events");
    /// let first = events.append_json("paid")?.idempotency_key("evt_1").await?;
    /// let again = events.append_json("paid")?.idempotency_key("evt_1").await?;
    /// assert!(first.is_new() && !again.is_new());
    /// # Ok(())
    /// # }
    /// ```
    pub fn idempotency_key(self, key: impl ToString) -> Self {
        self.with(IDEMPOTENCY_KEY, key)
    }

    pub(super) fn key(&self) -> Option<&str> {
        self.headers.get(IDEMPOTENCY_KEY).map(String::as_str)
    }

    #[cfg(feature = "json")]
    pub(super) fn of_json(self) -> Self {
        Self { is_json: true, ..self }
    }

    /// The content type that does not depend on the stream. An append with a key needs one, because
    /// its stream may be missing.
    pub(super) fn own_content_type(&self) -> Option<&str> {
        let is_json = self.is_json && self.key().is_some() && self.stream.given_type.is_none();
        self.content_type.as_deref().or(is_json.then_some("application/json"))
    }

    /// Stores a note with the producer.
    pub(crate) fn note(self, note: &str) -> Self {
        self.with(PRODUCER_NOTE, note)
    }

    /// Makes an append without data a step of its producer's claim.
    pub(crate) fn claim(self) -> Self {
        self.with(PRODUCER_CLAIM, true)
    }

    /// Closes the stream after the data, in one step.
    pub fn close(self) -> Self {
        self.with(STREAM_CLOSED, true)
    }

    /// Appends only if the stream ends at `offset` (`If-Match`). An extension that other servers
    /// may ignore.
    pub fn if_ends_at(self, offset: impl Into<StreamOffset>) -> Self {
        self.with("if-match", format!("\"{}\"", offset.into()))
    }

    /// Allows a retry after an attempt that may have been executed. The data may then be written
    /// twice.
    pub fn repeat(mut self) -> Self {
        self.repeat = true;
        self
    }

    async fn send(self) -> Result<Appended, AppendError> {
        match self.key() {
            // Boxed, because its requests would enlarge the future of each append.
            Some(key) => Box::pin(idempotency_key::send(&self, key)).await,
            None => self.send_recording(&mut Attempts::default()).await,
        }
    }

    /// Sends the append, and fills in `attempts`.
    pub(crate) async fn send_recording(
        self,
        attempts: &mut Attempts,
    ) -> Result<Appended, AppendError> {
        let mut call = self.call().await?;
        let response = if self.is_plain_close() {
            self.stream.execute_bound(call.clone()).await?
        } else {
            call = self.stream.bound(call)?;
            let mut retries = Retries::default();
            let response = self.stream.client.execute_recording(&call, &mut retries).await;
            attempts.in_doubt = retries.in_doubt();
            response?
        };
        *attempts = Attempts {
            in_doubt: response.in_doubt,
            incarnation: response.incarnation(),
            note: response.header(PRODUCER_NOTE).map(str::to_owned),
        };
        self.outcome(&call, &response)
    }

    /// Whether it closes the stream, without data and without a producer.
    pub(super) fn is_plain_close(&self) -> bool {
        let has = |name| self.headers.contains_key(name);
        has(STREAM_CLOSED) && self.data.is_empty() && !has(PRODUCER_ID)
    }

    /// Creates the request, without the binding of the stream.
    pub(super) async fn call(&self) -> Result<Call, AppendError> {
        let content_type = match (self.own_content_type(), self.data.is_empty()) {
            (Some(content_type), _) => content_type.into(),
            (None, true) => "".into(),
            (None, false) => self.stream.content_type().await.map_err(AppendError::from)?,
        };
        let mut call = self.stream.call(Method::POST);
        call.body = self.data.clone();
        call.expected.is_endless = self.is_endless;
        // Closing without data is idempotent. A conditional append cannot succeed twice.
        let is_stored_once = self.headers.contains_key(PRODUCER_ID) || self.key().is_some();
        if !(is_stored_once || self.is_plain_close() || self.repeat) {
            call.repeatable = Repeatable::IfNotExecuted;
        }
        if !self.data.is_empty() {
            call.header("content-type", &content_type)?;
        }
        self.headers.iter().try_for_each(|(name, value)| call.header(name, value))?;
        Ok(call)
    }

    /// Interprets the response to the request.
    pub(super) fn outcome(
        &self,
        call: &Call,
        response: &BufferedResponse,
    ) -> Result<Appended, AppendError> {
        let has = |name| self.headers.contains_key(name);
        if response.status.is_success() {
            return Ok(appended(response, has(PRODUCER_ID)));
        }
        let sent = call.text_of("content-type").unwrap_or_default();
        let error = AppendError::from_response(call.context(), response, &sent, has(STREAM_SEQ));
        if matches!(
            error,
            AppendError::ContentTypeMismatch { .. }
                | AppendError::NotFound { .. }
                | AppendError::Replaced { .. }
        ) {
            // The stream may have been recreated with another content type.
            self.stream.learn_content_type(None);
        }
        Err(error)
    }
}

fn appended(response: &BufferedResponse, by_producer: bool) -> Appended {
    // Producers get 200 for new data and 204 for a duplicate. A close without data is always 204.
    let is_replayed = response.header(IDEMPOTENT_REPLAYED) == Some("true");
    Appended {
        next_offset: response.next_offset(),
        duplicate: is_replayed || (by_producer && response.status == 204),
        closed: response.closed(),
        producer_seq: response.number(PRODUCER_SEQ),
        producer_epoch: response.number(PRODUCER_EPOCH),
    }
}

impl IntoFuture for Append {
    type Output = Result<Appended, AppendError>;
    type IntoFuture = BoxFuture<'static, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        self.send().boxed()
    }
}

impl From<StreamError> for AppendError {
    fn from(error: StreamError) -> Self {
        match error {
            StreamError::NotFound { context } => Self::NotFound { context },
            StreamError::Deleted { context } => Self::Deleted { context },
            StreamError::Replaced { context } => Self::Replaced { context },
            StreamError::Request(error) => Self::Request(error),
        }
    }
}
