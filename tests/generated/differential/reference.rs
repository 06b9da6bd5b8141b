//! The expected results: those of whole requests, sent one by one to streams of their own.

use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::sequence::{Call, STREAMS, Sequence};
use super::server::{ComparedServer, Link, Reply, TIMEOUT, exchange};

/// Time for a server to store what it should not. A longer delay hides a fault, but fails no test.
const SETTLING: Duration = Duration::from_millis(30);

pub(super) struct Reference<'a> {
    server: &'a ComparedServer,
    link: Link,
    folder: String,
    tested: String,
}

impl<'a> Reference<'a> {
    pub(super) async fn new(server: &'a ComparedServer, sequence: &Sequence) -> Self {
        let link = server.connect("http/1.1").await;
        let folder = format!("/{}/single/", sequence.seed);
        Self { server, link, folder, tested: sequence.folder() }
    }

    /// Returns the response to a request, and whether it ends an HTTP/1.1 connection.
    pub(super) async fn call(&mut self, call: &Call) -> (Reply, bool) {
        let (reply, is_last) = exchange(&mut self.link, call, &self.folder).await;
        if is_last {
            self.link = self.server.connect("http/1.1").await;
        }
        (reply, is_last)
    }

    /// The data of a stream that was written by single requests.
    pub(super) async fn expected(&mut self, name: &str) -> Reply {
        self.call(&Call::new("GET", name)).await.0
    }

    /// The data of a stream that was written by the sequence.
    pub(super) async fn stored(&mut self, name: &str) -> Reply {
        exchange(&mut self.link, &Call::new("GET", name), &self.tested).await.0
    }

    /// Waits until a request of which `bytes` of the body were sent has had its effect.
    pub(super) async fn cut(&mut self, call: &Call, bytes: usize) {
        let Some(call) = call.cut(bytes) else { return };
        self.call(&call).await;
        let expected = self.expected(call.stream()).await;
        let deadline = Instant::now() + TIMEOUT;
        while self.stored(call.stream()).await != expected && Instant::now() < deadline {
            sleep(SETTLING).await;
        }
    }

    /// Compares all streams. Each may also be in one of the `earlier` states.
    pub(super) async fn compare(mut self, earlier: &[(&str, Reply)]) {
        sleep(SETTLING).await;
        for (name, _) in STREAMS {
            let stored = (name, self.stored(name).await);
            if !earlier.contains(&stored) {
                assert_eq!(stored.1, self.expected(name).await, "the data of `{name}`");
            }
        }
        // The largest stream. A long run would otherwise keep gigabytes.
        for folder in [&self.folder, &self.tested] {
            exchange(&mut self.link, &Call::new("DELETE", "text"), folder).await;
        }
    }
}
