//! Backups of a cluster and their restores, as readers and workers see them.
//!
//! `STREAMKEEPER_CLUSTER_RESTORES` sets the number of restores of a busy cluster. Default: 1.

use std::net::SocketAddr;
use std::process::Command;
use std::time::Duration;

use streamkeeper_testkit::link::Link;
use streamkeeper_testkit::stream::MOUNT;
use streamkeeper_testkit::subscription::body;
use streamkeeper_testkit::{DEADLINE, Request, Server, Subscription, binary, rig, until};
use tokio::time::Instant;

use crate::cluster::kit::{Cluster, LONG_LEASE};
use crate::cluster::moves::{refused, run, serve, stream};
use crate::cluster::subscriptions::ack_of;

const JOBS: [&str; 4] = ["a", "b", "c", "d"];

fn address(server: &Server) -> SocketAddr {
    server.authority().parse().unwrap()
}

/// Appends to each stream of a subscription, and works until all cursors are at the tails. Fails
/// unless the worker could read new messages of each stream.
async fn work(subscription: &Subscription) {
    let mut unread = Vec::new();
    for job in JOBS {
        unread.push((subscription.stream(job), subscription.append(job).await.to_string()));
    }
    while !unread.is_empty() {
        let claim = async || Some(subscription.claim("worker").await).filter(|it| it.status == 200);
        let claimed = body(&until(DEADLINE, "work", claim).await);
        let links = claimed["streams"].as_array().unwrap();
        for link in links.iter().filter(|link| link["has_pending"] == true) {
            let [path, from, tail] =
                ["path", "acked_offset", "tail_offset"].map(|key| link[key].as_str().unwrap());
            let read = Request::new("GET", format!("{MOUNT}/{path}?offset={from}"));
            assert_ne!(subscription.send(&read).await.expect(200).text(), "[]");
            unread.retain(|new| *new != (path.to_owned(), tail.to_owned()));
        }
        let token = claimed["token"].as_str().unwrap();
        subscription.post("ack", token, ack_of(&claimed)).await.expect(200);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn each_way_to_restore_refuses_lost_offsets_and_lets_workers_continue() {
    let Some(cluster) = Cluster::start(LONG_LEASE) else { return };
    let dir = tempfile::tempdir().unwrap();
    let node = cluster.node("n1");
    let bucket = format!("file://{}/bucket", dir.path().display());
    let run = |words: &str| run(&cluster, dir.path(), &words.replace("BUCKET", &bucket));
    let subscription = Subscription::pull_wake(node.address(), 600_000).await;
    work(&subscription).await;
    run("backup NATS BUCKET").unwrap();
    let original = stream(&node.server, "s");
    let kept = original.send(&original.put().body("[1]")).await.expect(201).next_offset();
    for words in [
        "backup NATS BUCKET",
        "backup NATS started",
        "restore BUCKET fetched",
        "log export started -o all.jsonl",
        "log import all.jsonl imported",
        "log import all.jsonl NATS --cluster-name two --shards 2",
        // A directory without a history, like the backups that 0.1.2 made of a cluster.
        "log export NATS -o plain.jsonl",
        "log import plain.jsonl plain",
        "backup plain copied",
    ] {
        run(words).unwrap();
    }
    refused(run("backup NATS --cluster-name two BUCKET"), "another prefix");
    let lost = original.append("2").await;

    let logs = ["started", "fetched", "imported", "copied"].map(|it| serve(&dir.path().join(it)));
    let node = cluster.node_with("n2", &["--cluster-name", "two"]);
    for server in logs.iter().chain([&node.server]) {
        let restored = stream(server, "s");
        restored.append("[3,4]").await;
        restored.read(&format!("offset={lost}")).await.expect_problem(410, "offset_stale");
        assert_eq!(restored.read(&format!("offset={kept}")).await.expect(200).text(), "[3,4]");
        // The second time, the cursors are in data that follows the restore.
        for _ in 0..2 {
            work(&Subscription { address: address(server), ..subscription.clone() }).await;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_busy_cluster_with_mixed_sizes_is_restored_with_no_cursor_ahead() {
    let Some(cluster) = Cluster::start(LONG_LEASE) else { return };
    let mut node = cluster.node("n1");
    let large = if rig::is_long() { 10_000_000 } else { 1_200_000 };
    let sizes = [large, 100_000].into_iter().chain([10; 40]);
    let messages: Vec<_> = sizes.map(|size| format!("\"{}\"", "x".repeat(size))).collect();
    for (number, message) in messages.iter().enumerate() {
        let sized = stream(&node.server, &format!("sized/{number}"));
        sized.send(&sized.put().body(message.clone())).await.expect(201);
        sized.append(message.clone()).await;
    }
    // The backup may contain a lease, which the restored cluster waits for.
    let mut subscription = Subscription::pull_wake(node.address(), 20_000).await;
    let mut name = "streamkeeper".to_owned();
    for round in 0..rig::setting("STREAMKEEPER_CLUSTER_RESTORES").unwrap_or(1) {
        let dir = tempfile::tempdir().unwrap();
        let run = |words: &str| run(&cluster, dir.path(), words).unwrap();
        // The delay lets the worker advance between the moments at which two shards are seen.
        let link = Link::delayed(cluster.nats.ports().next().unwrap(), Duration::from_millis(10));
        let backup = format!("backup nats://127.0.0.1:{} --cluster-name {name} copy", link.port());
        let mut command = Command::new(binary::path().unwrap());
        let mut backup = command.current_dir(&dir).args(backup.split(' ')).spawn().unwrap();
        let deadline = Instant::now() + 4 * DEADLINE;
        while backup.try_wait().unwrap().is_none() && Instant::now() < deadline {
            work(&subscription).await;
        }
        backup.kill().unwrap();
        assert!(backup.wait().unwrap().success(), "the backup has failed, or does not end");

        name = format!("restored{round}");
        run("log export copy -o all.jsonl");
        run(&format!("log import all.jsonl NATS --cluster-name {name} --shards 6"));
        node = cluster.node_with("n1", &["--cluster-name", &name]);
        subscription.address = node.address();
        work(&subscription).await;
        for (number, message) in messages.iter().enumerate() {
            let text = stream(&node.server, &format!("sized/{number}")).text().await;
            assert!(text.replace("][", ",") == format!("[{message},{message}]"), "stream {number}");
        }
    }
}
