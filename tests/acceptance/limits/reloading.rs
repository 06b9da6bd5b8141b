//! Limits that change while the server runs.

use std::fs;
use std::path::{Path, PathBuf};

use futures::future::select_all;
use streamkeeper_testkit::rig::{self, Signal};
use streamkeeper_testkit::shared::start;
use streamkeeper_testkit::{Connection, Server, Stream, eventually, within};
use tempfile::TempDir;

/// A server with a configuration file.
struct Configured {
    server: Server,
    file: PathBuf,
    _dir: TempDir,
}

impl Configured {
    fn start(configuration: &str) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("streamkeeper.toml");
        fs::write(&file, configuration).unwrap();
        let server = start(&["--config", path(&file)]);
        Self { server, file, _dir: dir }
    }

    fn reload(&self, configuration: &str) {
        fs::write(&self.file, configuration).unwrap();
        rig::signal(self.server.pid(), Signal::HUP).expect("it runs");
    }
}

fn path(path: &Path) -> &str {
    path.to_str().unwrap()
}

#[tokio::test]
async fn live_readers_beyond_the_limit_are_refused_until_it_is_raised() {
    let configured = Configured::start("max-live-readers = 2");
    let address = configured.server.address();
    let one = Stream::create(address, "text/plain").await;
    let other = Stream::create(address, "text/plain").await;
    let follower = one.sse("-1").await;
    // No response shows that a long-poll is counted, except the refusal of another one.
    let polls = [other.long_poll("now").await, other.long_poll("now").await];
    let (refused, _, mut polls) = within("a refusal", select_all(polls)).await;
    refused.unwrap().expect_problem(503, "too_many_readers");
    let waiting = polls.remove(0);
    let query = "offset=-1&live=sse";
    let refused = one.read(query).await.expect_problem(503, "too_many_readers");
    assert_eq!(refused.header("retry-after"), Some("1"));
    assert!(refused.text().contains("limit of 2 live readers"), "{refused:?}");
    // Catch-up reads do not count as live readers.
    one.read("offset=-1").await.expect(200);

    configured.reload("max-live-readers = 3");
    let mut third = None;
    eventually("a third reader", async || {
        let mut connection = Connection::open(address).await;
        connection.write(&one.get(query).encode()).await;
        let status = connection.head().await.unwrap().status;
        third = (status == 200).then_some(connection);
        third.is_some()
    })
    .await;
    one.read(query).await.expect_problem(503, "too_many_readers");

    // A reader that has disconnected or got its response no longer counts.
    drop(follower);
    other.append("news").await;
    streamkeeper_testkit::stream::answer(waiting).await.expect(200);
    eventually("a place", async || {
        let mut connection = Connection::open(address).await;
        connection.write(&one.get(query).encode()).await;
        connection.head().await.unwrap().status == 200
    })
    .await;
}

#[tokio::test]
async fn the_number_of_connections_can_be_raised() {
    let configured = Configured::start("max-connections = 1");
    let address = configured.server.address();
    let stream = Stream::fresh(address, "text/plain");
    let mut kept = Connection::open(address).await;
    kept.send(&stream.put()).await.expect(201);
    stream.read("").await.expect_problem(503, "too_many_connections");
    configured.reload("max-connections = 2");
    eventually("room for another", async || stream.read("").await.status == 200).await;
    kept.send(&stream.get("")).await.expect(200);
}
