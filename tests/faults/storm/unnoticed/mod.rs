//! Crashes that no client notices. Random nodes of the tree are killed, or single requests panic,
//! under plain clients: they have no producers, and they never retry.
//!
//! Each stream has one writer, which appends the lines `0`, `1`, `2` and so on, and readers of
//! every kind. Any error, gap or repetition fails the test.

mod faults;
mod readers;
mod side_clients;
mod system;
mod writers;

use std::sync::Arc;

use futures::future::try_join_all;
use streamkeeper_storage_jetstream::{JetStreamOptions, JetStreamStorage, NatsOptions, SyncCheck};
use streamkeeper_storage_log::{LogOptions, LogStorage};
use streamkeeper_testkit::NatsServers;
use streamkeeper_testkit::rig::{self, Tool};
use streamkeeper_testkit::{Subscription, spawn, within};
use streamkeeper_testkit_embedded::FaultyStorage;

use self::faults::slow_memory;
use self::system::ServedSystem;
use crate::storm::kit::prepare;

#[derive(Debug, Clone, Copy)]
enum Fault {
    Kills,
    Panics,
}

#[tokio::test(flavor = "multi_thread", worker_threads = 3)]
async fn kills_go_unnoticed() {
    on_each_backend(Fault::Kills, rig::setting("STREAMKEEPER_TREE_KILLS").unwrap_or(600)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 3)]
async fn only_the_request_that_panics_fails() {
    on_each_backend(Fault::Panics, rig::setting("STREAMKEEPER_PANICS").unwrap_or(200)).await;
}

/// Divides a number of faults among the backends.
async fn on_each_backend(fault: Fault, total: usize) {
    prepare();
    let seed = rig::seed();
    eprintln!("STREAMKEEPER_SEED={seed}");
    let count = total.div_ceil(4);
    run("memory", FaultyStorage::new(), fault, count, seed).await;
    run("slow commits", slow_memory(seed), fault, count, seed).await;

    let dir = tempfile::tempdir().unwrap();
    let (log, _) = LogStorage::open(dir.path(), LogOptions::default()).unwrap();
    run("log", FaultyStorage::over(Arc::new(log)), fault, count, seed).await;

    if rig::require(Tool::Nats) {
        let servers = NatsServers::start(1).unwrap();
        let nats = NatsOptions { servers: servers.urls(), ..NatsOptions::default() };
        let sync_check = SyncCheck::Monitors(servers.monitors());
        let options =
            JetStreamOptions { nats, sync_check, shards: 2, replicas: 1, ..Default::default() };
        let storage = JetStreamStorage::connect(options).await.unwrap();
        for shard in 0..storage.shard_count() {
            storage.acquire(shard, "only").await.unwrap();
        }
        run("JetStream", FaultyStorage::over(Arc::new(storage)), fault, count, seed).await;
    }
}

async fn run(backend: &str, storage: Arc<FaultyStorage>, fault: Fault, count: usize, seed: u64) {
    let system = ServedSystem::start(storage.clone(), seed).await;
    let subscription = Subscription::pull_wake(system.address, 600_000).await;
    let names = system.create_streams(&subscription.prefix, writers::KINDS.len()).await;

    let mut writers = Vec::new();
    let mut readers = Vec::new();
    for (name, kind) in names.iter().zip(writers::KINDS) {
        writers.push(spawn(writers::write(system.clone(), name.clone(), kind)));
        let read = |kind| spawn(readers::read(system.clone(), name.clone(), kind));
        readers.push(readers::KINDS.map(read));
    }
    let forks = spawn(side_clients::fork_and_delete(system.clone(), names.clone()));
    let trims = spawn(side_clients::append_and_trim(system.clone()));

    match fault {
        Fault::Kills => faults::kill(&system, count, seed).await,
        Fault::Panics => faults::poison(&system, &storage, &names, count, seed).await,
    }
    system.stop();

    let written = within("the writers end", try_join_all(writers)).await.expect("a writer");
    for ((name, lines), readers) in names.iter().zip(&written).zip(readers) {
        let read = within("the readers end", try_join_all(readers)).await.expect("a reader");
        assert_eq!(read, [*lines; readers::KINDS.len()], "{backend}: the readers of {name}");
    }
    let forks = within("the forks end", forks).await.expect("the client of forks");
    within("the trims end", trims).await.expect("the client of retention");
    side_clients::check_subscription(&system, &subscription, &names).await;
    let lines: u64 = written.iter().sum();
    eprintln!("{backend}: {count} {fault:?}, {lines} messages, {forks} forks, no error");
    system.shut_down().await;
}
