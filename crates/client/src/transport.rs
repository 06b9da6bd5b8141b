//! The transport of requests: over HTTP, or directly to a service in the same process.

mod checked;
mod distance;
mod http_transport;
#[cfg(feature = "tls-rustls")]
mod pem;
mod proof;
mod proxy;
#[cfg(feature = "tower")]
mod service;
#[cfg(feature = "tls-rustls")]
mod tls;
#[cfg(feature = "tls-rustls")]
mod verifier;

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::stream::BoxStream;

pub(crate) use checked::CheckedTransport;
pub(crate) use http_transport::{HttpOptions, HttpTransport};
pub(crate) use proof::{Expected, has_protocol_header, has_type};
pub use proxy::{environment_proxy, is_local};
#[cfg(feature = "tower")]
pub use service::ServiceTransport;

/// An error of other code, boxed.
pub type BoxError = Box<dyn std::error::Error + Send + Sync>;

/// The body of a response, as it arrives.
pub type TransportBody = BoxStream<'static, Result<Bytes, TransportError>>;

/// Sends requests to a server and returns the heads of the responses.
///
/// The client adds retries, timeouts and credentials. Dropping the future or the body cancels the
/// request.
///
/// ```
/// use bytes::Bytes;
/// use futures::future::BoxFuture;
/// use streamkeeper_client::Client;
/// use streamkeeper_client::transport::{Transport, TransportBody, TransportError};
///
/// /// A network that is down.
/// struct Down;
///
/// impl Transport for Down {
///     fn send(
///         &self,
///         _: http::Request<Bytes>,
///     ) -> BoxFuture<'static, Result<http::Response<TransportBody>, TransportError>> {
///         Box::pin(async { Err(TransportError::not_sent("the network is down")) })
///     }
/// }
///
/// let client = Client::builder("http://localhost:4437/v1/stream").transport(Down).build()?;
/// # Ok::<(), streamkeeper_client::InvalidOption>(())
/// ```
pub trait Transport: Send + Sync + 'static {
    /// Sends one request.
    fn send(
        &self,
        request: http::Request<Bytes>,
    ) -> BoxFuture<'static, Result<http::Response<TransportBody>, TransportError>>;

    /// Sends one request whose body is still being made, for
    /// [`Stream::append_live`](crate::Stream::append_live). By default, a transport cannot do that.
    fn send_live(
        &self,
        request: http::Request<TransportBody>,
    ) -> BoxFuture<'static, Result<http::Response<TransportBody>, TransportError>> {
        drop(request);
        let reason = "this transport sends whole bodies only, so it has no live appends".to_owned();
        // No retry helps.
        let error = TransportError { kind: Kind::Protocol, ..TransportError::new(reason, false) };
        Box::pin(async { Err(error) })
    }
}

/// The error of a request without a response.
///
/// ```
/// use streamkeeper_client::transport::TransportError;
///
/// // Only what was not executed is sent again whatever it is.
/// assert!(!TransportError::not_sent("no such host").may_have_been_executed());
/// assert!(TransportError::interrupted("connection reset").may_have_been_executed());
/// ```
#[derive(Debug, Clone)]
pub struct TransportError {
    reason: Arc<str>,
    may_have_been_executed: bool,
    kind: Kind,
}

/// What has failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Kind {
    Connection,
    /// The peer speaks another protocol, or refuses the handshake.
    Protocol,
    /// The peer's certificate is not accepted.
    Certificate,
    /// Something else has responded in the server's place.
    Proxy,
    /// The embedded system has ended for good.
    Ended,
}

impl TransportError {
    /// The request did not reach the server, so it was not executed.
    pub fn not_sent(reason: impl fmt::Display) -> Self {
        Self::new(reason.to_string(), false)
    }

    /// The request was sent, at least in part, and may have been executed.
    pub fn interrupted(reason: impl fmt::Display) -> Self {
        Self::new(reason.to_string(), true)
    }

    fn new(reason: String, may_have_been_executed: bool) -> Self {
        Self { reason: reason.into(), may_have_been_executed, kind: Kind::Connection }
    }

    /// Whether the server may have executed the request.
    pub fn may_have_been_executed(&self) -> bool {
        self.may_have_been_executed
    }

    /// Whether the peer speaks another protocol, or its certificate is not accepted. The reason
    /// says what to change.
    pub fn is_misunderstanding(&self) -> bool {
        matches!(self.kind, Kind::Protocol | Kind::Certificate)
    }

    pub(crate) fn is_end_of_system(&self) -> bool {
        self.kind == Kind::Ended
    }

    /// Whether a proxy or a portal has responded in the server's place.
    pub fn is_from_proxy(&self) -> bool {
        self.kind == Kind::Proxy
    }

    /// Whether the peer's certificate is not accepted.
    pub fn is_about_certificate(&self) -> bool {
        self.kind == Kind::Certificate
    }
}

impl fmt::Display for TransportError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.reason)
    }
}

impl std::error::Error for TransportError {}

/// An error and its causes in one line, without repetitions.
pub(crate) fn chain(error: &(dyn std::error::Error + 'static)) -> String {
    let mut text = error.to_string();
    let mut source = error.source();
    while let Some(cause) = source {
        let cause_text = cause.to_string();
        if !text.contains(&cause_text) {
            text.push_str(": ");
            text.push_str(&cause_text);
        }
        source = cause.source();
    }
    text
}
