//! The pieces of an endless body, as they arrive.

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use futures::future::BoxFuture;
use http::StatusCode;
use http_body::Body;
use streamkeeper::server::ServerExt;
use streamkeeper_scheduling::WakeFlag;
use tokio::sync::SemaphorePermit;
use tokio::time::{Instant, Sleep, sleep};

use crate::config::MAX_WAIT;
use crate::fairness::budget::{Pacer, Work};
use crate::request::body::Arriving;
use crate::request::lease::Lease;
use crate::{Api, Denied, LiveEnd, Problem};

/// Data that has arrived is joined to pieces of about this size, which are stored in one step. The
/// number of live appends limits their memory.
pub(super) const PIECE_BYTES: usize = 16 << 10;

/// Incomplete messages of at most this size are not counted. The number of live appends limits
/// them.
const SMALL_BYTES: usize = 4096;

/// A body that arrives for a live append or a live batch.
pub(crate) struct LiveBody<'a, B> {
    api: &'a Api,
    body: B,
    lease: Lease,
    end: Option<&'a LiveEnd>,
    /// Completes when the stream takes no more data.
    interrupted: BoxFuture<'static, Problem>,
    /// Tells the client how to continue after an error.
    advice: &'static str,
    /// Completes at a shutdown, or at `end`.
    closing: BoxFuture<'a, ()>,
    /// Wakes a silent writer to check its pause and its lease. Only set again after it has fired,
    /// not for each piece.
    timer: Pin<Box<Sleep>>,
    /// The waker of these three. Polling them after each token would cost several cache misses.
    pause_ends: Arc<WakeFlag>,
    /// The memory for an incomplete message.
    reserved: Option<Arriving<'a>>,
    /// The data for the next piece.
    arrived: Vec<u8>,
    /// The permission to collect a large piece.
    large_piece: Option<SemaphorePermit<'a>>,
    /// The same for the last piece, which may wait long for its rate or its stream.
    unstored_piece: Option<SemaphorePermit<'a>>,
    /// The error after the last piece.
    error: Option<Problem>,
    has_ended: bool,
    pacer: Pacer,
}

impl<'a, B> LiveBody<'a, B>
where
    B: Body<Data = Bytes, Error: ToString> + Unpin,
{
    pub(crate) fn new(
        api: &'a Api,
        body: B,
        lease: Lease,
        end: Option<&'a LiveEnd>,
        interrupted: BoxFuture<'static, Problem>,
        advice: &'static str,
    ) -> Self {
        let closing = async move {
            tokio::select! {
                biased;
                () = api.keeper.live_requests_end() => {}
                () = LiveEnd::wait(end) => {}
            }
        };
        Self {
            api,
            body,
            lease,
            end,
            interrupted,
            advice,
            closing: Box::pin(closing),
            timer: Box::pin(sleep(Duration::ZERO)),
            pause_ends: Arc::default(),
            reserved: None,
            arrived: Vec::new(),
            large_piece: None,
            unstored_piece: None,
            error: None,
            has_ended: false,
            pacer: Pacer::default(),
        }
    }

    /// Waits for data; `false` at the proper end of the body.
    ///
    /// # Errors
    ///
    /// The connection was lost, there was no data for too long, the stream was closed or deleted,
    /// or the server shuts down.
    pub(crate) async fn has_more(&mut self) -> Result<bool, Problem> {
        let since = Instant::now();
        poll_fn(|context| self.poll_data(context, since)).await?;
        // The end of the body may close the stream.
        self.check_lease().map(|()| !self.arrived.is_empty())
    }

    /// Returns the data that has arrived as one piece.
    pub(super) async fn take(&mut self) -> Result<Bytes, Problem> {
        self.gather().await;
        self.pacer.spend(&self.api.budget, Work::Move, self.arrived.len()).await;
        self.check_lease()?;
        Ok(self.take_arrived())
    }

    /// Waits for data, and returns it without waiting for more. The last piece must be used up.
    /// Fails as [`has_more`](Self::has_more) does.
    pub(crate) async fn next_piece(&mut self) -> Result<Option<Bytes>, Problem> {
        self.unstored_piece = None;
        Ok(self.has_more().await?.then(|| self.take_arrived()))
    }

    fn take_arrived(&mut self) -> Bytes {
        self.unstored_piece = self.large_piece.take();
        std::mem::take(&mut self.arrived).into_boxed_slice().into()
    }

    fn check_lease(&self) -> Result<(), Problem> {
        if self.lease.has_ended() { Err(expired(self.advice)) } else { Ok(()) }
    }

    /// Collects the next piece while the last one is stored. Otherwise each chunk of an HTTP/1.1
    /// body would wait for a sync of its own, because hyper reads only one ahead.
    pub(super) async fn collect_during<F: Future>(
        &mut self,
        mut storing: Pin<&mut F>,
    ) -> F::Output {
        let _permit = self.unstored_piece.take();
        poll_fn(|context| {
            let stored = storing.as_mut().poll(context);
            if stored.is_pending() {
                self.collect(context);
            }
            stored
        })
        .await
    }

    /// Counts the memory for an incomplete message of this size.
    pub(crate) fn reserve(&mut self, bytes: usize) -> Result<(), Problem> {
        if bytes <= SMALL_BYTES {
            self.reserved = None;
            return Ok(());
        }
        let Api { arriving, live_appends, .. } = self.api;
        let new = || Arriving::new(arriving, Some(&live_appends.incomplete));
        self.reserved.get_or_insert_with(new).grow_incomplete(bytes)
    }

    /// Waits for data or the proper end of the body, in a pause that has lasted `since`.
    fn poll_data(
        &mut self,
        context: &mut Context<'_>,
        since: Instant,
    ) -> Poll<Result<(), Problem>> {
        self.collect(context);
        if let Some(error) = self.error.take_if(|_| self.arrived.is_empty()) {
            return Poll::Ready(Err(error));
        }
        if self.api.keeper.ends_live_requests() || self.end.is_some_and(LiveEnd::has_begun) {
            return Poll::Ready(Err(shutting_down(self.advice)));
        }
        if !self.arrived.is_empty() || self.has_ended {
            return Poll::Ready(Ok(()));
        }
        self.pause_ends.clone().poll(context, |context| self.poll_pause(context, since)).map(Err)
    }

    /// Waits for a reason to end a live append that has been silent `since`.
    fn poll_pause(&mut self, context: &mut Context<'_>, since: Instant) -> Poll<Problem> {
        if self.closing.poll_unpin(context).is_ready() {
            return Poll::Ready(shutting_down(self.advice));
        }
        if let Poll::Ready(error) = self.interrupted.poll_unpin(context) {
            return Poll::Ready(error);
        }
        loop {
            ready!(self.timer.as_mut().poll(context));
            let now = Instant::now();
            let idle = self.api.options.live_append_idle;
            let idle_at = since + if idle.is_zero() { MAX_WAIT } else { idle.min(MAX_WAIT) };
            if self.lease.has_ended() {
                return Poll::Ready(expired(self.advice));
            }
            if idle_at <= now {
                return Poll::Ready(idle_for(idle, self.api, self.advice));
            }
            self.timer.as_mut().reset(self.lease.next_check(now).unwrap_or(idle_at).min(idle_at));
        }
    }

    /// Collects the rest of the data that the connection has. hyper passes on one chunk in each
    /// turn of the task, so a writer that is behind would otherwise store them one by one.
    async fn gather(&mut self) {
        let mut known = 0;
        poll_fn(|context| {
            self.collect(context);
            let has_grown = std::mem::replace(&mut known, self.arrived.len()) < known;
            if has_grown && known < PIECE_BYTES && !self.has_ended {
                context.waker().wake_by_ref();
                return Poll::Pending;
            }
            Poll::Ready(())
        })
        .await;
    }

    /// Adds the data that has arrived to the next piece, until that is full.
    fn collect(&mut self, context: &mut Context<'_>) {
        while !self.has_ended
            && self.has_room()
            && let Poll::Ready(frame) = Pin::new(&mut self.body).poll_frame(context)
        {
            match frame.transpose() {
                // Trailers have no data.
                Ok(Some(frame)) => {
                    self.arrived.extend_from_slice(frame.data_ref().map_or(&[], |data| data))
                }
                Ok(None) => self.has_ended = true,
                Err(error) => (self.has_ended, self.error) = (true, Some(incomplete(error))),
            }
        }
    }

    /// Whether the next piece may grow.
    fn has_room(&mut self) -> bool {
        if self.arrived.len() < PIECE_BYTES {
            return true;
        }
        let live_appends = &self.api.live_appends;
        self.large_piece =
            self.large_piece.take().or_else(|| live_appends.large_pieces.try_acquire().ok());
        self.large_piece.is_some() && self.arrived.len() < live_appends.large_piece_bytes
    }
}

fn incomplete(error: impl ToString) -> Problem {
    Problem::invalid("incomplete_body", error)
}

fn shutting_down(advice: &str) -> Problem {
    let detail = format!("the server is shutting down; {advice}");
    Problem::unavailable(StatusCode::SERVICE_UNAVAILABLE, "shutting_down", detail)
}

pub(super) fn expired(advice: &str) -> Problem {
    let detail = format!(
        "the credential has expired during the request, or was revoked; {advice}, and use a new credential"
    );
    Denied::InvalidCredential { detail: detail.into() }.into()
}

fn idle_for(idle: Duration, api: &Api, advice: &str) -> Problem {
    metrics::counter!("streamkeeper_body_timeouts_total").increment(1);
    let detail = format!(
        "the request had no data for {} s; {advice}, or raise {}",
        idle.as_secs_f64(),
        api.program.setting("HttpConfig::live_append_idle", "--live-append-idle")
    );
    Problem::new(StatusCode::REQUEST_TIMEOUT, "body_timeout", detail)
}
