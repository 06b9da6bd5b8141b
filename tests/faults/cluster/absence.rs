//! A missing message does not count as lost if another NATS server may have it, or if a node may
//! have freed it.

use std::io::Read;
use std::process::{Command, Stdio};

use streamkeeper_testkit::rig::{self, Signal};
use streamkeeper_testkit::{DEADLINE, Request, Response, binary, eventually, until};
use tokio::task::block_in_place;

use crate::cluster::kit::{Cluster, LONG_LEASE, Node, SHARDS, name_on};
use crate::cluster::moves::stream;
use crate::cluster::shard::Shard;

async fn start(cluster: &Cluster) -> Node {
    let node = block_in_place(|| cluster.node("n1"));
    node.until_shards(&[("n1", SHARDS)]).await;
    node
}

fn stop(node: Node) {
    assert!(block_in_place(|| node.server.terminate(DEADLINE)).unwrap().success());
}

/// Sends a request until NATS is available for it.
pub(super) async fn send(node: &Node, request: &Request) -> Response {
    let any = stream(&node.server, "any");
    let answer = async || Some(any.send(request).await).filter(|it| it.status != 503);
    until(DEADLINE, request.target(), answer).await
}

async fn create(node: &Node, name: &str) {
    assert!(send(node, &stream(&node.server, name).put().body("1")).await.status < 300);
}

/// Writes a group that is too small to contain the state of the stream.
async fn close(node: &Node, name: &str) {
    send(node, &stream(&node.server, name).post_close()).await.expect(204);
}

fn has_logged(node: &Node, text: &str, name: &str) -> bool {
    node.server.log().lines().any(|line| line.contains(text) && line.contains(name))
}

/// Both streams lose their beginnings, so they look like those that a release before 0.1.6 has
/// purged. One of them has its state in a checkpoint.
#[tokio::test(flavor = "multi_thread")]
async fn a_takeover_ends_a_stream_only_after_it_has_asked_all_servers() {
    let Some(mut cluster) = Cluster::with_servers(3, LONG_LEASE) else { return };
    let shard = Shard::open(&cluster, 0).await;
    let [purged, damaged, short] = ["purged", "damaged", "short"].map(|prefix| name_on(0, prefix));
    let node = start(&cluster).await;
    create(&node, &purged).await;
    close(&node, &purged).await;
    stop(node);
    shard.lose_beginning(&purged).await;

    block_in_place(|| cluster.nats.stop(1)).unwrap();
    let node = start(&cluster).await;
    stream(&node.server, &purged).read("").await.expect(503);
    eventually("the warning", async || has_logged(&node, "keeping a stream", &purged)).await;
    cluster.nats.restart(1).unwrap();
    create(&node, &damaged).await;
    create(&node, &short).await;
    send(&node, &Request::stream("DELETE", &short)).await;
    eventually("a checkpoint", async || shard.last_checkpoint().await > 0).await;
    close(&node, &damaged).await;
    stop(node);
    shard.lose_beginning(&damaged).await;

    // On a busy machine, a server may be behind during a takeover.
    let decides = async || {
        let node = start(&cluster).await;
        if stream(&node.server, &purged).head().await.status == 404 {
            return Some(node);
        }
        stop(node);
        None
    };
    let node = until(2 * DEADLINE, "the end of the stream", decides).await;
    eventually("the warning", async || has_logged(&node, "ends a stream", &purged)).await;
    send(&node, &Request::stream("GET", &damaged)).await.expect_problem(500, "storage_corrupt");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stream_that_is_trimmed_while_an_export_is_paused_is_not_called_corrupt() {
    const MESSAGES: usize = 12;
    let Some(cluster) = Cluster::start(LONG_LEASE) else { return };
    let node = start(&cluster).await;
    let name = name_on(0, "log");
    let log = stream(&node.server, &name);
    log.send(&log.put()).await.expect(201);
    for _ in 0..MESSAGES {
        log.append(format!("\"{}\"", "x".repeat(900_000))).await;
    }
    let mut export = Command::new(binary::path().unwrap());
    export.args(["log", "export", &cluster.nats.urls().join(",")]);
    let mut export = export.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    // The export has taken its snapshot now. Nobody empties its pipe, so it cannot continue.
    block_in_place(|| export.stdout.as_mut().unwrap().read_exact(&mut [0])).unwrap();
    rig::signal(export.id(), Signal::STOP).unwrap();

    let earliest = format!("message:{}", MESSAGES - 1);
    let trim = Request::stream("PATCH", &name).header("Stream-Earliest-Offset", earliest);
    log.send(&trim).await.expect(200);
    let shard = Shard::open(&cluster, 0).await;
    let subject = &shard.streams().await[&name];
    eventually("the freed space", async || shard.subjects().await[subject] <= 3).await;
    rig::signal(export.id(), Signal::CONT).unwrap();
    let output = block_in_place(|| export.wait_with_output()).unwrap();
    let said = String::from_utf8_lossy(&output.stderr);
    assert!(!output.status.success() && said.contains("try again"), "{said}");
    assert!(!said.contains("corrupt"), "{said}");
}
