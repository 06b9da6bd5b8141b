//! Response bodies as a connection sends them. Tracks the data that an HTTP/2 client has not
//! received yet.

mod piece;

use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use axum::body::Body;
use bytes::{Buf, Bytes};
use futures::FutureExt;
use http_body::{Frame, SizeHint};
use pin_project_lite::pin_project;
use streamkeeper_http::server::OthersFirst;

pub(super) use self::piece::Piece;
use self::piece::{Gathering, PendingGuard, PendingResponse};
use super::activity::{Activity, OpenRequest};
use super::report::RequestReport;

/// Maximum size of a piece of an HTTP/2 response. hyper takes a whole piece as soon as the window
/// has any room, so pieces are small.
const PIECE: usize = 64 << 10;

/// Number of bytes that a connection sends before other tasks may run. Encrypting or framing them
/// takes some 50 µs.
const SHARE: usize = 64 << 10;

/// The same for unencrypted HTTP/1, where a single system call sends the data without processing.
const PLAIN_SHARE: usize = 512 << 10;

pin_project! {
    /// A response body that keeps its request open, and counts its pieces until they are sent.
    #[derive(Debug)]
    pub(super) struct WatchedBody {
        #[pin]
        body: Body,
        request: OpenRequest,
        report: RequestReport,
        // `None` for HTTP/1: it sends one response at a time, so the counters of the socket are
        // sufficient.
        pending: Option<Arc<PendingResponse>>,
        share: usize,
        // Whether each piece is sent immediately, because the next one is not written yet.
        is_live: bool,
        // Number of bytes since other tasks have last run.
        since_pause: usize,
        pause: Option<OthersFirst>,
        rest: Bytes,
        // The frame after the last data, if it was not data.
        after: Option<Box<After>>,
        // The poll of an HTTP/1 connection in which the body had no more data. The connection polls
        // the body several times in a row, and new data wakes it for another poll.
        pending_in_poll: Option<u64>,
    }
}

/// The result of polling a body for its next frame.
type After = Option<Result<Frame<Bytes>, axum::Error>>;

impl WatchedBody {
    pub(super) fn new(
        body: Body,
        request: OpenRequest,
        report: RequestReport,
        is_http2: bool,
        has_tls: bool,
        is_live: bool,
    ) -> Self {
        Self {
            body,
            pending: is_http2.then(|| PendingResponse::new(request.activity().clone())),
            request,
            report,
            share: if is_http2 || has_tls { SHARE } else { PLAIN_SHARE },
            is_live,
            since_pause: 0,
            pause: None,
            rest: Bytes::new(),
            after: None,
            pending_in_poll: None,
        }
    }

    /// Runs a future on behalf of the request, so that its log events contain the request id.
    pub(super) async fn work<F: Future>(&mut self, work: F) -> F::Output {
        let mut work = pin!(work);
        poll_fn(|context| self.report.enter(|| work.as_mut().poll(context))).await
    }

    pub(super) fn inner(&self) -> &Body {
        &self.body
    }

    pub(super) fn activity(&self) -> &Activity {
        self.request.activity()
    }

    pub(super) fn report(&mut self) -> &mut RequestReport {
        &mut self.report
    }
}

impl http_body::Body for WatchedBody {
    type Data = Piece;
    type Error = axum::Error;

    fn poll_frame(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Piece>, axum::Error>>> {
        let this = self.project();
        if *this.since_pause >= *this.share {
            *this.since_pause = 0;
            *this.pause = Some(OthersFirst::default());
        }
        if let Some(pause) = this.pause {
            ready!(pause.poll_unpin(context));
            *this.pause = None;
        }
        let Some(response) = this.pending else {
            let poll = Some(this.request.activity().polls());
            if *this.pending_in_poll == poll {
                return Poll::Pending;
            }
            let mut is_waiting = false;
            let most = if *this.is_live { 0 } else { *this.share };
            let gather = || gather(this.body, this.after, most, &mut is_waiting, context);
            let frame = this.report.enter(gather);
            if is_waiting || frame.is_pending() {
                *this.pending_in_poll = poll;
            }
            let frame = ready!(frame);
            if let Some(data) = frame.as_ref().and_then(|frame| frame.as_ref().ok()?.data_ref()) {
                this.report.sent(data.remaining());
                *this.since_pause += data.remaining();
            }
            return Poll::Ready(frame);
        };
        if this.rest.is_empty() {
            match data_of(ready!(this.report.enter(|| this.body.poll_frame(context)))) {
                Ok(data) => *this.rest = data,
                Err(other) => return pass_on(other),
            }
        }
        let bytes = this.rest.split_to(this.rest.len().min(PIECE));
        this.report.sent(bytes.len());
        *this.since_pause += bytes.len();
        let pending = PendingGuard::new(response);
        Poll::Ready(Some(Ok(Frame::data(Piece::pending(bytes, pending)))))
    }

    fn is_end_stream(&self) -> bool {
        self.rest.is_empty() && self.after.is_none() && self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        let mut hint = self.body.size_hint();
        let rest = self.rest.len() as u64;
        if rest > 0 {
            if let Some(upper) = hint.upper() {
                hint.set_upper(upper + rest);
            }
            hint.set_lower(hint.lower() + rest);
        }
        hint
    }
}

/// The data of a frame, or else the trailers, the error or the end.
fn data_of(frame: After) -> Result<Bytes, After> {
    match frame {
        Some(Ok(frame)) => frame.into_data().map_err(|trailers| Some(Ok(trailers))),
        end => Err(end),
    }
}

fn pass_on(frame: After) -> Poll<Option<Result<Frame<Piece>, axum::Error>>> {
    Poll::Ready(frame).map_ok(|frame| frame.map_data(Piece::from))
}

/// Collects up to `most` available bytes of a body, so that the socket gets them in one call. Sets
/// `is_waiting` if the body was polled until it had no more data.
fn gather(
    mut body: Pin<&mut Body>,
    after: &mut Option<Box<After>>,
    most: usize,
    is_waiting: &mut bool,
    context: &mut Context<'_>,
) -> Poll<Option<Result<Frame<Piece>, axum::Error>>> {
    use http_body::Body as _;
    let frame = match after.take() {
        Some(frame) => *frame,
        None => ready!(body.as_mut().poll_frame(context)),
    };
    let data = match data_of(frame) {
        Ok(data) => data,
        Err(other) => return pass_on(other),
    };
    if body.is_end_stream() || data.len() >= most {
        return Poll::Ready(Some(Ok(Frame::data(data.into()))));
    }
    let mut gathered = Gathering::default();
    gathered.push(data);
    while after.is_none() && !gathered.is_full(most) && !body.is_end_stream() {
        let Poll::Ready(frame) = body.as_mut().poll_frame(context) else {
            *is_waiting = true;
            break;
        };
        match data_of(frame) {
            Ok(data) => gathered.push(data),
            Err(other) => *after = Some(Box::new(other)),
        }
    }
    Poll::Ready(Some(Ok(Frame::data(gathered.into()))))
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;
    use std::sync::atomic::{AtomicUsize, Ordering};

    use futures::stream;
    use futures::task::noop_waker_ref;
    use http::HeaderMap;
    use http_body_util::{BodyExt, StreamBody};
    use streamkeeper_http::server::RequestContext;

    use super::*;

    fn report() -> RequestReport {
        RequestReport::new(RequestContext::of(&HeaderMap::new(), 0))
    }

    fn body(length: usize, is_http2: bool) -> (Arc<Activity>, WatchedBody) {
        let activity = Arc::new(Activity::default());
        let request = OpenRequest::begin(&activity, false);
        let body = Body::from(vec![7; length]);
        (activity, WatchedBody::new(body, request, report(), is_http2, false, false))
    }

    #[tokio::test]
    async fn pieces_are_counted_until_they_are_sent() {
        let (activity, mut body) = body(2 * PIECE + 1, true);
        let mut pieces = Vec::new();
        while let Some(frame) = body.frame().await {
            pieces.push(frame.expect("a frame").into_data().expect("data"));
        }
        assert_eq!(pieces.iter().map(Piece::remaining).collect::<Vec<_>>(), [PIECE, PIECE, 1]);
        assert_eq!(activity.pending().advance(), 0);
        pieces[0].advance(1);
        assert_eq!(activity.pending().advance(), 0, "progress counts for all pieces");
        assert_eq!(activity.pending().advance(), 1);
        drop(pieces);
        assert_eq!(activity.pending().count(), 0);
        assert_eq!(activity.snapshot().open, 1);
        drop(body);
        assert_eq!(activity.snapshot().open, 0);
    }

    #[tokio::test]
    async fn the_length_is_told_and_counts_what_is_left() {
        use http_body::Body as _;
        let (_, mut body) = body(PIECE + 1, true);
        assert_eq!(body.size_hint().exact(), Some(PIECE as u64 + 1));
        drop(body.frame().await);
        assert_eq!(body.size_hint().exact(), Some(1));
        assert!(!body.is_end_stream());
        drop(body.frame().await);
        assert!(body.is_end_stream());
    }

    #[tokio::test]
    async fn http_1_sends_what_it_is_given() {
        let (activity, mut body) = body(2 * PIECE, false);
        let frame = body.frame().await.expect("a frame").expect("a frame");
        assert_eq!(frame.into_data().expect("data").remaining(), 2 * PIECE);
        assert_eq!(activity.pending().count(), 0);
    }

    #[tokio::test]
    async fn others_have_their_turn_after_each_share() {
        for (is_http2, has_tls, share) in
            [(true, false, SHARE), (false, true, SHARE), (false, false, PLAIN_SHARE)]
        {
            let (activity, _) = body(0, is_http2);
            let pieces = std::iter::repeat_n(Bytes::from(vec![7; SHARE]), 4 * share / SHARE);
            let pieces = stream::iter(pieces.map(|piece| Ok::<_, Infallible>(Frame::data(piece))));
            let request = OpenRequest::begin(&activity, false);
            let body = Body::new(StreamBody::new(pieces));
            let mut body = WatchedBody::new(body, request, report(), is_http2, has_tls, false);
            let mut turns = 0;
            loop {
                match futures::poll!(body.frame()) {
                    Poll::Ready(None) => break,
                    Poll::Ready(Some(_)) => {}
                    Poll::Pending => {
                        turns += 1;
                        tokio::task::yield_now().await;
                    }
                }
            }
            assert_eq!(turns, 4, "{share}");
        }
    }

    #[tokio::test]
    async fn a_live_response_is_sent_as_it_comes() {
        let (activity, _) = body(0, false);
        let events = ["one", "two"].map(|event| Ok::<_, Infallible>(Frame::data(event.into())));
        let live = Body::new(StreamBody::new(stream::iter(events)));
        let request = OpenRequest::begin(&activity, true);
        let mut body = WatchedBody::new(live, request, report(), false, false, true);
        for event in ["one", "two"] {
            let mut piece = body.frame().await.expect("a frame").expect("a frame");
            let data = piece.data_mut().expect("data");
            assert_eq!(data.copy_to_bytes(data.remaining()), event);
        }
        assert!(body.frame().await.is_none());
    }

    #[test]
    fn a_body_that_has_nothing_is_not_polled_again_in_the_same_poll_of_the_connection() {
        use http_body::Body as _;
        let activity = Arc::new(Activity::default());
        let asked = Arc::new(AtomicUsize::new(0));
        let count = asked.clone();
        let nothing = stream::poll_fn(move |_| {
            count.fetch_add(1, Ordering::Relaxed);
            Poll::<Option<Result<Frame<Bytes>, Infallible>>>::Pending
        });
        let request = OpenRequest::begin(&activity, true);
        let body = WatchedBody::new(
            Body::new(StreamBody::new(nothing)),
            request,
            report(),
            false,
            false,
            true,
        );
        let mut body = std::pin::pin!(body);
        for poll in 1..=2 {
            activity.begin_poll();
            for _ in 0..3 {
                let mut context = Context::from_waker(noop_waker_ref());
                assert!(body.as_mut().poll_frame(&mut context).is_pending());
            }
            assert_eq!(asked.load(Ordering::Relaxed), poll);
        }
    }
}
