//! Stores for the epoch of a producer, so that each start uses a higher one.

mod file;
mod stream;

use futures::future::BoxFuture;

pub use file::FileEpochs;
pub use stream::StreamEpochs;

use super::WriterBuilder;
use super::machine::MAX_NUMBER;
use crate::transport::BoxError;

/// Provides a higher epoch for each start of one producer.
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let server = streamkeeper_testkit_http::Setup::default().start().await;
/// # let client =
/// #     streamkeeper_client::Client::new(format!("http://{}/v1/stream", server.address))?;
/// use std::sync::atomic::{AtomicU64, Ordering};
///
/// use futures::future::BoxFuture;
/// use streamkeeper_client::EpochStore;
/// use streamkeeper_client::transport::BoxError;
///
/// /// For writers that follow each other in one process.
/// struct Counter(AtomicU64);
///
/// impl EpochStore for Counter {
///     fn next(&self) -> BoxFuture<'_, Result<u64, BoxError>> {
///         Box::pin(async { Ok(self.0.fetch_add(1, Ordering::Relaxed)) })
///     }
/// }
///
/// let epochs = Counter(AtomicU64::new(7));
/// client.stream("a").create().await?;
/// let writer = client.stream("a").writer("w").epoch_from(&epochs).await?.start()?;
/// assert_eq!(writer.epoch(), 7);
/// # Ok(())
/// # }
/// ```
pub trait EpochStore: Send + Sync {
    /// Returns an epoch greater than all earlier ones. It must be durable when this returns.
    fn next(&self) -> BoxFuture<'_, Result<u64, BoxError>>;
}

impl<S: EpochStore + ?Sized> EpochStore for &S {
    fn next(&self) -> BoxFuture<'_, Result<u64, BoxError>> {
        (**self).next()
    }
}

/// The epoch store failed.
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let server = streamkeeper_testkit_http::Setup::default().start().await;
/// # let client =
/// #     streamkeeper_client::Client::new(format!("http://{}/v1/stream", server.address))?;
/// use streamkeeper_client::FileEpochs;
///
/// let nowhere = FileEpochs::new("/dev/null/epoch");
/// let error = client.stream("a").writer("w").epoch_from(&nowhere).await.unwrap_err();
/// println!("{error}");
/// # Ok(())
/// # }
/// ```
#[derive(Debug, thiserror::Error)]
#[error("no epoch for the producer {producer:?}: {source}")]
pub struct EpochError {
    producer: String,
    source: BoxError,
}

impl WriterBuilder {
    /// Takes the next epoch of `epochs`. This fences an earlier instance of the producer that may
    /// still be running.
    ///
    /// # Errors
    ///
    /// The store failed, or no epochs are left.
    pub async fn epoch_from(self, epochs: &impl EpochStore) -> Result<Self, EpochError> {
        match epochs.next().await {
            Ok(epoch) => Ok(self.epoch(epoch)),
            Err(source) => Err(EpochError { producer: self.producer_id().to_owned(), source }),
        }
    }
}

/// Returns the epoch after the last one.
fn after(last: Option<u64>) -> Result<u64, BoxError> {
    match last {
        None => Ok(0),
        Some(last) if last < MAX_NUMBER => Ok(last + 1),
        Some(last) => Err(format!("there is no epoch after {last}").into()),
    }
}
