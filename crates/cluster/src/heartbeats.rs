//! The process that sends the heartbeats of a node, and reads those of the others.

use std::sync::Arc;

use futures::{FutureExt, StreamExt};
use streamkeeper_storage::Storage;
use streamkeeper_supervisor::{ChildFailure, TaskContext};
use tokio::time::{Instant, sleep_until, timeout};

use crate::membership::bucket::BucketError;
use crate::membership::contents::{Contents, Heartbeat};
use crate::membership::markers::Markers;
use crate::membership::rules::{Disagreements, digest_of, disagreements};
use crate::node::Node;

/// Number of heartbeats per lease. A node that is silent for a whole lease is considered dead.
const HEARTBEATS_PER_LEASE: u32 = 4;
/// Maximum number of problems in a heartbeat, which must fit into the smallest message.
const MAX_STALLS: usize = 16;

impl Node {
    /// Runs until the node stops.
    pub(crate) async fn send_heartbeats(
        self: Arc<Self>,
        context: TaskContext,
    ) -> Result<(), ChildFailure> {
        let mut news = self.bucket.news().await.map_err(ChildFailure::new)?;
        let mut notifies = true;
        let mut markers = Markers::default();
        let mut known = Disagreements::default();
        loop {
            let begun = Instant::now();
            let next = begun + self.lease / HEARTBEATS_PER_LEASE;
            let exchanged = timeout(self.lease / 2, self.exchange(notifies, &mut markers)).await;
            let exchanged = exchanged.unwrap_or_else(|_| Err(BucketError::silence()));
            match &exchanged {
                Ok(()) => notifies = false,
                Err(error) => tracing::warn!(%error, "heartbeat failed"),
            }
            self.log_disagreements(&mut known);
            self.bucket.link.sent(begun, exchanged.is_ok()).await;
            tokio::select! {
                () = sleep_until(next) => {}
                () = self.announce.notified() => notifies = true,
                Some(_) = news.next() => while let Some(Some(_)) = news.next().now_or_never() {},
                () = context.drain_requested() => return Ok(()),
                () = context.stop_requested() => return Ok(()),
            }
        }
    }

    /// Sends a heartbeat and reads those of the others. With `notifies`, the other nodes are asked
    /// to read it immediately.
    async fn exchange(
        self: &Arc<Self>,
        notifies: bool,
        markers: &mut Markers,
    ) -> Result<(), BucketError> {
        let revision = self.bucket.write_heartbeat(&self.name, self.heartbeat()).await?;
        if notifies {
            self.bucket.notify().await;
        }
        let Contents {
            members,
            rules,
            quotas,
            keys,
            clocks,
            unreadable,
            drained,
            markers: found,
            ..
        } = self.bucket.read(revision).await?;
        self.state(|state, now| {
            // The format may change while this node is paused.
            if let Some(reason) = unreadable.filter(|_| state.refuse_data(now)) {
                tracing::error!("this node stops serving its shards: {reason}");
            }
            state.roster.rules = rules;
            state.roster.quotas = quotas;
            state.roster.keys = keys;
            state.roster.clocks = clocks;
            state.roster.drain(drained);
            members
                .into_iter()
                .for_each(|(node, member)| state.record_heartbeat(&node, member, now));
        });
        self.changed();
        let due = markers.due(&found, Instant::now());
        if !due.is_empty() {
            let bucket = self.bucket.clone();
            self.tasks.spawn("markers", async move { bucket.erase(due).await });
        }
        Ok(())
    }

    fn heartbeat(&self) -> Heartbeat {
        let health = self.storage.jetstream.health();
        let stalls = health.problems().iter().filter(|it| !it.kind.stops_writes());
        let stalls = stalls.map(|problem| problem.detail.clone());
        let unreachable = self.unreachable.lock().warnings();
        let quotas = self.quotas.lock().clone();
        let keys = self.keys.lock().clone();
        Heartbeat {
            member: self.state(|state, now| state.next_heartbeat(now)),
            rules: digest_of(&self.keeper.retention().rules()),
            quotas,
            keys,
            time: self.keeper.now(),
            stalls: unreachable.into_iter().chain(stalls).take(MAX_STALLS).collect(),
        }
    }

    fn log_disagreements(&self, known: &mut Disagreements) {
        let warnings = self.state(|state, now| {
            let roster = &state.roster;
            let live: Vec<&str> = roster.live(now).map(|(node, _)| node).collect();
            disagreements(&roster.rules, &roster.keys, &roster.clocks, &live)
        });
        for warning in known.update(warnings, Instant::now()) {
            tracing::warn!("{warning}");
        }
    }
}
