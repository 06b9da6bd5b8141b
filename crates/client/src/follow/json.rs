//! Follows a JSON stream and parses its items.

use std::marker::PhantomData;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use futures::StreamExt;
use serde::de::DeserializeOwned;

use super::Follow;
use crate::{InvalidItems, JsonBatch, ReadError};

/// The items of a JSON stream, in order and without duplicates. See [`Follow`].
///
/// Erased messages are [skipped](crate::DataBatch::items). An item that is not a valid `T` is
/// an error and ends the stream.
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
/// let stream = client.stream("numbers");
/// stream.create().content_type("application/json").data("[1,2,3]").closed().await?;
/// let batches = stream.follow("-1", Live::LongPoll).json::<u32>();
/// let items: Vec<u32> = batches.map_ok(|batch| batch.items).try_concat().await?;
/// assert_eq!(items, [1, 2, 3]);
/// # Ok(())
/// # }
/// ```
#[must_use = "a stream does nothing unless it is polled"]
#[derive(Debug)]
pub struct FollowJson<T> {
    follow: Follow,
    context: crate::RequestContext,
    failed: bool,
    item: PhantomData<fn() -> T>,
}

impl<T: DeserializeOwned> FollowJson<T> {
    pub(super) fn new(follow: Follow) -> Self {
        let context = follow.context.clone();
        Self { follow, context, failed: false, item: PhantomData }
    }
}

impl<T: DeserializeOwned> futures::Stream for FollowJson<T> {
    type Item = Result<JsonBatch<T>, ReadError>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        if self.failed {
            return Poll::Ready(None);
        }
        let batch = match ready!(self.follow.poll_next_unpin(cx)) {
            Some(Ok(batch)) => batch,
            Some(Err(error)) => return Poll::Ready(Some(Err(error))),
            None => return Poll::Ready(None),
        };
        let items = JsonBatch::try_from(batch).map_err(|source: InvalidItems| {
            self.failed = true;
            ReadError::Items { context: self.context.clone(), source }
        });
        Poll::Ready(Some(items))
    }
}
