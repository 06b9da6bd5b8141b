//! An epoch store in a stream. The first instance that appends an epoch owns it.

use futures::future::BoxFuture;
use futures::{FutureExt, StreamExt};

use super::{EpochStore, after};
use crate::transport::BoxError;
use crate::{AppendError, Live, Stream, StreamOffset};

/// The producer id that all instances use in the epoch stream.
const PRODUCER: &str = "epochs";

/// Stores epochs as lines of a `text/plain` stream, which is created if necessary. Instances that
/// start at the same time on different machines get different epochs.
///
/// Each start reads the whole stream, so give it a retention limit if the server supports one.
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let server = streamkeeper_testkit_http::Setup::default().start().await;
/// # let client =
/// #     streamkeeper_client::Client::new(format!("http://{}/v1/stream", server.address))?;
/// use streamkeeper_client::StreamEpochs;
///
/// let orders = client.stream("orders");
/// orders.create().content_type("text/plain").await?;
/// let epochs = StreamEpochs::new(client.stream("epochs/till"));
/// let first = orders.writer("till").epoch_from(&epochs).await?.start()?;
/// let second = orders.writer("till").epoch_from(&epochs).await?.start()?;
/// assert!(first.epoch() < second.epoch());
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone)]
pub struct StreamEpochs(Stream);

impl StreamEpochs {
    /// Stores epochs in `stream`. Nothing else may write to it.
    pub fn new(stream: Stream) -> Self {
        Self(stream.with_content_type("text/plain"))
    }

    async fn last(&self) -> Result<Option<u64>, BoxError> {
        let mut text = Vec::new();
        let mut pages = self.0.follow(StreamOffset::beginning(), Live::CatchUp).skip_ahead();
        while let Some(page) = pages.next().await {
            text.extend_from_slice(&page?.data);
        }
        let text = String::from_utf8(text)?;
        // The lines are sorted, because the server rejects lower epochs.
        let line = text.lines().next_back();
        let epoch = line.map(|line| line.parse().map_err(|_| self.not_an_epoch(line)));
        Ok(epoch.transpose()?)
    }

    fn not_an_epoch(&self, line: &str) -> String {
        format!(
            "{}: {line:?} is not an epoch; check that nothing else writes to this stream",
            self.0.url()
        )
    }
}

impl EpochStore for StreamEpochs {
    fn next(&self) -> BoxFuture<'_, Result<u64, BoxError>> {
        async move {
            self.0.create().content_type("text/plain").ensure().await?;
            let mut epoch = after(self.last().await?)?;
            loop {
                let claim = self.0.append(format!("{epoch}\n")).producer(PRODUCER, epoch, 0);
                epoch = match claim.await {
                    // If two instances claim the same epoch, the server reports the second append
                    // as a duplicate.
                    Ok(claimed) if !claimed.duplicate => return Ok(epoch),
                    Ok(_) => after(Some(epoch))?,
                    Err(AppendError::StaleEpoch { current, .. }) => after(Some(current))?,
                    Err(error) => return Err(error.into()),
                }
            }
        }
        .boxed()
    }
}
