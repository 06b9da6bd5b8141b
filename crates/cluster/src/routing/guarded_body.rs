//! A response body that delays the handover of its shard until it is sent.

use std::pin::Pin;
use std::task::{Context, Poll};

use axum::body::Body;
use bytes::Bytes;
use http_body::{Body as _, Frame, SizeHint};
use tokio::sync::OwnedRwLockReadGuard;

pub(crate) struct GuardedBody {
    body: Body,
    _guard: OwnedRwLockReadGuard<()>,
}

impl GuardedBody {
    /// Attaches the guard to the body, unless there is none or the body is already at its end.
    pub(crate) fn body(body: Body, guard: Option<OwnedRwLockReadGuard<()>>) -> Body {
        match guard.filter(|_| !body.is_end_stream()) {
            Some(guard) => Body::new(Self { body, _guard: guard }),
            None => body,
        }
    }
}

impl http_body::Body for GuardedBody {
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
