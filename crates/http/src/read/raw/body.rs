//! The body of a raw read. It ends properly only when the stream is closed.

use std::time::Duration;

use bytes::{Buf, Bytes};
use futures::future::OptionFuture;
use futures::stream;
use streamkeeper::{Follower, Page};
use tokio::time::{Instant, sleep_until};

use crate::Api;
use crate::read::live_readers::LiveReaderSlot;
use crate::read::sse::outgoing::{NoPage, Outgoing};
use crate::request::lease::Lease;

/// The comment that an idle event stream gets.
const KEEP_ALIVE: Bytes = Bytes::from_static(b": keep-alive\n\n");

/// The ends of text after which a new event begins.
const EVENT_ENDS: [&[u8]; 4] = [b"\n\n", b"\r\r", b"\n\r\n", b"\r\n\r\n"];

/// Reason why a body ends although the stream is not closed. The connection then ends without the
/// last chunk, so that the client notices.
#[derive(Debug, thiserror::Error)]
pub(super) enum EndReason {
    #[error(transparent)]
    NoPage(#[from] NoPage),
    #[error("the server shuts down")]
    ShuttingDown,
    #[error("the credential has expired or was revoked")]
    Expired,
}

/// The data that is sent to one client.
pub(super) struct RawBody {
    follower: Follower,
    outgoing: Outgoing,
    /// Number of bytes that the client already has.
    skipped: u64,
    has_ended: bool,
    lease: Lease,
    comments: Option<Comments>,
    _slot: LiveReaderSlot,
}

/// The comments of an idle event stream.
struct Comments {
    idle: Duration,
    next: Instant,
    /// The last bytes that were sent.
    ending: Vec<u8>,
}

/// The result of waiting for data.
enum Waited {
    Page(Result<Option<Page>, NoPage>),
    Time,
}

impl RawBody {
    pub(super) fn new(
        api: &Api,
        follower: Follower,
        skipped: u64,
        keep_alive: Option<Duration>,
        lease: Lease,
        slot: LiveReaderSlot,
    ) -> Self {
        let now = Instant::now();
        Self {
            follower,
            outgoing: Outgoing::new(api.budget.clone()),
            skipped,
            has_ended: false,
            lease,
            comments: keep_alive.map(|idle| Comments {
                idle,
                next: now + idle,
                ending: EVENT_ENDS[0].to_vec(),
            }),
            _slot: slot,
        }
    }

    pub(super) fn into_stream(self) -> impl stream::Stream<Item = Result<Bytes, EndReason>> {
        // Boxed, because it is moved with each piece.
        stream::unfold(Box::new(self), |mut body| async move {
            let piece = body.next().await.transpose()?;
            body.has_ended |= piece.is_err();
            Some((piece, body))
        })
    }

    async fn next(&mut self) -> Result<Option<Bytes>, EndReason> {
        while !self.has_ended {
            match self.wait().await {
                _ if self.lease.has_ended() => return Err(EndReason::Expired),
                Waited::Page(Ok(Some(page))) => {
                    let Some(piece) = self.take(page) else { continue };
                    if let Some(comments) = &mut self.comments {
                        comments.sent(&piece);
                    }
                    return Ok(Some(piece));
                }
                Waited::Page(Ok(None)) => return Err(EndReason::ShuttingDown),
                Waited::Page(Err(error)) => return Err(error.into()),
                Waited::Time => {
                    if self.comments.as_mut().is_some_and(Comments::are_due) {
                        return Ok(Some(KEEP_ALIVE));
                    }
                }
            }
        }
        Ok(None)
    }

    /// Waits for the next page, or for the next time at which there is something to do.
    async fn wait(&mut self) -> Waited {
        let next_comment = self.comments.as_ref().map(|comments| comments.next);
        let page = self.outgoing.next(&mut self.follower);
        let comment = OptionFuture::from(next_comment.map(sleep_until));
        tokio::select! {
            biased;
            page = page => Waited::Page(page),
            Some(()) = comment => Waited::Time,
            () = self.lease.ended() => Waited::Time,
        }
    }

    /// Returns the data of a page, if it has some and there is memory for it. Without memory, the
    /// page is read again later.
    fn take(&mut self, page: Page) -> Option<Bytes> {
        self.outgoing.note(&page);
        if !self.outgoing.admit(page.size() as u64, None) {
            self.follower.unread(page);
            return None;
        }
        self.has_ended = page.closed;
        // Only small pages have several appends.
        let mut data = match <[Bytes; 1]>::try_from(page.raw()) {
            Ok([one]) => one,
            Err(many) => many.concat().into(),
        };
        let skipped = data.len().min(usize::try_from(self.skipped).unwrap_or(usize::MAX));
        data.advance(skipped);
        self.skipped -= skipped as u64;
        (!data.is_empty()).then(|| self.outgoing.attach_permit(data))
    }
}

impl Comments {
    fn sent(&mut self, piece: &Bytes) {
        self.next = Instant::now() + self.idle;
        self.ending.extend_from_slice(&piece[piece.len().saturating_sub(4)..]);
        self.ending.drain(..self.ending.len().saturating_sub(4));
    }

    /// Whether to send a comment now: after some idle time, but not within an event.
    fn are_due(&mut self) -> bool {
        let now = Instant::now();
        let is_idle = now >= self.next;
        if is_idle {
            self.next = now + self.idle;
        }
        is_idle && EVENT_ENDS.iter().any(|end| self.ending.ends_with(end))
    }
}
