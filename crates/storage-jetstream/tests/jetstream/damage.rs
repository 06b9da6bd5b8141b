//! One of three NATS servers has damaged files, and may lead the shard. Nothing is lost.
//!
//! `STREAMKEEPER_REPLICA_DAMAGES` changes the number of cases (default: 1).

use rand::rngs::SmallRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use streamkeeper_storage_jetstream::JetStreamOptions;
use streamkeeper_testkit::NatsServers;
use streamkeeper_testkit::rig::nats::Damage;
use streamkeeper_testkit::rig::{self, Tool};

use crate::history::History;
use crate::world::{options, owner};

/// NATS chooses the replicas of each takeover at random.
const TAKEOVERS: usize = 4;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_damaged_replica_loses_no_acknowledged_record() {
    if !rig::require(Tool::Nats) {
        return;
    }
    for seed in rig::seeds("STREAMKEEPER_REPLICA_DAMAGES", 1) {
        eprintln!("STREAMKEEPER_SEED={seed}");
        damage_and_check(SmallRng::seed_from_u64(seed)).await;
    }
}

async fn damage_and_check(mut rng: SmallRng) {
    let mut servers = NatsServers::start(3).expect("the servers start");
    let options = JetStreamOptions { shards: 1, ..options(&servers, 3) };
    let shard = format!("{}-0", options.prefix);
    let storage = owner(&options, "a").await;
    let mut history = History::begin(&storage).await;
    for _ in 0..rng.random_range(5..50) {
        history.step(&storage, &mut rng).await;
    }
    drop(storage);

    let at = rng.random_range(0..3);
    if rng.random() { servers.stop(at) } else { servers.kill(at) }.expect("it ends");
    let kind = *Damage::ALL.choose(&mut rng).expect("a kind");
    eprintln!("{}", servers.damage(at, &shard, kind, rng.random()).expect("it is damaged"));
    servers.restart(at).expect("it starts");
    servers.wait(at).expect("it is back");
    if rng.random() {
        eprintln!("the damaged server leads");
        servers.make_leader(&shard, at).expect("it leads");
    }

    history.check_other_readers(&options).await;
    for _ in 0..TAKEOVERS {
        let storage = owner(&options, "b").await;
        history.check(&storage).await;
        history.step(&storage, &mut rng).await;
    }
    history.check_other_readers(&options).await;
}
