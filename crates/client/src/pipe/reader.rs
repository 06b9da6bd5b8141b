//! The data of a stream as bytes.

use std::fmt;
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::{Buf, Bytes};
use futures::StreamExt;
use streamkeeper_protocol::json;
use tokio::io::{AsyncRead, ReadBuf};

use crate::error::is_json;
use crate::{Follow, Live, Stream, StreamError, StreamOffset};

/// The data of a stream until its closure. Created by [`Stream::read_raw`].
///
/// Ends only when the stream is closed. It survives lost connections and restarts of the server, as
/// [`Follow`] does. An error means that data is missing.
pub struct RawReader {
    batches: Follow,
    is_json: bool,
    data: Bytes,
    is_closed: bool,
}

impl Stream {
    /// Reads the stream from `offset` as raw data: first what exists, then what is appended, until
    /// the stream is closed. JSON messages are lines. Works with any server of the protocol.
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let server = streamkeeper_testkit_http::Setup::default().start().await;
    /// # let client =
    /// #     streamkeeper_client::Client::new(format!("http://{}/v1/stream", server.address))?;
    /// use tokio::io::AsyncReadExt;
    ///
    /// let log = client.stream("build.log");
    /// log.create().content_type("text/plain").data("compiling\n").await?;
    /// let mut reader = log.read_raw("-1").await?;
    /// log.append("done\n").close().await?;
    /// let mut text = String::new();
    /// reader.read_to_string(&mut text).await?;
    /// assert_eq!(text, "compiling\ndone\n");
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// The stream does not exist, or the request failed.
    pub async fn read_raw(
        &self,
        offset: impl Into<StreamOffset>,
    ) -> Result<RawReader, StreamError> {
        let is_json = is_json(&self.content_type().await?);
        let batches = self.follow(offset, Live::Auto);
        Ok(RawReader { batches, is_json, data: Bytes::new(), is_closed: false })
    }
}

impl AsyncRead for RawReader {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        while self.data.is_empty() {
            if self.is_closed {
                return Poll::Ready(Ok(()));
            }
            let Some(batch) = ready!(self.batches.poll_next_unpin(context)) else {
                return Poll::Ready(Err(io::ErrorKind::UnexpectedEof.into()));
            };
            let batch = batch.map_err(io::Error::other)?;
            self.is_closed = batch.closed;
            self.data = if self.is_json { lines(&batch.data)? } else { batch.data };
        }
        let length = self.data.len().min(buffer.remaining());
        buffer.put_slice(&self.data[..length]);
        self.data.advance(length);
        Poll::Ready(Ok(()))
    }
}

/// The items of an array, each as a line.
pub(super) fn lines(array: &[u8]) -> io::Result<Bytes> {
    if array.is_empty() {
        return Ok(Bytes::new());
    }
    let batch = json::frame(array).map_err(io::Error::other)?;
    let Some(batch) = batch else { return Ok(Bytes::new()) };
    let mut lines = batch.payload().to_vec();
    // A comma follows each message.
    for end in batch.ends() {
        if let Some(comma) = usize::try_from(end - 1).ok().and_then(|at| lines.get_mut(at)) {
            *comma = b'\n';
        }
    }
    Ok(lines.into())
}

impl fmt::Debug for RawReader {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RawReader").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::lines;

    #[test]
    fn items_become_lines() {
        assert_eq!(lines(b"[{\"a\":\",\"},[1,2]]").unwrap(), "{\"a\":\",\"}\n[1,2]\n");
        assert_eq!(lines(b"[]").unwrap(), "");
        assert_eq!(lines(b"").unwrap(), "");
    }
}
