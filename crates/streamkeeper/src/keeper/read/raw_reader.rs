//! The data of a stream as a [`tokio::io::AsyncRead`], an extension.

use std::collections::VecDeque;
use std::fmt;
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::{Buf, Bytes};
use futures::FutureExt;
use futures::future::BoxFuture;
use streamkeeper_protocol::{Offset, ReadFrom};
use tokio::io::{AsyncRead, ReadBuf};

use crate::keeper::Follower;
use crate::{IntoStreamName, Page, ReadError, Streamkeeper};

/// Size of the pages that are read from history.
const PAGE_BYTES: u64 = 64 << 10;

impl Streamkeeper {
    /// Reads a stream from an offset on as raw data: first what is stored, then what is appended,
    /// until the stream is closed. JSON messages are lines.
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// use streamkeeper::prelude::*;
    /// use tokio::io::AsyncReadExt;
    ///
    /// let keeper = Streamkeeper::builder().memory().start().await?;
    /// keeper.create("build.log", CreateRequest::text().body("compiling\n")).await?;
    /// let mut log = keeper.read_raw("build.log", ReadFrom::Start).await?;
    /// keeper.append("build.log", AppendRequest::text("done\n").and_close()).await?;
    /// let mut text = String::new();
    /// log.read_to_string(&mut text).await?;
    /// assert_eq!(text, "compiling\ndone\n");
    /// # Ok(())
    /// # }
    /// ```
    pub async fn read_raw(
        &self,
        name: impl IntoStreamName,
        from: impl Into<ReadFrom>,
    ) -> Result<RawReader, ReadError> {
        let follower = self.pages(name, from, PAGE_BYTES).await?;
        let next_offset = follower.next_offset();
        let state = State::Idle(Box::new(follower));
        Ok(RawReader { next_offset, pieces: VecDeque::new(), state })
    }
}

/// The data of a stream until its closure. Created by [`Streamkeeper::read_raw`].
///
/// Ends only when the stream is closed. If the stream is deleted, its data is lost, or the system
/// shuts down, reading fails: the data is not complete.
pub struct RawReader {
    next_offset: Offset,
    pieces: VecDeque<Bytes>,
    state: State,
}

type NextPage = Result<Option<Page>, ReadError>;

enum State {
    Idle(Box<Follower>),
    Reading(BoxFuture<'static, (Box<Follower>, NextPage)>),
    Ended,
}

impl RawReader {
    /// The offset after all messages that were read, counting the one that is being read.
    pub fn next_offset(&self) -> Offset {
        self.next_offset
    }

    /// Reads the next page; `false` at the end of the stream.
    fn poll_page(&mut self, context: &mut Context<'_>) -> Poll<io::Result<bool>> {
        self.state = match std::mem::replace(&mut self.state, State::Ended) {
            State::Idle(mut follower) => {
                let reading = async move {
                    let page = follower.next().await;
                    (follower, page)
                };
                State::Reading(reading.boxed())
            }
            other => other,
        };
        let State::Reading(reading) = &mut self.state else { return Poll::Ready(Ok(false)) };
        let (follower, page) = ready!(reading.poll_unpin(context));
        // Also after an error, so that the next read does not report the end of the data.
        self.state = State::Idle(follower);
        let Some(page) = page.map_err(io::Error::other)? else {
            let error = "the system shuts down before the stream is closed";
            return Poll::Ready(Err(io::Error::new(io::ErrorKind::ConnectionAborted, error)));
        };
        self.next_offset = page.next_offset;
        self.pieces.extend(page.raw());
        if page.closed {
            self.state = State::Ended;
        }
        Poll::Ready(Ok(true))
    }
}

impl AsyncRead for RawReader {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        loop {
            if let Some(piece) = self.pieces.front_mut() {
                let length = piece.len().min(buffer.remaining());
                buffer.put_slice(&piece[..length]);
                piece.advance(length);
                if piece.is_empty() {
                    self.pieces.pop_front();
                }
                return Poll::Ready(Ok(()));
            }
            if !ready!(self.poll_page(context))? {
                return Poll::Ready(Ok(()));
            }
        }
    }
}

impl fmt::Debug for RawReader {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RawReader").field("next_offset", &self.next_offset).finish_non_exhaustive()
    }
}
