//! The limit for the number of live appends.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use http::StatusCode;
use tokio::sync::Semaphore;

use crate::request::body::ConnectionBodies;
use crate::{HttpConfig, Problem};

/// Size of a large piece. A fast writer gets one sync for each.
const LARGE_PIECE_BYTES: usize = 512 << 10;

/// Divisor: large pieces may take an eighth as much memory as bodies that are arriving.
const ARRIVING_PART: usize = 8;

/// The number of live appends, and the memory for their data that is not stored yet.
#[derive(Debug)]
pub(crate) struct LiveAppends {
    /// Zero: unlimited.
    most: usize,
    open: AtomicUsize,
    /// A part of the memory for bodies that are arriving, so that paused writers leave some to
    /// others.
    pub(super) incomplete: ConnectionBodies,
    /// Limits the large pieces in memory.
    pub(super) large_pieces: Semaphore,
    pub(super) large_piece_bytes: usize,
}

/// A slot for one live append, released on drop.
#[derive(Debug)]
pub(crate) struct LiveAppendSlot(Arc<LiveAppends>);

impl LiveAppends {
    pub(crate) fn new(options: &HttpConfig) -> Self {
        let incomplete = (options.max_arriving_bytes / 4).max(options.max_body_bytes);
        Self {
            most: options.max_live_appends,
            open: AtomicUsize::new(0),
            incomplete: ConnectionBodies::new(incomplete),
            large_pieces: Semaphore::new(
                options.max_arriving_bytes / ARRIVING_PART / LARGE_PIECE_BYTES,
            ),
            // A piece has to fit into the limits for pending appends, as the largest body does.
            large_piece_bytes: LARGE_PIECE_BYTES.min(options.max_body_bytes / 4),
        }
    }

    pub(crate) fn open(&self) -> usize {
        self.open.load(Ordering::Relaxed)
    }

    /// Takes a slot for a new live append.
    pub(super) fn admit(self: &Arc<Self>) -> Result<LiveAppendSlot, Problem> {
        self.admit_below(self.most).inspect_err(|_| {
            metrics::counter!("streamkeeper_live_appends_refused_total").increment(1);
        })
    }

    /// Takes a slot for a new live batch. Its client can do without it, so it leaves half of the
    /// slots to live appends.
    pub(crate) fn admit_batch(self: &Arc<Self>) -> Result<LiveAppendSlot, Problem> {
        self.admit_below(self.most / 2)
    }

    fn admit_below(self: &Arc<Self>, limit: usize) -> Result<LiveAppendSlot, Problem> {
        // Increment before comparing, so that concurrent appends cannot exceed the limit.
        let open = self.open.fetch_add(1, Ordering::Relaxed);
        metrics::gauge!("streamkeeper_live_appends").increment(1.0);
        let slot = LiveAppendSlot(self.clone());
        if self.most > 0 && open >= limit {
            let detail = format!(
                "the server has reached its limit of {limit} live appends; append without Stream-Append, or retry later"
            );
            let status = StatusCode::SERVICE_UNAVAILABLE;
            return Err(Problem::unavailable(status, "too_many_live_appends", detail));
        }
        Ok(slot)
    }
}

impl Drop for LiveAppendSlot {
    fn drop(&mut self) {
        self.0.open.fetch_sub(1, Ordering::Relaxed);
        metrics::gauge!("streamkeeper_live_appends").decrement(1.0);
    }
}
