//! A subscription and its worker, for tests in paused time.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use streamkeeper::Streamkeeper;
use streamkeeper_client::transport::{ServiceTransport, TransportBody, TransportError};
use streamkeeper_client::{Client, SubscriptionSpec, Transport, Worker};
use streamkeeper_http::{HttpConfig, StreamService};
use streamkeeper_testkit_embedded::TestClock;

pub(crate) const SECOND: Duration = Duration::from_secs(1);
pub(crate) const LEASE: Duration = Duration::from_secs(30);

/// The connection of the worker to its server.
#[derive(Default)]
pub(crate) struct Network {
    pub(crate) is_down: AtomicBool,
    /// The number of requests `work`.
    pub(crate) works: AtomicUsize,
}

struct Unreliable(ServiceTransport<StreamService>, Arc<Network>);

impl Transport for Unreliable {
    fn send(
        &self,
        request: http::Request<Bytes>,
    ) -> BoxFuture<'static, Result<http::Response<TransportBody>, TransportError>> {
        if request.uri().path().ends_with("/work") {
            self.1.works.fetch_add(1, Ordering::SeqCst);
        }
        if self.1.is_down.load(Ordering::SeqCst) {
            return Box::pin(async { Err(TransportError::not_sent("the network is down")) });
        }
        self.0.send(request)
    }
}

/// A subscription for `jobs/*`, with a worker that is not running yet.
pub(crate) struct Queue {
    /// A client that does not use the worker's network.
    pub(crate) client: Client,
    /// A client that uses it.
    pub(crate) remote: Client,
    pub(crate) network: Arc<Network>,
    pub(crate) worker: Worker,
}

impl Queue {
    pub(crate) async fn new() -> Self {
        let clock = TestClock::following_tokio(1_800_000_000_000);
        let keeper = Streamkeeper::builder().memory().clock(clock).start().await.unwrap();
        let service = StreamService::open(keeper, HttpConfig::default());
        let client = Client::embedded(service.clone()).unwrap();
        let spec = SubscriptionSpec::workers().pattern("jobs/*").lease(LEASE);
        client.subscription("jobs").create(&spec).await.unwrap();
        let network = Arc::new(Network::default());
        let transport = Unreliable(ServiceTransport::new(service), network.clone());
        let remote = Client::builder("http://localhost").transport(transport).build().unwrap();
        let worker = remote.subscription("jobs").worker("w");
        Self { client, remote, network, worker }
    }

    pub(crate) async fn add(&self, path: &str) {
        self.client.stream(path).create().content_type("text/plain").data("a").await.unwrap();
    }

    /// Returns the worker, and the texts of its events.
    pub(crate) fn reporting_worker(&self) -> (Worker, Arc<Mutex<Vec<String>>>) {
        let events = Arc::new(Mutex::new(Vec::new()));
        let recorded = events.clone();
        (self.worker.clone().on_event(move |event| recorded.lock().push(event.to_string())), events)
    }

    pub(crate) async fn is_acknowledged(&self, path: &str) -> bool {
        let end = self.client.stream(path).head().await.unwrap().next_offset;
        let links = self.client.subscription("jobs").get().await.unwrap().streams;
        links.iter().any(|link| link.path == path && link.acked_offset == end)
    }
}
