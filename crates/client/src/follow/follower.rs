//! The loop behind [`Follow`](super::Follow): selects the next request and its offset.

use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::Live;
use super::fallback::Fallback;
use super::sse_connection::{Opened, SseConnection};
use crate::request::Call;
use crate::retry::Backoff;
use crate::sse::Silence;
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
    /// Whether the stream has existed, so that its absence means a deletion.
    has_found: bool,
}

enum Phase {
    CatchUp,
    /// Long-polls, up to a time if SSE is to be tried again.
    LongPoll(Option<Instant>),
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
            has_found: false,
        }
    }

    pub(crate) async fn next(&mut self) -> Option<Result<DataBatch, ReadError>> {
        loop {
            let step = match &mut self.phase {
                Phase::Ended => return None,
                Phase::CatchUp => self.page(self.stream.read_call(&self.offset)).await.map(Some),
                Phase::LongPoll(Some(until)) if *until <= Instant::now() => {
                    self.phase = Phase::Sse(None);
                    continue;
                }
                Phase::LongPoll(_) => self.long_poll().await.map(Some),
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
                    return Some(Err(match error {
                        ReadError::NotFound { context } if self.has_found => {
                            ReadError::Deleted { context }
                        }
                        error => error,
                    }));
                }
            }
        }
    }

    async fn page(&mut self, mut call: Call) -> Result<DataBatch, ReadError> {
        call.expected.is_endless = self.live != Live::CatchUp;
        let page = self.stream.page(&call, &self.offset).await?;
        self.has_found = true;
        Ok(page.batch)
    }

    async fn long_poll(&mut self) -> Result<DataBatch, ReadError> {
        let sent = Instant::now();
        let call = self.stream.live_call("long-poll", &self.offset, self.cursor.as_deref());
        let batch = self.page(call).await?;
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
                Live::LongPoll => Phase::LongPoll(None),
                Live::Sse | Live::Auto => Phase::Sse(None),
            };
        }
        let news = !batch.data.is_empty() || batch.closed || (caught_up && !self.told_up_to_date);
        if news {
            self.told_up_to_date = caught_up;
        }
        news.then_some(batch)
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
                Opened::Connection(_) => self.phase = Phase::LongPoll(None),
                Opened::Unsupported => {
                    self.long_poll_instead(None, "the server does not offer SSE")
                }
                Opened::HeldBack => self.long_poll_while_held_back(),
            }
            return Ok(None);
        };
        let batch = open.next().await?;
        if batch.is_some() {
            return Ok(batch);
        }
        let opened = open.opened;
        let silence = open.silence();
        *connection = None;
        if silence.is_some() {
            self.stream.client.note_silence(opened);
        }
        if silence == Some(Silence::HeldBack) {
            self.long_poll_while_held_back();
        } else if let time @ Some(_) = self.fallback.connection_ended(opened.elapsed()) {
            self.long_poll_instead(time, "SSE connections end at once, perhaps because of a proxy");
        } else {
            sleep(self.fallback.pause(&self.stream.client)).await;
        }
        Ok(None)
    }

    fn long_poll_while_held_back(&mut self) {
        let time = self.fallback.events_are_missing();
        self.long_poll_instead(Some(time), "events do not arrive, perhaps because a proxy buffers");
    }

    /// Long-polls for a time, or else for good.
    fn long_poll_instead(&mut self, time: Option<Duration>, reason: &str) {
        tracing::warn!(stream = self.stream.url(), reason, "long-polling instead of SSE");
        self.phase = Phase::LongPoll(time.map(|time| Instant::now() + time));
    }
}
