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
use std::time::Duration;

use parking_lot::{Condvar, Mutex};
use streamkeeper_scheduling::yield_once;
use tokio::runtime::Handle;
use tokio::time::Instant;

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
        let first = !pending.is_collecting && !mem::replace(&mut pending.is_waking, true);
        drop(pending);
        if first {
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
        let begun = Instant::now();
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
    /// Number of requests that are waiting.
    pub(super) fn len(&self) -> usize {
        self.0.pending.lock().requests.len()
    }

    /// Lets requests collect, without a task that wakes the thread for them. Returns whether some
    /// have arrived in the second half of the time.
    pub(super) fn collect_for(&self, time: Duration) -> bool {
        self.0.pending.lock().is_collecting = true;
        thread::sleep(time / 2);
        let early = self.len();
        thread::sleep(time / 2);
        let mut pending = self.0.pending.lock();
        pending.is_collecting = false;
        pending.wake_requested |= !pending.requests.is_empty();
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
