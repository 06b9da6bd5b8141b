//! Sends requests to a tower service in the same process.

use std::convert::Infallible;

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::{FutureExt, StreamExt};
use http::HeaderValue;
use http::header::HOST;
use http_body_util::{BodyDataStream, Full};
use tower::ServiceExt;

use super::{BoxError, Transport, TransportBody, TransportError, chain};

/// A [`Transport`] over a tower service, such as the router of an embedded server.
///
/// The client needs no socket. Everything else is the same as over a socket: paths are relative to
/// the base URL, and its host becomes the `Host` header.
///
/// ```
/// use streamkeeper_client::Client;
/// use streamkeeper_client::transport::ServiceTransport;
/// use streamkeeper_http::HttpConfig;
///
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let keeper = streamkeeper_testkit_http::Setup::default().start().await.keeper.clone();
/// let routes = streamkeeper_http::router(keeper, HttpConfig::default());
/// let app: axum::Router = axum::Router::new().nest("/v1/stream", routes);
/// let builder = Client::builder("http://embedded/v1/stream");
/// let client = builder.transport(ServiceTransport::new(app)).build()?;
/// client.stream("a").create().data("hello").await?;
/// assert_eq!(client.stream("a").read_all("-1").await?.text()?, "hello");
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone)]
pub struct ServiceTransport<S>(S);

impl<S> ServiceTransport<S> {
    /// Sends every request to a clone of `service`.
    pub fn new(service: S) -> Self {
        Self(service)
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
        let service = self.0.clone();
        async move {
            let Ok(response) = service.oneshot(request.map(Full::new)).await;
            let (head, body) = response.into_parts();
            let body = BodyDataStream::new(body).map(|chunk| {
                chunk.map_err(|error| TransportError::interrupted(chain(error.into().as_ref())))
            });
            Ok(http::Response::from_parts(head, body.boxed()))
        }
        .boxed()
    }
}
