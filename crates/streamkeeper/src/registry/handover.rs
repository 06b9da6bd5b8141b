//! Handover of streams to and from other systems.

use std::sync::Arc;

use futures::StreamExt;
use streamkeeper_protocol::StreamName;

use super::Registry;
use crate::stream::StreamKey;

/// Maximum number of actors that are stopped concurrently.
const STOPS_AT_ONCE: usize = 256;

impl Registry {
    /// Stops the actors of the streams that are `wanted`, after they have answered their pending
    /// requests, and removes the streams' deadlines. Returns the number of streams that had an
    /// actor.
    pub(crate) async fn hand_over(&self, wanted: &(dyn Fn(&StreamName) -> bool + Sync)) -> usize {
        self.abandon_waiting_forks(wanted);
        let keys = self.slots.keys(wanted);
        let count = keys.len();
        let stops: Vec<_> = keys.into_iter().map(|key| self.stop_stream(key)).collect();
        futures::stream::iter(stops).for_each_concurrent(STOPS_AT_ONCE, |stop| stop).await;
        // Do this last, because an actor that goes dormant stores its deadline.
        self.deadlines.forget_all(wanted);
        self.histories.forget_all(wanted);
        self.unstored_uses.forget_all(wanted);
        self.forget_deleted_sources(wanted);
        count
    }

    async fn stop_stream(&self, key: StreamKey) {
        loop {
            let Ok(supervisor) = self.supervisor() else { return };
            if supervisor.terminate_child(&key).await.is_ok() {
                return;
            }
            // The supervisor does not know the child yet, or no longer.
            let Some(settled) = self.slots.unsettled(&key) else { return };
            settled.cancelled().await;
        }
    }

    /// Finds the `wanted` streams that can expire or have a retention policy.
    pub(crate) async fn take_over<'a>(
        self: &'a Arc<Self>,
        wanted: &'a (dyn Fn(&StreamName) -> bool + Sync),
    ) {
        self.note_outage_of_unknown_streams();
        self.scan(wanted).await;
    }
}
