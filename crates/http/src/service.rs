//! The streams of a system as one tower [`Service`].
//!
//! The same checks must guard every way to a stream: the binary, a router nested in an
//! application, a request forwarded by another node, and an entry of a batch. And a small append
//! should cost little more than its socket calls. So there is one service with one path, which
//! awaits nothing before the handler unless a callback of the application has to run.
//!
//! # Parts
//!
//! This file has the service, and the ways to mount it.
//!
//! ```text
//! kinds       constructs the service for a kind of access
//! dispatch    the path of every request, from its head to its handler
//! mount       finds where the stream's name begins in the URL
//! route       determines the operation and its destination: a stream, a listing, a subscription
//! authorize   checks the permissions that the operation needs
//! internals   the limits and checks that the server uses beside the service
//! locate      finds the stream of a request for a cluster, before any handler runs
//! batch       appends to many streams in one request
//! ```
//!
//! The handlers are in `write` and `read`. They turn a request into a call of `Streamkeeper`, and
//! its result into a response or a [`Problem`].
//!
//! # An append
//!
//! ```text
//! single request                         entry of a batch
//!   dispatch.rs      origin, host, sender  the same, once for the batch
//!   authorize.rs     may it append?        batch.rs           permit, body, once for the batch
//!   request/body.rs  permit, body          batch/run.rs       may it append?
//!   write/post.rs    AppendRequest         batch/convert.rs   AppendRequest
//!                 \                       /
//!                  write/append.rs: reserves the quota, and submits to the mailbox
//!                  write/append.rs: awaits the outcome, and settles the quota
//!                 /                       \
//!   write/post.rs    response              batch/convert.rs   result
//! ```
//!
//! # Invariants
//!
//! * No handler runs before its request is authorized.
//! * A body is read only while the request holds a permit for its bytes.
//! * An append is submitted only when its body is complete. Dropping the response future does not
//!   withdraw it. Live appends submit each message when it is complete.
//! * Appends to one stream from one connection reach the mailbox in order of arrival
//!   (`request/body/order.rs`), and so do the entries of a batch.

mod authorize;
mod batch;
mod dispatch;
mod internals;
mod kinds;
mod locate;
mod mount;
mod response_future;
mod route;

use std::convert::Infallible;
use std::sync::Arc;
use std::task::{Context, Poll};

use axum::Router;
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use http_body::Body;
use tower::Service;

use self::mount::Mount;
use crate::request::cors::CorsPolicy;
use crate::{Api, Problem};

pub use self::batch::{BatchRouter, EntryResults, LineObserver, LiveBatchOpened, StreamEntries};
pub use self::internals::Internals;
pub use self::locate::{Located, follows_streams, merge_followed};
pub use self::response_future::ResponseFuture;

/// The Durable Streams protocol over a [`Streamkeeper`](streamkeeper::Streamkeeper), as a
/// [`tower::Service`]. Cheap to clone.
///
/// Create it for one kind of access: [`open`](Self::open), [`confined`](Self::confined),
/// [`per_user`](Self::per_user) or [`authorized`](Self::authorized). There is no default:
///
/// ```compile_fail,E0599
/// # fn serve(keeper: streamkeeper::Streamkeeper) {
/// streamkeeper_http::StreamService::new(keeper, Default::default());
/// # }
/// ```
///
/// Mount it with axum's `Router::nest_service`. To get a router for your layers, give it a path
/// with [`at`](Self::at), and merge its [`routes`](Self::routes). You can also call it directly.
/// Each request needs a `Host` header or an absolute URI, also in a test:
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// use axum::body::Body;
/// use http::Request;
/// use streamkeeper::Streamkeeper;
/// use streamkeeper_http::{HttpConfig, StreamService};
/// use tower::ServiceExt;
///
/// let keeper = Streamkeeper::builder().memory().start().await?;
/// let streams = StreamService::open(keeper, HttpConfig::default()).at("/v1/stream");
/// let request = Request::put("/v1/stream/chat").header("host", "localhost").body(Body::empty())?;
/// assert_eq!(streams.oneshot(request).await?.status(), 201);
/// # Ok(())
/// # }
/// ```
#[derive(Clone)]
pub struct StreamService {
    pub(crate) api: Arc<Api>,
    mount: Mount,
}

impl StreamService {
    /// Serves the streams below a path that requests contain in full, for a server that does not
    /// nest. A segment in braces matches any single segment: `/t/{tenant}/streams`.
    ///
    /// # Panics
    ///
    /// The path does not begin with a slash, or ends with one.
    #[must_use]
    pub fn at(self, path: &str) -> Self {
        Self { mount: Mount::at(path), ..self }
    }

    /// A router to merge, with the routes of the path given to [`at`](Self::at).
    pub fn routes<S: Clone + Send + Sync + 'static>(self) -> Router<S> {
        let path = match &self.mount {
            Mount::Nested => Arc::from(""),
            Mount::Path(path) | Mount::Pattern(path) => Arc::clone(path),
        };
        let router = Router::new()
            .route_service(&format!("{path}/"), self.clone())
            .route_service(&format!("{path}/{{*name}}"), self.clone());
        if path.is_empty() { router } else { router.route_service(&path, self) }
    }

    /// The methods that only the server and the cluster use.
    #[doc(hidden)]
    pub fn internals(&self) -> Internals<'_> {
        Internals { api: &self.api, mount: &self.mount }
    }
}

impl std::fmt::Debug for StreamService {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("StreamService").field("mount", &self.mount).finish_non_exhaustive()
    }
}

impl<B> Service<http::Request<B>> for StreamService
where
    B: Body<Data = Bytes, Error: ToString + Send> + Send + Unpin + 'static,
{
    type Response = Response;
    type Error = Infallible;
    type Future = ResponseFuture;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<B>) -> ResponseFuture {
        self.serve(request)
    }
}

/// The response at a path where no stream can be, for the fallback of the outer router: 404, with
/// the headers that every response of the protocol has.
pub async fn not_found() -> Response {
    let mut response = Problem::nothing_here().into_response();
    CorsPolicy::AnyOrigin.add_headers(response.headers_mut());
    response
}
