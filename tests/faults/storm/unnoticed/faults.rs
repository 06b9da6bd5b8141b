//! The faults: kills of any node, panics in single requests, and slow commits.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use rand::rngs::SmallRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use streamkeeper::server::ServerExt;
use streamkeeper::{NodeKind, StreamName};
use streamkeeper_testkit_embedded::FaultyStorage;
use streamkeeper_testkit_embedded::faulty::Fault;
use tokio::time::sleep;

use super::system::ServedSystem;
use crate::storm::kit::name;

const POISON: &str = "poison\n";

/// Kills `count` nodes. One in five is not a stream.
pub(super) async fn kill(system: &ServedSystem, count: usize, seed: u64) {
    let mut rng = SmallRng::seed_from_u64(seed);
    let mut kills = 0;
    while kills < count {
        sleep(Duration::from_millis(rng.random_range(0..6))).await;
        let root = system.keeper.tree_root().await;
        let wants_stream = rng.random_bool(0.8);
        let nodes = root.nodes().into_iter();
        let nodes: Vec<_> =
            nodes.filter(|node| (node.kind == NodeKind::Stream) == wants_stream).collect();
        if let Some(node) = nodes.choose(&mut rng) {
            kills += usize::from(system.keeper.kill_node(&node.path).await);
        }
    }
}

/// Sends `count` requests that panic. Each must fail, and reach the storage exactly once.
pub(super) async fn poison(
    system: &ServedSystem,
    storage: &FaultyStorage,
    names: &[StreamName],
    count: usize,
    seed: u64,
) {
    let mut rng = SmallRng::seed_from_u64(seed);
    let panics = Arc::new(AtomicUsize::new(0));
    let counter = panics.clone();
    storage.script(move |entry| {
        if entry.record.batch().is_none_or(|batch| batch.payload() != POISON.as_bytes()) {
            return Fault::None;
        }
        counter.fetch_add(1, Ordering::SeqCst);
        Fault::Panic
    });
    let never_created = system.stream(&name("never-created"));
    for sent in 1..=count {
        sleep(Duration::from_millis(rng.random_range(0..6))).await;
        let stream = system.stream(names.choose(&mut rng).unwrap());
        let response = match rng.random_range(0..5) {
            0 => never_created.send(&never_created.put().body(POISON)).await,
            _ => stream.send(&stream.post(POISON)).await,
        };
        let response = response.expect_problem(503, "outcome_unknown");
        assert_eq!(response.header("retry-after"), Some("0"));
        assert_eq!(panics.load(Ordering::SeqCst), sent, "a request was run again");
    }
    never_created.head().await.expect(404);
}

/// Memory whose commits take up to 8 ms.
pub(super) fn slow_memory(seed: u64) -> Arc<FaultyStorage> {
    let mut rng = SmallRng::seed_from_u64(seed);
    let storage = FaultyStorage::new();
    storage.script_delays(move |_| Some(Duration::from_millis(rng.random_range(0..8))));
    storage
}
