//! A log with many streams, forks and producers moves to three nodes and back.
//!
//! `STREAMKEEPER_CLUSTER_STREAMS` sets the number of streams. Default: 200.

use std::net::SocketAddr;
use std::time::Duration;

use futures::future::join_all;
use streamkeeper_testkit::stream::MOUNT;
use streamkeeper_testkit::{Connection, Stream, rig};
use tokio::time::Instant;

use crate::cluster::kit::{Cluster, LONG_LEASE, SHARDS};
use crate::cluster::moves::{JSON, run, serve};

/// Number of streams of a family: one with a producer, its fork, and plain ones.
const FAMILY: usize = 10;
const CONNECTIONS: usize = 200;
/// Maximum number of families whose clients continue. The exports have all of them.
const SAMPLE: usize = 500;

fn member(address: SocketAddr, family: usize, number: usize) -> Stream {
    Stream::at(address, format!("{MOUNT}/f/{family}/{number}"), JSON)
}

/// Creates every [`CONNECTIONS`]th family. Returns each with the offset after its first message.
async fn create(address: SocketAddr, first: usize, families: usize) -> Vec<(usize, String)> {
    let mut connection = Connection::open(address).await;
    let mut created = Vec::new();
    for family in (first..families).step_by(CONNECTIONS) {
        let [source, fork] = [0, 1].map(|number| member(address, family, number));
        let mut send = async |request, status| {
            connection.send(&request).await.expect(status).next_offset().to_string()
        };
        let offset = send(source.put().body("0"), 201).await;
        send(source.post(family.to_string()).producer("p", 1, 0), 200).await;
        send(fork.put_fork(&source), 201).await;
        send(fork.post("\"own\""), 204).await;
        for number in 2..FAMILY {
            send(member(address, family, number).put().body(number.to_string()), 201).await;
        }
        created.push((family, offset));
    }
    created
}

/// Reads from the offset of a family, repeats its last append, and appends the next one.
async fn resume(address: SocketAddr, (family, offset): &(usize, String)) {
    let [source, fork] = [0, 1].map(|number| member(address, *family, number));
    source.send(&source.post("null").producer("p", 1, 0)).await.expect(204);
    source.send(&source.post("\"next\"").producer("p", 1, 1)).await.expect(200);
    for (stream, last) in [(source, "next"), (fork, "own")] {
        let pages = stream.walk(offset).await;
        let messages = pages.iter().map(|page| page.text().trim_matches(['[', ']']).to_owned());
        assert_eq!(Vec::from_iter(messages).join(","), format!("{family},\"{last}\""));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn many_streams_move_to_three_nodes_and_back() {
    let Some(cluster) = Cluster::start(LONG_LEASE) else { return };
    let streams = rig::setting("STREAMKEEPER_CLUSTER_STREAMS").unwrap_or(200);
    let dir = tempfile::tempdir().unwrap();
    let families = streams / FAMILY;
    let begun = Instant::now();
    let run = |words: &str| {
        tokio::task::block_in_place(|| run(&cluster, dir.path(), words)).unwrap();
        eprintln!("{:.1?}: {words}", begun.elapsed());
    };
    let server = serve(&dir.path().join("log"));
    let address = server.authority().parse().unwrap();
    let created = join_all((0..CONNECTIONS).map(|first| create(address, first, families))).await;
    let sample = created.concat().into_iter().step_by(families.div_ceil(SAMPLE));
    let sample = Vec::from_iter(sample);
    assert!(server.terminate(Duration::from_secs(300)).unwrap().success());
    eprintln!("{:.1?}: created {streams} streams", begun.elapsed());

    run("log export log -o there.jsonl");
    run(&format!("log import there.jsonl NATS --shards {SHARDS}"));
    let nodes = cluster.three().await;
    eprintln!("{:.1?}: three nodes serve them", begun.elapsed());
    run("backup NATS back");
    run("log export back -o back.jsonl");
    let [there, back] = ["there.jsonl", "back.jsonl"].map(|file| dir.path().join(file));
    assert!(content(&there).eq(content(&back)), "the exports differ");

    let server = serve(&dir.path().join("back"));
    for (family, node) in sample.iter().zip(nodes.iter().cycle()) {
        resume(node.address(), family).await;
        resume(server.authority().parse().unwrap(), family).await;
    }
    eprintln!("{:.1?}: the clients of {} families continued", begun.elapsed(), sample.len());
}

/// The streams and messages of an export, without the restore that a backup records.
fn content(export: &std::path::Path) -> impl Iterator<Item = serde_json::Value> + use<> {
    let file = std::io::BufReader::new(std::fs::File::open(export).unwrap());
    let lines = serde_json::Deserializer::from_reader(file).into_iter::<serde_json::Value>();
    let lines = lines.skip(1).map(Result::unwrap).filter(|line| line.get("end").is_none());
    lines.map(|mut line| {
        line.as_object_mut().unwrap().remove("restore_points");
        line
    })
}
