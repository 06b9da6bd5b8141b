//! Concurrency limits and circuit breakers of webhook calls. Hosts take turns, so a host that does
//! not answer blocks almost nothing.
//!
//! Each host has a limit of concurrent calls, so hanging receivers leave capacity for other hosts.
//! After several failures in a row, the host's circuit opens. No call is made for a while, then a
//! single one; if it succeeds, the circuit closes. Subscriptions that wait for a permit do not
//! start a lease.

use std::collections::{HashMap, VecDeque};
use std::sync::atomic::{AtomicU8, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use streamkeeper_supervisor::{Backoff, TaskScope};
use tokio::sync::oneshot;

/// Number of consecutive failures that open the circuit of a host.
const FAILURES_TO_OPEN: u32 = 5;

/// Time for which the circuit of a host stays open, by the number of consecutive openings.
const OPEN: Backoff =
    Backoff { jitter: 0.2, ..Backoff::doubling(Duration::from_secs(1), Duration::from_secs(60)) };

/// Maximum number of remembered hosts with failing calls.
const MAX_FAILING_HOSTS: usize = 10_000;

/// The permits for all webhook calls of a system.
pub(crate) struct CallQueue {
    limit: usize,
    per_host: usize,
    tasks: TaskScope,
    myself: Weak<Self>,
    state: Mutex<QueueState>,
}

#[derive(Default)]
struct QueueState {
    running: usize,
    hosts: HashMap<Arc<str>, WebhookHost>,
    /// Hosts with waiters, in order of their turns; each at most once.
    turns: VecDeque<Arc<str>>,
}

#[derive(Default)]
struct WebhookHost {
    running: usize,
    waiting: VecDeque<oneshot::Sender<CallPermit>>,
    /// Whether the host is in `turns`.
    listed: bool,
    /// Number of consecutive failures.
    failures: u32,
    circuit: Circuit,
}

#[derive(Default, Clone, Copy, PartialEq, Eq)]
enum Circuit {
    #[default]
    Closed,
    /// No call is made until a timer fires.
    Open,
    /// One call is made to check whether the host answers again.
    Probing,
}

/// A permit to call a webhook of one host.
pub(crate) struct CallPermit {
    queue: Arc<CallQueue>,
    host: Arc<str>,
    outcome: AtomicU8,
}

const UNKNOWN: u8 = 0;
const ANSWERED: u8 = 1;
const FAILED: u8 = 2;

impl CallQueue {
    /// Creates a queue with a limit of concurrent calls in total and per host.
    pub(crate) fn new(limit: usize, per_host: usize, tasks: TaskScope) -> Arc<Self> {
        Arc::new_cyclic(|myself| Self {
            limit: limit.max(1),
            per_host: per_host.clamp(1, limit.max(1)),
            tasks,
            myself: myself.clone(),
            state: Mutex::default(),
        })
    }

    /// Returns a permit to call a URL if one is available now.
    pub(crate) fn try_acquire(&self, url: &str) -> Option<CallPermit> {
        let host = host_of(url);
        let mut state = self.state.lock();
        // Waiters go first.
        if state.running >= self.limit || state.hosts.get(&host).is_some_and(|host| host.listed) {
            return None;
        }
        self.take(&mut state, &host)
    }

    /// Waits for a permit to call a URL. Dropping the future loses the place in the queue.
    pub(crate) async fn acquire(&self, url: &str) -> Option<CallPermit> {
        let (sender, permit) = oneshot::channel();
        {
            let host = host_of(url);
            let mut state = self.state.lock();
            let waiting = state.hosts.entry(host.clone()).or_default();
            waiting.waiting.push_back(sender);
            if !std::mem::replace(&mut waiting.listed, true) {
                state.turns.push_back(host);
            }
        }
        self.grant_permits();
        permit.await.ok()
    }

    fn take(&self, state: &mut QueueState, name: &Arc<str>) -> Option<CallPermit> {
        let queue = self.myself.upgrade()?;
        let host = state.hosts.entry(name.clone()).or_default();
        let most = match host.circuit {
            Circuit::Closed => self.per_host,
            Circuit::Open => 0,
            Circuit::Probing => 1,
        };
        if host.running >= most {
            return None;
        }
        host.running += 1;
        state.running += 1;
        Some(CallPermit { queue, host: name.clone(), outcome: AtomicU8::new(UNKNOWN) })
    }

    /// Hands out permits to the waiters whose turn it is.
    fn grant_permits(&self) {
        loop {
            let Some((waiting, permit)) = self.next() else { return };
            // If the waiter is gone, the permit is dropped here and returns to the queue. No lock
            // is held.
            drop(waiting.send(permit));
        }
    }

    fn next(&self) -> Option<(oneshot::Sender<CallPermit>, CallPermit)> {
        let mut state = self.state.lock();
        let mut checks = state.turns.len();
        while state.running < self.limit && checks > 0 {
            checks -= 1;
            let name = state.turns.pop_front()?;
            let host = state.hosts.entry(name.clone()).or_default();
            host.waiting.retain(|waiting| !waiting.is_closed());
            if host.waiting.is_empty() {
                host.listed = false;
                state.tidy(&name);
                continue;
            }
            let permit = self.take(&mut state, &name);
            let host = state.hosts.entry(name.clone()).or_default();
            let granted = permit.and_then(|permit| Some((host.waiting.pop_front()?, permit)));
            if host.waiting.is_empty() {
                host.listed = false
            } else {
                state.turns.push_back(name)
            }
            if granted.is_some() {
                return granted;
            }
        }
        None
    }

    fn ended(&self, name: &Arc<str>, outcome: u8) {
        let mut state = self.state.lock();
        state.running -= 1;
        let remembered = state.hosts.len() <= MAX_FAILING_HOSTS;
        let host = state.hosts.entry(name.clone()).or_default();
        host.running -= 1;
        match outcome {
            ANSWERED => (host.failures, host.circuit) = (0, Circuit::Closed),
            FAILED if remembered => {
                host.failures = host.failures.saturating_add(1);
                if host.failures >= FAILURES_TO_OPEN && host.circuit != Circuit::Open {
                    host.circuit = Circuit::Open;
                    let times = host.failures - FAILURES_TO_OPEN;
                    self.probe_after(OPEN.delay(times, 0.5), name.clone());
                    tracing::warn!(host = &**name, failures = host.failures, "webhook host fails");
                    metrics::counter!("streamkeeper_webhook_circuits_opened_total").increment(1);
                }
            }
            _ => {}
        }
        state.tidy(name);
        drop(state);
        self.grant_permits();
    }

    fn probe_after(&self, wait: Duration, name: Arc<str>) {
        let queue = self.myself.clone();
        self.tasks.spawn("webhook_probe", async move {
            tokio::time::sleep(wait).await;
            let Some(queue) = queue.upgrade() else { return };
            // A call that was still running may have closed the circuit already.
            if let Some(host) = queue.state.lock().hosts.get_mut(&name)
                && host.circuit == Circuit::Open
            {
                host.circuit = Circuit::Probing;
            }
            queue.grant_permits();
        });
    }
}

impl QueueState {
    /// Removes a host without any state to remember.
    fn tidy(&mut self, name: &Arc<str>) {
        let idle = |host: &WebhookHost| {
            host.running == 0 && !host.listed && host.failures == 0 && host.waiting.is_empty()
        };
        if self.hosts.get(name).is_some_and(idle) {
            self.hosts.remove(name);
        }
    }
}

impl CallPermit {
    /// Reports the outcome of the call. A permit without an outcome does not affect the host's
    /// circuit.
    pub(crate) fn report(&self, answered: bool) {
        let outcome = if answered { ANSWERED } else { FAILED };
        self.outcome.store(outcome, Ordering::Relaxed);
    }
}

impl Drop for CallPermit {
    fn drop(&mut self) {
        self.queue.ended(&self.host, *self.outcome.get_mut());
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

    fn queue(limit: usize, per_host: usize) -> Arc<CallQueue> {
        CallQueue::new(limit, per_host, TaskScope::new(|_| {}))
    }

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
        let queue = queue(4, 2);
        let busy: Vec<_> = (0..2).map(|_| queue.try_acquire("http://a/").unwrap()).collect();
        assert!(queue.try_acquire("http://a/x").is_none(), "its share is taken");
        let others: Vec<_> = (0..2).map(|_| queue.try_acquire("http://b/").unwrap()).collect();
        assert!(queue.try_acquire("http://c/").is_none(), "all are taken");
        let mut waiting: Vec<_> =
            ["http://a/", "http://a/", "http://c/"].map(|url| Box::pin(queue.acquire(url))).into();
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
        assert!(queue.state.lock().hosts.is_empty(), "nothing is remembered of hosts that work");
    }

    #[tokio::test(start_paused = true)]
    async fn a_host_that_fails_is_left_alone_and_tried_again_with_one_call() {
        let queue = queue(10, 10);
        for _ in 0..FAILURES_TO_OPEN {
            queue.try_acquire("http://a/").unwrap().report(false);
        }
        assert!(queue.try_acquire("http://a/").is_none(), "the circuit is open");
        assert!(queue.try_acquire("http://b/").is_some(), "others are not affected");
        for round in 0..3 {
            let begin = tokio::time::Instant::now();
            let probe = queue.acquire("http://a/").await.unwrap();
            assert!(begin.elapsed() >= Duration::from_millis(800 << round), "{round}");
            assert!(queue.try_acquire("http://a/").is_none(), "one at a time");
            probe.report(false);
        }
        queue.acquire("http://a/").await.unwrap().report(true);
        let all: Vec<_> = (0..10).filter_map(|_| queue.try_acquire("http://a/")).collect();
        assert_eq!(all.len(), 10, "it works again");
    }

    #[tokio::test]
    async fn who_stops_waiting_takes_nothing_along() {
        let queue = queue(1, 1);
        let held = queue.try_acquire("http://a/").unwrap();
        let mut gone = Box::pin(queue.acquire("http://a/"));
        assert!(gone.as_mut().now_or_never().is_none());
        drop(gone);
        drop(held);
        assert!(queue.try_acquire("http://b/").is_some());
    }
}
