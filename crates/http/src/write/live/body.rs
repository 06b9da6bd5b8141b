//! The pieces of an endless body, as they arrive.

use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use http::StatusCode;
use http_body::{Body, Frame};
use http_body_util::BodyExt;
use streamkeeper::server::ServerExt;
use tokio::sync::SemaphorePermit;
use tokio::time::sleep;

use crate::config::MAX_WAIT;
use crate::fairness::budget::{Pacer, Work};
use crate::request::body::Arriving;
use crate::request::lease::Lease;
use crate::{Api, Denied, Problem};

/// Data that has arrived is joined to pieces of about this size, which are stored in one step. The
/// number of live appends limits their memory.
pub(super) const PIECE_BYTES: usize = 16 << 10;

/// Incomplete messages of at most this size are not counted. The number of live appends limits
/// them.
const SMALL_BYTES: usize = 4096;

/// A body that arrives for a live append.
pub(super) struct LiveBody<'a, B> {
    api: &'a Api,
    body: B,
    lease: Lease,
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
    pub(super) fn new(api: &'a Api, body: B, lease: Lease) -> Self {
        Self {
            api,
            body,
            lease,
            reserved: None,
            arrived: Vec::new(),
            large_piece: None,
            unstored_piece: None,
            error: None,
            has_ended: false,
            pacer: Pacer::default(),
        }
    }

    /// Returns all data that has arrived, or waits for some; `None` at the proper end of the body.
    ///
    /// # Errors
    ///
    /// The connection was lost, there was no data for too long, or the server shuts down.
    pub(super) async fn next(&mut self) -> Result<Option<Bytes>, Problem> {
        if let Some(error) = self.error.take_if(|_| self.arrived.is_empty()) {
            return Err(error);
        }
        if self.api.keeper.live_requests_end().now_or_never().is_some() {
            return Err(shutting_down());
        }
        if self.arrived.is_empty()
            && let Some(first) = self.data().await?
        {
            self.arrived.extend_from_slice(&first);
        }
        self.pacer.spend(&self.api.budget, Work::Move, self.arrived.len()).await;
        // Also at the end of the body, which may close the stream.
        if self.lease.has_ended() {
            return Err(expired());
        }
        if self.arrived.is_empty() {
            return Ok(None);
        }
        self.collect(&mut Context::from_waker(Waker::noop()));
        self.unstored_piece = self.large_piece.take();
        Ok(Some(std::mem::take(&mut self.arrived).into_boxed_slice().into()))
    }

    /// Collects the next piece while the last one is stored. Otherwise each chunk of an HTTP/1.1
    /// body would wait for a sync of its own, because hyper reads only one ahead.
    pub(super) async fn collect_during<T>(&mut self, storing: impl Future<Output = T>) -> T {
        let mut storing = pin!(storing);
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
    pub(super) fn reserve(&mut self, bytes: usize) -> Result<(), Problem> {
        if bytes <= SMALL_BYTES {
            self.reserved = None;
            return Ok(());
        }
        let Api { arriving, live_appends, .. } = self.api;
        let new = || Arriving::new(arriving, Some(&live_appends.incomplete));
        Ok(self.reserved.get_or_insert_with(new).grow(bytes)?)
    }

    /// Waits for data.
    async fn data(&mut self) -> Result<Option<Bytes>, Problem> {
        while !self.has_ended {
            let frame = match self.body.frame().now_or_never() {
                Some(frame) => frame,
                // Boxed, because the future of a paused writer stays in memory.
                None => Box::pin(self.wait()).await?,
            };
            match frame.transpose().map_err(incomplete)?.map(Frame::into_data) {
                None => self.has_ended = true,
                Some(Ok(data)) if !data.is_empty() => return Ok(Some(data)),
                // Trailers, or nothing.
                Some(_) => {}
            }
        }
        Ok(None)
    }

    async fn wait(&mut self) -> Result<Option<Result<Frame<Bytes>, B::Error>>, Problem> {
        let idle = self.api.options.live_append_idle;
        tokio::select! {
            biased;
            frame = self.body.frame() => Ok(frame),
            () = self.api.keeper.live_requests_end() => Err(shutting_down()),
            () = self.lease.ended() => Err(expired()),
            () = sleep(idle.min(MAX_WAIT)), if !idle.is_zero() => Err(idle_for(idle)),
        }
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
                    self.arrived.extend(frame.data_ref().map_or(&[][..], |data| data))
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

fn shutting_down() -> Problem {
    let detail = "the server is shutting down; data before Stream-Next-Offset is stored: continue there with If-Match";
    Problem::unavailable(StatusCode::SERVICE_UNAVAILABLE, "shutting_down", detail)
}

pub(super) fn expired() -> Problem {
    let detail = "the credential has expired during the live append, or was revoked; continue at Stream-Next-Offset with a new one";
    Denied::InvalidCredential { detail: detail.into() }.into()
}

fn idle_for(idle: Duration) -> Problem {
    metrics::counter!("streamkeeper_body_timeouts_total").increment(1);
    let detail = format!(
        "a live append had no data for {} s; continue at Stream-Next-Offset with If-Match, or raise --live-append-idle",
        idle.as_secs_f64()
    );
    Problem::new(StatusCode::REQUEST_TIMEOUT, "body_timeout", detail)
}
