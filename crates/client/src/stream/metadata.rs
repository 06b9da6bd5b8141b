//! The metadata of a stream.

use std::time::Duration;

use http::Method;
use streamkeeper_protocol::header_name;

use super::{RetentionLimits, Stream};
use crate::{StreamError, StreamOffset};

/// The metadata of a stream (PROTOCOL.md section 5.5).
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let server = streamkeeper_testkit_http::Setup::default().start().await;
/// # let client =
/// #     streamkeeper_client::Client::new(format!("http://{}/v1/stream", server.address))?;
/// use std::time::Duration;
///
/// let session = client.stream("session");
/// session.create().ttl(Duration::from_secs(60)).await?;
/// let found = session.head().await?;
/// assert_eq!((found.ttl, found.closed), (Some(Duration::from_secs(60)), false));
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Metadata {
    /// The content type from the creation of the stream.
    pub content_type: String,
    /// The end of the stream.
    pub next_offset: StreamOffset,
    /// Whether the stream is closed.
    pub closed: bool,
    /// Idle time after which the stream expires.
    pub ttl: Option<Duration>,
    /// Expiry time of the stream, in the format of RFC 3339.
    pub expires_at: Option<String>,
    /// The earliest available offset, if the server reports it.
    pub earliest_offset: Option<StreamOffset>,
    /// Limits above which retention removes old data.
    pub retention: RetentionLimits,
    /// Maximum size in bytes, if the server reports one.
    pub max_bytes: Option<u64>,
    /// Whether it is a [folded table](crate::Create::folded).
    pub folded: bool,
    /// Number of messages, if the server reports it. A fork that inherits messages has none, and a
    /// folded table counts all changes that were written.
    pub message_count: Option<u64>,
    /// Size of the messages in bytes, if the server reports it.
    pub bytes: Option<u64>,
    /// Creation time in the format of RFC 3339, if the server reports it.
    pub created_at: Option<String>,
    /// The number that the next message gets, counted from 0, if the server reports it.
    pub next_message: Option<u64>,
    /// The entity tag, if the server sends one.
    pub etag: Option<String>,
    /// The identity of this stream among all that ever had its name, if the server reports it. See
    /// [`Stream::with_incarnation`].
    pub incarnation: Option<String>,
    /// Number of forks, which keep the name in use after a deletion; 0 if the server does not
    /// report it.
    pub fork_count: u64,
    extensions: String,
}

impl Metadata {
    /// Whether the server supports an extension of the protocol, such as `relative-offsets`
    /// (`Stream-Extensions`).
    pub fn has_extension(&self, name: &str) -> bool {
        lists(&self.extensions, name)
    }
}

/// Whether a value of `Stream-Extensions` contains this name.
pub(super) fn lists(extensions: &str, name: &str) -> bool {
    extensions.split(',').any(|known| known.trim() == name)
}

impl Stream {
    /// Reads the metadata of the stream. This does not extend its TTL.
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let server = streamkeeper_testkit_http::Setup::default().start().await;
    /// # let client =
    /// #     streamkeeper_client::Client::new(format!("http://{}/v1/stream", server.address))?;
    /// let stream = client.stream("a");
    /// stream.create().content_type("text/plain").data("hello").await?;
    /// let found = stream.head().await?;
    /// assert_eq!(found.content_type, "text/plain");
    /// assert!(!found.closed);
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// The stream does not exist, the stream of a [bound](Self::bind) handle was replaced, or the
    /// request failed.
    pub async fn head(&self) -> Result<Metadata, StreamError> {
        let call = self.call(Method::HEAD);
        let response = self.client.execute(&call).await?;
        if !response.status.is_success() {
            return Err(StreamError::from_response(call.context(), &response));
        }
        let next_offset = response.required_offset(call.context())?;
        let incarnation = response.incarnation();
        // The server also accepts an entity tag, which contains the incarnation.
        if self.incarnation().zip(incarnation.as_deref()).is_some_and(|(own, it)| !own.contains(it))
        {
            return Err(StreamError::Replaced { context: call.context() });
        }
        let content_type = response.header("content-type").unwrap_or("application/octet-stream");
        self.learn_content_type(Some(content_type));
        let seconds = |name| response.number(name).map(Duration::from_secs);
        Ok(Metadata {
            content_type: content_type.to_owned(),
            next_offset,
            closed: response.closed(),
            ttl: seconds(header_name::STREAM_TTL),
            expires_at: response.header(header_name::STREAM_EXPIRES_AT).map(str::to_owned),
            earliest_offset: response.offset(header_name::STREAM_EARLIEST_OFFSET),
            retention: RetentionLimits {
                max_age: response.seconds(header_name::STREAM_RETENTION_MAX_AGE),
                max_messages: response.number(header_name::STREAM_RETENTION_MAX_MESSAGES),
                max_bytes: response.number(header_name::STREAM_RETENTION_MAX_BYTES),
            },
            max_bytes: response.number(header_name::STREAM_MAX_BYTES),
            folded: response.header(header_name::STREAM_FOLD).is_some(),
            message_count: response.number(header_name::STREAM_MESSAGE_COUNT),
            bytes: response.number(header_name::STREAM_BYTES),
            created_at: response.header(header_name::STREAM_CREATED_AT).map(str::to_owned),
            next_message: response.number(header_name::STREAM_NEXT_MESSAGE),
            etag: response.header("etag").map(str::to_owned),
            incarnation,
            fork_count: response.number("stream-fork-count").unwrap_or(0),
            extensions: response.header("stream-extensions").unwrap_or_default().to_owned(),
        })
    }
}
