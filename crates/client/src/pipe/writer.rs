//! Bytes that are appended as they are written.

use std::fmt;
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use futures::FutureExt;
use futures::future::{BoxFuture, Shared};
use streamkeeper_protocol::{Batch, ContentType, MessageSplitter};
use tokio::io::AsyncWrite;

use crate::writer::handler_scope;
use crate::{Stream, Writer, WriterError, task};

/// Maximum number of bytes that one write takes.
const PIECE_BYTES: usize = 64 << 10;

/// Maximum size of a message.
const MAX_MESSAGE_BYTES: usize = 16 << 20;

/// A pipe into a stream: data is sent as it is written, exactly once. Created by
/// [`Stream::pipe`].
///
/// Complete messages are sent by a [`Writer`], which repeats them after lost connections and
/// restarts of the server. `flush` waits until the server has confirmed them. `shutdown` sends the
/// rest, and closes the stream. A pipe that is dropped before leaves the stream open and loses an
/// incomplete message; complete ones are still sent.
///
/// The first error stays: every later call returns it, and the stream is not closed.
pub struct PipeWriter {
    writer: Writer,
    splitter: MessageSplitter,
    is_json: bool,
    working: Option<Shared<Work>>,
    /// The result of the last work. No work follows an error.
    result: Result<(), WriterError>,
    /// A flush of everything that was written.
    flushing: Option<Work>,
    has_ended: bool,
}

type Work = BoxFuture<'static, Result<(), WriterError>>;

impl Stream {
    /// Returns a pipe into the stream, with a writer for this stream. Messages end at the empty
    /// line of an event for `text/event-stream`, and at the end of a line for JSON. Other data is
    /// sent as it comes, but text only in whole characters.
    ///
    /// Works with any server of the protocol. The writer is [bound](Self::bind) to the stream when
    /// this returns.
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let server = streamkeeper_testkit_http::Setup::default().start().await;
    /// # let client =
    /// #     streamkeeper_client::Client::new(format!("http://{}/v1/stream", server.address))?;
    /// use tokio::io::AsyncWriteExt;
    ///
    /// let answer = client.stream("answers/1");
    /// answer.create().content_type("text/event-stream").await?;
    /// let mut pipe = answer.pipe(answer.writer("model").start()?).await?;
    /// pipe.write_all(b"data: Hel").await?;
    /// pipe.write_all(b"lo\n\ndata: wor").await?;
    /// pipe.flush().await?;
    /// assert_eq!(answer.read_all("-1").await?.text()?, "data: Hello\n\n");
    /// pipe.write_all(b"ld\n\n").await?;
    /// pipe.shutdown().await?;
    /// assert!(answer.head().await?.closed);
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// The stream does not exist, or the request failed.
    pub async fn pipe(&self, writer: Writer) -> Result<PipeWriter, crate::StreamError> {
        writer.bind().await?;
        let known = self.content_type().await?;
        // A type that we cannot parse has no boundaries that we know.
        let content_type = ContentType::parse(&known).unwrap_or_default();
        let splitter = MessageSplitter::new(&content_type, MAX_MESSAGE_BYTES);
        let is_json = content_type.is_json();
        let working = None;
        let result = Ok(());
        let flushing = None;
        Ok(PipeWriter { writer, splitter, is_json, working, result, flushing, has_ended: false })
    }
}

impl PipeWriter {
    /// Waits until the writer has accepted earlier data. Returns the first error of the pipe.
    fn poll_idle(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        if let Some(working) = &mut self.working {
            self.result = ready!(working.poll_unpin(context));
            self.working = None;
        }
        self.result.clone().map_err(io::Error::other)?;
        Poll::Ready(self.splitter.check().map_err(io::Error::other))
    }

    /// Passes messages to the writer. If that has to wait, a task continues, because the caller may
    /// never poll the pipe again.
    fn begin(&mut self, messages: Vec<Bytes>, closes: bool) {
        let writer = self.writer.clone();
        let mut work: Work = Box::pin(async move {
            for message in messages {
                writer.append(message).await?;
            }
            if closes { writer.close().await.map(drop) } else { Ok(()) }
        });
        let panicked = |panic| Err(WriterError::Panicked { panic, outcome_unknown: true });
        match (&mut work).now_or_never() {
            Some(result) => self.result = result,
            None => {
                let task = task::spawn(work, move |ended| ended.unwrap_or_else(panicked));
                // The task is cancelled only with its runtime.
                let working = task.map(|ended| ended.unwrap_or(Err(WriterError::Stopped)));
                let working = working.boxed().shared();
                self.working = Some(working.clone());
                let writer = self.writer.clone();
                handler_scope::note_delegated(async move {
                    working.await?;
                    writer.flush().await
                });
            }
        }
    }

    /// The messages of a batch, except for empty lines of JSON.
    fn messages(&self, batch: Option<Batch>) -> Vec<Bytes> {
        let Some(batch) = batch else { return Vec::new() };
        let mut rest = batch.payload().clone();
        let messages = batch.lengths().map(|length| rest.split_to(length as usize));
        messages.filter(|message| !self.is_json || !message.trim_ascii().is_empty()).collect()
    }
}

impl AsyncWrite for PipeWriter {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        ready!(self.poll_idle(context))?;
        if self.has_ended {
            return Poll::Ready(Err(io::ErrorKind::BrokenPipe.into()));
        }
        self.flushing = None;
        let piece = Bytes::copy_from_slice(&bytes[..bytes.len().min(PIECE_BYTES)]);
        let length = piece.len();
        let complete = self.splitter.push(piece);
        let messages = self.messages(complete);
        self.begin(messages, false);
        if let Poll::Ready(Err(error)) = self.poll_idle(context) {
            return Poll::Ready(Err(error));
        }
        Poll::Ready(Ok(length))
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_idle(context))?;
        let writer = self.writer.clone();
        let flush = || async move { writer.flush().await }.boxed();
        self.result = ready!(self.flushing.get_or_insert_with(flush).poll_unpin(context));
        self.flushing = None;
        self.poll_idle(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_idle(context))?;
        if !std::mem::replace(&mut self.has_ended, true) {
            let rest = self.splitter.finish();
            let rest = self.messages(rest);
            self.begin(rest, true);
        }
        self.poll_idle(context)
    }
}

impl fmt::Debug for PipeWriter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PipeWriter").field("writer", &self.writer).finish_non_exhaustive()
    }
}
