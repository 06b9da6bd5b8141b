//! Following a stream: catch-up first and then live, from one offset to the next.

mod fallback;
mod follower;
#[cfg(feature = "json")]
mod json;
mod many;
mod sse_connection;

use std::pin::Pin;
use std::task::{Context, Poll};

use futures::StreamExt;
use futures::stream::BoxStream;

#[cfg(feature = "json")]
pub use json::FollowJson;
pub use many::{FollowMany, StreamStatus, StreamUpdate, StreamUpdates};

use follower::Follower;

use crate::{DataBatch, ReadError, Stream, StreamOffset};

/// The mode for new data after catch-up.
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let server = streamkeeper_testkit_http::Setup::default().start().await;
/// # let client =
/// #     streamkeeper_client::Client::new(format!("http://{}/v1/stream", server.address))?;
/// use futures::TryStreamExt;
/// use streamkeeper_client::{DataBatch, Live};
///
/// let stream = client.stream("a");
/// stream.create().content_type("text/plain").data("hello").await?;
/// // The existing data only.
/// let pages: Vec<DataBatch> = stream.follow("-1", Live::CatchUp).try_collect().await?;
/// assert_eq!(pages[0].text()?, "hello");
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Live {
    /// No live mode: reading ends at the end of the stream.
    CatchUp,
    /// Long-poll requests.
    LongPoll,
    /// Server-Sent Events. Long-polls for a while if a proxy holds events back, or closes three
    /// connections in a row within a second.
    ///
    /// With servers other than Streamkeeper, text may differ from the stored bytes: their events
    /// cannot carry carriage returns or invalid UTF-8.
    Sse,
    /// Server-Sent Events if the server supports them and they preserve the exact bytes.
    /// Otherwise long-polling.
    Auto,
}

/// The batches of a stream, in order, each once.
///
/// It ends at the end of a closed stream, with [`Live::CatchUp`] at the end of any stream, and
/// after an error. Failed requests are retried as the client's policy says, from the last offset;
/// nothing is lost or repeated. A batch without data reports that the end of the stream was
/// reached.
///
/// Dropping it ends the request. `next()` is cancel safe: dropping its future loses no data.
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let server = streamkeeper_testkit_http::Setup::default().start().await;
/// # let client =
/// #     streamkeeper_client::Client::new(format!("http://{}/v1/stream", server.address))?;
/// use futures::TryStreamExt;
/// use streamkeeper_client::Live;
///
/// let stream = client.stream("chat");
/// stream.create().content_type("text/plain").data("hello ").await?;
/// let mut batches = stream.follow("-1", Live::Auto);
/// let first = batches.try_next().await?.expect("the stream is open");
/// assert_eq!(first.text()?, "hello ");
/// stream.append("world").close().await?;
/// let mut rest = String::new();
/// while let Some(batch) = batches.try_next().await? {
///     rest.push_str(batch.text()?);
/// }
/// assert_eq!(rest, "world");
/// # Ok(())
/// # }
/// ```
#[must_use = "a stream does nothing unless it is polled"]
pub struct Follow {
    #[cfg(feature = "json")]
    context: crate::RequestContext,
    state: State,
}

enum State {
    New(Option<Box<Follower>>),
    Running(BoxStream<'static, Result<DataBatch, ReadError>>),
}

impl Stream {
    /// Follows the stream from `offset`: its existing data, and with a live mode new data.
    ///
    /// The first request is sent when the result is polled, and a relative offset such as `now`
    /// refers to that moment. To start at the moment of your call, pass the `next_offset` of
    /// [`head`](Self::head).
    pub fn follow(&self, offset: impl Into<StreamOffset>, live: Live) -> Follow {
        Follow::new(self.clone(), offset.into(), live)
    }
}

impl Follow {
    fn new(stream: Stream, offset: StreamOffset, live: Live) -> Self {
        Self {
            #[cfg(feature = "json")]
            context: stream.call(http::Method::GET).context(),
            state: State::New(Some(Box::new(Follower::new(stream, offset, live)))),
        }
    }

    /// Continues at the earliest data if retention has removed the requested data, instead of
    /// ending with [`ReadError::Gone`]. The removed data is skipped. Call it before the first
    /// poll.
    pub fn skip_ahead(mut self) -> Self {
        if let State::New(Some(follower)) = &mut self.state {
            follower.skip_ahead = true;
        }
        self
    }

    /// The items of a JSON stream instead of its bytes.
    #[cfg(feature = "json")]
    pub fn json<T: serde::de::DeserializeOwned>(self) -> FollowJson<T> {
        FollowJson::new(self)
    }
}

impl futures::Stream for Follow {
    type Item = Result<DataBatch, ReadError>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        loop {
            match &mut self.state {
                State::Running(batches) => return batches.poll_next_unpin(cx),
                State::New(follower) => {
                    let Some(follower) = follower.take() else { return Poll::Ready(None) };
                    let batches = futures::stream::unfold(follower, |mut follower| async {
                        follower.next().await.map(|batch| (batch, follower))
                    });
                    self.state = State::Running(batches.fuse().boxed());
                }
            }
        }
    }
}

impl std::fmt::Debug for Follow {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Follow").finish_non_exhaustive()
    }
}
