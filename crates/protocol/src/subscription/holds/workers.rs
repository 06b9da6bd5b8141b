//! The leases and the open requests of workers.

use std::collections::BTreeMap;
use std::time::Duration;

use super::{Hold, WorkRejection, WorkRequest};
use crate::subscription::SubscriptionState;
use crate::{StreamName, Timestamp};

/// Maximum number of workers of a subscription whose leases run.
pub(super) const MAX_WORKERS: usize = 10_000;

/// Maximum number of holds of a worker.
const MAX_CAPACITY: usize = 10_000;

/// Number of waiting requests in a lease. The worker counts its lease from the start of the last
/// answered request, so two of them and half a lease of outage must fit into nine tenths.
const WAITS_IN_LEASE: u32 = 6;

/// Maximum time for which a request waits. Proxies end longer ones.
const MAX_WAIT: Duration = Duration::from_secs(10);

/// The first pause of a worker that names none.
const DEFAULT_PAUSE: Duration = Duration::from_secs(1);

/// The time up to which pauses double.
const LONGEST_PAUSE: Duration = Duration::from_secs(60);

/// The time in which a worker repeats a request whose connection has broken.
const RETURN_AFTER_CLOSE: Duration = Duration::from_secs(2);

/// The time in which a worker finds its subscription again after an outage. Ours pause for at most
/// 10 s between their attempts.
const RETURN_AFTER_OUTAGE: Duration = Duration::from_secs(11);

/// Number of fences for each millisecond of the clock.
const FENCES_PER_MILLI: u64 = 1_000;

/// A worker whose lease runs.
#[derive(Debug, Clone)]
pub(super) struct Worker {
    lease: Duration,
    is_exclusive: bool,
    first_pause: Duration,
    /// `None` after a restart, until the subscription runs.
    expires_at: Option<Timestamp>,
    seq: u64,
    last_fence: u64,
    /// The held streams by their fences.
    holds: BTreeMap<u64, StreamName>,
    /// The fence of the suspect among them.
    suspect: Option<u64>,
    request: Option<OpenRequest>,
    /// Whether its last request had a capacity, and was not abandoned.
    wants_work: bool,
    /// Whether the worker may not know that a hold has ended.
    has_news: bool,
    /// Whether its last request has asked for batches of one message.
    is_single: bool,
    /// The last fence that was granted while it did not.
    last_large_fence: u64,
    /// The number of its last requests that have only asked for work, without waiting.
    polls: u8,
}

/// A request that has no response yet.
#[derive(Debug, Clone, Copy)]
struct OpenRequest {
    after: u64,
    capacity: usize,
    /// The order in which the requests have arrived.
    ticket: u64,
    due_at: Timestamp,
}

/// The order in which workers receive holds, lowest first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Rank {
    holds: usize,
    ticket: u64,
}

/// All workers by their ids.
#[derive(Debug, Clone, Default)]
pub(super) struct Workers {
    all: BTreeMap<String, Worker>,
    tickets: u64,
    /// The time until which a living worker without holds may be missing.
    complete_at: Timestamp,
    /// The time by which the next decision postpones `complete_at`.
    absence: Duration,
}

impl Workers {
    /// Restores the workers of the stored holds.
    pub(super) fn load(state: &SubscriptionState) -> Self {
        let mut workers = Self::default();
        for (stream, hold) in &state.holds {
            let new = || Worker::new(Duration::from_millis(hold.lease_ms), hold.exclusive);
            let worker = workers.all.entry(hold.worker.clone()).or_insert_with(new);
            worker.hold(hold.fence, stream, state.is_suspect(stream));
        }
        workers
    }

    /// Extends the lease of a worker, and opens its request.
    pub(super) fn open(
        &mut self,
        request: &WorkRequest,
        default_lease: Duration,
        now: Timestamp,
    ) -> Result<(), WorkRejection> {
        if self.all.len() >= MAX_WORKERS && !self.all.contains_key(&request.worker) {
            return Err(WorkRejection::TooManyWorkers);
        }
        let lease = request.lease.unwrap_or(default_lease);
        let new = || Worker::new(lease, request.exclusive);
        let worker = self.all.entry(request.worker.clone()).or_insert_with(new);
        if request.seq < worker.seq {
            return Err(WorkRejection::Stale);
        }
        // The stored holds must say what applies after a restart.
        if worker.holds.is_empty() {
            worker.lease = lease;
            worker.is_exclusive = request.exclusive;
        }
        worker.seq = request.seq;
        worker.wants_work = request.capacity > 0;
        let is_poll = worker.wants_work && !request.wait && request.results.is_empty();
        worker.polls = if is_poll { worker.polls.saturating_add(1) } else { 0 };
        worker.is_single = request.page_size == Some(1);
        worker.first_pause = request.retry_pause.unwrap_or(DEFAULT_PAUSE);
        worker.expires_at = Some(now.plus(worker.lease));
        worker.last_fence = worker.last_fence.max(request.after);
        let longest = if request.wait { MAX_WAIT } else { Duration::ZERO };
        self.tickets += 1;
        worker.request = Some(OpenRequest {
            after: request.after,
            capacity: request.capacity.min(MAX_CAPACITY),
            ticket: self.tickets,
            due_at: now.plus(longest.min(worker.lease / WAITS_IN_LEASE)),
        });
        Ok(())
    }

    pub(super) fn close(&mut self, id: &str) {
        if let Some(worker) = self.all.get_mut(id) {
            worker.request = None;
            worker.wants_work = false;
            self.absence = self.absence.max(RETURN_AFTER_CLOSE);
        }
    }

    /// Notes that workers without holds are unknown after a restart, until they ask again.
    pub(super) fn expect_unknown(&mut self) {
        self.absence = RETURN_AFTER_OUTAGE;
    }

    /// The time after which each living worker will have shown itself.
    pub(super) fn complete_in(&self, now: Timestamp) -> Duration {
        // The clock may have been set back.
        self.complete_at.since(now).clamp(self.absence, RETURN_AFTER_OUTAGE)
    }

    /// Whether the batch of a hold has only one message.
    pub(super) fn has_alone(&self, hold: &Hold) -> bool {
        self.get(&hold.worker).is_some_and(|worker| worker.has_alone(hold.fence))
    }

    pub(super) fn get(&self, id: &str) -> Option<&Worker> {
        self.all.get(id)
    }

    /// Adds a new hold to its worker.
    pub(super) fn hold(&mut self, stream: &StreamName, hold: &Hold, is_suspect: bool) {
        if let Some(worker) = self.all.get_mut(&hold.worker) {
            worker.hold(hold.fence, stream, is_suspect);
            if !worker.is_single {
                worker.last_large_fence = hold.fence;
            }
        }
    }

    /// Removes a hold from its worker, unless that worker has expired.
    pub(super) fn release(&mut self, hold: &Hold) {
        if let Some(worker) = self.all.get_mut(&hold.worker) {
            worker.release(hold.fence);
        }
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (&String, &Worker)> {
        self.all.iter()
    }

    /// Removes the workers whose leases have ended, and starts those of restored ones.
    pub(super) fn take_expired(&mut self, now: Timestamp) -> Vec<Worker> {
        if !self.absence.is_zero() {
            self.complete_at = now.plus(self.complete_in(now));
            self.absence = Duration::ZERO;
        }
        let is_expired = |_: &String, worker: &mut Worker| {
            let expires_at = *worker.expires_at.get_or_insert(now.plus(worker.lease));
            // An open request is overdue by now, and receives its response first.
            expires_at <= now && worker.request.is_none()
        };
        self.all.extract_if(.., is_expired).map(|(_, worker)| worker).collect()
    }

    /// Ends the requests whose responses are due. Returns the id of each worker, and the last fence
    /// that it knows.
    pub(super) fn take_due(&mut self, now: Timestamp) -> Vec<(String, u64)> {
        let due = |(id, worker): (&String, &mut Worker)| {
            let newest = worker.holds.last_key_value().map_or(0, |(fence, _)| *fence);
            let has_news = worker.has_news;
            let request = worker
                .request
                .take_if(|request| has_news || newest > request.after || request.due_at <= now)?;
            worker.has_news = false;
            Some((id.clone(), request.after))
        };
        self.all.iter_mut().filter_map(due).collect()
    }

    /// The next time at which a lease ends or a response is due.
    pub(super) fn deadline(&self) -> Option<Timestamp> {
        let next = |worker: &Worker| worker.request.map(|it| it.due_at).or(worker.expires_at);
        self.all.values().filter_map(next).min()
    }
}

impl Worker {
    fn new(lease: Duration, is_exclusive: bool) -> Self {
        Self {
            lease,
            is_exclusive,
            first_pause: DEFAULT_PAUSE,
            expires_at: None,
            seq: 0,
            last_fence: 0,
            holds: BTreeMap::new(),
            suspect: None,
            request: None,
            wants_work: false,
            has_news: true,
            is_single: false,
            last_large_fence: 0,
            polls: 0,
        }
    }

    pub(super) fn lease(&self) -> Duration {
        self.lease
    }

    pub(super) fn is_exclusive(&self) -> bool {
        self.is_exclusive
    }

    pub(super) fn holds(&self) -> &BTreeMap<u64, StreamName> {
        &self.holds
    }

    /// Whether the worker counts in the backlog. The lease of a stopped one still runs for a while.
    pub(super) fn is_living(&self) -> bool {
        self.wants_work || !self.holds.is_empty()
    }

    /// Whether its open request repeats one that did not wait. Any worker begins with such a request,
    /// but only one that ends when the subscription is idle sends another.
    pub(super) fn is_polling(&self) -> bool {
        self.request.is_some() && self.polls > 1
    }

    /// Whether the batch with this fence has only one message.
    pub(super) fn has_alone(&self, fence: u64) -> bool {
        self.is_single && fence > self.last_large_fence
    }

    /// The worker's rank for the next grant; `None` if it asks for no more.
    pub(super) fn rank(&self, now: Timestamp) -> Option<Rank> {
        let is_alive = self.expires_at.is_some_and(|end| now < end);
        let request = self.request.filter(|it| is_alive && self.holds.len() < it.capacity)?;
        Some(Rank { holds: self.holds.len(), ticket: request.ticket })
    }

    pub(super) fn admits_suspect(&self) -> bool {
        self.suspect.is_none()
    }

    /// A fence that the worker has never seen, even if the server has lost or forgotten its holds.
    pub(super) fn next_fence(&self, now: Timestamp) -> u64 {
        let millis = u64::try_from(now.as_millis()).unwrap_or(0);
        self.last_fence.max(millis.saturating_mul(FENCES_PER_MILLI)).saturating_add(1)
    }

    fn hold(&mut self, fence: u64, stream: &StreamName, is_suspect: bool) {
        self.last_fence = self.last_fence.max(fence);
        self.holds.insert(fence, stream.clone());
        if is_suspect {
            self.suspect = Some(fence);
        }
    }

    fn release(&mut self, fence: u64) {
        self.holds.remove(&fence);
        self.suspect.take_if(|suspect| *suspect == fence);
        self.has_news = true;
    }

    /// The pause of a stream that has failed so many times before this worker's attempt.
    pub(super) fn pause(&self, earlier_failures: u32) -> Duration {
        let doubled = self.first_pause.saturating_mul(2u32.saturating_pow(earlier_failures));
        doubled.min(LONGEST_PAUSE.max(self.first_pause))
    }
}
