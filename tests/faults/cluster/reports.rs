//! Problems that a cluster survives, but that need an operator: the log, the metrics, `doctor` and
//! backups name them.

use std::time::{Duration, SystemTime};

use serde_json::json;
use streamkeeper_testkit::{Connection, DEADLINE, Request, rig, until};
use tokio::task::block_in_place;
use tokio::time::sleep;

use crate::cluster::kit::{Cluster, LONG_LEASE, SHARDS, name_on};
use crate::cluster::moves::{refused, run, serve, stream};
use crate::cluster::operators::cluster_command;
use crate::cluster::shard::Shard;

/// Whether `doctor` succeeds, and its output.
fn doctor(cluster: &Cluster) -> (bool, String) {
    let output = block_in_place(|| cluster_command(cluster, &["doctor"]));
    (output.status.success(), String::from_utf8(output.stdout).unwrap())
}

#[tokio::test(flavor = "multi_thread")]
async fn space_that_cannot_be_freed_is_reported() {
    const PROBLEM: &str = "shard 2 cannot free the space of deleted messages";
    let Some(cluster) = Cluster::start(Duration::from_secs(8)) else { return };
    let node = cluster.node_with("n1", &["--admin-listen", "127.0.0.1:0"]);
    node.until_shards(&[("n1", SHARDS)]).await;
    let shard = Shard::open(&cluster, 2).await;
    shard.set("deny_delete").await;
    shard.set("deny_purge").await;
    let gone = stream(&node.server, &name_on(2, "gone"));
    gone.send(&gone.put()).await.expect(201);
    gone.delete().await.expect(204);

    let is_logged = async || node.server.log().contains(PROBLEM).then_some(());
    until(4 * DEADLINE, "the warning", is_logged).await;
    let mut operator = Connection::open(node.operators_address().await).await;
    let metrics = operator.send(&Request::new("GET", "/metrics")).await.text();
    assert!(metrics.contains("streamkeeper_storage_problems 1\n"), "{metrics}");
    let health = gone.send(&Request::new("GET", "/readyz")).await.expect(200).text();
    assert!(health.contains("storage_stalled") && health.contains(PROBLEM), "{health}");
    let is_named =
        async || doctor(&cluster).1.contains(&format!("warn  n1: {PROBLEM}")).then_some(());
    until(2 * DEADLINE, "the warning of doctor", is_named).await;
    assert_eq!(shard.last_checkpoint().await, 0, "a checkpoint would free nothing");
}

#[tokio::test(flavor = "multi_thread")]
async fn corrupt_streams_are_named_block_no_others_and_can_be_deleted() {
    let Some(cluster) = Cluster::start(LONG_LEASE) else { return };
    let node = cluster.node("n1");
    node.until_shards(&[("n1", SHARDS)]).await;
    let names = ["without-state", "without-data", "whole"].map(|prefix| name_on(0, prefix));
    let message = format!("\"{}\"", "x".repeat(3000));
    for name in &names {
        let stream = stream(&node.server, name);
        stream.send(&stream.put().body(message.as_str())).await.expect(201);
        stream.append(message.as_str()).await;
    }
    assert!(node.server.terminate(DEADLINE).unwrap().success());
    let shard = Shard::open(&cluster, 0).await;
    let subjects = shard.streams().await;
    shard.publish(subjects[&names[0]].clone(), "Sk", &format!("g 1 0 1 0 {}.", names[0])).await;
    let first = shard.stream.get_first_raw_message_by_subject(&subjects[&names[1]], 1).await;
    shard.stream.delete_message(first.unwrap().sequence).await.unwrap();

    let (is_fine, said) = doctor(&cluster);
    let dir = tempfile::tempdir().unwrap();
    let run = |words| block_in_place(|| run(&cluster, dir.path(), words));
    for said in [said, run("backup NATS copy").unwrap_err()] {
        let is_named = names.each_ref().map(|name| said.contains(&format!("`{name}` is corrupt")));
        assert!(!is_fine && is_named == [true, true, false], "{said}");
    }
    let copy = serve(&dir.path().join("copy"));
    assert!(stream(&copy, &names[2]).text().await == format!("[{message},{message}]"));
    stream(&copy, &names[1]).head().await.expect(404);
    refused(run("log export NATS"), "is corrupt");
    run("log export NATS --prefix whole*").unwrap();

    let node = cluster.node("n1");
    node.until_shards(&[("n1", SHARDS)]).await;
    for name in &names[..2] {
        let corrupt = stream(&node.server, name);
        corrupt.read("").await.expect_problem(500, "storage_corrupt");
        corrupt.delete().await.expect(204);
        corrupt.read("").await.expect(404);
        corrupt.send(&corrupt.put().body("1")).await.expect(201);
    }
    run("backup NATS second").unwrap();
    assert_eq!(stream(&serve(&dir.path().join("second")), &names[0]).text().await, "[1]");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_log_and_doctor_name_nodes_with_other_rules_and_clocks() {
    let Some(cluster) = Cluster::start(Duration::from_secs(8)) else { return };
    let node = cluster.node("n1");
    node.until_shards(&[("n1", SHARDS)]).await;
    assert!(!doctor(&cluster).1.contains("different"));
    let nats = async_nats::jetstream::new(async_nats::connect(cluster.nats.urls()).await.unwrap());
    let bucket = nats.get_key_value("streamkeeper").await.unwrap();
    let url = format!("http://{}", rig::address());
    let heartbeats = streamkeeper_testkit::spawn(async move {
        for beat in 1..=u64::MAX {
            let time = SystemTime::UNIX_EPOCH.elapsed().unwrap() - Duration::from_secs(7200);
            let heartbeat = json!({
                "url": url, "shards": {}, "leaving": true, "start": 1, "beat": beat, "version": 3,
                "retention_rules": "0123abcd", "time": time.as_millis() as u64,
            });
            bucket.put("node.slow", heartbeat.to_string().into()).await.unwrap();
            sleep(Duration::from_millis(200)).await;
        }
    });
    let names_both = |said: String| {
        let warnings = ["rules (n1: none, slow: 0123abcd)", "clocks (n1: +0 min, slow: -120 min"];
        warnings.iter().all(|warning| said.contains(warning)).then_some(())
    };
    until(2 * DEADLINE, "doctor's warnings", async || names_both(doctor(&cluster).1)).await;
    until(2 * DEADLINE, "the node's warnings", async || names_both(node.server.log())).await;
    heartbeats.abort();
}
