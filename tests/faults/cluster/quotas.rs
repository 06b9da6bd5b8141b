//! Quotas hold for all nodes together.

use std::time::Duration;

use futures::future::join_all;
use streamkeeper_testkit::rig::Signal;
use streamkeeper_testkit::{DEADLINE, eventually, until};
use tokio::task::block_in_place;
use tokio::time::{Instant, sleep};

use crate::cluster::kit::{Cluster, LONG_LEASE, SHARDS};
use crate::cluster::moves::stream;
use crate::cluster::operators::cluster_command;

#[tokio::test(flavor = "multi_thread")]
async fn a_quota_holds_for_all_nodes_together() {
    let Some(cluster) = Cluster::start(LONG_LEASE) else { return };
    let flags = ["--quota", "streams=3:q/", "--quota", "streams=3:race/"];
    let nodes = ["n1", "n2", "n3"].map(|name| cluster.node_with(name, &flags));
    for node in &nodes {
        node.until_shards(&["n1", "n2", "n3"].map(|name| (name, SHARDS / 3))).await;
    }
    let streams = async |prefix: &str| {
        let fresh =
            async |at: usize| nodes[at % 3].fresh(&format!("{prefix}/{at}"), "text/plain").await;
        join_all((0..9).map(fresh)).await
    };
    let one_by_one = streams("q").await;
    for stream in &one_by_one[..3] {
        stream.send(&stream.put()).await.expect(201);
    }
    let late = &one_by_one[3];
    assert!(late.send(&late.put()).await.text().contains("quota_exceeded"));
    // Another node has freed the room.
    one_by_one[1].delete().await.expect(204);
    until(DEADLINE, "room", async || (late.send(&late.put()).await.status == 201).then_some(()))
        .await;

    let racing = streams("race").await;
    let answers =
        join_all(racing.iter().map(async |stream| stream.send(&stream.put()).await)).await;
    let (created, refused): (Vec<_>, Vec<_>) = answers.iter().partition(|it| it.status == 201);
    assert!(created.len() <= 3, "{} streams", created.len());
    assert!(refused.iter().all(|answer| answer.text().contains("quota_exceeded")));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_full_quota_stays_full_while_shards_move() {
    let Some(cluster) = Cluster::start(LONG_LEASE) else { return };
    let flags = ["--quota", "streams=12:q/"];
    let first = cluster.node_with("n1", &flags);
    let create = async |number: usize| {
        let new = stream(&first.server, &format!("q/{number}"));
        new.send(&new.put()).await
    };
    for number in 0..12 {
        create(number).await.expect(201);
    }
    let expect_full = async || {
        for answer in join_all((12..24).map(&create)).await {
            assert!(answer.text().contains("quota_exceeded"), "{answer:?}");
        }
    };
    let second = cluster.node_with("n2", &flags);
    expect_full().await;
    first.until_shards(&[("n1", SHARDS / 2), ("n2", SHARDS / 2)]).await;
    expect_full().await;
    assert!(second.server.terminate(DEADLINE).unwrap().success());
    expect_full().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn writes_do_not_wait_for_a_silent_node_while_the_quota_has_room() {
    /// The time for which a node waits for the usage of the others.
    const EXCHANGE_TIMEOUT: Duration = Duration::from_secs(2);
    let Some(cluster) = Cluster::start(LONG_LEASE) else { return };
    let [healthy, silent] = cluster.nodes_with(&["--quota", "bytes=10GiB:*"]).await;
    let stream = healthy.create("roomy").await;
    silent.signal(Signal::STOP);
    let mut timeouts = 0;
    for _ in 0..10 {
        sleep(Duration::from_millis(400)).await;
        let begun = Instant::now();
        stream.append("x").await;
        timeouts += usize::from(begun.elapsed() >= EXCHANGE_TIMEOUT);
    }
    // A busy machine may delay one of them.
    assert!(timeouts <= 1, "{timeouts} appends have waited for the silent node");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_idle_node_does_not_use_up_its_allowance_after_another_has_filled_the_quota() {
    let Some(cluster) = Cluster::start(LONG_LEASE) else { return };
    let [idle, busy] = cluster.nodes_with(&["--quota", "bytes=1000:*"]).await;
    let late = idle.create("late").await;
    busy.create("large").await.append([b'x'; 1000]).await;
    // The allowance of 250 bytes expires.
    sleep(Duration::from_secs(1)).await;
    for _ in 0..20 {
        if late.send(&late.post("x")).await.status == 507 {
            return;
        }
        sleep(Duration::from_millis(250)).await;
    }
    panic!("the full quota has accepted {:?}", late.text().await);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stopping_node_still_counts_its_usage() {
    let Some(cluster) = Cluster::start(LONG_LEASE) else { return };
    let [node] = cluster.nodes_with(&["--quota=streams=1:*", "--drain-delay=5m"]).await;
    let first = node.create("first").await;
    let second = node.fresh("second", "text/plain").await;
    node.signal(Signal::TERM);
    eventually("the drain begins", async || node.server.log().contains("draining")).await;
    second.send(&second.put()).await.expect_problem(507, "quota_exceeded");
    first.delete().await.expect(204);
    eventually("the room is free", async || second.send(&second.put()).await.status == 201).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_quota_holds_while_a_node_without_shards_is_silent() {
    let Some(cluster) = Cluster::start(LONG_LEASE) else { return };
    let [first, second, drained] = cluster.nodes_with(&["--quota=streams=1:*"]).await;
    assert!(block_in_place(|| cluster_command(&cluster, &["drain", "n3"])).status.success());
    for node in [&first, &second] {
        node.until_shards(&[("n1", SHARDS / 2), ("n2", SHARDS / 2), ("n3", 0)]).await;
    }
    drained.signal(Signal::STOP);
    first.create("only").await;
    let excess = second.fresh("excess", "text/plain").await;
    excess.send(&excess.put()).await.expect_problem(507, "quota_exceeded");
}
