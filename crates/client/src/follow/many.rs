//! Follows many streams on one connection. An extension of the protocol.

mod reader;
mod update;

use std::pin::Pin;
use std::task::{Context, Poll};

use futures::StreamExt;
use futures::stream::{self, BoxStream};

use reader::Reader;
pub use update::{StreamStatus, StreamUpdate, StreamUpdates};

use crate::{Client, RequestError, StreamOffset};

/// The updates of many streams, in order, each once.
///
/// Select the streams by [`prefix`](Self::prefix) and [`stream`](Self::stream); without them, all
/// streams of the server are followed. A lost connection is replaced, and continues after the last
/// updates. It ends when all streams of a list are closed, and after an error.
///
/// The server must support it, as Streamkeeper does, which follows up to 300 streams.
///
/// `next()` is cancel safe: dropping its future loses no data.
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let server = streamkeeper_testkit_http::Setup::default().start().await;
/// # let client =
/// #     streamkeeper_client::Client::new(format!("http://{}/v1/stream", server.address))?;
/// use futures::TryStreamExt;
///
/// for name in ["chat/1", "chat/2"] {
///     client.stream(name).create().content_type("text/plain").data("hello").await?;
/// }
/// let mut chats = client.follow_many("-1").prefix("chat/");
/// let mut seen = Vec::new();
/// while seen.len() < 2 {
///     let batch = chats.try_next().await?.expect("the streams are open");
///     seen.extend(batch.updates.into_iter().map(|update| (update.stream, update.data)));
/// }
/// assert_eq!(seen, [("chat/1".into(), "hello".into()), ("chat/2".into(), "hello".into())]);
/// # Ok(())
/// # }
/// ```
#[must_use = "a stream does nothing unless it is polled"]
pub struct FollowMany(State);

enum State {
    New(Option<Box<Reader>>),
    Running(BoxStream<'static, Result<StreamUpdates, RequestError>>),
}

impl Client {
    /// Follows many streams from `offset`: their existing data, and then new data.
    ///
    /// `offset` is `-1`, `now`, a [number of messages](StreamOffset::last) before the end of each
    /// stream, a time, or the [`next_offset`](StreamUpdates::next_offset) of earlier updates, which
    /// continues after them. Offsets of single streams are not possible.
    pub fn follow_many(&self, offset: impl Into<StreamOffset>) -> FollowMany {
        FollowMany(State::New(Some(Box::new(Reader::new(self.clone(), offset.into())))))
    }
}

impl FollowMany {
    /// Adds the streams whose names start with `prefix`, which replaces an earlier prefix. New
    /// streams are followed from their beginning.
    pub fn prefix(mut self, prefix: impl Into<String>) -> Self {
        if let State::New(Some(reader)) = &mut self.0 {
            reader.prefix = Some(prefix.into());
        }
        self
    }

    /// Adds the stream at `path`. It need not exist yet.
    pub fn stream(mut self, path: impl Into<String>) -> Self {
        if let State::New(Some(reader)) = &mut self.0 {
            reader.streams.push(path.into());
        }
        self
    }
}

impl futures::Stream for FollowMany {
    type Item = Result<StreamUpdates, RequestError>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        loop {
            match &mut self.0 {
                State::Running(updates) => return updates.poll_next_unpin(cx),
                State::New(reader) => {
                    let Some(reader) = reader.take() else { return Poll::Ready(None) };
                    let updates = stream::try_unfold(reader, |mut reader| async {
                        Ok(reader.next().await?.map(|updates| (updates, reader)))
                    });
                    self.0 = State::Running(updates.boxed());
                }
            }
        }
    }
}

impl std::fmt::Debug for FollowMany {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("FollowMany").finish_non_exhaustive()
    }
}
