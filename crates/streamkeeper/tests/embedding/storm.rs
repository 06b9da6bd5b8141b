//! Storms: many clients run random operations on a few streams, on a storage that is slow and
//! crashes. Their results are checked against the durable records.

use std::time::Duration;

use futures::future::try_join_all;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use streamkeeper::Streamkeeper;
use streamkeeper::supervisor::{Backoff, StandardPolicy};
use streamkeeper_testkit::spawn;
use streamkeeper_testkit_embedded::history::CallResult;
use streamkeeper_testkit_embedded::racing::{Embedded, Racer, Target, check};

use crate::kit::*;

const NAMES: [&str; 3] = ["x", "y/z", "w"];
const CLIENTS: usize = 12;
const CALLS: u64 = 60;

async fn storm(seed: u64, policy: StandardPolicy, slow: f64, crash: f64) {
    eprintln!("seed {seed}");
    let storage = Scripted::new();
    storage.keep_journal(|_| true);
    let mut rng = StdRng::seed_from_u64(seed);
    storage.script(move |_| {
        if rng.random_bool(crash) {
            return if rng.random() { Fault::Panic } else { Fault::PanicAfter };
        }
        if rng.random_bool(slow) { Fault::SLOW } else { Fault::None }
    });
    let policy = policy.intensity(1_000_000, Duration::from_secs(60)).backoff(Backoff::NONE);
    let builder = Streamkeeper::builder().shared_storage(storage.clone()).policy(policy).seed(seed);
    let keeper = builder.start().await.unwrap();
    let targets = NAMES.map(|text| Target { name: name(text), ttl: None });
    let clients = (0..CLIENTS).map(|id| {
        let mut racer = Racer::new(Embedded::new(&keeper), id, seed);
        let targets = targets.clone();
        let storage = storage.clone();
        spawn(async move {
            for _ in 0..CALLS {
                let target = &targets[racer.rng.random_range(0..targets.len())];
                racer.call(target, &storage).await;
            }
            racer
        })
    });
    let racers = try_join_all(clients).await.unwrap();
    // Completes the operations of cancelled calls.
    keeper.shutdown(Duration::from_secs(10)).await;
    storage.release_all();
    check(&targets, &racers, &storage.journal());
    for Target { name, .. } in &targets {
        let calls = racers.iter().flat_map(|racer| &racer.calls).filter(|(of, _)| of == name);
        let (unknown, known): (Vec<_>, Vec<_>) =
            calls.partition(|(_, call)| matches!(call.result, CallResult::Unknown(_)));
        assert!(known.len() > unknown.len(), "too few calls have a known outcome");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn upon_a_quick_storage() {
    for seed in 0..40 {
        storm(seed, StandardPolicy::transient(), 0.0, 0.0).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn upon_a_slow_storage() {
    for seed in 100..115 {
        storm(seed, StandardPolicy::transient(), 0.5, 0.0).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn with_crashes() {
    for seed in 200..220 {
        storm(seed, StandardPolicy::transient(), 0.1, 0.03).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn with_crashes_and_no_restarts() {
    for seed in 300..320 {
        storm(seed, StandardPolicy::temporary(), 0.1, 0.03).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn with_crashes_and_restarts_always() {
    for seed in 400..410 {
        storm(seed, StandardPolicy::permanent(), 0.1, 0.03).await;
    }
}
