//! The state of a worker: its holds, and what its next request says. It has no clock and no network.
//!
//! A hold is *queued* until a handler is free, then *running*, and then has a *result* until the
//! server no longer lists it. Each request and each response repeats the state, so any of them may
//! be lost.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use futures::future::AbortHandle;
use tokio::time::Instant;

use super::wire::{Grant, HoldResult, MAX_ENTRIES, Request, Response};

/// Time within which a handler must succeed for the worker to ask for holds in advance.
const QUICK: Duration = Duration::from_millis(10);

/// Time after which a hold that no handler has taken is returned, for other workers.
const MAX_QUEUED: Duration = Duration::from_millis(100);

/// The most holds that a worker asks for in advance.
const MAX_EXTRA: usize = 1000;

/// The means to end the two parts of a running step.
#[derive(Debug)]
pub(super) struct Aborts {
    pub(super) reading: AbortHandle,
    pub(super) handling: AbortHandle,
}

impl Aborts {
    fn abort(&self) {
        self.reading.abort();
        self.handling.abort();
    }
}

#[derive(Debug)]
pub(super) struct Holds {
    concurrency: usize,
    /// Whether no request waits while there is no work, so that the worker soon learns of idleness.
    polls: bool,
    /// The holds beyond `concurrency` that the worker asks for, while its handlers are quick.
    extra: usize,
    seq: u64,
    after: u64,
    lease: Duration,
    /// The time at which the holds must be given up, unless the server extends them.
    valid_until: Option<Instant>,
    /// The grants that wait for a handler, with the time of their arrival.
    queued: VecDeque<(Grant, Instant)>,
    running: BTreeMap<u64, Aborts>,
    /// The results that the server has not answered yet.
    new_results: BTreeMap<u64, HoldResult>,
    /// The results that the server has received, although it still lists their holds.
    answered_results: BTreeMap<u64, HoldResult>,
    /// Whether the server must hear from the worker at once.
    is_urgent: bool,
    is_stopping: bool,
    /// Whether the server may have a hold of this worker, or may still grant one.
    may_hold: bool,
}

impl Holds {
    /// `lease` applies until the server has named one.
    pub(super) fn new(concurrency: usize, lease: Duration) -> Self {
        Self {
            concurrency,
            polls: false,
            extra: 0,
            seq: 0,
            after: 0,
            lease,
            valid_until: None,
            queued: VecDeque::new(),
            running: BTreeMap::new(),
            new_results: BTreeMap::new(),
            answered_results: BTreeMap::new(),
            is_urgent: true,
            is_stopping: false,
            may_hold: false,
        }
    }

    pub(super) fn polling(self, polls: bool) -> Self {
        Self { polls, ..self }
    }

    /// Whether the next request would only ask again, without waiting.
    pub(super) fn is_polling(&self) -> bool {
        let has_work = self.has_steps() || !self.queued.is_empty();
        self.polls && !(has_work || self.is_urgent || self.is_stopping)
    }

    /// Returns the next request, which replaces all earlier ones.
    pub(super) fn request(&mut self) -> Request {
        let wait = !self.is_urgent && !self.is_polling();
        self.is_urgent = self.new_results.len() > MAX_ENTRIES;
        self.seq += 1;
        self.may_hold = true;
        let results = self.new_results.values().chain(self.answered_results.values());
        Request {
            seq: self.seq,
            after: self.after,
            capacity: if self.is_stopping { 0 } else { self.concurrency + self.extra },
            wait,
            results: results.take(MAX_ENTRIES).cloned().collect(),
        }
    }

    /// Applies the response to the latest request. Returns its notices of removed data, for each of
    /// which the caller must [`finish`](Self::finish). `None` if the response is too late to be true.
    pub(super) fn receive(
        &mut self,
        request: &Request,
        sent_at: Instant,
        response: Response,
        now: Instant,
    ) -> Option<Vec<Grant>> {
        let Response { lease_ms, held, granted, .. } = response;
        self.lease = Duration::from_millis(lease_ms.into());
        // The server counts from a later time. The margin leaves time to cancel the work.
        let valid_until = sent_at + (self.lease - self.lease / 10);
        if valid_until <= now {
            return None;
        }
        self.valid_until = Some(valid_until);
        self.may_hold = request.capacity > 0 || !held.is_empty();
        self.is_urgent |= granted.len() >= MAX_ENTRIES;
        if request.wait && granted.is_empty() {
            self.extra = 0;
        }
        for sent in &request.results {
            self.answered_results.extend(self.new_results.remove_entry(&sent.fence));
        }
        self.keep_only(&held);
        self.return_unknown(&held);
        Some(self.accept(granted, now))
    }

    /// Notes that the latest request has failed. A stop does not wait for an unavailable server
    /// only because a grant may have been on its way.
    pub(super) fn note_failure(&mut self, request: &Request) {
        self.may_hold &= request.capacity > 0 || self.has_steps() || self.has_results();
    }

    fn keep_only(&mut self, held: &[u64]) {
        let is_held = |fence: &u64| held.binary_search(fence).is_ok();
        self.new_results.retain(|fence, _| is_held(fence));
        self.answered_results.retain(|fence, _| is_held(fence));
        self.queued.retain(|(grant, _)| is_held(&grant.fence));
        let lost = self.running.iter().filter(|(fence, _)| !is_held(fence));
        lost.for_each(|(_, step)| step.abort());
    }

    /// Returns the holds that a restore of the server has revived. Each request would extend them.
    fn return_unknown(&mut self, held: &[u64]) {
        let after = self.after;
        for fence in held.iter().take_while(|fence| **fence <= after) {
            let is_known = self.running.contains_key(fence)
                || self.new_results.contains_key(fence)
                || self.answered_results.contains_key(fence)
                || self.queued.binary_search_by_key(fence, |(grant, _)| grant.fence).is_ok();
            if !is_known {
                self.finish(HoldResult::returned(*fence));
            }
        }
    }

    fn accept(&mut self, granted: Vec<Grant>, now: Instant) -> Vec<Grant> {
        let mut notices = Vec::new();
        for grant in granted {
            if grant.fence <= self.after {
                continue;
            }
            self.after = grant.fence;
            if grant.removed.is_some() {
                notices.push(grant);
            } else if self.is_stopping {
                self.finish(HoldResult::returned(grant.fence));
            } else {
                self.queued.push_back((grant, now));
            }
        }
        notices
    }

    /// Takes the grant that has waited longest, if a handler is free. The caller must
    /// [`begin`](Self::begin) its step.
    pub(super) fn next_grant(&mut self) -> Option<Grant> {
        let has_room = self.running.len() < self.concurrency;
        self.queued.pop_front_if(|_| has_room).map(|(grant, _)| grant)
    }

    pub(super) fn begin(&mut self, fence: u64, aborts: Aborts) {
        self.running.insert(fence, aborts);
    }

    /// Ends the step of a hold, if it has one, and keeps the result for the server.
    pub(super) fn finish(&mut self, result: HoldResult) {
        self.running.remove(&result.fence);
        self.new_results.insert(result.fence, result);
        self.is_urgent = true;
    }

    /// Adapts the capacity to the time of a successful handler; `None` if it has failed.
    pub(super) fn note_duration(&mut self, duration: Option<Duration>) {
        let is_quick = duration.is_some_and(|duration| duration <= QUICK);
        self.extra = if is_quick { (self.extra + 1).min(MAX_EXTRA) } else { self.extra / 2 };
    }

    /// The time at which [`advance`](Self::advance) has something to do.
    pub(super) fn deadline(&self) -> Option<Instant> {
        let overdue_at = self.queued.front().map(|(_, since)| *since + MAX_QUEUED);
        overdue_at.into_iter().chain(self.valid_until).min()
    }

    /// Gives up the holds whose time has passed. Returns whether the lease has ended.
    pub(super) fn advance(&mut self, now: Instant) -> bool {
        while let Some((grant, _)) = self.queued.pop_front_if(|(_, at)| *at + MAX_QUEUED <= now) {
            self.finish(HoldResult::returned(grant.fence));
            self.extra /= 2;
        }
        if self.valid_until.take_if(|until| *until <= now).is_none() {
            return false;
        }
        // A restore may revive a hold without its output. The next attempt sees what is stored.
        let results = self.new_results.values_mut().chain(self.answered_results.values_mut());
        for result in results.filter(|result| result.has_output) {
            *result = HoldResult::unfinished(result.fence);
        }
        self.return_queued();
        self.abort_running();
        true
    }

    /// Takes no more holds, and returns those whose handlers have not begun.
    pub(super) fn stop(&mut self) {
        self.is_stopping = true;
        self.is_urgent = true;
        self.return_queued();
        self.running.values().for_each(|step| step.reading.abort());
    }

    pub(super) fn abort_running(&self) {
        self.running.values().for_each(Aborts::abort);
    }

    fn return_queued(&mut self) {
        while let Some((grant, _)) = self.queued.pop_front() {
            self.finish(HoldResult::returned(grant.fence));
        }
    }

    /// Makes the next request begin at once, and not wait.
    pub(super) fn hurry(&mut self) {
        self.is_urgent = true;
    }

    pub(super) fn is_urgent(&self) -> bool {
        self.is_urgent
    }

    pub(super) fn lease(&self) -> Duration {
        self.lease
    }

    /// Whether the step of this hold runs, and has not been aborted.
    pub(super) fn is_valid(&self, fence: u64) -> bool {
        self.running.get(&fence).is_some_and(|step| !step.handling.is_aborted())
    }

    pub(super) fn has_steps(&self) -> bool {
        !self.running.is_empty()
    }

    /// Whether a pause between two requests can cost a hold, or delay a stop.
    pub(super) fn has_deadline(&self) -> bool {
        self.is_stopping || self.has_steps() || (self.has_results() && self.valid_until.is_some())
    }

    pub(super) fn has_results(&self) -> bool {
        !self.new_results.is_empty() || !self.answered_results.is_empty()
    }

    pub(super) fn is_stopping(&self) -> bool {
        self.is_stopping
    }

    /// Whether the worker has stopped, and the server knows that.
    pub(super) fn has_stopped(&self) -> bool {
        self.is_stopping && !self.has_steps() && !self.may_hold
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    const LEASE: Duration = Duration::from_secs(30);

    /// Sends a request, and receives these holds. Those above `after` are granted.
    fn exchange(holds: &mut Holds, held: &[u64], now: Instant) -> Request {
        let request = holds.request();
        let grant = |fence| json!({ "stream": "a", "fence": fence, "offset": "0", "attempt": 1 });
        let granted: Vec<Value> =
            held.iter().filter(|it| **it > request.after).map(grant).collect();
        let response = json!({ "lease_ms": 30_000, "held": held, "granted": granted });
        holds.receive(&request, now, serde_json::from_value(response).unwrap(), now).unwrap();
        request
    }

    fn begin(holds: &mut Holds) -> Option<u64> {
        let fence = holds.next_grant()?.fence;
        let handle = || AbortHandle::new_pair().0;
        holds.begin(fence, Aborts { reading: handle(), handling: handle() });
        Some(fence)
    }

    #[test]
    fn a_hold_that_a_restore_has_revived_is_returned() {
        let now = Instant::now();
        let mut holds = Holds::new(1, LEASE);
        exchange(&mut holds, &[7], now);
        assert_eq!(begin(&mut holds), Some(7));
        exchange(&mut holds, &[3], now);
        assert!(!holds.is_valid(7));
        assert_eq!(holds.request().results, [HoldResult::returned(3)]);
    }

    #[test]
    fn a_result_is_repeated_without_haste_while_its_hold_remains() {
        let now = Instant::now();
        let mut holds = Holds::new(1, LEASE);
        exchange(&mut holds, &[1], now);
        begin(&mut holds);
        let result = HoldResult::acknowledged(1, &"5".into());
        holds.finish(result.clone());
        assert!(!exchange(&mut holds, &[1], now).wait);
        let repeated = exchange(&mut holds, &[], now);
        assert!(repeated.wait && repeated.results == [result]);
        assert_eq!(holds.request().results, []);
    }

    #[test]
    fn holds_in_advance_are_returned_if_a_handler_turns_slow() {
        let now = Instant::now();
        let mut holds = Holds::new(1, LEASE);
        (0..2).for_each(|_| holds.note_duration(Some(QUICK)));
        assert_eq!(exchange(&mut holds, &[1, 2, 3], now).capacity, 3);
        assert_eq!([begin(&mut holds), begin(&mut holds)], [Some(1), None]);
        assert_eq!(holds.deadline(), Some(now + MAX_QUEUED));
        holds.advance(now + MAX_QUEUED);
        let request = holds.request();
        assert_eq!(request.results, [2, 3].map(HoldResult::returned));
        assert_eq!(request.capacity, 1);
    }

    #[test]
    fn only_an_acknowledgement_without_output_outlasts_the_lease() {
        let now = Instant::now();
        let mut holds = Holds::new(2, LEASE);
        exchange(&mut holds, &[1, 2], now);
        let [plain, with_output] = [1, 2].map(|it| HoldResult::handled(it, &"5".into(), it == 2));
        for result in [plain.clone(), with_output] {
            begin(&mut holds);
            holds.finish(result);
        }
        holds.advance(now + LEASE);
        assert_eq!(holds.request().results, [plain, HoldResult::unfinished(2)]);
    }

    #[test]
    fn a_late_response_grants_nothing() {
        let now = Instant::now();
        let mut holds = Holds::new(1, LEASE);
        let request = holds.request();
        let response = Response { lease_ms: 1000, held: vec![1], granted: Vec::new(), idle: false };
        assert!(holds.receive(&request, now, response, now + Duration::from_millis(900)).is_none());
    }

    #[test]
    fn a_stop_waits_for_a_grant_that_was_on_its_way() {
        let now = Instant::now();
        let mut holds = Holds::new(1, LEASE);
        holds.request();
        holds.stop();
        assert_eq!(exchange(&mut holds, &[1], now).capacity, 0);
        assert!(!holds.has_stopped() && begin(&mut holds).is_none());
        assert_eq!(exchange(&mut holds, &[], now).results, [HoldResult::returned(1)]);
        assert!(holds.has_stopped());
    }
}
