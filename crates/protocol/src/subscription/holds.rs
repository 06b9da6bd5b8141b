//! Holds, an extension: workers share a subscription, one batch of one stream at a time.
//!
//! ```text
//!              data, or a notice           grant                  acknowledged
//!   no work ────────────────────▶ ready ─────────▶ held ──────────────────────▶ no work, or ready
//!                                 ▲   ▲  returned   │ │
//!                                 │   └─────────────┘ │ failed or expired
//!                                 └───── paused ◀─────┘
//! ```
//!
//! # Parts
//!
//! ```text
//! stored.rs    the durable part: holds, failures and notices of removed data
//! queue.rs     the order in which streams take turns
//! workers.rs   the leases and the open requests of workers
//! request.rs   the JSON of requests and responses
//! results.rs   the ways in which a hold ends
//! grants.rs    who receives which stream, and the responses
//! ```
//!
//! The caller passes all requests that have arrived to [`Tracker::accept`], calls
//! [`Tracker::settle`] and [`Tracker::take_responses`], and sends the responses once the events are
//! durable. Requests come first, so that a lease does not expire while its extension waits.
//!
//! # Invariants
//!
//! * A stream name has at most one hold, across its incarnations.
//! * There is no hold while the protocol's lease lasts.
//! * A request without results and grants causes no event.
//! * No decision visits streams that it does not change.

mod grants;
mod queue;
mod request;
mod results;
mod stored;
mod workers;

use std::collections::{BTreeMap, HashMap, HashSet};

use self::queue::{Lane, Queue};
pub use self::request::{
    GrantedBatch, GrantedHold, HoldResult, Outcome, WorkRejection, WorkRequest, WorkResponse,
};
pub use self::stored::{Failures, Hold, Removal, Removals, Subject};
use self::workers::Workers;
use super::{SubscriptionState, Tracker};
use crate::{Offset, StreamName, Timestamp};

/// The version of the stored events from which on a subscription may have holds, or lack a wake
/// stream. It is the latest one.
pub(super) const WITH_HOLDS: u32 = 2;

/// What a subscription knows of its holds only in memory.
#[derive(Debug, Clone, Default)]
pub(super) struct Sharing {
    queue: Queue,
    workers: Workers,
    /// Acknowledgements beyond the known tail, each with the time at which it counts as a failure.
    early: BTreeMap<StreamName, (Offset, Timestamp)>,
    /// The last error of each failing stream. It may quote a message, so it is never stored.
    errors: HashMap<StreamName, String>,
    /// The streams whose holds began before the last erasure, and whose errors are not kept.
    muted: HashSet<StreamName>,
}

impl Sharing {
    pub(super) fn load(state: &SubscriptionState) -> Self {
        let mut sharing = Self::default();
        for (stream, hold) in &state.holds {
            sharing.workers.restore(stream, hold, state.is_suspect(stream));
        }
        for stream in state.removed.streams().filter(|it| !state.holds.contains_key(*it)) {
            sharing.queue.enter(stream, Lane::Notices, state.created_at);
        }
        sharing
    }
}

impl Tracker {
    /// Processes the results of a request, extends the worker's lease, and opens the request in
    /// place of the worker's previous one.
    pub fn accept(&mut self, request: WorkRequest, now: Timestamp) -> Result<(), WorkRejection> {
        if self.state.config.is_webhook() {
            return Err(WorkRejection::NotPullWake);
        }
        self.sharing.workers.open(&request, self.state.config.lease_ttl, now)?;
        for result in request.results {
            self.take_result(&request.worker, result, now);
        }
        Ok(())
    }

    /// Ends the open request of a worker without a response. Its holds remain.
    pub fn close_request(&mut self, worker: &str) {
        self.sharing.workers.close(worker);
    }

    /// The last error that a worker has reported for the next batch of a stream.
    pub fn error_of(&self, stream: &StreamName) -> Option<&str> {
        self.sharing.errors.get(stream).map(String::as_str)
    }

    /// Drops all errors, and those that running handlers will report, because messages were erased.
    pub fn forget_errors(&mut self) {
        self.sharing.errors.clear();
        self.sharing.muted = self.state.holds.keys().cloned().collect();
    }

    /// The number of workers that hold a stream or ask for one.
    pub(super) fn living_workers(&self) -> usize {
        self.sharing.workers.iter().filter(|(_, worker)| worker.is_living()).count()
    }

    /// Ends the holds and pauses whose time has come, and grants the streams that are ready.
    pub(super) fn settle_holds(&mut self, now: Timestamp) {
        self.retry_early_results(now);
        self.expire_workers(now);
        while let Some(stream) = self.sharing.queue.next_due(now) {
            let lane = if self.state.is_suspect(&stream) { Lane::Suspects } else { Lane::Ready };
            self.sharing.queue.enter(&stream, lane, now);
        }
        self.grant(now);
    }

    /// The next time at which [`settle_holds`](Self::settle_holds) has something to do, or a
    /// response is due.
    pub(super) fn deadline_of_holds(&self) -> Option<Timestamp> {
        let Sharing { queue, workers, early, .. } = &self.sharing;
        let early = early.values().map(|(_, until)| *until);
        early.chain(queue.deadline()).chain(workers.deadline()).min()
    }

    /// Whether a worker of the protocol could begin now.
    pub(super) fn is_claimable(&self) -> bool {
        self.has_work() && self.state.holds.is_empty() && self.sharing.queue.has_ready_data()
    }

    /// Updates the place of a stream in the queue, after anything about it has changed.
    pub(super) fn requeue(&mut self, stream: &StreamName) {
        let failures = self.state.failing.get(stream);
        if failures.is_none() {
            self.sharing.errors.remove(stream);
        }
        let tail = self.tails.get(stream);
        let since = tail.map_or(self.state.created_at, |tail| tail.appended_at);
        let queue = &mut self.sharing.queue;
        if self.state.holds.contains_key(stream) {
            queue.enter(stream, Lane::Held, since);
        } else if self.ahead.contains(stream) {
            match failures {
                Some(failures) => queue.enter_at(stream, Lane::Paused, failures.retry_at),
                None => queue.enter(stream, Lane::Ready, since),
            }
        } else if self.state.removed.first(stream).is_some() {
            queue.enter(stream, Lane::Notices, since);
        } else {
            queue.leave(stream);
        }
    }
}
