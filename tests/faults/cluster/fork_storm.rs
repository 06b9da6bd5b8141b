//! Forks across nodes that are killed and restarted. No fork loses inherited data, and no source is
//! kept without a fork.
//!
//! `STREAMKEEPER_FORK_STORM_KILLS` sets how often a node is killed (default: 3).

use std::assert_matches;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use streamkeeper_client::{Client, StreamError};
use streamkeeper_testkit::{rig, spawn, until};
use tokio::time::sleep;

use crate::cluster::kit::{Cluster, LEASE, SHARDS};
use crate::cluster::long_retries;

const WORKERS: usize = 6;
const TAKEOVER: Duration = Duration::from_secs(90);

/// The sources that a worker leaves behind, each with the fork that still needs it, if any.
type Left = Vec<(String, Option<String>)>;

async fn delete(client: &Client, name: &str) {
    match client.stream(name).delete().await {
        // A repeated deletion finds that the first one succeeded.
        Ok(()) | Err(StreamError::NotFound { .. } | StreamError::Deleted { .. }) => {}
        Err(error) => panic!("{name}: {error}"),
    }
}

async fn inherits(client: &Client, fork: &str) {
    let read = client.stream(fork).read_all("-1").await.unwrap();
    assert_eq!(read.text().unwrap(), "inherited", "{fork}");
}

/// Forks streams, and deletes the sources and some of the forks, until stopped.
async fn work(client: Client, worker: usize, stop: Arc<AtomicBool>) -> Left {
    let mut left = Vec::new();
    while !stop.load(Ordering::Relaxed) {
        let number = left.len();
        let source = format!("source-{worker}-{number}");
        let stream = client.stream(&source);
        stream.create().content_type("text/plain").data("inherited").ensure().await.unwrap();
        let forks = ["a", "b"].map(|fork| format!("fork-{worker}-{number}-{fork}"));
        for fork in &forks {
            client.stream(fork).create().fork_from(&stream).ensure().await.unwrap();
        }
        delete(&client, &source).await;
        delete(&client, &forks[0]).await;
        inherits(&client, &forks[1]).await;
        let [_, kept] = forks;
        let is_kept = number % 4 == 0;
        if !is_kept {
            delete(&client, &kept).await;
        }
        left.push((source, is_kept.then_some(kept)));
    }
    left
}

#[tokio::test(flavor = "multi_thread")]
async fn forks_and_sources_agree_though_nodes_are_killed() {
    let Some(cluster) = Cluster::start(LEASE) else { return };
    let kills: usize = rig::setting("STREAMKEEPER_FORK_STORM_KILLS").unwrap_or(3);
    let [first, second, third] = cluster.three().await;
    let client = first.client(long_retries());
    let stop = Arc::<AtomicBool>::default();
    let workers: Vec<_> =
        (0..WORKERS).map(|n| spawn(work(client.clone(), n, stop.clone()))).collect();
    let mut others = vec![second, third];
    for kill in 0..kills {
        let victim = others.remove(0);
        let name = victim.name.clone();
        victim.server.kill().unwrap();
        // Every second time, the node restarts before its failure is detected.
        if kill % 2 == 0 {
            first.until_shards(&[("n1", SHARDS / 2), (&others[0].name, SHARDS / 2)]).await;
        }
        others.push(cluster.node(&name));
        let all = ["n1", "n2", "n3"].map(|name| (name, SHARDS / 3));
        first.until_shards(&all).await;
        sleep(Duration::from_millis(500)).await;
    }
    stop.store(true, Ordering::Relaxed);
    let mut left = Left::new();
    for worker in workers {
        left.extend(worker.await.unwrap());
    }
    let kept = left.iter().filter(|(_, fork)| fork.is_some()).count();
    eprintln!("{} sources, {kept} of them kept for a fork", left.len());
    for (source, fork) in &left {
        let Some(fork) = fork else { continue };
        inherits(&client, fork).await;
        let head = client.stream(source).head().await;
        assert_matches!(head, Err(StreamError::Deleted { .. }), "{source}: {head:?}");
        delete(&client, fork).await;
    }
    for (source, _) in &left {
        until(TAKEOVER, &format!("{source} ends"), async || {
            let head = client.stream(source).head().await;
            matches!(head, Err(StreamError::NotFound { .. })).then_some(())
        })
        .await;
    }
}
