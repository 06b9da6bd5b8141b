//! The loop behind [`Follow`](super::Follow): selects the next request and its offset.

use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::Live;
use super::fallback::Fallback;
use super::sse_connection::{Opened, SseConnection};
use crate::retry::Backoff;
use crate::{DataBatch, ReadError, RetryPolicy, Stream, StreamOffset};

/// A long-poll that returns nothing within this time has not waited, as during a shutdown of the
/// server. The follower then waits instead.
const SHORT_POLL: Duration = Duration::from_millis(250);
/// The first and the longest pause after such polls.
const FIRST_POLL_PAUSE: Duration = Duration::from_millis(20);
const LONGEST_POLL_PAUSE: Duration = Duration::from_secs(1);

pub(crate) struct Follower {
    stream: Stream,
    offset: StreamOffset,
    cursor: Option<Box<str>>,
    live: Live,
    pub(crate) skip_ahead: bool,
    phase: Phase,
    fallback: Fallback,
    short_polls: Backoff,
    /// Whether the last returned batch was up to date, so that empty ones need not be returned.
    told_up_to_date: bool,
}

enum Phase {
    CatchUp,
    LongPoll,
    Sse(Option<Box<SseConnection>>),
    Ended,
}

impl Follower {
    pub(crate) fn new(stream: Stream, offset: StreamOffset, live: Live) -> Self {
        Self {
            stream,
            offset,
            cursor: None,
            live,
            skip_ahead: false,
            phase: Phase::CatchUp,
            fallback: Fallback::default(),
            short_polls: Backoff::new(RetryPolicy::doubling(FIRST_POLL_PAUSE, LONGEST_POLL_PAUSE)),
            told_up_to_date: false,
        }
    }

    pub(crate) async fn next(&mut self) -> Option<Result<DataBatch, ReadError>> {
        loop {
            let step = match &mut self.phase {
                Phase::Ended => return None,
                Phase::CatchUp => self.stream.read_page(&self.offset).await.map(|p| Some(p.batch)),
                Phase::LongPoll => self.long_poll().await.map(Some),
                Phase::Sse(_) => self.next_event().await,
            };
            match step {
                Ok(None) => {}
                Ok(Some(batch)) => {
                    if let Some(batch) = self.advance(batch) {
                        return Some(Ok(batch));
                    }
                }
                Err(ReadError::Gone { earliest, .. }) if self.skip_ahead => {
                    tracing::warn!(stream = self.stream.url(), %earliest, "data was removed, skipping ahead");
                    self.offset = earliest;
                    self.phase = Phase::CatchUp;
                }
                Err(error) => {
                    self.phase = Phase::Ended;
                    return Some(Err(error));
                }
            }
        }
    }

    async fn long_poll(&mut self) -> Result<DataBatch, ReadError> {
        let sent = Instant::now();
        let batch = self.stream.long_poll(&self.offset, self.cursor.as_deref()).await?.batch;
        let has_news = !batch.data.is_empty() || batch.closed || batch.next_offset != self.offset;
        if has_news || sent.elapsed() >= SHORT_POLL {
            self.short_polls.reset();
        } else {
            sleep(self.short_polls.next_pause(&self.stream.client.0.random)).await;
        }
        Ok(batch)
    }

    /// Advances the offset and the phase after a batch. Returns the batch if it contains news for
    /// the caller.
    fn advance(&mut self, batch: DataBatch) -> Option<DataBatch> {
        let caught_up = batch.up_to_date || batch.closed;
        let stuck = batch.next_offset == self.offset && batch.data.is_empty();
        self.offset = batch.next_offset.clone();
        if batch.cursor.is_some() {
            self.cursor = batch.cursor.clone();
        }
        if batch.closed {
            self.phase = Phase::Ended;
        } else if matches!(self.phase, Phase::CatchUp) && (caught_up || stuck) {
            self.phase = match self.live {
                Live::CatchUp => Phase::Ended,
                Live::LongPoll => Phase::LongPoll,
                Live::Auto if self.is_text() => Phase::LongPoll,
                Live::Sse | Live::Auto => Phase::Sse(None),
            };
        }
        let news = !batch.data.is_empty() || batch.closed || (caught_up && !self.told_up_to_date);
        if news {
            self.told_up_to_date = caught_up;
        }
        news.then_some(batch)
    }

    /// Whether the stream is known to be text, whose bytes events cannot carry.
    fn is_text(&self) -> bool {
        let is_text =
            |known: &str| known.get(..5).is_some_and(|kind| kind.eq_ignore_ascii_case("text/"));
        self.stream.known_content_type().is_some_and(|known| is_text(known.trim_start()))
    }

    /// Returns the next batch of the SSE connection. `None` if the connection or the phase has
    /// changed.
    async fn next_event(&mut self) -> Result<Option<DataBatch>, ReadError> {
        let Phase::Sse(connection) = &mut self.phase else { return Ok(None) };
        let Some(open) = connection else {
            match SseConnection::open(&self.stream, &self.offset, self.cursor.as_deref()).await? {
                Opened::Connection(opened) if opened.is_exact || self.live == Live::Sse => {
                    *connection = Some(opened);
                }
                Opened::Connection(_) => self.phase = Phase::LongPoll,
                Opened::Unsupported => self.long_poll_instead("the server does not offer SSE"),
            }
            return Ok(None);
        };
        let batch = open.next().await?;
        if batch.is_some() {
            return Ok(batch);
        }
        let lived = open.opened.elapsed();
        *connection = None;
        if self.fallback.connection_ended(lived) {
            self.long_poll_instead("SSE connections end at once, perhaps because of a proxy");
            return Ok(None);
        }
        sleep(self.fallback.pause(&self.stream.client)).await;
        Ok(None)
    }

    fn long_poll_instead(&mut self, reason: &str) {
        tracing::warn!(stream = self.stream.url(), reason, "long-polling instead of SSE");
        self.phase = Phase::LongPoll;
    }
}
