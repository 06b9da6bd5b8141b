//! The queue of what [`sweep`](super::sweep) has to remove from each shard.
//!
//! Work that has failed waits apart for a growing time, so that it delays no other work.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use streamkeeper_protocol::stream::StreamId;
use streamkeeper_storage::StorageError;
use streamkeeper_supervisor::Backoff;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout_at};

use crate::streams::index::Incarnation;
use crate::streams::stalls::{Job, Stalls};

/// First and maximum pause before failed work is repeated.
const PAUSE: Backoff = Backoff::doubling(Duration::from_secs(1), Duration::from_secs(16));
/// Maximum number of messages in one piece of work.
pub(super) const STEP: usize = 256;

/// A piece of work.
pub(super) enum Work {
    /// A stream that may have groups which nobody needs.
    Stream(Arc<Incarnation>),
    /// Messages that belong to no stream any more.
    Garbage(Vec<u64>),
}

/// The messages that this node may have to remove.
#[derive(Debug, Default)]
pub(crate) struct Sweeper {
    /// The queue of each shard that this node owns. A queue ends with its term, because the shard
    /// may then be created again, and reuse its sequence numbers.
    shards: Mutex<BTreeMap<u32, ShardQueue>>,
    added: Notify,
}

#[derive(Debug, Default)]
struct ShardQueue {
    due: Pending,
    failed: Pending,
    /// The time at which the failed work is due again, and the number of such retries.
    retry_at: Option<Instant>,
    retries: u32,
    /// The last error of the current round.
    error: Option<StorageError>,
    /// Whether the shard denies deletions, so that [purges](super::purge) replace them.
    purges: bool,
    /// The sequence number before which no checkpoint and no index page is needed, or 0.
    checkpoint_floor: u64,
}

#[derive(Debug, Default)]
struct Pending {
    /// The streams to sweep. Each is queued only once, however often it is truncated meanwhile.
    streams: BTreeMap<StreamId, Arc<Incarnation>>,
    garbage: BTreeSet<u64>,
}

impl Pending {
    /// Queues work again. If a later takeover has queued the same stream, that entry remains.
    fn resume(&mut self, work: Work) {
        match work {
            Work::Stream(it) => drop(self.streams.entry(it.id).or_insert(it)),
            Work::Garbage(messages) => self.garbage.extend(messages),
        }
    }
}

impl Sweeper {
    /// Begins to sweep a shard.
    pub(crate) fn take_over(&self, shard: u32) {
        self.shards.lock().insert(shard, ShardQueue::default());
    }

    /// Leaves a shard to its next owner.
    pub(crate) fn forget(&self, shard: u32) {
        self.shards.lock().remove(&shard);
    }

    pub(super) fn owns(&self, shard: u32) -> bool {
        self.shards.lock().contains_key(&shard)
    }

    /// Queues a stream, so that its unneeded groups are removed.
    pub(crate) fn add(&self, stream: Arc<Incarnation>) {
        self.change(stream.shard, |queue| drop(queue.due.streams.insert(stream.id, stream)));
    }

    /// Queues messages for removal.
    pub(crate) fn discard(&self, shard: u32, garbage: Vec<u64>) {
        self.change(shard, |queue| queue.due.garbage.extend(garbage));
    }

    /// The messages that were discarded, and are not removed yet.
    pub(crate) fn garbage(&self, shard: u32) -> Vec<u64> {
        let shards = self.shards.lock();
        let Some(ShardQueue { due, failed, .. }) = shards.get(&shard) else { return Vec::new() };
        due.garbage.union(&failed.garbage).copied().collect()
    }

    /// Whether purges replace deletions in a shard.
    pub(crate) fn purges(&self, shard: u32) -> bool {
        self.shards.lock().get(&shard).is_some_and(|queue| queue.purges)
    }

    /// Sets whether purges replace deletions in a shard. Returns whether the setting has changed.
    pub(super) fn set_purges(&self, shard: u32, purges: bool) -> bool {
        let mut shards = self.shards.lock();
        shards.get_mut(&shard).is_some_and(|it| std::mem::replace(&mut it.purges, purges) != purges)
    }

    /// Records a complete checkpoint that begins at a sequence number, and refers to no index page.
    pub(crate) fn raise_checkpoint_floor(&self, shard: u32, sequence: u64) {
        self.change(shard, |queue| queue.checkpoint_floor = sequence);
    }

    pub(super) fn checkpoint_floor(&self, shard: u32) -> u64 {
        self.shards.lock().get(&shard).map_or(0, |queue| queue.checkpoint_floor)
    }

    /// Takes the work of the next round, with its shards. Garbage stays in the queue until it is
    /// [`done`](Self::done), because a checkpoint must list it.
    pub(super) fn next_round(&self, now: Instant) -> Vec<(u32, Work)> {
        let mut round = Vec::new();
        for (shard, queue) in self.shards.lock().iter_mut() {
            let ShardQueue { due, failed, retry_at, .. } = queue;
            if retry_at.take_if(|time| *time <= now).is_some() {
                let Pending { streams, garbage } = std::mem::take(failed);
                streams.into_values().for_each(|stream| due.resume(Work::Stream(stream)));
                due.garbage.extend(garbage);
            }
            if !due.garbage.is_empty() {
                let garbage = due.garbage.iter().take(STEP).copied().collect();
                round.push((*shard, Work::Garbage(garbage)));
            }
            let streams = std::mem::take(&mut due.streams).into_values();
            round.extend(streams.map(|stream| (*shard, Work::Stream(stream))));
        }
        round
    }

    /// Waits until there may be work.
    pub(super) async fn wait(&self) {
        let retry_at = self.shards.lock().values().filter_map(|queue| queue.retry_at).min();
        match retry_at {
            Some(time) => drop(timeout_at(time, self.added.notified()).await),
            None => self.added.notified().await,
        }
    }

    /// Takes garbage off the queue, once it is removed or has been postponed.
    pub(super) fn done(&self, shard: u32, work: &Work) {
        let Work::Garbage(messages) = work else { return };
        self.change(shard, |queue| messages.iter().for_each(|it| _ = queue.due.garbage.remove(it)));
    }

    /// Queues unfinished work for the next round.
    pub(super) fn resume(&self, shard: u32, work: Work) {
        self.change(shard, |queue| queue.due.resume(work));
    }

    /// Queues failed work for a retry after a pause.
    pub(super) fn postpone(&self, shard: u32, work: Work, error: StorageError) {
        self.change(shard, |queue| {
            if let Work::Garbage(messages) = &work {
                messages.iter().for_each(|it| _ = queue.due.garbage.remove(it));
            }
            queue.failed.resume(work);
            queue.error = Some(error);
        });
    }

    /// Ends a round: schedules the failed work, and reports for each shard whether it has any.
    pub(super) fn end_round(&self, stalls: &Stalls, now: Instant) {
        for (shard, queue) in self.shards.lock().iter_mut() {
            if let Some(error) = queue.error.take() {
                stalls.failed(*shard, Job::Sweep, &error, now);
                if queue.retry_at.is_none() {
                    queue.retry_at = Some(now + PAUSE.full(queue.retries));
                    queue.retries += 1;
                }
            } else if queue.retry_at.is_none() {
                stalls.succeeded(*shard, Job::Sweep);
                queue.retries = 0;
            }
        }
    }

    fn change(&self, shard: u32, change: impl FnOnce(&mut ShardQueue)) {
        if let Some(queue) = self.shards.lock().get_mut(&shard) {
            change(queue);
            self.added.notify_one();
        }
    }
}

#[cfg(test)]
mod tests {
    use streamkeeper_protocol::StreamName;
    use uuid::Uuid;

    use super::*;

    #[test]
    fn streams_that_are_truncated_in_turn_are_queued_once() {
        let incarnation = |number| {
            let id = StreamId::new(Uuid::from_u128(number));
            Incarnation::new(id, StreamName::new("a").unwrap(), 0, Default::default())
        };
        let sweeper = Sweeper::default();
        sweeper.take_over(0);
        (0..100).for_each(|round| sweeper.add(incarnation(round % 2)));
        let after_takeover = incarnation(0);
        sweeper.add(after_takeover.clone());
        sweeper.resume(0, Work::Stream(incarnation(0)));
        let due = &sweeper.shards.lock()[&0].due.streams;
        assert_eq!(due.len(), 2);
        assert!(Arc::ptr_eq(&due[&after_takeover.id], &after_takeover));
    }

    #[test]
    fn a_message_that_cannot_be_deleted_is_reported_and_blocks_no_other() {
        let sweeper = Sweeper::default();
        let stalls = Stalls::default();
        sweeper.take_over(0);
        stalls.take_over(0);
        sweeper.discard(0, vec![1]);
        let begun = Instant::now();
        let mut attempts = 0;
        for second in 0..100 {
            let now = begun + Duration::from_secs(second);
            sweeper.discard(0, vec![100 + second]);
            for (shard, work) in sweeper.next_round(now) {
                if second < 60 && matches!(&work, Work::Garbage(all) if all.contains(&1)) {
                    attempts += 1;
                    sweeper.postpone(shard, Work::Garbage(vec![1]), StorageError::Full);
                }
                sweeper.done(shard, &work);
            }
            sweeper.end_round(&stalls, now);
            let is_stalled = (15..63).contains(&second);
            assert_eq!(stalls.problems().len(), usize::from(is_stalled), "{second}");
            assert_eq!(sweeper.garbage(0), if second < 63 { vec![1] } else { Vec::new() });
        }
        assert_eq!(attempts, 7);
    }
}
