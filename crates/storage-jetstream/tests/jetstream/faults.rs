//! Two nodes take over each other's shards while NATS servers are killed and paused. Writers use
//! both nodes.
//!
//! `STREAMKEEPER_JETSTREAM_SECONDS` changes the duration (default: 8 s).
//! `STREAMKEEPER_SEED` repeats the faults of a run.

use std::sync::Arc;
use std::time::Duration;

use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use streamkeeper_protocol::StreamName;
use streamkeeper_storage::{Storage, StorageError};
use streamkeeper_storage_jetstream::JetStreamStorage;
use streamkeeper_testkit::NatsServers;
use streamkeeper_testkit::rig::{self, Signal, Tool};
use tokio::time::{Instant, sleep};

use crate::world::{Writer, options, owner};

const WRITERS: u64 = 16;
const SERVERS: usize = 3;

type Nodes = [Arc<JetStreamStorage>; 2];

/// Each acknowledged record exists once and in order. A record with an unknown outcome exists at
/// most once, a rejected one never.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn records_survive_any_owner_and_any_server() {
    if !rig::require(Tool::Nats) {
        return;
    }
    let seconds = rig::setting("STREAMKEEPER_JETSTREAM_SECONDS").unwrap_or(8);
    let seed = rig::seed();
    eprintln!("STREAMKEEPER_SEED={seed}");
    let mut servers = NatsServers::start(SERVERS).expect("the servers start");
    let options = options(&servers, 3);
    let first = owner(&options, "a").await;
    let mut streams = Vec::new();
    for n in 0..WRITERS {
        streams.push(Writer::created(&first, &format!("s/{n}")).await.name);
    }
    let second = JetStreamStorage::connect(options).await.expect("it connects");
    let nodes: Nodes = [Arc::new(first), Arc::new(second)];
    let end = Instant::now() + Duration::from_secs(seconds);
    let writers: Vec<_> = streams
        .into_iter()
        .zip(seed..)
        .map(|(name, seed)| tokio::spawn(write(nodes.clone(), name, seed, end)))
        .collect();
    let mut rng = SmallRng::seed_from_u64(seed);
    while Instant::now() < end {
        disturb(&mut servers, &nodes, &mut rng).await;
    }
    let mut written = 0;
    for node in [&nodes[0], &nodes[1]] {
        for shard in 0..node.shard_count() {
            node.release(shard).await;
        }
    }
    for shard in 0..nodes[0].shard_count() {
        nodes[0].acquire(shard, "a").await.expect("the servers are back");
    }
    for writer in writers {
        let (name, possible) = writer.await.expect("no writer sees an impossible version");
        let state = nodes[0].load(&name).await.expect("it loads");
        let read = Writer { name: name.clone(), state }.read(&*nodes[0]).await;
        assert!(possible.contains(&read), "{name} has {read:?}\nand not one of {possible:?}");
        written += read.len();
    }
    assert!(written > 0, "nothing was written");
    eprintln!("{written} records");
}

/// Injects a fault, or changes an owner.
async fn disturb(servers: &mut NatsServers, nodes: &Nodes, rng: &mut SmallRng) {
    sleep(Duration::from_millis(rng.random_range(0..500))).await;
    let at = rng.random_range(0..SERVERS);
    match rng.random_range(0..8) {
        0 => {
            servers.kill(at).expect("it is killed");
            sleep(Duration::from_millis(rng.random_range(0..1000))).await;
            servers.restart(at).expect("it starts");
            servers.wait(at).expect("it is back");
        }
        1 => {
            let pid = servers.pid(at).expect("it runs");
            for (signal, pause) in [(Signal::STOP, rng.random_range(0..3000)), (Signal::CONT, 0)] {
                rig::signal(pid, signal).expect("it runs");
                sleep(Duration::from_millis(pause)).await;
            }
        }
        _ => {
            let node = &nodes[rng.random_range(0..nodes.len())];
            // This may fail while there is no leader.
            let _ = node.acquire(rng.random_range(0..node.shard_count()), "it").await;
        }
    }
}

/// Appends numbers to a stream through either node. Returns all contents that are possible at the
/// end.
async fn write(
    nodes: Nodes,
    name: StreamName,
    seed: u64,
    end: Instant,
) -> (StreamName, Vec<Vec<String>>) {
    let mut rng = SmallRng::seed_from_u64(seed);
    let mut possible: Vec<Vec<String>> = vec![Vec::new()];
    for n in 0.. {
        if Instant::now() > end {
            break;
        }
        let node = &nodes[rng.random_range(0..nodes.len())];
        let state = match node.load(&name).await {
            Ok(state) => state.expect("the stream is never deleted"),
            Err(_) => {
                sleep(Duration::from_millis(5)).await;
                continue;
            }
        };
        // The creation is the first version. A deposed node that has not noticed yet may return an
        // old one.
        let known = state.version as usize - 1;
        let message = n.to_string();
        let mut writer = Writer { name: name.clone(), state: Some(state) };
        let outcome = writer.append(node, &message).await;
        let follows = possible.iter().filter(|content| content.len() == known);
        let with: Vec<Vec<String>> = follows
            .map(|content| [&content[..], std::slice::from_ref(&message)].concat())
            .collect();
        match outcome {
            Ok(()) => {
                assert!(
                    !with.is_empty(),
                    "{name}: {n} follows {known}, which none has of {possible:?}"
                );
                possible = with;
            }
            Err(StorageError::Unavailable(_)) => possible.extend(with),
            Err(_) => {}
        }
    }
    (name, possible)
}
