//! Live reads: long-polls, and the responses that continue while messages are written. Each takes a
//! slot here, which limits the number of live readers, in total and per stream.

mod connection;
pub(crate) mod group;
pub(super) mod long_poll;
pub(super) mod raw;
pub(super) mod sse;

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use http::StatusCode;
use streamkeeper::server::ServerExt;
use streamkeeper::{StreamName, Streamkeeper};

pub(super) use self::connection::last_event_id;
use crate::{HttpConfig, Problem};

/// The limits for live readers. Changes apply to new readers. Clones share the same limits.
#[derive(Debug, Clone)]
pub struct LiveReaderLimits(Arc<Limits>);

/// The limits, where zero means unlimited, and the current count.
#[derive(Debug)]
struct Limits {
    most: AtomicUsize,
    most_of_stream: AtomicUsize,
    /// Current number of readers.
    readers: AtomicUsize,
}

/// A slot for a live reader, released on drop.
#[derive(Debug)]
struct LiveReaderSlot(Arc<Limits>);

impl LiveReaderLimits {
    pub(crate) fn new(options: &HttpConfig) -> Self {
        Self(Arc::new(Limits {
            most: options.max_live_readers.into(),
            most_of_stream: options.max_stream_readers.into(),
            readers: AtomicUsize::new(0),
        }))
    }

    /// Changes [`HttpConfig::max_live_readers`].
    pub fn set_max_live_readers(&self, most: usize) {
        self.0.most.store(most, Ordering::Relaxed);
    }

    /// Changes [`HttpConfig::max_stream_readers`].
    pub fn set_max_stream_readers(&self, most: usize) {
        self.0.most_of_stream.store(most, Ordering::Relaxed);
    }

    pub(crate) fn open(&self) -> usize {
        self.0.readers.load(Ordering::Relaxed)
    }

    /// Takes a slot for a new reader. One of many streams counts only as a reader of the server.
    fn admit(
        &self,
        keeper: &Streamkeeper,
        stream: Option<&StreamName>,
    ) -> Result<LiveReaderSlot, Problem> {
        let Limits { most, most_of_stream, readers } = &*self.0;
        let of_stream = most_of_stream.load(Ordering::Relaxed);
        if of_stream > 0 && stream.is_some_and(|name| keeper.stream_readers(name) >= of_stream) {
            return Err(refused("stream", of_stream));
        }
        let most = most.load(Ordering::Relaxed);
        // Increment before comparing, so that concurrent readers cannot exceed the limit.
        let slot = LiveReaderSlot(self.0.clone());
        if readers.fetch_add(1, Ordering::Relaxed) >= most && most > 0 {
            return Err(refused("server", most));
        }
        Ok(slot)
    }
}

fn refused(whose: &str, most: usize) -> Problem {
    metrics::counter!("streamkeeper_live_reads_refused_total").increment(1);
    let detail = format!("the {whose} has reached its limit of {most} live readers");
    Problem::unavailable(StatusCode::SERVICE_UNAVAILABLE, "too_many_readers", detail)
}

impl Drop for LiveReaderSlot {
    fn drop(&mut self) {
        self.0.readers.fetch_sub(1, Ordering::Relaxed);
    }
}
