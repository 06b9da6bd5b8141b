//! Concurrency limits of webhook calls, which keep failing receivers from delaying healthy ones.
//!
//! Each subscription backs off after its own failures. A call waits here only while too many others
//! are running, and its lease starts when it gets a permit.
//!
//! * Each host has a limit below the total, and hosts take turns.
//! * A *retry* is a call of a subscription whose last call failed. Retries may use half of each
//!   limit, so receivers that hang leave room for healthy ones, even on the same host.
//! * Retries after few failures go first, because they are the most likely to succeed.

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::oneshot;

/// Number of failures from which retries are served in their order of arrival. The backoff has then
/// reached its maximum.
const MAX_RANK: u32 = 7;

/// The permits for all webhook calls of a system.
pub(crate) struct CallQueue {
    limit: usize,
    per_host: usize,
    state: Mutex<QueueState>,
}

#[derive(Default)]
struct QueueState {
    running: Running,
    /// The hosts with running or waiting calls.
    hosts: HashMap<Arc<str>, WebhookHost>,
    /// Hosts with waiters, in order of their turns; each at most once.
    turns: VecDeque<Arc<str>>,
    /// Number of calls that have waited so far.
    arrivals: u64,
}

#[derive(Default)]
struct WebhookHost {
    running: Running,
    waiting: BTreeMap<Place, oneshot::Sender<CallPermit>>,
}

/// The place of a waiting call in the queue of its host.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Place {
    /// Number of failures before the call, at most [`MAX_RANK`].
    rank: u32,
    arrival: u64,
}

/// The running calls that count towards one limit.
#[derive(Default, Clone, Copy)]
struct Running {
    calls: usize,
    retries: usize,
}

/// A permit to call a webhook of one host.
pub(crate) struct CallPermit {
    queue: Arc<CallQueue>,
    host: Arc<str>,
    is_retry: bool,
}

impl CallQueue {
    /// Creates a queue with a limit of concurrent calls in total and per host.
    pub(crate) fn new(limit: usize, per_host: usize) -> Arc<Self> {
        let limit = limit.max(1);
        Arc::new(Self { limit, per_host: per_host.clamp(1, limit), state: Mutex::default() })
    }

    /// Returns a permit to call a URL after this number of consecutive failures, if one is
    /// available now.
    pub(crate) fn try_acquire(self: &Arc<Self>, url: &str, failures: u32) -> Option<CallPermit> {
        let host = host_of(url);
        let is_retry = failures > 0;
        let mut state = self.state.lock();
        self.has_room(&state, &host, is_retry).then(|| self.take(&mut state, host, is_retry))
    }

    /// Waits for a permit to call a URL. Dropping the future loses the place in the queue.
    pub(crate) async fn acquire(self: &Arc<Self>, url: &str, failures: u32) -> Option<CallPermit> {
        let (sender, permit) = oneshot::channel();
        self.state.lock().enqueue(host_of(url), failures, sender);
        self.grant_permits();
        permit.await.ok()
    }

    fn has_room(&self, state: &QueueState, host: &str, is_retry: bool) -> bool {
        let of_host = state.hosts.get(host).map_or_default(|host| host.running);
        state.running.has_room(self.limit, is_retry) && of_host.has_room(self.per_host, is_retry)
    }

    fn take(
        self: &Arc<Self>,
        state: &mut QueueState,
        host: Arc<str>,
        is_retry: bool,
    ) -> CallPermit {
        state.running.add(is_retry);
        state.hosts.entry(host.clone()).or_default().running.add(is_retry);
        CallPermit { queue: self.clone(), host, is_retry }
    }

    /// Hands out permits to the waiters whose turn it is.
    fn grant_permits(self: &Arc<Self>) {
        while let Some((waiter, permit)) = self.next() {
            // If the waiter is gone, the permit is dropped here and returns to the queue. No lock
            // is held.
            drop(waiter.send(permit));
        }
    }

    fn next(self: &Arc<Self>) -> Option<(oneshot::Sender<CallPermit>, CallPermit)> {
        let mut state = self.state.lock();
        if state.running.calls >= self.limit {
            return None;
        }
        for _ in 0..state.turns.len() {
            let name = state.turns.pop_front()?;
            let has_room = self.has_room(&state, &name, false);
            let may_retry = self.has_room(&state, &name, true);
            let host = state.hosts.entry(name.clone()).or_default();
            let waiter = if has_room { host.next_waiter(may_retry) } else { None };
            if !host.waiting.is_empty() {
                state.turns.push_back(name.clone());
            }
            match waiter {
                Some((place, waiter)) => {
                    return Some((waiter, self.take(&mut state, name, place.rank > 0)));
                }
                None => state.forget_if_idle(&name),
            }
        }
        None
    }
}

impl QueueState {
    fn enqueue(&mut self, name: Arc<str>, failures: u32, waiter: oneshot::Sender<CallPermit>) {
        self.arrivals += 1;
        let place = Place { rank: failures.min(MAX_RANK), arrival: self.arrivals };
        let host = self.hosts.entry(name.clone()).or_default();
        if host.waiting.is_empty() {
            self.turns.push_back(name);
        }
        host.waiting.insert(place, waiter);
    }

    fn end_call(&mut self, name: &str, is_retry: bool) {
        self.running.remove(is_retry);
        if let Some(host) = self.hosts.get_mut(name) {
            host.running.remove(is_retry);
        }
        self.forget_if_idle(name);
    }

    fn forget_if_idle(&mut self, name: &str) {
        let is_idle = |host: &WebhookHost| host.running.calls == 0 && host.waiting.is_empty();
        if self.hosts.get(name).is_some_and(is_idle) {
            self.hosts.remove(name);
        }
    }
}

impl WebhookHost {
    /// Removes the next first call or the next retry, whichever has waited longer.
    fn next_waiter(&mut self, may_retry: bool) -> Option<(Place, oneshot::Sender<CallPermit>)> {
        let retries = Place { rank: 1, arrival: 0 };
        loop {
            let first_call = self.waiting.range(..retries).next();
            let retry = self.waiting.range(retries..).next().filter(|_| may_retry);
            let places = first_call.into_iter().chain(retry).map(|(place, _)| *place);
            let place = places.min_by_key(|place| place.arrival)?;
            let waiter = self.waiting.remove(&place)?;
            if !waiter.is_closed() {
                return Some((place, waiter));
            }
        }
    }
}

impl Running {
    fn has_room(self, limit: usize, is_retry: bool) -> bool {
        self.calls < limit && (!is_retry || self.retries < (limit / 2).max(1))
    }

    fn add(&mut self, is_retry: bool) {
        self.calls += 1;
        self.retries += usize::from(is_retry);
    }

    fn remove(&mut self, is_retry: bool) {
        self.calls -= 1;
        self.retries -= usize::from(is_retry);
    }
}

impl Drop for CallPermit {
    fn drop(&mut self) {
        self.queue.state.lock().end_call(&self.host, self.is_retry);
        self.queue.grant_permits();
    }
}

/// The host of a URL. A wrong result is harmless: it only affects which URLs share a limit.
fn host_of(url: &str) -> Arc<str> {
    let rest = url.split_once("://").map_or(url, |(_, rest)| rest);
    let authority = rest.split(['/', '?', '#', '\\']).next().unwrap_or_default();
    let host = authority.rsplit_once('@').map_or(authority, |(_, host)| host);
    let host = match host.rfind(']') {
        Some(end) => &host[..=end],
        None => host.split(':').next().unwrap_or_default(),
    };
    host.to_ascii_lowercase().into()
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt;

    #[test]
    fn hosts_are_distinguished() {
        for (url, host) in [
            ("https://Worker.example/hook", "worker.example"),
            ("https://worker.example:8443", "worker.example"),
            ("http://user:word@worker.example?x", "worker.example"),
            ("http://[::1]:80/", "[::1]"),
            ("nonsense", "nonsense"),
        ] {
            assert_eq!(&*host_of(url), host, "{url}");
        }
    }

    #[tokio::test]
    async fn a_host_has_its_share_and_hosts_take_turns() {
        let queue = CallQueue::new(4, 2);
        let busy: Vec<_> = (0..2).map(|_| queue.try_acquire("http://a/", 0).unwrap()).collect();
        assert!(queue.try_acquire("http://a/x", 0).is_none(), "its share is taken");
        let others: Vec<_> = (0..2).map(|_| queue.try_acquire("http://b/", 0).unwrap()).collect();
        assert!(queue.try_acquire("http://c/", 0).is_none(), "all are taken");
        let mut waiting: Vec<_> = ["http://a/", "http://a/", "http://c/"]
            .map(|url| Box::pin(queue.acquire(url, 0)))
            .into();
        for wait in &mut waiting {
            assert!(wait.as_mut().now_or_never().is_none());
        }
        drop(others);
        // Host `a` has reached its limit, so `c` comes first.
        let c = waiting.pop().unwrap().now_or_never().unwrap().unwrap();
        drop((busy, c));
        for wait in waiting {
            assert!(wait.now_or_never().unwrap().is_some());
        }
        assert!(queue.state.lock().hosts.is_empty(), "nothing is remembered of idle hosts");
    }

    #[test]
    fn retries_leave_half_of_each_limit_to_first_calls() {
        let queue = CallQueue::new(8, 4);
        let fill = |url, failures| -> Vec<_> {
            std::iter::from_fn(|| queue.try_acquire(url, failures)).collect()
        };
        let retries = ["http://a/", "http://b/", "http://c/"].map(|url| fill(url, 3));
        assert_eq!(retries.each_ref().map(Vec::len), [2, 2, 0]);
        assert_eq!(fill("http://a/", 0).len(), 2);
        assert_eq!(fill("http://c/", 0).len(), 4);
    }

    #[tokio::test]
    async fn a_retry_after_few_failures_goes_first_and_no_first_call_overtakes_it() {
        let queue = CallQueue::new(1, 1);
        let mut held = queue.try_acquire("http://a/", 0);
        let mut waiting = [9, 1, 0].map(|failures| Box::pin(queue.acquire("http://a/", failures)));
        for wait in &mut waiting {
            assert!(wait.as_mut().now_or_never().is_none());
        }
        for next in [1, 0, 2] {
            drop(held);
            held = waiting[next].as_mut().now_or_never().flatten();
            assert!(held.is_some(), "{next}");
        }
    }

    #[tokio::test]
    async fn who_stops_waiting_takes_nothing_along() {
        let queue = CallQueue::new(1, 1);
        let held = queue.try_acquire("http://a/", 0).unwrap();
        let mut gone = Box::pin(queue.acquire("http://a/", 0));
        assert!(gone.as_mut().now_or_never().is_none());
        drop(gone);
        drop(held);
        assert!(queue.try_acquire("http://b/", 0).is_some());
    }
}
