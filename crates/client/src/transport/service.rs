//! Sends requests to a tower service in the same process.

use std::convert::Infallible;

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::{FutureExt, StreamExt};
use http::HeaderValue;
use http::header::HOST;
use http_body_util::{BodyDataStream, Full};
use streamkeeper_protocol::{SystemEnded, Trusted};
use tower::ServiceExt;

use super::{BoxError, Kind, Transport, TransportBody, TransportError, chain};

/// A [`Transport`] over a tower service, such as the router of an embedded server.
///
/// The client needs no socket. Everything else is the same as over a socket: paths are relative to
/// the base URL, and its host becomes the `Host` header.
///
/// ```
/// use streamkeeper_client::Client;
/// use streamkeeper_client::transport::ServiceTransport;
/// use streamkeeper_http::{HttpConfig, StreamService};
///
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let keeper = streamkeeper_testkit_http::Setup::default().start().await.keeper.clone();
/// let streams = StreamService::open(keeper, HttpConfig::default());
/// let app: axum::Router = axum::Router::new().nest_service("/v1/stream", streams);
/// let builder = Client::builder("http://localhost/v1/stream");
/// let client = builder.transport(ServiceTransport::new(app)).build()?;
/// client.stream("a").create().data("hello").await?;
/// assert_eq!(client.stream("a").read_all("-1").await?.text()?, "hello");
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone)]
pub struct ServiceTransport<S> {
    service: S,
    is_trusted: bool,
}

impl<S> ServiceTransport<S> {
    /// Sends every request to a clone of `service`.
    pub fn new(service: S) -> Self {
        Self { service, is_trusted: false }
    }

    /// Like [`new`](Self::new), but a `StreamService` applies no restriction of access.
    pub(crate) fn trusted(service: S) -> Self {
        Self { service, is_trusted: true }
    }
}

impl<S, B> Transport for ServiceTransport<S>
where
    S: tower::Service<
            http::Request<Full<Bytes>>,
            Response = http::Response<B>,
            Error = Infallible,
            Future: Send + 'static,
        > + Clone
        + Send
        + Sync
        + 'static,
    B: http_body::Body<Data = Bytes, Error: Into<BoxError>> + Send + 'static,
{
    fn send(
        &self,
        mut request: http::Request<Bytes>,
    ) -> BoxFuture<'static, Result<http::Response<TransportBody>, TransportError>> {
        let authority = request.uri().authority().map(|authority| authority.as_str());
        if let Some(Ok(host)) = authority.map(HeaderValue::from_str) {
            request.headers_mut().entry(HOST).or_insert(host);
        }
        if self.is_trusted {
            request.extensions_mut().insert(Trusted);
        }
        let service = self.service.clone();
        async move {
            let Ok(response) = service.oneshot(request.map(Full::new)).await;
            let (head, body) = response.into_parts();
            if let Some(SystemEnded(cause)) = head.extensions.get() {
                return Err(TransportError {
                    kind: Kind::Ended,
                    ..TransportError::not_sent(cause)
                });
            }
            let body = BodyDataStream::new(body).map(|chunk| {
                chunk.map_err(|error| TransportError::interrupted(chain(error.into().as_ref())))
            });
            Ok(http::Response::from_parts(head, body.boxed()))
        }
        .boxed()
    }
}
