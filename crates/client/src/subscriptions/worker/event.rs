//! The reports of a worker about data that it skips and about failures that it retries.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use crate::StreamOffset;
use crate::transport::{BoxError, chain};

/// A problem after which a worker continues. See [`Worker::on_event`](super::Worker::on_event).
///
/// ```
/// use streamkeeper_client::subscriptions::WorkerEvent;
///
/// fn warn_of_lost_jobs(event: &WorkerEvent) {
///     if let WorkerEvent::Skipped { path, from, to, .. } = event {
///         eprintln!("{path} has lost its jobs from {from} to {to}");
///     }
/// }
/// ```
#[derive(Debug)]
#[non_exhaustive]
pub enum WorkerEvent {
    /// Data was removed before the handler received it: the stream was trimmed or deleted, or has
    /// expired. One worker receives this event, unless it ends before the server has its result.
    #[non_exhaustive]
    Skipped {
        /// The path of the stream.
        path: String,
        /// The offset at which the removed data began.
        from: StreamOffset,
        /// The offset after the removed data, as far as the server knows it. It equals `from` if the
        /// stream was deleted while the subscription was not running.
        to: StreamOffset,
        /// The number of further deleted streams with pending data, which the server cannot name.
        others: u64,
    },
    /// A batch could not be read or handled, or its handler has panicked. Other streams continue.
    #[non_exhaustive]
    Failed {
        /// The path of the stream.
        path: String,
        /// The error of the handler or of the request.
        error: BoxError,
        /// Number of failures and crashes of all workers at this offset, from 1.
        failures: u32,
        /// Time until a worker tries the stream again.
        pause: Duration,
    },
    /// The server is unavailable, or the lease has ended. The worker keeps trying.
    #[non_exhaustive]
    Interrupted {
        /// The error.
        reason: BoxError,
    },
}

impl fmt::Display for WorkerEvent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Skipped { path, from, to, others } => {
                if from == to {
                    write!(f, "{path}: skipped any data after {from}: the stream was deleted")?;
                } else {
                    write!(f, "{path}: skipped the data from {from} to {to}, which was removed")?;
                }
                match others {
                    0 => Ok(()),
                    _ => write!(f, ", and the pending data of {others} more deleted streams"),
                }
            }
            Self::Failed { path, error, pause, .. } => {
                write!(f, "{path}: {}; trying again in {pause:?}", chain(&**error))
            }
            Self::Interrupted { reason } => write!(f, "{reason}; trying again"),
        }
    }
}

/// The function that receives the events of a worker.
#[derive(Clone)]
pub(super) struct EventListener(pub(super) Arc<dyn Fn(&WorkerEvent) + Send + Sync>);

impl fmt::Debug for EventListener {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("EventListener").finish_non_exhaustive()
    }
}
