//! The backlog, an extension: what a subscription has not processed yet, and why.
//!
//! The sums and the order are kept up to date with each change of a cursor or a tail. So no answer
//! visits a stream that it does not list, except those of the current wake.

mod report;
mod waits;

use std::time::Duration;

pub use self::report::{
    Backlog, BacklogCursor, BacklogPage, BacklogQuery, InvalidBacklogCursor, PendingStream,
};
use self::waits::Wait;
pub(super) use self::waits::Waits;
use super::{MAX_LINKS_PAGE, Phase, Tracker};
use crate::{StreamName, Timestamp};

impl Tracker {
    /// Returns the summary of the pending work.
    pub fn backlog(&self, now: Timestamp) -> Backlog {
        let in_wake = self.wake_tails.keys().filter(|stream| self.is_in_lease(stream)).count();
        let streams = self.waits.len();
        Backlog {
            streams,
            bytes: self.waits.bytes(),
            running: self.state.holds.len() + in_wake,
            failing: if self.webhook_failures() > 0 { streams } else { self.state.failing.len() },
            workers: self.living_workers() + usize::from(self.is_leased()),
            oldest: self.waits.earliest().map_or(Duration::ZERO, |since| now.since(since)),
            is_full: self.waiting.count() > 0,
        }
    }

    /// Returns the summary, and a page of the pending streams, oldest first.
    pub fn backlog_page(&self, query: &BacklogQuery, now: Timestamp) -> BacklogPage {
        let limit = query.limit.clamp(1, MAX_LINKS_PAGE);
        let after = query.after.as_ref();
        // One more shows whether there is another page.
        let mut cursors: Vec<BacklogCursor> = match &query.stream {
            Some(stream) => {
                let cursor = self.waits.cursor_of(stream);
                cursor.into_iter().filter(|cursor| Some(cursor) > after).collect()
            }
            None => self.waits.after(after).take(limit + 1).cloned().collect(),
        };
        let has_more = cursors.len() > limit;
        cursors.truncate(limit);
        BacklogPage {
            backlog: self.backlog(now),
            streams: cursors.iter().filter_map(|it| self.pending(&it.stream, now)).collect(),
            next: cursors.pop().filter(|_| has_more),
        }
    }

    /// Updates the wait of a stream whose cursor or tail has changed.
    pub(super) fn update_wait(&mut self, stream: &StreamName) {
        let link = self.state.links.get(stream).zip(self.last_tail(stream));
        let Some((link, tail)) = link.filter(|(link, tail)| tail.position > link.acked) else {
            return self.waits.remove(stream);
        };
        let earliest = link.acked_at.unwrap_or(self.state.created_at);
        let wait = Wait {
            life: tail.life,
            acked: link.acked,
            bytes: tail.position - link.acked,
            since: earliest.max(tail.appended_at),
        };
        self.waits.update(stream, wait);
    }

    fn pending(&self, stream: &StreamName, now: Timestamp) -> Option<PendingStream> {
        let wait = self.waits.get(stream)?;
        let hold = self.state.holds.get(stream);
        let is_in_lease = self.is_in_lease(stream);
        let worker = match &self.state.phase {
            Phase::Leased { holder, .. } if is_in_lease => holder.clone(),
            _ => hold.map(|hold| hold.worker.clone()),
        };
        let (failures, retry_at) = match self.state.failing.get(stream) {
            Some(failures) => (failures.count, Some(failures.retry_at)),
            None if self.state.config.is_webhook() => (self.state.failures, self.state.retry_at),
            None => (0, None),
        };
        let is_running = hold.is_some() || is_in_lease;
        Some(PendingStream {
            path: stream.clone(),
            acked_offset: self.offset(stream, wait.acked),
            tail_offset: self.offset(stream, wait.acked + wait.bytes),
            bytes: wait.bytes,
            waited: now.since(wait.since),
            is_running,
            worker,
            failures,
            error: self.error_of(stream).map(str::to_owned),
            retry_in: retry_at.filter(|at| *at > now && !is_running).map(|at| at.since(now)),
        })
    }

    /// The consecutive failures of a webhook. They delay all streams alike.
    fn webhook_failures(&self) -> u32 {
        if self.state.config.is_webhook() { self.state.failures } else { 0 }
    }

    /// Whether a worker of the protocol has the lease, or a webhook is being called.
    fn is_leased(&self) -> bool {
        matches!(self.state.phase, Phase::Leased { .. } | Phase::Waking { lease: Some(_), .. })
    }

    /// Whether the holder of the lease has received data of a stream, and not acknowledged all.
    fn is_in_lease(&self, stream: &StreamName) -> bool {
        let both = self.wake_tails.get(stream).zip(self.waits.get(stream));
        self.is_leased() && both.is_some_and(|(tail, wait)| wait.acked < *tail)
    }
}
