//! The streams that a worker could not finish: when to try them again, and which of their work is
//! done but not acknowledged. Pure: the time is passed in.

use std::collections::HashMap;
use std::time::Duration;

use tokio::time::Instant;

use crate::subscriptions::{Ack, WorkItem};
use crate::{RetryPolicy, StreamOffset};

/// Maximum pause between two attempts for one stream, unless the first pause is longer.
const MAX_PAUSE: Duration = Duration::from_secs(60);

/// Time after which a stream is forgotten if no claim names it. It was then deleted, or another
/// worker has finished it.
const FORGET_AFTER: Duration = Duration::from_secs(60 * 60);

/// Number of failures after which work is repeated whose acknowledgement the server rejects. In a
/// cluster, the first rejection can mean that the subscription has not seen the append yet.
const MAX_REJECTED_ACKS: u32 = 3;

/// The streams that a worker could not finish, by path.
#[derive(Debug)]
pub(super) struct UnfinishedStreams {
    backoff: RetryPolicy,
    streams: HashMap<String, Unfinished>,
}

#[derive(Debug)]
struct Unfinished {
    /// The cursor of the stream. The other fields are outdated when it moves.
    cursor: StreamOffset,
    /// The offset up to which the work is done, until the server has confirmed it.
    handled: Option<StreamOffset>,
    failures: u32,
    /// The time of the last failure, and the pause after it.
    failed: Option<(Instant, Duration)>,
    claimed_at: Instant,
}

impl UnfinishedStreams {
    pub(super) fn new(first_pause: Duration) -> Self {
        // A pause of zero would never grow.
        let first_pause = first_pause.max(Duration::from_millis(1));
        let backoff = RetryPolicy::doubling(first_pause, MAX_PAUSE.max(first_pause));
        Self { backoff, streams: HashMap::new() }
    }

    /// Returns the streams of a claim in the order in which to work on them: first those that have
    /// not failed, and then the retries that are due, the longest waiting first.
    pub(super) fn plan(&mut self, items: &[WorkItem], now: Instant) -> Vec<WorkItem> {
        for item in items {
            match self.streams.get_mut(&item.path) {
                Some(stream) if stream.cursor == item.acked_offset => stream.claimed_at = now,
                _ => self.forget(&item.path),
            }
        }
        self.streams.retain(|_, stream| now - stream.claimed_at < FORGET_AFTER);
        let is_due = |item: &&WorkItem| self.pause(item, now).is_none_or(|left| left.is_zero());
        let mut due: Vec<WorkItem> =
            items.iter().filter(|item| item.has_pending).filter(is_due).cloned().collect();
        due.sort_by_key(|item| self.failed(&item.path).map(|(at, _)| at));
        due
    }

    /// Time until the first retry of one of these streams is due; `None` if none has failed.
    pub(super) fn next_retry(&self, items: &[WorkItem], now: Instant) -> Option<Duration> {
        items.iter().filter_map(|item| self.pause(item, now)).min()
    }

    pub(super) fn has_failed(&self, path: &str) -> bool {
        self.failed(path).is_some()
    }

    /// Records a failure at a cursor. Returns the number of failures there, and the next pause.
    pub(super) fn fail(
        &mut self,
        path: &str,
        cursor: &StreamOffset,
        now: Instant,
    ) -> (u32, Duration) {
        let before = self.streams.get(path).map_or(0, |stream| stream.failures);
        let pause = self.backoff.backoff(before, 1.0);
        let stream = self.entry(path, cursor, now);
        stream.failures = before.saturating_add(1);
        stream.failed = Some((now, pause));
        if stream.failures >= MAX_REJECTED_ACKS {
            stream.handled = None;
        }
        (stream.failures, pause)
    }

    /// Records that the work from a cursor up to `end` is done.
    pub(super) fn handle(
        &mut self,
        path: &str,
        cursor: &StreamOffset,
        end: StreamOffset,
        now: Instant,
    ) {
        self.entry(path, cursor, now).handled = Some(end);
    }

    /// The offset up to which the work of a stream is done, if it is not acknowledged yet.
    pub(super) fn handled(&self, path: &str) -> Option<StreamOffset> {
        self.streams.get(path)?.handled.clone()
    }

    /// The acknowledgements that the server has not confirmed for these streams.
    pub(super) fn missing_acks(&self, items: &[WorkItem]) -> Vec<Ack> {
        let ack = |item: &WorkItem| {
            Some(Ack { stream: item.path.clone(), offset: self.handled(&item.path)? })
        };
        items.iter().filter_map(ack).collect()
    }

    /// Forgets the failures and the unacknowledged work of a stream.
    pub(super) fn forget(&mut self, path: &str) {
        self.streams.remove(path);
    }

    fn failed(&self, path: &str) -> Option<(Instant, Duration)> {
        self.streams.get(path)?.failed
    }

    /// The rest of the pause of a stream; `None` if it has not failed.
    fn pause(&self, item: &WorkItem, now: Instant) -> Option<Duration> {
        let (at, pause) = self.failed(&item.path)?;
        Some(pause.saturating_sub(now - at))
    }

    fn entry(&mut self, path: &str, cursor: &StreamOffset, now: Instant) -> &mut Unfinished {
        self.streams.entry(path.to_owned()).or_insert_with(|| Unfinished {
            cursor: cursor.clone(),
            handled: None,
            failures: 0,
            failed: None,
            claimed_at: now,
        })
    }
}
