//! The interface that users of a consumer implement.

use crate::consumer::offsets::OffsetError;
use crate::transport::BoxError;
use crate::{DataBatch, ReadError, RequestError, StreamOffset};

/// A handler for the batches of a stream.
///
/// After a crash, a batch can be handled again if its offset was not stored yet. So handling should
/// be idempotent, or store the offset together with its result (see
/// [`stored_offset`](Self::stored_offset)). To test a handler, call it with [`DataBatch::new`].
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
    /// Called before the first read, and after each error of the handler, because a commit may
    /// succeed although its reply is lost, or may be rolled back. With
    /// [`offsets_in_handler`](crate::ConsumerBuilder::offsets_in_handler), the consumer always
    /// continues at this offset. With an offset store, it does so only if this offset has changed.
    fn stored_offset(
        &mut self,
    ) -> impl Future<Output = Result<Option<StreamOffset>, Self::Error>> + Send {
        async { Ok(None) }
    }

    /// Handles a batch. The offset only advances if this returns `Ok`.
    ///
    /// So a message that you cannot parse holds the consumer up: it logs your error, and tries
    /// again until the message is erased. To skip such a message, parse the batch with `each_item`.
    ///
    /// The consumer then waits until each [`Writer`](crate::Writer) has stored what this call has
    /// appended. A writer's failure counts as an error of the handler. Call `flush` yourself in a
    /// task that you spawn, and before you change your [`stored_offset`](Self::stored_offset).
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
    ///
    /// A later error of the handler does not repeat the call, so commit what you record here. A
    /// restart repeats it, unless an offset after the gap is stored.
    fn handle_gap(
        &mut self,
        from: &StreamOffset,
        until: &StreamOffset,
    ) -> impl Future<Output = Result<(), Self::Error>> + Send {
        let _ = (from, until);
        async { Ok(()) }
    }

    /// Called if the consumer cannot read at its offset: the stream is missing, deleted, replaced,
    /// or trimmed past the offset, or the offset is invalid. Not called while the consumer
    /// [waits for its stream](crate::ConsumerBuilder::wait_for_stream).
    ///
    /// Return the offset at which to continue. For example, clear your result and its offset, and
    /// return [`StreamOffset::beginning`]. If the stream does not exist, the consumer then waits
    /// for the next stream of that name.
    ///
    /// With the default `None`, or if you repeat a choice that has just failed, the error goes to
    /// [`handle_error`](Self::handle_error). A supervised consumer then ends if its stream is
    /// deleted, unless it has `wait_for_stream`. Otherwise it waits, and asks again
    /// after each [backoff](crate::ConsumerBuilder::backoff).
    fn handle_lost_offset(
        &mut self,
        error: &ReadError,
    ) -> impl Future<Output = Result<Option<StreamOffset>, Self::Error>> + Send {
        let _ = error;
        async { Ok(None) }
    }

    /// Called after an error. By default the consumer tries again, unless that cannot help: the
    /// stream is gone, access is denied, or the handler [stores no
    /// offset](ConsumerError::NoStoredOffset).
    ///
    /// If the offset could not be stored, only the save is repeated, not the batch.
    fn handle_error(&mut self, error: &ConsumerError) -> impl Future<Output = OnError> + Send {
        let decision = if error.is_final() { OnError::Stop } else { OnError::Reconnect };
        async move { decision }
    }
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
    /// Stop the consumer. Under a supervisor, it waits instead if a restart cannot help.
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
    /// The handler should [store the offsets](crate::ConsumerBuilder::offsets_in_handler), but
    /// returns none after it has handled a batch.
    #[error(
        "`offsets_in_handler` is set, but `BatchHandler::stored_offset` returns no offset after a \
         batch: store `batch.next_offset` in `handle_batch`, also for an empty batch, and \
         return it from `stored_offset`"
    )]
    NoStoredOffset,
}

impl ConsumerError {
    /// Whether neither a retry nor a restart can cure the error.
    pub(super) fn is_final(&self) -> bool {
        match self {
            Self::Read(error) => !error.is_retryable(),
            Self::NoStoredOffset => true,
            Self::Handler(_) => false,
            Self::Offsets(error) => error.is_end_of_system(),
        }
    }

    pub(super) fn is_deletion(&self) -> bool {
        matches!(self, Self::Read(ReadError::NotFound { .. } | ReadError::Deleted { .. }))
    }

    /// Whether the consumer cannot read at its offset, but perhaps at another one.
    pub(super) fn is_lost_offset(&self) -> bool {
        use ReadError::{Gone, InvalidOffset, Replaced};

        self.is_deletion()
            || matches!(self, Self::Read(Gone { .. } | Replaced { .. } | InvalidOffset { .. }))
    }

    /// Whether a supervised consumer that exits with this error has nothing left to consume.
    pub(super) fn ends_child(&self) -> bool {
        match self {
            Self::Read(ReadError::Request(RequestError::SystemEnded { .. })) => true,
            Self::Offsets(error) => error.is_end_of_system(),
            error => error.is_deletion(),
        }
    }
}
