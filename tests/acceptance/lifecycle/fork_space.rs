//! A trimmed source keeps only the messages that its forks can read, and quotas count them.

use std::fs;
use std::net::SocketAddr;
use std::path::Path;

use streamkeeper_testkit::shared::start;
use streamkeeper_testkit::{Request, Server, Stream, eventually};

const MESSAGE_BYTES: usize = 20_000;

fn named(address: SocketAddr, name: &str) -> Stream {
    Stream::at(address, format!("/v1/stream/{name}"), "text/plain")
}

async fn created(address: SocketAddr, name: &str) -> Stream {
    let stream = named(address, name);
    stream.send(&stream.put()).await.expect(201);
    stream
}

async fn fork(source: &Stream, name: &str) -> Stream {
    let fork = named(source.address, name);
    fork.send(&fork.put_fork(source)).await.expect(201);
    fork
}

async fn trim(stream: &Stream, before: &str) {
    let trim = Request::new("PATCH", &stream.path).header("Stream-Earliest-Offset", before);
    stream.send(&trim).await.expect(200);
}

fn message(number: usize) -> String {
    format!("{number:04}").repeat(MESSAGE_BYTES / 4)
}

fn segment_bytes(dir: &Path) -> u64 {
    let files = fs::read_dir(dir.join("filed")).unwrap().flatten();
    files.filter_map(|file| file.metadata().ok()).map(|file| file.len()).sum()
}

/// Appends 60 messages to a ring buffer of two. It is forked after 10, 30 and 50 of them, and the
/// second fork drops all that it inherits.
async fn turn_ring(address: SocketAddr) {
    let ring = created(address, "ring").await;
    for count in 1..=60 {
        ring.append(message(count - 1)).await;
        trim(&ring, "now-2").await;
        if count % 20 == 10 {
            fork(&ring, &format!("fork{count}")).await.append("own").await;
        }
    }
    trim(&named(address, "fork30"), "now-1").await;
}

async fn check_forks(address: SocketAddr) {
    for (count, first) in [(10, 8), (30, 30), (50, 48)] {
        let fork = named(address, &format!("fork{count}"));
        for from in first..=count {
            let read = fork.read(&format!("offset=message:{from}")).await.expect(200);
            let expected: String = (from..count).map(message).collect();
            assert!(read.text() == expected + "own", "fork{count} from {from}");
        }
        let before = fork.read(&format!("offset=message:{}", first - 1)).await;
        before.expect_problem(410, "offset_trimmed");
    }
}

#[tokio::test]
async fn forks_of_a_ring_buffer_do_not_fill_the_memory() {
    let server = start(&["--memory-limit", "256KiB"]);
    turn_ring(server.address()).await;
    check_forks(server.address()).await;
}

#[tokio::test]
async fn forks_of_a_ring_buffer_do_not_fill_the_disk() {
    let dir = tempfile::tempdir().unwrap();
    let data = dir.path().to_str().unwrap();
    let flags = ["--storage", "log", "--data-dir", data, "--journal-segment-size", "64KiB"];
    let server = Server::start(&flags).expect("the server starts");
    turn_ring(server.address()).await;
    named(server.address(), "ring").delete().await.expect(204);
    drop(server);

    let server = Server::start(&flags).expect("the server starts again");
    let is_small = async || segment_bytes(dir.path()) < 10 * MESSAGE_BYTES as u64;
    eventually("the segments have little more than the four inherited messages", is_small).await;
    check_forks(server.address()).await;
}

#[tokio::test]
async fn a_quota_counts_once_what_is_kept_for_forks() {
    let server = start(&["--quota", "bytes=50000:tenant/"]);
    let source = created(server.address(), "tenant/source").await;
    let mut forks = Vec::new();
    for name in ["tenant/inside", "outside"] {
        source.append(message(0)).await;
        forks.push(fork(&source, name).await);
        trim(&source, "now").await;
    }
    source.send(&source.post(message(0))).await.expect_problem(507, "quota_exceeded");

    // The first fork still has its message, and no fork has the later ones.
    trim(&forks[1], "now").await;
    for number in 0..2 {
        source.append(message(number)).await;
        trim(&source, "now").await;
    }
}
