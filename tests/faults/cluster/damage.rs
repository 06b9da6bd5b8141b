//! `doctor` names a damaged NATS server even if it leads an idle shard, and the manual's remedy
//! repairs it.

use streamkeeper_testkit::rig::nats::Damage;
use streamkeeper_testkit::{DEADLINE, rig, until};
use tokio::task::block_in_place;

use crate::cluster::kit::{Cluster, LONG_LEASE, SHARDS};
use crate::cluster::moves::{run, serve, stream};
use crate::cluster::operators::cluster_command;

/// Waits until `doctor` has an exit status and prints a text.
pub(super) async fn until_doctor_says(cluster: &Cluster, is_fine: bool, text: &str) {
    let says_it = async || {
        let output = block_in_place(|| cluster_command(cluster, &["doctor"]));
        let said = String::from_utf8_lossy(&output.stdout).into_owned();
        eprintln!("{said}");
        (output.status.success() == is_fine && said.contains(text)).then_some(())
    };
    until(2 * DEADLINE, text, says_it).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn doctor_names_a_damaged_server_until_it_is_emptied() {
    let Some(mut cluster) = Cluster::with_servers(3, LONG_LEASE) else { return };
    let node = cluster.node("n1");
    node.until_shards(&[("n1", SHARDS)]).await;
    // This name is on shard 5.
    let chat = stream(&node.server, "chat");
    let text = format!("[\"{}\"]", "x".repeat(100_000));
    chat.send(&chat.put().body(text.as_str())).await.expect(201);
    let last = chat.append("1").await;
    assert!(node.server.terminate(DEADLINE).unwrap().success());
    until_doctor_says(&cluster, true, "with 3 replicas").await;

    block_in_place(|| cluster.nats.stop(1)).unwrap();
    // With the seed 1, the server loses the whole shard.
    let kind = Damage::ALL[rig::seed() as usize % Damage::ALL.len()];
    cluster.nats.damage(1, "streamkeeper-5", kind, 50_000 << 16).unwrap();
    cluster.nats.restart(1).unwrap();
    block_in_place(|| cluster.nats.make_leader("streamkeeper-5", 1)).unwrap();
    until_doctor_says(&cluster, false, "shard 5: the NATS server n1 lacks").await;
    let dir = tempfile::tempdir().unwrap();
    block_in_place(|| run(&cluster, dir.path(), "backup NATS copy")).unwrap();
    let text = text.replace(']', ",1]");
    assert!(stream(&serve(&dir.path().join("copy")), "chat").text().await == text);
    let node = cluster.node("n1");
    node.until_shards(&[("n1", SHARDS)]).await;
    let chat = stream(&node.server, "chat");
    assert_eq!(chat.tail().await, last);
    assert!(chat.text().await == text);

    block_in_place(|| cluster.nats.empty(1)).unwrap();
    until_doctor_says(&cluster, true, "with 3 replicas").await;
}
