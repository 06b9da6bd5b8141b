//! Decides which worker receives which stream, and builds the responses.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::ops::Bound;

use sha2::{Digest, Sha256};

use super::workers::Worker;
use super::{GrantedHold, Hold, Subject, WorkResponse};
use crate::subscription::config::millis;
use crate::subscription::{Phase, SubscriptionEvent, SubscriptionId, Tracker};
use crate::{StreamName, Timestamp};

/// Maximum number of grants in a response.
const MAX_GRANTS: usize = 1_000;

/// Counts the workers that have holds.
#[derive(Default)]
struct Holders {
    all: usize,
    exclusive: usize,
}

impl Holders {
    fn add(&mut self, worker: &Worker) {
        self.all += 1;
        self.exclusive += usize::from(worker.is_exclusive);
    }

    /// Whether a worker may receive a hold beside these holders.
    fn admit(&self, worker: &Worker) -> bool {
        let others = self.all - usize::from(!worker.holds().is_empty());
        others == 0 || (!worker.is_exclusive && self.exclusive == 0)
    }
}

impl Tracker {
    /// Gives the streams that have waited longest to the least busy workers that ask for more.
    pub(super) fn grant(&mut self, now: Timestamp) {
        let is_claimed = matches!(self.state.phase, Phase::Leased { .. });
        if is_claimed || self.sharing.queue.next(true).is_none() {
            return;
        }
        let mut holders = Holders::default();
        let mut asking = BinaryHeap::new();
        for (id, worker) in self.sharing.workers.iter() {
            if !worker.holds().is_empty() {
                holders.add(worker);
            }
            asking.extend(worker.rank(now).map(|rank| Reverse((rank, id.clone()))));
        }
        while let Some(Reverse((_, id))) = asking.pop() {
            let Some(worker) = self.sharing.workers.get(&id).filter(|it| holders.admit(it)) else {
                continue;
            };
            let Some(stream) = self.sharing.queue.next(worker.admits_suspect()).cloned() else {
                continue;
            };
            if let Some(hold) = self.next_hold(&stream, &id, worker, now) {
                if worker.holds().is_empty() {
                    holders.add(worker);
                }
                self.begin_hold(&stream, hold);
            }
            self.requeue(&stream);
            let rank = self.sharing.workers.get(&id).and_then(|worker| worker.rank(now));
            asking.extend(rank.map(|rank| Reverse((rank, id))));
        }
    }

    /// The hold for the next work of a stream; `None` if the last lookup has not found its tail.
    fn next_hold(
        &self,
        stream: &StreamName,
        id: &str,
        worker: &Worker,
        now: Timestamp,
    ) -> Option<Hold> {
        let removed = &self.state.removed;
        let (offset, subject) = match removed.first(stream) {
            Some(removal) => (removal.offset, Subject::Notice { others: removed.others() }),
            None => {
                let link = self.state.links.get(stream).filter(|_| self.ahead.contains(stream))?;
                (self.offset(stream, link.acked), Subject::Batch)
            }
        };
        Some(Hold {
            worker: id.to_owned(),
            fence: worker.next_fence(now),
            lease_ms: millis(worker.lease),
            exclusive: worker.is_exclusive,
            offset,
            subject,
        })
    }

    fn begin_hold(&mut self, stream: &StreamName, hold: Hold) {
        if let Some(worker) = self.sharing.workers.get_mut(&hold.worker) {
            worker.hold(hold.fence, stream, self.state.is_suspect(stream));
        }
        self.raise_format();
        self.emit(SubscriptionEvent::Granted { stream: stream.clone(), hold });
    }

    /// Ends the requests whose responses are due, and returns each with the id of its worker.
    pub fn take_responses(
        &mut self,
        id: &SubscriptionId,
        now: Timestamp,
    ) -> Vec<(String, WorkResponse)> {
        let due = self.sharing.workers.take_due(now).into_iter();
        due.filter_map(|(worker, request)| {
            let response = self.response(id, self.sharing.workers.get(&worker)?, request.after);
            Some((worker, response))
        })
        .collect()
    }

    fn response(&self, id: &SubscriptionId, worker: &Worker, after: u64) -> WorkResponse {
        let new = worker.holds().range((Bound::Excluded(after), Bound::Unbounded));
        let granted = new.take(MAX_GRANTS).filter_map(|(_, stream)| self.granted(id, stream));
        WorkResponse {
            lease_ms: millis(worker.lease),
            held: worker.holds().keys().copied().collect(),
            granted: granted.collect(),
        }
    }

    fn granted(&self, id: &SubscriptionId, stream: &StreamName) -> Option<GrantedHold> {
        let hold = self.state.holds.get(stream)?;
        let (removal, others) = match hold.subject {
            Subject::Notice { others } => (self.state.removed.first(stream), others),
            _ => (None, 0),
        };
        Some(GrantedHold {
            stream: stream.clone(),
            fence: hold.fence,
            offset: hold.offset,
            attempt: self.failures_of(stream).saturating_add(1),
            producer: producer(id, self.state.created_at, stream),
            removed: removal.map(|removal| removal.end.unwrap_or(removal.offset)),
            others,
            batch: None,
        })
    }
}

/// The id under which workers write the output for a stream. Outputs store it, so it must never
/// change.
fn producer(id: &SubscriptionId, created_at: Timestamp, stream: &StreamName) -> String {
    let digest = Sha256::new()
        .chain_update(created_at.as_millis().to_be_bytes())
        .chain_update(id.as_str())
        .chain_update([0])
        .chain_update(stream.as_str())
        .finalize();
    let bits = digest.iter().take(16).fold(0u128, |bits, byte| bits << 8 | u128::from(*byte));
    format!("sk-work-{bits:032x}")
}
