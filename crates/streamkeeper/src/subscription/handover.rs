//! Subscriptions of several systems that share the streams. Each runs on the system that serves the
//! stream of its events. Systems notify each other of changes to their streams.

use std::sync::Arc;

use futures::StreamExt;
use streamkeeper_protocol::StreamName;
use streamkeeper_protocol::subscription::Seen;
use streamkeeper_storage::StorageError;

use super::tail_lookup::tail_page;
use super::{Handle, SubscriptionSystem, TailFeed, TailPage, WantedStreams, load_all};
use crate::trace_parent::TraceContext;

/// Maximum number of actors that are stopped concurrently.
const STOPS_AT_ONCE: usize = 64;

impl SubscriptionSystem {
    /// Stops the subscriptions whose streams are `wanted`, after they have answered their pending
    /// requests. Storage must refuse to load them from now on.
    pub(crate) async fn hand_over(&self, wanted: &(dyn Fn(&StreamName) -> bool + Sync)) {
        // Wait for running starts, so that every subscription that was loaded earlier has an actor.
        for start in &self.starts {
            drop(start.lock().await);
        }
        let Ok(supervisor) = self.supervisor() else { return };
        let actors = self.actor_table.actors(|id| wanted(&id.stream_name()));
        let supervisor = &supervisor;
        let stop = |(id, actor): (_, Arc<Handle>)| async move {
            // The actor may have ended already.
            let _ = supervisor.terminate_child(actor.key()).await;
            self.actor_table.forget_key(&id, actor.key());
        };
        let stops: Vec<_> = actors.into_iter().map(stop).collect();
        futures::stream::iter(stops).for_each_concurrent(STOPS_AT_ONCE, |stop| stop).await;
    }

    /// Starts the subscriptions whose streams are `wanted`. Retries while storage fails.
    pub(crate) async fn take_over<'a>(
        self: &'a Arc<Self>,
        wanted: &'a (dyn Fn(&StreamName) -> bool + Sync),
    ) {
        load_all(self, wanted).await;
    }

    /// Makes every subscription look up the tails of its streams again.
    pub(crate) fn refresh_tails(&self) {
        for (_, actor) in self.actor_table.actors(|_| true) {
            actor.refresh_tails();
        }
    }

    pub(crate) fn notify_remote(
        &self,
        stream: &StreamName,
        seen: Seen,
        trace: Option<&Arc<TraceContext>>,
    ) {
        self.patterns.notify_remote(stream, seen, trace);
    }

    pub(crate) fn feed(&self, feed: u64) -> TailFeed {
        TailFeed::new(self.patterns.clone(), feed)
    }

    pub(crate) async fn tail_page(
        &self,
        wanted: &WantedStreams,
        after: Option<&StreamName>,
    ) -> Result<TailPage, StorageError> {
        tail_page(&*self.runtime.storage, wanted, after).await
    }
}
