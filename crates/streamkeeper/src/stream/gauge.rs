//! Activity counters of a stream's actor. Observers read them without a message to it.

use std::mem::DropGuard;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

/// The counters of one incarnation of a stream's actor.
#[derive(Debug, Default)]
pub(crate) struct Gauge {
    commits: AtomicUsize,
    waiters: AtomicUsize,
    followers: AtomicUsize,
}

impl Gauge {
    /// Sets the number of pending commits. Only the actor may call this.
    pub(super) fn set_commits(&self, commits: usize) {
        self.commits.store(commits, Relaxed);
    }

    /// Counts a long-poll until the result is dropped. The actor does not learn when one gives up.
    pub(crate) fn count_waiter(&self) -> impl Drop {
        self.waiters.fetch_add(1, Relaxed);
        DropGuard::new(&self.waiters, |waiters| _ = waiters.fetch_sub(1, Relaxed))
    }

    pub(super) fn add_follower(&self) {
        self.followers.fetch_add(1, Relaxed);
    }

    pub(super) fn remove_follower(&self) {
        self.followers.fetch_sub(1, Relaxed);
    }

    /// Number of commits in flight and of answers that wait for them.
    pub(crate) fn commits(&self) -> usize {
        self.commits.load(Relaxed)
    }

    /// Number of waiting long-polls.
    pub(crate) fn waiters(&self) -> usize {
        self.waiters.load(Relaxed)
    }

    /// Number of followers of the views.
    pub(crate) fn followers(&self) -> usize {
        self.followers.load(Relaxed)
    }
}
