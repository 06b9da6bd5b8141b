//! When a node stops, a forwarded live request ends as a local one does. In these tests, no client
//! retries, and no timeout can end a request.

use std::net::SocketAddr;

use futures::future::join_all;
use streamkeeper_testkit::request::chunk_of;
use streamkeeper_testkit::stream::MOUNT;
use streamkeeper_testkit::{Connection, DEADLINE, Request, Stream, eventually};
use tokio::task::spawn_blocking;

use self::Kind::*;
use crate::cluster::kit::{Cluster, LONG_LEASE, Node, SHARDS};

const FLAGS: [&str; 3] =
    ["--shutdown-timeout=10m", "--long-poll-timeout=10m", "--sse-lifetime=10m"];
const EVENT: &str = "data: 1\n\n";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Kind {
    LongPoll,
    LongPollFromNow,
    Sse,
    Raw,
    ManyStreams,
    LiveAppend,
}

/// Each kind of request, and its end as the client sees it.
const CASES: [(Kind, &str); 6] = [
    (LongPoll, "204 at the tail"),
    (LongPollFromNow, "204 at the tail"),
    (Sse, "ends after an event with an id"),
    (Raw, "aborted"),
    (ManyStreams, "ends after an event with an id"),
    (LiveAppend, "503 at the tail"),
];

/// A request that waits.
struct Open {
    kind: Kind,
    stream: Stream,
    connection: Connection,
    received: Vec<u8>,
}

impl Open {
    /// Sends a request for a new stream of `owner` to the node `entry`.
    async fn new(kind: Kind, entry: &Node, owner: &Node) -> Self {
        let name = format!("{kind:?}-{}-{}", entry.name, owner.name);
        let stream = owner.fresh(&name, "text/event-stream").await;
        let tail = stream.send(&stream.put().body(EVENT)).await.expect(201).next_offset();
        let request = match kind {
            LongPoll => stream.get(&format!("live=long-poll&offset={tail}")).encode(),
            LongPollFromNow => stream.get("live=long-poll&offset=now").encode(),
            Sse => stream.get("live=sse&offset=-1").encode(),
            Raw => stream.get("live=raw&offset=-1").encode(),
            ManyStreams => {
                Request::new("GET", format!("{MOUNT}?live=sse&offset=-1&prefix={name}")).encode()
            }
            LiveAppend => {
                let request = stream.post("").header("Stream-Append", "live").closing();
                request.head("Transfer-Encoding: chunked\r\n")
            }
        };
        let mut connection = Connection::open(entry.address()).await;
        connection.write(&request).await;
        let mut received = Vec::new();
        match kind {
            LongPoll | LongPollFromNow => {}
            Sse | Raw | ManyStreams => {
                connection.head().await.unwrap().expect(200);
                received = connection.chunk().await.unwrap().unwrap();
            }
            LiveAppend => {
                connection.write(&chunk_of(format!("{EVENT}data: half").as_bytes())).await;
                eventually("the first event", async || stream.tail().await != tail).await;
            }
        }
        Self { kind, stream, connection, received }
    }

    /// Describes the end of the request. `survivor` is a node that keeps running.
    async fn end(mut self, survivor: SocketAddr) -> String {
        self.stream.address = survivor;
        if matches!(self.kind, Sse | Raw | ManyStreams) {
            return self.end_of_body().await;
        }
        let Some(response) = self.connection.try_response("GET").await else {
            return "no response".to_owned();
        };
        let stored = self.stream.read("").await.expect(200);
        assert!(stored.text().ends_with(EVENT) && !stored.closed(), "{stored:?}");
        assert!(self.kind != LiveAppend || response.closes_connection(), "{response:?}");
        // An owner hands its shards over before it shuts down.
        let codes = ["shutting_down", "storage_fenced"];
        assert!(response.status != 503 || codes.contains(&&*response.code()), "{response:?}");
        if response.header("stream-next-offset") != stored.header("stream-next-offset") {
            return format!("{response:?}");
        }
        format!("{} at the tail", response.status)
    }

    async fn end_of_body(mut self) -> String {
        loop {
            match self.connection.chunk().await {
                None => return "aborted".to_owned(),
                Some(None) => break,
                Some(Some(chunk)) => self.received.extend(chunk),
            }
        }
        let text = String::from_utf8(self.received).unwrap();
        let last = text.split_inclusive("\n\n").filter(|event| !event.starts_with(':')).last();
        if last.is_some_and(|event| event.contains("\nid:") && event.ends_with("\n\n")) {
            return "ends after an event with an id".to_owned();
        }
        text
    }

    /// Checks that the request still transfers data.
    async fn continues(mut self) {
        if self.kind == LiveAppend {
            self.connection.write(&[chunk_of(b"\n\n"), b"0\r\n\r\n".into()].concat()).await;
            self.connection.response("POST").await.expect(204);
            return;
        }
        self.stream.append("data: later\n\n").await;
        if matches!(self.kind, LongPoll | LongPollFromNow) {
            assert_eq!(self.connection.response("GET").await.text(), "data: later\n\n");
            return;
        }
        while !String::from_utf8_lossy(&self.received).contains("later") {
            self.received.extend(self.connection.chunk().await.flatten().expect("more data"));
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stopping_node_ends_its_local_and_forwarded_live_requests_and_no_others() {
    let Some(cluster) = Cluster::start(LONG_LEASE) else { return };
    let nodes = ["n1", "n2", "n3"].map(|name| cluster.node_with(name, &FLAGS));
    for node in &nodes {
        node.until_shards(&["n1", "n2", "n3"].map(|name| (name, SHARDS / 3))).await;
    }
    let [stopping, second, third] = nodes;
    let mut ending = Vec::new();
    let mut others = Vec::new();
    for (kind, expected) in CASES {
        for (entry, owner) in [(&stopping, &stopping), (&stopping, &second), (&second, &stopping)] {
            ending.push((Open::new(kind, entry, owner).await, expected));
        }
        // A read of a prefix involves every node.
        if kind != ManyStreams {
            others.push(Open::new(kind, &third, &second).await);
        }
    }

    let stopped = spawn_blocking(|| stopping.server.terminate(DEADLINE));
    let check = async |(open, expected): (Open, &str)| {
        let path = open.stream.path.clone();
        assert_eq!(open.end(second.address()).await, expected, "{path}");
    };
    join_all(ending.into_iter().map(check)).await;
    assert!(stopped.await.unwrap().unwrap().success());
    join_all(others.into_iter().map(Open::continues)).await;

    let restarted = cluster.node_with("n1", &FLAGS);
    second.until_shards(&["n1", "n2", "n3"].map(|name| (name, SHARDS / 3))).await;
    let restarted = Node { name: "again".to_owned(), ..restarted };
    Open::new(Sse, &restarted, &second).await.continues().await;
}
