//! An offset store in another stream, whose last message is the current offset.

use futures::future::BoxFuture;
use futures::{FutureExt, StreamExt};

use super::OffsetStore;
use crate::transport::BoxError;
use crate::{AppendError, CreateError, Live, RetentionLimits, Stream, StreamOffset};

/// The line before an offset from [`OffsetStore::save_start`].
const START: &str = "start";

/// Number of offsets that a new stream retains. Loading reads all of them.
const RETAINED: u64 = 10;

/// Stores the offset as the last line of a `text/plain` stream, which is created if necessary.
///
/// A stream that this store creates retains only its latest offsets, if the server supports
/// retention. An existing stream is used as it is. If all its offsets were trimmed, loading fails
/// until you delete the stream, so that the consumer does not take the loss for its first start.
/// A missing stream means a first start, so no TTL or `delete_after` may apply to it.
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let server = streamkeeper_testkit_http::Setup::default().start().await;
/// # let client =
/// #     streamkeeper_client::Client::new(format!("http://{}/v1/stream", server.address))?;
/// use streamkeeper_client::consumer::{OffsetStore, StreamOffsets};
///
/// let offsets = StreamOffsets::new(client.stream("offsets/reports"));
/// # let kept = async {
/// offsets.save("7".into()).await?;
/// assert_eq!(offsets.load().await?, Some("7".into()));
/// # Ok::<(), Box<dyn std::error::Error + Send + Sync>>(())
/// # };
/// # kept.await.map_err(|error| error as Box<dyn std::error::Error>)?;
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone)]
pub struct StreamOffsets(Stream);

impl StreamOffsets {
    /// Stores offsets in `stream`. Nothing else may write to it.
    pub fn new(stream: Stream) -> Self {
        Self(stream.with_content_type("text/plain"))
    }

    async fn create(&self) -> Result<(), CreateError> {
        let latest = RetentionLimits { max_messages: Some(RETAINED), ..RetentionLimits::default() };
        self.0.create().content_type("text/plain").retention(latest).ensure().await.map(drop)
    }

    /// Fails if the stream, which is empty, has contained an offset.
    async fn check_never_used(&self) -> Result<(), BoxError> {
        if self.0.head().await?.earliest_offset.is_none() {
            return Ok(());
        }
        let advice = "Append the offset at which to continue, with a line feed. To begin as at a \
            first start, delete the stream";
        Err(format!("all offsets in {} were trimmed. {advice}", self.0.url()).into())
    }

    /// Returns the last two whole lines, the later one first.
    async fn last_lines(&self) -> Result<Vec<String>, BoxError> {
        let mut end = Vec::new();
        let mut pages = self.0.follow(StreamOffset::beginning(), Live::CatchUp).skip_ahead();
        while let Some(page) = pages.next().await {
            end.extend_from_slice(&page?.data);
            let before_both = memchr::memrchr_iter(b'\n', &end).nth(2);
            end.drain(..before_both.map_or(0, |at| at + 1));
        }
        // An incomplete line counts only if it is the only one.
        end.truncate(memchr::memrchr(b'\n', &end).map_or(end.len(), |at| at + 1));
        Ok(String::from_utf8(end)?.lines().rev().map(str::to_owned).collect())
    }

    async fn append(&self, lines: String) -> Result<(), BoxError> {
        // Writing an offset twice is harmless.
        let append = || self.0.append(lines.clone()).repeat();
        match append().await {
            // The stream does not exist yet.
            Err(AppendError::NotFound { .. }) => {
                self.create().await?;
                append().content_type("text/plain").await?;
            }
            appended => drop(appended?),
        }
        Ok(())
    }
}

impl OffsetStore for StreamOffsets {
    fn load(&self) -> BoxFuture<'_, Result<Option<StreamOffset>, BoxError>> {
        async move {
            self.create().await?;
            let last = self.last_lines().await?.into_iter().next();
            if last.is_none() {
                self.check_never_used().await?;
            }
            Ok(last.map(StreamOffset::from))
        }
        .boxed()
    }

    fn save(&self, offset: StreamOffset) -> BoxFuture<'_, Result<(), BoxError>> {
        self.append(format!("{offset}\n")).boxed()
    }

    fn save_start(&self, offset: StreamOffset) -> BoxFuture<'_, Result<(), BoxError>> {
        self.append(format!("{START}\n{offset}\n")).boxed()
    }

    fn is_at_start(&self) -> BoxFuture<'_, Result<bool, BoxError>> {
        async move { Ok(self.last_lines().await?.get(1).is_some_and(|line| line == START)) }.boxed()
    }
}
