//! Tracks whether an application is in use, and announces its shutdown in responses.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use axum::body::Body;
use axum::extract::{Request, State};
use axum::middleware::Next;
use axum::response::Response;
use bytes::Bytes;
use http::header::CONNECTION;
use http::{HeaderValue, StatusCode, Version};
use http_body::{Body as _, Frame, SizeHint};
use parking_lot::Mutex;
use tokio::time::Instant;

/// The requests of an application.
#[derive(Default)]
pub(super) struct Traffic {
    /// Number of requests in progress.
    open: AtomicUsize,
    /// The end of the last request.
    used_at: Mutex<Option<Instant>>,
    is_draining: AtomicBool,
}

impl Traffic {
    /// Whether a request is in progress, or has ended less than `time` ago.
    pub(super) fn was_used_within(&self, time: Duration) -> bool {
        self.open.load(Ordering::Acquire) > 0
            || self.used_at.lock().is_some_and(|used| used.elapsed() < time)
    }

    /// Makes each further response the last one of its connection.
    pub(super) fn begin_drain(&self) {
        self.is_draining.store(true, Ordering::Relaxed);
    }
}

/// The middleware that connects the requests of an application to its [`Traffic`].
pub(super) async fn track(
    State(traffic): State<Arc<Traffic>>,
    request: Request,
    next: Next,
) -> Response {
    let is_http1 = request.version() < Version::HTTP_2;
    let open = OpenRequest::begin(traffic);
    let mut response = next.run(request).await;
    let is_upgrade = response.status() == StatusCode::SWITCHING_PROTOCOLS;
    if is_http1 && !is_upgrade && open.0.is_draining.load(Ordering::Relaxed) {
        response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
    }
    // Only a body of unknown length can be a live read.
    if response.body().size_hint().exact().is_some() {
        return response;
    }
    response.map(|body| Body::new(OpenBody { body, _request: open }))
}

/// A request in progress. It ends on drop.
struct OpenRequest(Arc<Traffic>);

impl OpenRequest {
    fn begin(traffic: Arc<Traffic>) -> Self {
        traffic.open.fetch_add(1, Ordering::Relaxed);
        Self(traffic)
    }
}

impl Drop for OpenRequest {
    fn drop(&mut self) {
        *self.0.used_at.lock() = Some(Instant::now());
        self.0.open.fetch_sub(1, Ordering::Release);
    }
}

/// A response body that keeps its request in progress.
struct OpenBody {
    body: Body,
    _request: OpenRequest,
}

impl http_body::Body for OpenBody {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        Pin::new(&mut self.body).poll_frame(context)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
