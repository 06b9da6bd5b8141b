//! Three nodes on JetStream: each one answers requests for all streams, and the others soon replace
//! one that fails.
//!
//! `STREAMKEEPER_CLUSTER_NATS` sets the number of NATS servers; with 3 each record has three
//! replicas. Default: 1.

mod absence;
mod authority;
mod bad_day;
mod balancers;
mod batches;
mod compose;
mod connections;
mod cut_off;
mod damage;
mod deletions;
pub(crate) mod erasing;
mod flags;
mod fork_storm;
mod forks;
mod holds;
mod idempotency_keys;
mod keys;
pub(crate) mod kit;
mod large_move;
mod lost_forks;
mod lost_shard;
mod many_streams;
mod moves;
mod names;
mod nats;
mod operators;
mod proxied;
mod quotas;
mod recovery;
mod redirect;
mod reports;
mod restarts;
mod restores;
mod shard;
mod standalone;
pub(crate) mod subscriptions;
mod syncs;
mod terms;
mod tls;
mod traffic;
mod unreachable;
mod upgrades;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures::{StreamExt, TryStreamExt};
use kit::{Cluster, LEASE, LONG_LEASE, SHARDS};
use streamkeeper_client::{Client, Live, RetryPolicy, StreamOffset};
use streamkeeper_testkit::rig::Signal;
use streamkeeper_testkit::spawn;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, timeout};

/// Number of streams; enough that every node owns some.
const STREAMS: usize = 12;

fn names() -> Vec<String> {
    (0..STREAMS).map(|number| format!("s{number:02}")).collect()
}

fn long_retries() -> RetryPolicy {
    let ms = Duration::from_millis;
    RetryPolicy::default().initial_delay(ms(20)).max_delay(ms(200))
}

#[tokio::test(flavor = "multi_thread")]
async fn any_node_answers_for_every_stream() {
    let Some(cluster) = Cluster::start(LONG_LEASE) else { return };
    let nodes = cluster.three().await;
    let clients = nodes.each_ref().map(|node| node.client(RetryPolicy::never()));
    for name in names() {
        clients[0].stream(&name).create().content_type("text/plain").await.unwrap();
        let mut tail = clients[2].stream(&name).follow("now", Live::Sse);
        let news = spawn(async move {
            while let Some(batch) = tail.next().await {
                let batch = batch.unwrap();
                if !batch.data.is_empty() {
                    return batch.text().unwrap().to_owned();
                }
            }
            panic!("the tail ended");
        });
        // The reader may start at "now" after the first write, so the test writes until the reader
        // sees one.
        while !news.is_finished() {
            clients[1].stream(&name).append("x").await.unwrap();
            sleep(Duration::from_millis(5)).await;
        }
        assert!(news.await.unwrap().starts_with('x'));
        let read = clients.each_ref().map(|client| client.stream(&name));
        let read = read.each_ref().map(|stream| stream.read_all("-1"));
        for all in futures::future::join_all(read).await {
            assert!(all.unwrap().text().unwrap().starts_with('x'));
        }
    }
    for client in &clients {
        let listed: Vec<String> = client
            .list("s")
            .page_size(5)
            .streams()
            .map_ok(|stream| stream.name)
            .try_collect()
            .await
            .unwrap();
        assert_eq!(listed, names());
    }
}

/// Appends numbers through one node until `stop` is set. Returns how many were acknowledged.
fn write(client: &Client, name: &str, stop: &Arc<AtomicBool>) -> JoinHandle<u64> {
    let stream = client.stream(name);
    let stop = stop.clone();
    spawn(async move {
        let writer = stream.writer("w").max_batch_items(3).linger(Duration::ZERO).start().unwrap();
        let mut count = 0;
        while !stop.load(Ordering::Relaxed) {
            writer.append_acked(count.to_string()).await.unwrap().await.unwrap();
            count += 1;
        }
        writer.detach().await.unwrap();
        count
    })
}

/// Follows a stream until it is closed.
fn tail(client: &Client, name: &str) -> JoinHandle<Vec<u64>> {
    let stream = client.stream(name);
    spawn(async move {
        let mut seen = Vec::new();
        let mut offset = StreamOffset::beginning();
        loop {
            let mut batches = stream.follow(offset.clone(), Live::Sse);
            while let Some(batch) = batches.next().await {
                // When the client gives up, the next one continues from the last offset.
                let Ok(batch) = batch else { break };
                seen.extend(batch.items::<u64>().unwrap());
                offset = batch.next_offset.clone();
                if batch.closed {
                    return seen;
                }
            }
        }
    })
}

#[tokio::test(flavor = "multi_thread")]
async fn nothing_is_lost_when_owners_die_or_sleep() {
    let Some(cluster) = Cluster::start(LEASE) else { return };
    let [first, second, third] = cluster.three().await;
    let client = first.client(long_retries());
    for name in names() {
        client.stream(&name).create().content_type("application/json").await.unwrap();
    }
    let stop = Arc::<AtomicBool>::default();
    let writers: Vec<_> = names().iter().map(|name| write(&client, name, &stop)).collect();
    let tails: Vec<_> = names().iter().map(|name| tail(&client, name)).collect();

    third.server.kill().unwrap();
    let killed = Instant::now();
    healed(&client).await;
    eprintln!("healed {:?} after the kill, with a lease of {LEASE:?}", killed.elapsed());
    first.until_shards(&[("n1", SHARDS / 2), ("n2", SHARDS / 2)]).await;

    second.signal(Signal::STOP);
    let stopped = Instant::now();
    healed(&client).await;
    eprintln!("healed {:?} after the owner fell asleep", stopped.elapsed());
    first.until_shards(&[("n1", SHARDS)]).await;
    second.signal(Signal::CONT);
    // The shards that it still believes to own are fenced: it serves no stale data, and gets its
    // share of the shards back.
    let woken = second.client(long_retries());
    healed(&woken).await;
    first.until_shards(&[("n1", SHARDS / 2), ("n2", SHARDS / 2)]).await;

    stop.store(true, Ordering::Relaxed);
    let mut written = BTreeMap::new();
    for (name, writer) in names().into_iter().zip(writers) {
        written.insert(name.clone(), writer.await.unwrap());
        client.stream(&name).close().await.unwrap();
    }
    for (name, tail) in names().into_iter().zip(tails) {
        let expected: Vec<u64> = (0..written[&name]).collect();
        let seen = timeout(Duration::from_secs(60), tail).await.expect("the tail ends").unwrap();
        assert_eq!(seen, expected, "{name}: each acknowledged item once and in order");
        let all = woken.stream(&name).read_json::<u64>("-1").await.unwrap().items;
        assert_eq!(all, expected, "{name}: the same through the other node");
    }
}

/// Waits until each stream answers again.
async fn healed(client: &Client) {
    for name in names() {
        client.stream(&name).read("now").await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_stops_fails_no_request() {
    let Some(cluster) = Cluster::start(LONG_LEASE) else { return };
    let [first, second, third] = cluster.three().await;
    let client = first.client(RetryPolicy::never());
    for name in names() {
        client.stream(&name).create().content_type("text/plain").await.unwrap();
    }
    let stop = Arc::<AtomicBool>::default();
    let workers: Vec<_> = names()
        .into_iter()
        .map(|name| {
            let client = client.clone();
            let stop = stop.clone();
            spawn(async move {
                let stream = client.stream(&name);
                let mut count = 0;
                while !stop.load(Ordering::Relaxed) {
                    stream.append("x").await.unwrap();
                    count += 1;
                    let read = stream.read_all("-1").await.unwrap();
                    assert_eq!(read.data.len(), count, "{name}: all of it, at once");
                }
                count
            })
        })
        .collect();
    for node in [third, second] {
        let name = node.name.clone();
        let ended =
            tokio::task::spawn_blocking(move || node.server.terminate(Duration::from_secs(30)));
        assert!(ended.await.unwrap().unwrap().success(), "{name} ends well");
    }
    first.until_shards(&[("n1", SHARDS)]).await;
    stop.store(true, Ordering::Relaxed);
    for worker in workers {
        assert!(worker.await.unwrap() > 0);
    }
    let log = first.server.log();
    assert!(!log.contains("cannot reach node"), "{log}");
}
