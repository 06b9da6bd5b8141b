//! The faults that test a takeover: a damaged replica, and servers that compete for the shards.

use std::time::Duration;

use futures::future::join_all;
use rand::RngExt;
use streamkeeper_storage_jetstream::{JetStreamOptions, JetStreamStorage, NatsOptions, SyncCheck};
use streamkeeper_testkit::rig::nats::Damage;
use tokio::task::block_in_place;
use tokio::time::{Instant, sleep};

use super::Campaign;
use crate::crash::nodes::SHARDS;

/// Number of times that the competitors take each shard.
const ROUNDS: usize = 3;

impl Campaign {
    /// Damages a shard on a NATS server, which leads it in every other case, and kills its owner.
    /// Returns the time until all shards answered again after that.
    pub(super) async fn damage(&mut self, at: usize, kind: Damage) -> Duration {
        let shard = self.rng.random_range(0..SHARDS);
        let stream = format!("streamkeeper-{shard}");
        let nats = &mut self.nodes.nats;
        let ended =
            if self.rng.random() { block_in_place(|| nats.stop(at)) } else { nats.kill(at) };
        ended.expect("it ends");
        eprintln!("{}", nats.damage(at, &stream, kind, self.rng.random()).expect("it is damaged"));
        self.damaged = Some(at);
        self.restart_nats(at).await;
        if self.rng.random() {
            eprintln!("the damaged server leads");
            block_in_place(|| self.nodes.nats.make_leader(&stream, at)).expect("it leads");
        }
        let (owner, _) = self.nodes.owner_and_leader(shard).await;
        let begun = Instant::now();
        self.kill(owner);
        self.nodes.until_healed().await;
        let healed = begun.elapsed();
        self.nodes.restart(owner);
        healed
    }

    /// Applies the manual's remedy to the damaged server, so that the next damage is the only one.
    pub(super) async fn repair(&mut self) {
        let Some(at) = self.damaged.take() else { return };
        block_in_place(|| self.nodes.nats.empty(at)).expect("it copies the data of the others");
        self.nodes.until_healed().await;
    }

    /// Lets two servers that are no members take all shards at once, several times. The nodes take
    /// them back meanwhile. Returns the time until all shards answered again after the last time.
    pub(super) async fn compete(&mut self) -> Duration {
        let nats = NatsOptions { servers: self.nodes.nats.urls(), ..NatsOptions::default() };
        let sync_check = SyncCheck::Monitors(self.nodes.nats.monitors());
        let options = JetStreamOptions { nats, sync_check, shards: SHARDS, ..Default::default() };
        let connect = |_| JetStreamStorage::connect(options.clone());
        let rivals = join_all((0..2).map(connect)).await;
        let rivals: Vec<_> = rivals.into_iter().map(|it| it.expect("it connects")).collect();
        for _ in 0..ROUNDS {
            sleep(Duration::from_millis(self.rng.random_range(0..700))).await;
            let attempts =
                rivals.iter().flat_map(|it| (0..SHARDS).map(|shard| it.acquire(shard, "rival")));
            // An attempt fails if another one overtakes it.
            join_all(attempts).await;
        }
        drop(rivals);
        let begun = Instant::now();
        self.nodes.until_healed().await;
        begun.elapsed()
    }
}
