//! Creating and forking.

use std::collections::BTreeMap;
use std::future::IntoFuture;
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use futures::future::BoxFuture;
use http::{Method, StatusCode};
use streamkeeper_protocol::header_name;

use super::Stream;
use crate::request::Call;
use crate::{CreateError, RequestError, StreamOffset};

const CONTENT_TYPE: &str = "content-type";

/// The content type of a stream that is created without one.
const BYTES: &str = "application/octet-stream";

/// Retention limits: the server removes messages beyond them from the beginning of a stream. An
/// extension: other servers ignore it.
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let server = streamkeeper_testkit_http::Setup::default().start().await;
/// # let client =
/// #     streamkeeper_client::Client::new(format!("http://{}/v1/stream", server.address))?;
/// use streamkeeper_client::RetentionLimits;
///
/// let latest = RetentionLimits { max_messages: Some(100), ..RetentionLimits::default() };
/// client.stream("prices").create().retention(latest).await?;
/// assert_eq!(client.stream("prices").head().await?.retention, latest);
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct RetentionLimits {
    /// Maximum age of messages, to the millisecond. A server may accept whole seconds only.
    pub max_age: Option<Duration>,
    /// Maximum number of messages.
    pub max_messages: Option<u64>,
    /// Maximum bytes.
    pub max_bytes: Option<u64>,
}

/// A request that creates a stream, sent when it is awaited. It is idempotent, so it is retried.
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let server = streamkeeper_testkit_http::Setup::default().start().await;
/// # let client =
/// #     streamkeeper_client::Client::new(format!("http://{}/v1/stream", server.address))?;
/// use std::time::Duration;
///
/// let session = client.stream("sessions/7");
/// let created =
///     session.create().content_type("application/json").ttl(Duration::from_secs(3600)).await?;
/// assert!(created.created);
/// // Again: it exists with the same configuration.
/// let again =
///     session.create().content_type("application/json").ttl(Duration::from_secs(3600)).await?;
/// assert!(!again.created);
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone)]
#[must_use = "a creation is sent when it is awaited"]
pub struct Create {
    stream: Stream,
    /// The options, as the headers that they are sent in.
    headers: BTreeMap<&'static str, String>,
    data: Bytes,
}

/// A stream that was created or confirmed.
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let server = streamkeeper_testkit_http::Setup::default().start().await;
/// # let client =
/// #     streamkeeper_client::Client::new(format!("http://{}/v1/stream", server.address))?;
/// let stream = client.stream("a");
/// let created = stream.create().content_type("text/plain").closed().await?;
/// assert!(created.created && created.closed);
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Created {
    /// Whether the stream is new (status 201). After a retry this may be `false` for a new stream.
    pub created: bool,
    /// Whether an earlier attempt, whose response was lost, may have created the stream.
    pub may_be_new: bool,
    /// The content type.
    pub content_type: String,
    /// The offset of the stream's end.
    pub next_offset: Option<StreamOffset>,
    /// Whether it is closed.
    pub closed: bool,
}

impl Create {
    pub(super) fn new(stream: Stream) -> Self {
        Self { stream, headers: BTreeMap::new(), data: Bytes::new() }
    }

    /// Sets or removes a header.
    fn with(mut self, name: &'static str, value: Option<impl ToString>) -> Self {
        self.headers.remove(name);
        self.headers.extend(value.map(|value| (name, value.to_string())));
        self
    }

    /// The content type. Default: that of [the handle](Stream::with_content_type), or else
    /// `application/octet-stream`. A fork has the type of its source.
    pub fn content_type(self, content_type: impl Into<String>) -> Self {
        self.with(CONTENT_TYPE, Some(content_type.into()))
    }

    /// Idle time after which the stream expires, rounded up to whole seconds. Reads and writes
    /// reset it.
    pub fn ttl(self, ttl: Duration) -> Self {
        self.with(header_name::STREAM_TTL, Some(whole_seconds(ttl)))
    }

    /// Time at which the stream expires, as RFC 3339 (`2030-01-31T12:00:00Z`).
    pub fn expires_at(self, time: impl Into<String>) -> Self {
        self.with(header_name::STREAM_EXPIRES_AT, Some(time.into()))
    }

    /// Sets the retention limits.
    pub fn retention(self, limits: RetentionLimits) -> Self {
        self.with(header_name::STREAM_RETENTION_MAX_AGE, limits.max_age.map(decimal))
            .with(header_name::STREAM_RETENTION_MAX_MESSAGES, limits.max_messages)
            .with(header_name::STREAM_RETENTION_MAX_BYTES, limits.max_bytes)
    }

    /// Maximum size of the stream in bytes; the server refuses appends beyond it. An extension:
    /// other servers ignore it.
    pub fn max_bytes(self, bytes: u64) -> Self {
        self.with(header_name::STREAM_MAX_BYTES, Some(bytes))
    }

    /// Makes a JSON stream a table that drops the changes that later ones replace. An extension:
    /// other servers ignore it.
    pub fn folded(self) -> Self {
        self.with(header_name::STREAM_FOLD, Some("key"))
    }

    /// Creates the stream closed: nothing can be appended after `data`.
    pub fn closed(self) -> Self {
        self.with(header_name::STREAM_CLOSED, Some(true))
    }

    /// The first data.
    pub fn data(mut self, data: impl Into<Bytes>) -> Self {
        self.data = data.into();
        self
    }

    /// Begins with all data of `source`, a stream of the same server. Only its URL is used.
    pub fn fork_from(self, source: &Stream) -> Self {
        self.with(header_name::STREAM_FORKED_FROM, Some(source.url_path()))
    }

    /// Offset in the source at which the fork begins. Default: the end of the source.
    pub fn fork_offset(self, offset: impl Into<StreamOffset>) -> Self {
        self.with(header_name::STREAM_FORK_OFFSET, Some(offset.into()))
    }

    /// Number of messages (of JSON) or bytes after the fork offset, which the fork also inherits.
    pub fn fork_sub_offset(self, offset: u64) -> Self {
        self.with(header_name::STREAM_FORK_SUB_OFFSET, Some(offset))
    }

    /// Creates the stream, or accepts one of the same content type whatever its other
    /// configuration. If you have named no content type, here or on the handle, any is accepted,
    /// unless you create a fork.
    ///
    /// # Errors
    ///
    /// A stream of another content type exists, or the request failed.
    pub async fn ensure(self) -> Result<Created, CreateError> {
        let stream = self.stream.clone();
        let wanted = essence(self.wanted_type().unwrap_or(BYTES));
        let accepts_any = self.wanted_type().is_none() && !self.is_fork();
        let is_accepted = |found: &str| accepts_any || essence(found) == wanted;
        let conflict = match self.await {
            Err(error @ CreateError::Conflict { .. }) => error,
            done => return done,
        };
        match stream.head().await {
            Ok(found) if is_accepted(&found.content_type) => Ok(Created {
                created: false,
                may_be_new: false,
                content_type: found.content_type,
                next_offset: Some(found.next_offset),
                closed: found.closed,
            }),
            _ => Err(conflict),
        }
    }

    fn call(&self) -> Result<Call, RequestError> {
        let mut call = self.stream.call(Method::PUT);
        call.body = self.data.clone();
        self.headers.iter().try_for_each(|(name, value)| call.header(name, value))?;
        if let Some(content_type) = self.wanted_type() {
            call.header(CONTENT_TYPE, content_type)?;
        }
        Ok(call)
    }

    fn is_fork(&self) -> bool {
        self.headers.contains_key(header_name::STREAM_FORKED_FROM)
    }

    /// The content type of the request, or else that of the handle. A fork inherits one instead.
    fn wanted_type(&self) -> Option<&str> {
        let of_handle = self.stream.given_type.as_deref().filter(|_| !self.is_fork());
        self.headers.get(CONTENT_TYPE).map(String::as_str).or(of_handle)
    }

    async fn send(self) -> Result<Created, CreateError> {
        let call = self.call()?;
        let response = self.stream.client.execute(&call).await?;
        if !response.status.is_success() {
            return Err(CreateError::from_response(call.context(), &response, self.is_fork()));
        }
        let sent = self.wanted_type().unwrap_or(BYTES);
        let content_type = response.header(CONTENT_TYPE).unwrap_or(sent).to_owned();
        self.stream.learn_content_type(Some(&content_type));
        Ok(Created {
            created: response.status == StatusCode::CREATED,
            may_be_new: response.in_doubt,
            content_type,
            next_offset: response.next_offset(),
            closed: response.closed(),
        })
    }
}

impl IntoFuture for Create {
    type Output = Result<Created, CreateError>;
    type IntoFuture = BoxFuture<'static, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        self.send().boxed()
    }
}

/// A content type without its parameters, in lower case.
fn essence(content_type: &str) -> String {
    content_type.split(';').next().unwrap_or_default().trim().to_ascii_lowercase()
}

/// Rounds up, because a stream must not expire early.
fn whole_seconds(time: Duration) -> u64 {
    time.as_secs().saturating_add(u64::from(time.subsec_nanos() > 0))
}

/// Formats a time as seconds with up to three decimal places. Rounds up, so that nothing is removed
/// early.
fn decimal(time: Duration) -> String {
    let time = Duration::from_millis(whole_millis(time));
    let text = format!("{}.{:03}", time.as_secs(), time.subsec_millis());
    text.trim_end_matches('0').trim_end_matches('.').to_owned()
}

/// Milliseconds, rounded up: a short time must not become zero.
fn whole_millis(time: Duration) -> u64 {
    u64::try_from(time.as_nanos().div_ceil(1_000_000)).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ages_have_the_places_that_they_need() {
        for (micros, text) in [
            (0, "0"),
            (1, "0.001"),
            (250_000, "0.25"),
            (1_000_000, "1"),
            (10_000_000, "10"),
            (1_004_001, "1.005"),
        ] {
            assert_eq!(decimal(Duration::from_micros(micros)), text);
        }
    }

    #[test]
    fn a_short_ttl_is_a_second_and_not_none() {
        let client = crate::Client::new("http://localhost").expect("a URL");
        for (millis, seconds) in [(1, "1"), (1_000, "1"), (1_500, "2")] {
            let create = client.stream("a").create().ttl(Duration::from_millis(millis));
            let call = create.call().expect("a request");
            assert_eq!(call.headers[header_name::STREAM_TTL], seconds, "{millis}");
        }
    }
}
