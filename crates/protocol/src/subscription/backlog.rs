//! The backlog, an extension: what a subscription has not processed yet, and why.
//!
//! The sums and the order are kept up to date with each change of a cursor or a tail. So no answer
//! visits a stream that it does not list, except those that are running.

mod report;
mod waits;

use std::time::Duration;

pub use self::report::{
    Backlog, BacklogCursor, BacklogPage, BacklogQuery, InvalidBacklogCursor, PendingStream,
};
pub(super) use self::waits::Waits;
use super::holds::Sharing;
use super::ledger::Ledger;
use super::membership::Membership;
use super::wake_streams::WakeStreams;
use super::{MAX_LINKS_PAGE, Phase};
use crate::{StreamName, Timestamp};

/// Reads the backlog from the parts of a tracker.
pub(super) struct BacklogView<'a> {
    ledger: &'a Ledger,
    membership: &'a Membership,
    wake_streams: &'a WakeStreams,
    sharing: &'a Sharing,
}

impl<'a> BacklogView<'a> {
    pub(super) fn new(
        ledger: &'a Ledger,
        membership: &'a Membership,
        wake_streams: &'a WakeStreams,
        sharing: &'a Sharing,
    ) -> Self {
        Self { ledger, membership, wake_streams, sharing }
    }

    /// Returns the summary of the pending work.
    pub(super) fn summary(&self, now: Timestamp) -> Backlog {
        let state = self.ledger.state();
        let waits = self.ledger.waits();
        // The failures of a webhook delay all streams alike.
        let is_webhook_failing = state.config.is_webhook() && state.failures > 0;
        let is_backing_off = state.config.is_webhook() && !state.may_retry(now);
        // Notices and the batches of deleted streams are held too, but are no pending data.
        let held = state.holds.keys().filter(|stream| waits.get(stream).is_some()).count();
        Backlog {
            streams: waits.len(),
            bytes: waits.bytes(),
            running: state.holds.len() + self.wake_streams.count_in_lease(self.ledger),
            runnable: if is_backing_off { 0 } else { held + self.sharing.ready() },
            failing: if is_webhook_failing { waits.len() } else { self.sharing.failing(state) },
            workers: self.sharing.living_workers() + usize::from(state.has_lease()),
            oldest: waits.earliest().map_or(Duration::ZERO, |since| now.since(since)),
            is_full: self.membership.is_full(),
        }
    }

    /// Returns the summary, and a page of the pending streams, oldest first.
    pub(super) fn page(&self, query: &BacklogQuery, now: Timestamp) -> BacklogPage {
        let waits = self.ledger.waits();
        let limit = query.limit.clamp(1, MAX_LINKS_PAGE);
        let after = query.after.as_ref();
        // One more shows whether there is another page.
        let mut cursors: Vec<BacklogCursor> = match &query.stream {
            Some(stream) => {
                let cursor = waits.cursor_of(stream);
                cursor.into_iter().filter(|cursor| Some(cursor) > after).collect()
            }
            None => waits.after(after).take(limit + 1).cloned().collect(),
        };
        let has_more = cursors.len() > limit;
        cursors.truncate(limit);
        BacklogPage {
            backlog: self.summary(now),
            streams: cursors.iter().filter_map(|it| self.pending(&it.stream, now)).collect(),
            next: cursors.pop().filter(|_| has_more),
        }
    }

    fn pending(&self, stream: &StreamName, now: Timestamp) -> Option<PendingStream> {
        let state = self.ledger.state();
        let wait = self.ledger.waits().get(stream)?;
        let hold = state.holds.get(stream);
        let is_in_lease = self.wake_streams.is_in_lease(self.ledger, stream);
        let worker = match &state.phase {
            Phase::Leased { holder, .. } if is_in_lease => holder.clone(),
            _ => hold.map(|hold| hold.worker.clone()),
        };
        let (failures, retry_at) = match state.failing.get(stream) {
            Some(failures) => (failures.count, Some(failures.retry_at)),
            None if state.config.is_webhook() => (state.failures, state.retry_at),
            None => (0, None),
        };
        let is_running = hold.is_some() || is_in_lease;
        let deferral = state.deferral(stream);
        let pause_end = deferral.or(retry_at).filter(|end| *end > now && !is_running);
        Some(PendingStream {
            path: stream.clone(),
            acked_offset: self.ledger.offset(stream, wait.acked),
            tail_offset: self.ledger.offset(stream, wait.acked + wait.bytes),
            bytes: wait.bytes,
            waited: now.since(wait.since),
            is_running,
            worker,
            failures,
            error: self.sharing.error_of(stream).map(str::to_owned),
            is_deferred: deferral.is_some() && pause_end.is_some(),
            retry_in: pause_end.map(|end| end.since(now)),
        })
    }
}
