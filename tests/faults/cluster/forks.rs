//! Forks whose sources are on other nodes, which keep running, are drained, or are killed.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures::future::join_all;
use streamkeeper_testkit::stream::{MOUNT, offset};
use streamkeeper_testkit::{Connection, Request, Stream, eventually, spawn, until};

use crate::cluster::kit::{Cluster, LEASE, LONG_LEASE, SHARDS};

/// Maximum time for a takeover on a busy machine.
const TAKEOVER: Duration = Duration::from_secs(60);

async fn until_gone(stream: &Stream) {
    eventually("its data is dropped", async || stream.head().await.status == 404).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_chain_of_forks_spans_all_nodes() {
    let Some(cluster) = Cluster::start(LONG_LEASE) else { return };
    let nodes = cluster.three().await;
    let mut chain: Vec<Stream> = Vec::new();
    for at in 0..6 {
        // Each fork is created through a node that owns neither the fork nor its source.
        let fork = nodes[at % 3].fresh(&format!("chain{at}"), "text/plain").await;
        let fork = nodes[(at + 1) % 3].through(&fork);
        let put = chain.last().map_or_else(|| fork.put(), |source| fork.put_fork(source));
        fork.send(&put).await.expect(201);
        fork.append(at.to_string()).await;
        chain.push(fork);
    }
    let (last, ancestors) = chain.split_last().unwrap();
    ancestors[0].append("more of the first").await;
    let mut reader = nodes[0].through(last).sse("-1").await;
    assert_eq!(reader.catch_up().await.0.concat(), "012345");
    for node in &nodes {
        assert_eq!(node.through(last).text().await, "012345");
        assert_eq!(node.through(&chain[2]).text().await, "012");
    }
    last.append("6").await;
    assert_eq!(reader.step().await.unwrap().0.as_deref(), Some("6"));

    for ancestor in ancestors {
        ancestor.delete().await.expect(204);
        ancestor.send(&ancestor.put()).await.expect_problem(409, "stream_soft_deleted");
        last.send(&last.put_fork(ancestors.last().unwrap())).await.expect(200);
    }
    let late = nodes[1].fresh("late", "text/plain").await;
    late.send(&late.put_fork(&ancestors[0])).await.expect_problem(409, "fork_source_deleted");
    assert_eq!(last.text().await, "0123456");
    assert!(join_all(ancestors.iter().map(Stream::head)).await.iter().all(|r| r.status == 410));
    last.delete().await.expect(204);
    for stream in &chain {
        until_gone(stream).await;
    }
    ancestors[0].send(&ancestors[0].put()).await.expect(201);
    assert_eq!(ancestors[0].text().await, "");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_source_elsewhere_decides_as_one_on_the_same_node() {
    let Some(cluster) = Cluster::start(LONG_LEASE) else { return };
    let nodes = cluster.three().await;
    let json = "application/json";
    let source = nodes[0].fresh("numbers", json).await;
    source.send(&source.put().header("Stream-Retention-Max-Messages", "1000")).await.expect(201);
    source.append("[1, 2, 3]").await;
    source.append("[4]").await;
    let fork = nodes[1].fresh("fork", json).await;
    let at = |offset: &str, count: &str| {
        let put = fork.put_fork(&source).header("Stream-Fork-Offset", offset);
        put.header("Stream-Fork-Sub-Offset", count)
    };
    let begin = &offset(0);
    fork.send(&at(begin, "9")).await.expect_problem(400, "invalid_fork_sub_offset");
    fork.send(&at(&source.offset(9999).await, "0")).await.expect(400);
    let other = fork.put_fork(&source).header("Content-Type", "text/plain");
    fork.send(&other).await.expect(409);
    let absent = nodes[2].fresh("absent", json).await;
    fork.send(&fork.put_fork(&absent)).await.expect_problem(404, "fork_source_not_found");
    let broken = fork.put_fork(&source).header("Content-Type", json).body("[5");
    fork.send(&broken).await.expect(400);
    assert_eq!(fork.head().await.status, 404, "none of these has left a fork");

    fork.send(&at(begin, "3").header("Content-Type", json).body("[5]")).await.expect(201);
    assert_eq!(fork.read("offset=-1").await.text(), "[1,2,3,5]");
    let head = fork.head().await.expect(200);
    assert_eq!(head.header("stream-retention-max-messages"), Some("1000"), "it is inherited");
    assert_eq!(nodes[2].through(&source).read("offset=-1").await.text(), "[1,2,3,4]");

    fork.delete().await.expect(204);
    source.delete().await.expect(204);
    until_gone(&source).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn inherited_data_is_read_in_pages_from_other_nodes() {
    let Some(cluster) = Cluster::start(LONG_LEASE) else { return };
    let nodes = cluster.three().await;
    let source = nodes[0].fresh("long", "text/plain").await;
    source.send(&source.put()).await.expect(201);
    let mut all = Vec::new();
    for number in 0..30_u8 {
        // More than one block, and one message larger than the maximum size of a NATS message.
        let message = vec![b'a' + number % 26; if number == 7 { 3 << 20 } else { 100 << 10 }];
        source.append(message.clone()).await;
        all.extend(message);
    }
    let fork = nodes[1].fresh("of-long", "text/plain").await;
    fork.send(&fork.put_fork(&source)).await.expect(201);
    source.append("not inherited").await;
    fork.append("own").await;
    all.extend(b"own");
    for node in &nodes {
        assert!(node.through(&fork).bytes().await == all, "{} reads it all", node.name);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_source_drops_what_it_may_and_keeps_what_its_forks_read() {
    let Some(cluster) = Cluster::start(LONG_LEASE) else { return };
    let nodes = cluster.three().await;
    let source = nodes[0].fresh("short", "text/plain").await;
    source.send(&source.put().header("Stream-Retention-Max-Messages", "10")).await.expect(201);
    let earliest = async || source.read("offset=-1").await.expect(200).text();
    for number in 0..40 {
        source.append(format!("{number} ")).await;
    }
    eventually("the beginning is dropped", async || !earliest().await.starts_with("0 ")).await;
    let fork = nodes[1].fresh("of-short", "text/plain").await;
    let put = fork.put_fork(&source).header("Stream-Retention-Max-Messages", "1000");
    fork.send(&put).await.expect(201);
    let inherited = fork.text().await;
    assert!(inherited.ends_with("38 39 ") && !inherited.starts_with("0 "), "{inherited}");
    for number in 40..100 {
        source.append(format!("{number} ")).await;
    }
    eventually("all of that is dropped", async || !earliest().await.contains("39 ")).await;
    for node in &nodes {
        assert_eq!(node.through(&fork).text().await, inherited);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn no_fork_fails_because_a_node_stops() {
    let Some(cluster) = Cluster::start(LONG_LEASE) else { return };
    let [first, second, third] = cluster.three().await;
    let stop = Arc::<AtomicBool>::default();
    let workers: Vec<_> = (0..6)
        .map(|worker| {
            let address = first.address();
            let stop = stop.clone();
            let stream =
                move |name: String| Stream::at(address, format!("{MOUNT}/{name}"), "text/plain");
            spawn(async move {
                let mut count = 0;
                while !stop.load(Ordering::Relaxed) {
                    let source = stream(format!("source-{worker}-{count}"));
                    let fork = stream(format!("fork-{worker}-{count}"));
                    source.send(&source.put().body("inherited")).await.expect(201);
                    fork.send(&fork.put_fork(&source)).await.expect(201);
                    source.delete().await.expect(204);
                    assert_eq!(fork.text().await, "inherited");
                    fork.delete().await.expect(204);
                    count += 1;
                }
                count
            })
        })
        .collect();
    for node in [third, second] {
        let ended =
            tokio::task::spawn_blocking(move || node.server.terminate(Duration::from_secs(30)));
        assert!(ended.await.unwrap().unwrap().success());
    }
    first.until_shards(&[("n1", SHARDS)]).await;
    stop.store(true, Ordering::Relaxed);
    for worker in workers {
        assert!(worker.await.unwrap() > 0);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn forks_outlive_the_owners_of_their_sources() {
    let Some(cluster) = Cluster::start(LEASE) else { return };
    let [first, second, third] = cluster.three().await;
    let source = first.through(&second.fresh("source", "text/plain").await);
    source.send(&source.put()).await.expect(201);
    source.append("inherited ").await;
    let forks = [first.fresh("here", "text/plain").await, third.fresh("there", "text/plain").await];
    let forks = forks.map(|fork| first.through(&fork));
    for fork in &forks {
        fork.send(&fork.put_fork(&source)).await.expect(201);
    }
    let idle = first.through(&third.fresh("idle", "text/plain").await);
    idle.send(&idle.put_fork(&source)).await.expect(201);

    second.server.kill().unwrap();
    // The source has no owner now, but its inherited data stays readable.
    for fork in &forks {
        fork.append("own").await;
        assert_eq!(fork.text().await, "inherited own");
    }
    // This request waits for the next owner of the source.
    let late = first.through(&third.fresh("late", "text/plain").await);
    late.send(&late.put_fork(&source)).await.expect(201);
    assert_eq!(late.text().await, "inherited ");
    first.until_shards(&[("n1", SHARDS / 2), ("n3", SHARDS / 2)]).await;
    // The next owner has checked the forks that its source refers to, and has released none.
    source.delete().await.expect(204);
    assert_eq!(source.head().await.status, 410);
    for fork in &forks {
        assert_eq!(fork.text().await, "inherited own");
        fork.delete().await.expect(204);
    }
    assert_eq!(source.head().await.status, 410);

    for fork in [&idle, &late] {
        fork.delete().await.expect(204);
    }
    until_gone(&source).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_source_finds_out_that_its_fork_has_ended_with_its_owner() {
    let Some(cluster) = Cluster::start(LEASE) else { return };
    let [first, second, third] = cluster.three().await;
    let source = second.fresh("source", "text/plain").await;
    source.send(&source.put()).await.expect(201);
    let fork = third.fresh("fork", "text/plain").await;
    fork.send(&fork.put_fork(&source)).await.expect(201);
    source.delete().await.expect(204);
    assert_eq!(source.head().await.status, 410);

    second.server.kill().unwrap();
    // The source has no owner, so the owner of the fork cannot report the deletion.
    fork.delete().await.expect(204);
    third.server.kill().unwrap();
    let source = first.through(&source);
    until(TAKEOVER, "the source ends", async || (source.head().await.status == 404).then_some(()))
        .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn questions_of_nodes_are_nothing_to_clients() {
    let Some(cluster) = Cluster::start(LONG_LEASE) else { return };
    let node = cluster.node("n1");
    let ask = |path: &str| Request::new("POST", path).header("Content-Type", "application/json");
    let forged = ask("/_cluster/ask").header("Streamkeeper-Question", "00 00");
    for request in [ask("/_cluster/unknown"), ask("/_cluster/ask"), forged] {
        let answer = Connection::open(node.address()).await.send(&request.body("{}")).await;
        answer.expect_problem(404, "not_found");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn messages_that_only_a_fork_keeps_have_their_numbers() {
    let Some(cluster) = Cluster::start(LONG_LEASE) else { return };
    let nodes = cluster.three().await;
    let source = nodes[0].fresh("source", "text/plain").await;
    source.send(&source.put()).await.expect(201);
    source.append("x".repeat(300_000)).await;
    for number in 1..10 {
        source.append(number.to_string()).await;
    }
    let trim = |to| Request::new("PATCH", &source.path).header("Stream-Earliest-Offset", to);
    source.send(&trim("message:3")).await.expect(200);
    let mut forks = Vec::new();
    for node in &nodes {
        let fork = node.fresh("fork", "text/plain").await;
        fork.send(&fork.put_fork(&source)).await.expect(201);
        forks.push(fork);
    }
    source.send(&trim("message:7")).await.expect(200);
    for fork in forks {
        assert_eq!(fork.read("offset=message:5").await.expect(200).text(), "56789");
    }
}
