//! The requests and the bytes that typical loads cause, with the default settings. The figures are
//! printed; `crates/archive/README.md` has those of a longer run.

use std::assert_matches;
use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::join_all;
use streamkeeper_archive::testing::S3Server;
use streamkeeper_testkit::{Client, Request, rig};
use tokio::time::{Instant, interval};

use crate::archive::place::{Place, URL, until};
use crate::crash::server::CheckedServer;

/// Messages of one size, at a constant rate.
struct Load {
    name: &'static str,
    /// Number of connections.
    writers: u64,
    per_second: u64,
    bytes: u64,
    /// Whether each message begins a new stream. Otherwise each writer has one, as a producer.
    creates: bool,
}

impl Load {
    async fn write(&self, server: &CheckedServer, writer: u64, messages: u64) {
        let mut client = Client::new(server.address);
        let mut pace = interval(Duration::from_secs(self.writers) / self.per_second as u32);
        for number in 0..messages {
            pace.tick().await;
            let request = match (self.creates, number) {
                (true, _) => Request::stream("PUT", &format!("load/{writer}-{number}")),
                (false, 0) => Request::stream("PUT", &format!("load/{writer}")),
                (false, _) => {
                    Request::stream("POST", &format!("load/{writer}")).producer("p", 0, number - 1)
                }
            };
            let request =
                request.content("application/octet-stream", vec![b'x'; self.bytes as usize]);
            let response = client.send(&request).await.expect("a response");
            assert_matches!(response.status, 200 | 201, "{}", response.summary());
        }
    }

    /// Sends messages, and checks that the requests depend on the time and the bytes only.
    async fn measure(&self, messages: u64) {
        let store = S3Server::start();
        let place = Place::new();
        let server = place.start_plain("data", &store, &["--archive", URL]).expect("a server");
        place.caught_up("data").await;
        store.take_requests();
        let begun = Instant::now();
        join_all(
            (0..self.writers).map(|writer| self.write(&server, writer, messages / self.writers)),
        )
        .await;
        place.caught_up("data").await;
        let seconds = begun.elapsed().as_secs();
        let requests = store.take_requests();
        let name = self.name;
        let bytes = messages * self.bytes;
        let objects = store.names().len();
        let mut kinds: BTreeMap<String, u64> = BTreeMap::new();
        for request in &requests {
            *kinds.entry(request.split('/').take(4).collect::<Vec<_>>().join("/")).or_default() +=
                1;
        }
        eprintln!(
            "{name}: {messages} messages with {bytes} B in {seconds} s: {objects} objects with \
             {:?} B, requests {kinds:?}",
            stored(&store)
        );
        assert!(requests.len() as u64 <= 5 + 2 * seconds + bytes / (1 << 20), "{kinds:?}");
        server.terminate().expect("a clean end");

        // After the history, only compacted segments are left.
        let flags = ["--archive", URL, "--archive-history=1s", "--archive-interval=100ms"];
        let _server = place.start_plain("data", &store, &flags).expect("a server");
        until("the end of the history", async || {
            let stored = stored(&store);
            stored.values().sum::<usize>() - stored.get("filed").unwrap_or(&0) < 4096
        })
        .await;
        eprintln!(
            "{name}: after the history {} objects with {:?} B",
            store.names().len(),
            stored(&store)
        );
    }
}

/// The bytes in each folder of the archive.
fn stored(store: &S3Server) -> BTreeMap<String, usize> {
    let mut folders = BTreeMap::new();
    for name in store.names() {
        let folder = name.split('/').nth(1).unwrap_or_default().to_owned();
        *folders.entry(folder).or_default() += store.object(&name).map_or(0, |object| object.len());
    }
    folders
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn typical_loads_cause_about_one_request_a_second() {
    let seconds = rig::setting("STREAMKEEPER_ARCHIVE_SECONDS").unwrap_or(1);
    let loads = [
        Load { name: "chats", writers: 10, per_second: 300, bytes: 100, creates: false },
        Load { name: "new streams", writers: 10, per_second: 100, bytes: 200, creates: true },
        Load { name: "events", writers: 10, per_second: 100, bytes: 50_000, creates: false },
    ];
    join_all(loads.iter().map(|load| load.measure(seconds * load.per_second))).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn many_small_streams_cause_few_objects() {
    let load = Load {
        name: "small streams",
        writers: 100,
        per_second: 1_000_000,
        bytes: 200,
        creates: true,
    };
    load.measure(rig::setting("STREAMKEEPER_ARCHIVE_STREAMS").unwrap_or(1000)).await;
}
