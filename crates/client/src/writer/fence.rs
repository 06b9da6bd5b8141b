//! The fence of a worker's writer: ties its claim to a hold, and its count to an input message.

use std::sync::Arc;

use futures::future::BoxFuture;

use crate::StreamOffset;

/// The way in which a handler avoids storing the output of an earlier attempt again.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Continuation {
    /// It has read the count, and appends only what follows.
    Count,
    /// It appends everything, and the writer skips the stored items.
    #[cfg_attr(not(feature = "json"), expect(dead_code, reason = "only a worker has fences"))]
    Replay,
}

/// The link between a writer and the attempt that has opened it.
#[derive(Clone)]
pub(crate) struct Fence {
    /// The offset after the input message.
    pub(crate) input_end: StreamOffset,
    /// Asks the server whether the hold still exists.
    pub(crate) is_held: Arc<dyn Fn() -> BoxFuture<'static, bool> + Send + Sync>,
}
