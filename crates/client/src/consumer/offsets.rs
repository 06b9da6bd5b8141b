//! Stores for the offset of a consumer.

mod file;
mod stream;

use std::future::ready;
use std::sync::Arc;

pub use file::FileOffsets;
use futures::FutureExt;
use futures::future::BoxFuture;
pub use stream::StreamOffsets;

use crate::transport::BoxError;
use crate::{AppendError, CreateError, ReadError, RequestError, StreamError, StreamOffset};

/// A store for the offset of one consumer.
///
/// An offset must live as long as the result that it describes. If that result is in memory, keep
/// the offset [in the handler](crate::ConsumerBuilder::offsets_in_handler) instead.
///
/// ```
/// use futures::future::BoxFuture;
/// use streamkeeper_client::StreamOffset;
/// use streamkeeper_client::consumer::OffsetStore;
/// use streamkeeper_client::transport::BoxError;
///
/// /// Begins at the end each time: for what is only of use while it is new.
/// struct Forgetful;
///
/// impl OffsetStore for Forgetful {
///     fn load(&self) -> BoxFuture<'_, Result<Option<StreamOffset>, BoxError>> {
///         Box::pin(async { Ok(Some(StreamOffset::now())) })
///     }
///
///     fn save(&self, _: StreamOffset) -> BoxFuture<'_, Result<(), BoxError>> {
///         Box::pin(async { Ok(()) })
///     }
/// }
/// ```
pub trait OffsetStore: Send + Sync + 'static {
    /// Loads the last stored offset.
    fn load(&self) -> BoxFuture<'_, Result<Option<StreamOffset>, BoxError>>;

    /// Stores an offset. It must be durable when this returns.
    fn save(&self, offset: StreamOffset) -> BoxFuture<'_, Result<(), BoxError>>;

    /// Stores the offset at which a consumer has found its first messages, before it handles them.
    /// Default: [`save`](Self::save).
    ///
    /// If these messages are trimmed, the consumer [continues](crate::BatchHandler::handle_gap). To
    /// let it do so after a restart too, store a flag with the offset, clear the flag in `save`,
    /// and return it from [`is_at_start`](Self::is_at_start). The stores of this crate do that.
    fn save_start(&self, offset: StreamOffset) -> BoxFuture<'_, Result<(), BoxError>> {
        self.save(offset)
    }

    /// Whether the last offset was stored by [`save_start`](Self::save_start). Called only after
    /// the loaded offset turned out to be trimmed. Default: `false`.
    fn is_at_start(&self) -> BoxFuture<'_, Result<bool, BoxError>> {
        ready(Ok(false)).boxed()
    }
}

impl<S: OffsetStore + ?Sized> OffsetStore for Arc<S> {
    fn load(&self) -> BoxFuture<'_, Result<Option<StreamOffset>, BoxError>> {
        (**self).load()
    }

    fn save(&self, offset: StreamOffset) -> BoxFuture<'_, Result<(), BoxError>> {
        (**self).save(offset)
    }

    fn save_start(&self, offset: StreamOffset) -> BoxFuture<'_, Result<(), BoxError>> {
        (**self).save_start(offset)
    }

    fn is_at_start(&self) -> BoxFuture<'_, Result<bool, BoxError>> {
        (**self).is_at_start()
    }
}

/// The offset could not be loaded or stored.
///
/// ```
/// use streamkeeper_client::consumer::ConsumerError;
///
/// fn is_disk_trouble(error: &ConsumerError) -> bool {
///     matches!(error, ConsumerError::Offsets(_))
/// }
/// # let _ = is_disk_trouble;
/// ```
#[derive(Debug, thiserror::Error)]
#[error("the offset could not be {operation}: {source}")]
pub struct OffsetError {
    pub(super) operation: &'static str,
    pub(super) source: BoxError,
}

impl OffsetError {
    /// Whether the store is a stream of an embedded system that has ended.
    pub(super) fn is_end_of_system(&self) -> bool {
        use RequestError::SystemEnded;

        let source = &self.source;
        matches!(source.downcast_ref(), Some(AppendError::Request(SystemEnded { .. })))
            || matches!(source.downcast_ref(), Some(CreateError::Request(SystemEnded { .. })))
            || matches!(source.downcast_ref(), Some(ReadError::Request(SystemEnded { .. })))
            || matches!(source.downcast_ref(), Some(StreamError::Request(SystemEnded { .. })))
    }
}
