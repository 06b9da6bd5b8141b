//! The body of a forwarded request, which may have to be sent again to the next owner.
//!
//! A small body is sent at once, and a copy is kept. Any other body waits until the owner has
//! accepted the request (`Expect: 100-continue`), so that its memory need not be kept. If a proxy
//! between the nodes sends `100 Continue` itself, such a write can fail with 503 `no_owner` during
//! a handover.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use axum::body::Body;
use bytes::Bytes;
use futures::future::BoxFuture;
use futures::{FutureExt, StreamExt, stream};
use http::header::EXPECT;
use http::request::Parts;
use http::{HeaderValue, Request, StatusCode};
use http_body::{Body as _, Frame, SizeHint};
use parking_lot::Mutex;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

/// Maximum size in bytes of a body that is copied.
pub(crate) const MAX_COPIED_BYTES: usize = 64 << 10;

/// Time after which a body is sent without `100 Continue`, which a proxy may have dropped.
const CONTINUE_TIMEOUT: Duration = Duration::from_secs(5);

/// A body that is lent to a connection.
pub(crate) struct ReclaimableBody(Arc<Mutex<Option<Progress>>>);

struct Progress {
    unsent: Body,
    /// All bytes that the connection has taken; `None` if they are not known.
    sent: Option<Vec<u8>>,
    is_copied: bool,
}

/// The side of the connection.
struct LentBody {
    /// `None` once the body is reclaimed.
    progress: Arc<Mutex<Option<Progress>>>,
    /// Completes when the body may be sent.
    permission: Option<BoxFuture<'static, ()>>,
}

impl ReclaimableBody {
    /// Creates the request to send. Without `may_be_refused`, the body can be reclaimed only if no
    /// connection is made.
    pub(crate) fn lend(head: Parts, body: Body, may_be_refused: bool) -> (Request<Body>, Self) {
        let is_small = body.is_end_stream()
            || body.size_hint().upper().is_some_and(|size| size <= MAX_COPIED_BYTES as u64);
        let is_copied = may_be_refused && is_small;
        let progress = Progress { unsent: body, sent: Some(Vec::new()), is_copied };
        let progress = Arc::new(Mutex::new(Some(progress)));
        let mut request = Request::from_parts(head, Body::empty());
        let permission = (may_be_refused && !is_small).then(|| expect_continue(&mut request));
        *request.body_mut() = Body::new(LentBody { progress: progress.clone(), permission });
        (request, Self(progress))
    }

    /// Returns the whole body, unless a part of it was sent without a copy.
    pub(crate) fn reclaim(self) -> Option<Body> {
        let Progress { unsent, sent, .. } = self.0.lock().take()?;
        let sent = Bytes::from(sent?);
        if sent.is_empty() {
            return Some(unsent);
        }
        if unsent.is_end_stream() {
            return Some(sent.into());
        }
        Some(Body::from_stream(stream::iter([Ok(sent)]).chain(unsent.into_data_stream())))
    }
}

/// Asks the receiver for permission to send the body. Returns the wait for it.
fn expect_continue(request: &mut Request<Body>) -> BoxFuture<'static, ()> {
    request.headers_mut().insert(EXPECT, HeaderValue::from_static("100-continue"));
    let permitted = CancellationToken::new();
    let permit = permitted.clone();
    hyper::ext::on_informational(request, move |response| {
        if response.status() == StatusCode::CONTINUE {
            permit.cancel();
        }
    });
    async move { _ = timeout(CONTINUE_TIMEOUT, permitted.cancelled()).await }.boxed()
}

impl Progress {
    fn record(&mut self, frame: Option<&Result<Frame<Bytes>, axum::Error>>) {
        match (frame, &mut self.sent) {
            // A body must not be polled after its end.
            (None, _) => self.unsent = Body::empty(),
            (Some(Ok(frame)), Some(sent)) if self.is_copied => {
                sent.extend_from_slice(frame.data_ref().map_or(&[], |data| data));
            }
            (Some(_), sent) => *sent = None,
        }
    }
}

impl http_body::Body for LentBody {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        if let Some(permission) = &mut self.permission {
            ready!(permission.poll_unpin(context));
            self.permission = None;
        }
        let mut progress = self.progress.lock();
        let Some(progress) = progress.as_mut() else {
            return Poll::Ready(Some(Err(axum::Error::new("the request is sent again"))));
        };
        let frame = ready!(Pin::new(&mut progress.unsent).poll_frame(context));
        progress.record(frame.as_ref());
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.progress.lock().as_ref().is_some_and(|progress| progress.unsent.is_end_stream())
    }

    fn size_hint(&self) -> SizeHint {
        let progress = self.progress.lock();
        progress.as_ref().map_or_default(|progress| progress.unsent.size_hint())
    }
}
