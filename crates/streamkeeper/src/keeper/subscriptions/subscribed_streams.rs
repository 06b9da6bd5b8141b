//! Notifications between systems on the same storage, for subscriptions to each other's streams.

use std::sync::Arc;

use streamkeeper_protocol::StreamName;
use streamkeeper_protocol::subscription::Seen;

use super::Subscriptions;
use crate::subscription::{self, TailFeed, TailPage, WakeEvent, WantedStreams};
use crate::{TraceContext, Unavailable};

/// For implementations of [`SubscribedStreams`](crate::server::SubscribedStreams).
impl Subscriptions {
    /// Notifies this system's subscriptions of a change to a stream that another system serves.
    /// `trace` belongs to the request that changed it, if it is known.
    pub fn tell(&self, stream: &StreamName, seen: Seen, trace: Option<&Arc<TraceContext>>) {
        self.system.notify_remote(stream, seen, trace);
    }

    /// Makes all subscriptions of this system check the tails of their streams again, because
    /// another system serves some of them now, or because [`Self::tell`] notifications were lost.
    pub fn look_again(&self) {
        self.system.refresh_tails();
    }

    /// Opens a feed that notifies another system of changes to this system's streams. The id `feed`
    /// must be unique among open feeds.
    pub fn feed(&self, feed: u64) -> TailFeed {
        self.system.feed(feed)
    }

    /// Returns a page of the tails of this system's streams. `after` is the
    /// [`next`](TailPage::next) of the previous page.
    pub async fn tail_page(
        &self,
        wanted: &WantedStreams,
        after: Option<&StreamName>,
    ) -> Result<TailPage, Unavailable> {
        Ok(self.system.tail_page(wanted, after).await?)
    }

    /// Writes a wake event into a stream of this system, or returns the reason for the failure.
    /// Idempotent: a repeated event is stored once.
    pub async fn write(&self, event: &WakeEvent) -> Result<(), String> {
        subscription::write_here(&self.system, event).await
    }
}
