//! A server in this process, behind a proxy that injects faults.

mod offsets;
mod proxy;
pub(crate) mod queue;

use std::time::Duration;

use streamkeeper_client::{Client, RetryPolicy, Stream};
use streamkeeper_testkit_http::{InProcess, Setup};

pub(crate) use offsets::TestOffsets;
pub(crate) use proxy::{Fault, Proxy};

/// A server, a proxy, and a client that uses the proxy.
pub(crate) struct Bench {
    _server: InProcess,
    pub(crate) proxy: Proxy,
    pub(crate) client: Client,
    /// A client that bypasses the proxy.
    pub(crate) direct: Client,
}

impl Bench {
    pub(crate) async fn start() -> Self {
        Self::with(Setup::default(), quick()).await
    }

    pub(crate) async fn with(setup: Setup, retry: RetryPolicy) -> Self {
        let server = setup.start().await;
        let proxy = Proxy::start(server.address).await;
        let client = client(&proxy.url(), retry.clone());
        let direct = client_of(&server, retry);
        Self { _server: server, proxy, client, direct }
    }

    /// Creates a stream and returns a handle that uses the proxy.
    pub(crate) async fn stream(&self, path: &str, content_type: &str) -> Stream {
        self.direct.stream(path).create().content_type(content_type).await.unwrap();
        self.client.stream(path)
    }

    /// Deletes a stream, and creates a text stream of the same name.
    pub(crate) async fn replace(&self, path: &str, data: &'static str) {
        let stream = self.direct.stream(path);
        // The test may have deleted it already.
        let _ = stream.delete().await;
        assert!(stream.create().content_type("text/plain").data(data).await.unwrap().created);
    }

    /// The content of the stream, read without the proxy.
    pub(crate) async fn content(&self, path: &str) -> String {
        let whole = self.direct.stream(path).read_all("-1").await.unwrap();
        whole.text().unwrap().to_owned()
    }
}

/// A retry policy with short delays, for fast tests.
pub(crate) fn quick() -> RetryPolicy {
    let ms = Duration::from_millis;
    RetryPolicy::default().initial_delay(ms(1)).max_delay(ms(5)).max_retries(Some(5))
}

fn client_of(server: &InProcess, retry: RetryPolicy) -> Client {
    client(&format!("http://{}/v1/stream", server.address), retry)
}

fn client(url: &str, retry: RetryPolicy) -> Client {
    Client::builder(url).retry(retry).no_proxy().seed(7).build().unwrap()
}
