//! The actor's side of reading: the published view, its followers and the waiting long-polls.

use std::sync::Arc;

use parking_lot::RwLockReadGuard;

use super::gauge::Gauge;
use super::view::View;
use super::views::{FollowedViews, LatestView, Views};
use super::waiters::{Waiter, Waiters};

/// The readers of a stream. Dropping this sends them to the next actor.
pub(super) struct Readers {
    views: Views,
    waiters: Waiters,
}

impl Readers {
    pub(super) fn new() -> Self {
        Self { views: Views::new(View::of(None, None)), waiters: Waiters::default() }
    }

    /// The published view.
    pub(super) fn view(&self) -> RwLockReadGuard<'_, Arc<View>> {
        self.views.latest()
    }

    /// Creates the access to the published view for other tasks.
    pub(super) fn latest_view(&self) -> LatestView {
        self.views.reader()
    }

    pub(super) fn gauge(&self) -> &Gauge {
        self.views.gauge()
    }

    /// Replaces the view, without waking a reader.
    pub(super) fn publish(&self, view: Arc<View>) {
        // Only a new incarnation is not published yet.
        if view.live().is_none_or(|live| !live.is_published()) {
            self.end_publishing();
            view.live().inspect(|live| live.begin_publishing());
        }
        self.views.publish(view);
    }

    /// Marks the published view as the last of its incarnation. An actor that ends calls this
    /// before another can take its name.
    pub(super) fn end_publishing(&self) {
        self.view().live().inspect(|live| live.end_publishing());
    }

    pub(super) fn follow(&self) -> FollowedViews {
        self.views.follow()
    }

    /// Notifies the followers. If they are many, they are [woken](Self::wake_followers) in steps.
    pub(super) fn notify_followers(&mut self) {
        if self.gauge().followers() > 0 {
            self.views.notify();
        }
    }

    /// Wakes up to `most` notified followers. Returns whether others are left.
    pub(super) fn wake_followers(&mut self, most: usize) -> bool {
        self.views.wake(most)
    }

    pub(super) fn add_waiter(&mut self, waiter: Waiter) {
        self.waiters.add(waiter, &self.views.latest());
    }

    /// Answers the long-polls for which a view has news.
    pub(super) fn answer_waiters(&mut self, view: &Arc<View>) {
        self.waiters.wake(view);
    }

    pub(super) fn has_live_readers(&mut self) -> bool {
        self.waiters.any() || self.gauge().followers() > 0
    }
}
