//! The interface that users of a consumer implement.

use std::sync::Arc;

use crate::consumer::offsets::OffsetError;
use crate::transport::BoxError;
use crate::{DataBatch, ReadError, Stream, StreamOffset};

tokio::task_local! {
    /// The URL of the stream whose batch has failed, during the call of `stored_offset`. Only the
    /// default of that method may warn: from another one, `None` means that nothing is stored yet.
    static FAILED_STREAM: Arc<str>;
}

/// A handler for the batches of a stream.
///
/// After a crash, a batch can be handled again if its offset was not stored yet. So handling should
/// be idempotent, or store the offset together with its result (see [`init`](Self::init)
/// and [`stored_offset`](Self::stored_offset)). To test a handler, call it with [`DataBatch::new`].
///
/// ```
/// use streamkeeper_client::{BatchHandler, DataBatch, InvalidItems, StreamOffset};
///
/// /// Keeps the offset with the sum, so that no batch counts twice, whatever crashes.
/// #[derive(Default)]
/// struct Sum {
///     total: u64,
///     offset: Option<StreamOffset>,
/// }
///
/// impl BatchHandler for Sum {
///     type Error = InvalidItems;
///
///     async fn init(&mut self) -> Result<Option<StreamOffset>, InvalidItems> {
///         Ok(self.offset.clone())
///     }
///
///     async fn stored_offset(&mut self) -> Result<Option<StreamOffset>, InvalidItems> {
///         Ok(self.offset.clone())
///     }
///
///     async fn handle_batch(&mut self, batch: &DataBatch) -> Result<(), InvalidItems> {
///         self.total += batch.items::<u64>()?.iter().sum::<u64>();
///         self.offset = Some(batch.next_offset.clone());
///         Ok(())
///     }
/// }
/// ```
pub trait BatchHandler: Send + 'static {
    /// The error type of the handler.
    type Error: Into<BoxError> + Send;

    /// Returns the offset that the handler has stored with its result, if any. It overrides the
    /// offset store.
    ///
    /// Called once, before the first read, so it can also load the handler's state. Only a call
    /// that fails is repeated.
    fn init(&mut self) -> impl Future<Output = Result<Option<StreamOffset>, Self::Error>> + Send {
        async { Ok(None) }
    }

    /// Returns the offset that the handler has stored with its result, and changes nothing.
    ///
    /// Called after each error of the handler. A commit may succeed although its reply is lost.
    /// If this offset has changed, the consumer continues there. Otherwise it repeats the batch.
    ///
    /// The default returns `None`, and logs a warning for each batch that is repeated unchecked.
    fn stored_offset(
        &mut self,
    ) -> impl Future<Output = Result<Option<StreamOffset>, Self::Error>> + Send {
        async {
            if let Ok(stream) = FAILED_STREAM.try_with(Arc::clone) {
                tracing::warn!(
                    stream = &*stream,
                    "consumer repeats a failed batch, which may have taken effect; if the handler \
                     stores its offset, return it from `BatchHandler::stored_offset`"
                );
            }
            Ok(None)
        }
    }

    /// Handles a batch. The offset only advances if this returns `Ok`.
    fn handle_batch(
        &mut self,
        batch: &DataBatch,
    ) -> impl Future<Output = Result<(), Self::Error>> + Send;

    /// Called when all data up to `offset`, the current end of the stream, was handled. Called
    /// again after more data.
    fn handle_up_to_date(
        &mut self,
        offset: &StreamOffset,
    ) -> impl Future<Output = Result<(), Self::Error>> + Send {
        let _ = offset;
        async { Ok(()) }
    }

    /// Called before the consumer skips the messages between two offsets, which retention has
    /// removed. It does so with [`skip_ahead`](crate::ConsumerBuilder::skip_ahead), and if it
    /// has handled none of the messages that it found at a start from `-1`, `last(n)` or `back(n)`.
    fn handle_gap(
        &mut self,
        from: &StreamOffset,
        until: &StreamOffset,
    ) -> impl Future<Output = Result<(), Self::Error>> + Send {
        let _ = (from, until);
        async { Ok(()) }
    }

    /// Called after an error. By default the consumer tries again, unless that cannot help: the
    /// stream is gone, access is denied, or the handler has failed with `InvalidItems`.
    ///
    /// If the offset could not be stored, only the save is repeated, not the batch.
    fn handle_error(&mut self, error: &ConsumerError) -> impl Future<Output = OnError> + Send {
        let decision = error.default_decision();
        async move { decision }
    }
}

/// Calls [`BatchHandler::stored_offset`] to find out whether a failed batch must be repeated.
pub(super) async fn offset_after_failed_batch<H: BatchHandler>(
    handler: &mut H,
    stream: &Stream,
) -> Result<Option<StreamOffset>, H::Error> {
    FAILED_STREAM.scope(stream.url.clone(), handler.stored_offset()).await
}

/// The decision after an error.
///
/// ```
/// use streamkeeper_client::consumer::ConsumerError;
/// use streamkeeper_client::{BatchHandler, DataBatch, OnError};
///
/// /// Ends with the first error.
/// struct NoRetries;
///
/// impl BatchHandler for NoRetries {
///     type Error = std::convert::Infallible;
///
///     async fn handle_batch(&mut self, _: &DataBatch) -> Result<(), Self::Error> {
///         Ok(())
///     }
///
///     async fn handle_error(&mut self, error: &ConsumerError) -> OnError {
///         eprintln!("{error}");
///         OnError::Stop
///     }
/// }
/// ```
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OnError {
    /// Repeat the step that failed, after an increasing delay.
    Reconnect,
    /// Stop the consumer.
    Stop,
}

/// An error of a consumer.
///
/// ```
/// use streamkeeper_client::consumer::ConsumerError;
///
/// let error = ConsumerError::Handler("no room".into());
/// assert_eq!(error.to_string(), "the handler failed: no room");
/// ```
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ConsumerError {
    /// Reading failed, even after the client's retries.
    #[error(transparent)]
    Read(#[from] ReadError),
    /// The handler failed.
    #[error("the handler failed: {0}")]
    Handler(#[source] BoxError),
    /// The offset could not be loaded or stored.
    #[error(transparent)]
    Offsets(#[from] OffsetError),
}

impl ConsumerError {
    fn default_decision(&self) -> OnError {
        match self {
            Self::Read(error) if !error.is_retryable() => OnError::Stop,
            #[cfg(feature = "json")]
            Self::Handler(error) if is_caused_by_items(error.as_ref()) => OnError::Stop,
            _ => OnError::Reconnect,
        }
    }
}

/// Whether an error comes from items of the wrong type, which a retry would receive again.
#[cfg(feature = "json")]
fn is_caused_by_items(error: &(dyn std::error::Error + 'static)) -> bool {
    let mut causes = std::iter::successors(Some(error), |error| error.source());
    causes.any(|cause| cause.is::<crate::InvalidItems>())
}
