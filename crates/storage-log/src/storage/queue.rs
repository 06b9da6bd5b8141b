//! The queue of the commit thread.
//!
//! If the thread started with the first commit of a batch, it would take the processor from tasks
//! that are about to commit, and write batches of one or two commits. So it is woken by a task that
//! lets the other ready tasks of the runtime run first. A lone commit does not wait because of
//! this, and no timer is needed.

use std::collections::VecDeque;
use std::mem;
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use parking_lot::{Condvar, Mutex};
use streamkeeper_scheduling::yield_once;
use tokio::runtime::Handle;

use super::Request;

/// Maximum number of times that all ready tasks may run before a batch starts.
const MAX_ROUNDS: usize = 4;
/// Maximum time to collect a batch. With a quarter of it, throughput of 64 clients drops by 10 %,
/// because each sync serves fewer of them. More time changes nothing.
const MAX_GATHER_TIME: Duration = Duration::from_millis(1);

/// The requests for the commit thread. The queue is unbounded: callers limit their commits in
/// flight, and each one waits for its outcome.
#[derive(Default)]
pub(super) struct Queue {
    pending: Mutex<Pending>,
    wake: Condvar,
}

#[derive(Default)]
struct Pending {
    requests: VecDeque<Request>,
    /// A task is going to wake the thread.
    is_waking: bool,
    /// The thread is going to wake by itself.
    is_collecting: bool,
    /// The thread is to take all requests.
    wake_requested: bool,
    /// No more requests are accepted, or the thread has ended.
    closed: bool,
    writers: Writers,
}

impl Pending {
    /// Spares requests the task that wakes the thread. Returns the rest of a pause that lasts for
    /// `time` from the end of the sync.
    fn start_collecting(&mut self, time: Duration) -> Duration {
        self.is_collecting = true;
        time.saturating_sub(self.writers.since_sync())
    }

    fn stop_collecting(&mut self) {
        self.is_collecting = false;
        self.wake_requested |= !self.requests.is_empty();
    }
}

/// The return of the writers that the last sync has answered. Any request counts as one of them.
#[derive(Default)]
struct Writers {
    /// The end of that sync, in real time: a task that commits may have paused tokio's clock.
    synced_at: Option<Instant>,
    /// Number of writers that have not returned.
    missing: usize,
    /// Time from the sync until the last writer returned.
    returned_in: Option<Duration>,
}

impl Writers {
    /// Counts a request. Returns whether it was the last one that was missing.
    fn count_request(&mut self) -> bool {
        let is_last = self.missing == 1;
        self.missing = self.missing.saturating_sub(1);
        if is_last {
            self.returned_in = Some(self.since_sync());
        }
        is_last
    }

    fn since_sync(&self) -> Duration {
        self.synced_at.map_or(Duration::ZERO, |time| time.elapsed())
    }
}

impl Queue {
    /// Queues a request. If the queue is closed, returns `false`, and a commit fails.
    pub(super) fn push(self: &Arc<Self>, request: Request) -> bool {
        let mut pending = self.pending.lock();
        if pending.closed {
            drop(pending);
            request.reject();
            return false;
        }
        pending.requests.push_back(request);
        let ends_wait = pending.writers.count_request() && pending.is_collecting;
        let first = !pending.is_collecting && !mem::replace(&mut pending.is_waking, true);
        drop(pending);
        if ends_wait {
            self.wake.notify_one();
        } else if first {
            self.wake_soon();
        }
        true
    }

    /// Closes the queue. The thread ends after taking the remaining requests.
    pub(super) fn close(&self) {
        self.pending.lock().closed = true;
        self.wake.notify_one();
    }

    fn wake_soon(self: &Arc<Self>) {
        let call = WakeOnDrop(self.clone());
        // Without a runtime, or when it shuts down, the call is dropped, which wakes the thread
        // immediately.
        if let Ok(runtime) = Handle::try_current() {
            runtime.spawn(async move { call.0.gather().await });
        }
    }

    /// Lets other tasks run as long as this brings more requests and takes little time.
    async fn gather(&self) {
        let begun = tokio::time::Instant::now();
        let mut gathered = 1;
        for _ in 0..MAX_ROUNDS {
            yield_once().await;
            let pending = self.pending.lock().requests.len();
            if pending <= gathered || begun.elapsed() > MAX_GATHER_TIME {
                break;
            }
            gathered = pending;
        }
    }
}

/// Wakes the thread when dropped.
struct WakeOnDrop(Arc<Queue>);

impl Drop for WakeOnDrop {
    fn drop(&mut self) {
        let mut pending = self.0.pending.lock();
        pending.is_waking = false;
        pending.wake_requested = true;
        drop(pending);
        self.0.wake.notify_one();
    }
}

/// The thread's end of the queue. Dropping it, also by a panic, fails all requests that are left.
pub(super) struct QueueReceiver(pub(super) Arc<Queue>);

impl QueueReceiver {
    /// Starts to time the return of the writers of a batch, at the end of its sync. Returns the
    /// number of waiting requests, and the time in which the writers of the previous batch returned.
    pub(super) fn expect_writers(&self, count: usize) -> (usize, Option<Duration>) {
        #[expect(clippy::disallowed_methods, reason = "the thread waits in real time")]
        let synced_at = Some(Instant::now());
        let writers = Writers { synced_at, missing: count, returned_in: None };
        let mut pending = self.0.pending.lock();
        let previous = mem::replace(&mut pending.writers, writers);
        (pending.requests.len(), previous.returned_in)
    }

    /// Lets requests collect until the writers have returned, the queue is closed, or `time` has
    /// passed since the sync.
    pub(super) fn collect_writers(&self, time: Duration) {
        let mut pending = self.0.pending.lock();
        let time = pending.start_collecting(time);
        let is_early = |pending: &mut Pending| pending.writers.missing > 0 && !pending.closed;
        self.0.wake.wait_while_for(&mut pending, is_early, time);
        pending.stop_collecting();
    }

    /// Lets requests collect until `time` has passed since the sync. Returns whether some have
    /// arrived in the second half of this pause.
    pub(super) fn collect_for(&self, time: Duration) -> bool {
        let time = self.0.pending.lock().start_collecting(time);
        thread::sleep(time / 2);
        let early = self.0.pending.lock().requests.len();
        thread::sleep(time / 2);
        let mut pending = self.0.pending.lock();
        pending.stop_collecting();
        pending.requests.len() > early
    }

    /// Takes all requests without waiting.
    #[cfg(feature = "simulation")]
    pub(super) fn take_now(&self) -> VecDeque<Request> {
        mem::take(&mut self.0.pending.lock().requests)
    }

    /// Waits for requests and moves all of them into an empty queue. Returns `false` when the queue
    /// is closed and empty.
    pub(super) fn take(&self, requests: &mut VecDeque<Request>) -> bool {
        let mut pending = self.0.pending.lock();
        self.0.wake.wait_while(&mut pending, |pending| !pending.wake_requested && !pending.closed);
        pending.wake_requested = false;
        mem::swap(requests, &mut pending.requests);
        !(pending.closed && requests.is_empty())
    }
}

impl Drop for QueueReceiver {
    fn drop(&mut self) {
        let mut pending = self.0.pending.lock();
        pending.closed = true;
        let rejected = mem::take(&mut pending.requests);
        drop(pending);
        // Outside the lock, because this runs the callbacks of commits.
        rejected.into_iter().for_each(Request::reject);
    }
}
