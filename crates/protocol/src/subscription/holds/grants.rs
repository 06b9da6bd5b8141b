//! Decides which worker receives the next hold, and what that hold covers.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use super::workers::{Rank, Worker, Workers};
use super::{Hold, Subject};
use crate::subscription::config::millis;
use crate::subscription::ledger::Ledger;
use crate::{StreamName, Timestamp};

/// The workers that ask for holds in one decision, least busy first.
#[derive(Default)]
pub(super) struct GrantRound {
    asking: BinaryHeap<Reverse<(Rank, String)>>,
    /// The number of workers that have holds.
    holders: usize,
    /// The number of those that exclude all others.
    exclusive_holders: usize,
}

impl GrantRound {
    pub(super) fn new(workers: &Workers, now: Timestamp) -> Self {
        let mut round = Self::default();
        for (id, worker) in workers.iter() {
            if !worker.holds().is_empty() {
                round.add_holder(worker);
            }
            round.asking.extend(worker.rank(now).map(|rank| Reverse((rank, id.clone()))));
        }
        round
    }

    /// Removes the next worker that may receive a hold from the round, and returns it with its id.
    pub(super) fn next_worker<'a>(&mut self, workers: &'a Workers) -> Option<(String, &'a Worker)> {
        while let Some(Reverse((_, id))) = self.asking.pop() {
            if let Some(worker) = workers.get(&id).filter(|worker| self.admits(worker)) {
                return Some((id, worker));
            }
        }
        None
    }

    /// Counts a hold that the worker is about to receive.
    pub(super) fn count_grant(&mut self, worker: &Worker) {
        if worker.holds().is_empty() {
            self.add_holder(worker);
        }
    }

    /// Returns a worker to the round, if it asks for more.
    pub(super) fn ask_again(&mut self, id: String, workers: &Workers, now: Timestamp) {
        let rank = workers.get(&id).and_then(|worker| worker.rank(now));
        self.asking.extend(rank.map(|rank| Reverse((rank, id))));
    }

    fn add_holder(&mut self, worker: &Worker) {
        self.holders += 1;
        self.exclusive_holders += usize::from(worker.is_exclusive());
    }

    /// Whether a worker may receive a hold beside the current holders.
    fn admits(&self, worker: &Worker) -> bool {
        let others = self.holders - usize::from(!worker.holds().is_empty());
        others == 0 || (!worker.is_exclusive() && self.exclusive_holders == 0)
    }
}

/// The hold for the next work of a stream; `None` if the last lookup has not found its tail.
pub(super) fn next_hold(
    ledger: &Ledger,
    stream: &StreamName,
    id: &str,
    worker: &Worker,
    now: Timestamp,
) -> Option<Hold> {
    let state = ledger.state();
    let (offset, subject) = match state.removed.first(stream) {
        Some(removal) => (removal.offset, Subject::Notice { others: state.removed.others() }),
        None => {
            let link = state.links.get(stream).filter(|_| ledger.pending().contains(stream))?;
            (ledger.offset(stream, link.acked), Subject::Batch)
        }
    };
    Some(Hold {
        worker: id.to_owned(),
        fence: worker.next_fence(now),
        lease_ms: millis(worker.lease()),
        exclusive: worker.is_exclusive(),
        offset,
        subject,
        is_erased: false,
    })
}
