//! A worker whose handler fails, whose server is unavailable, or whose data was removed. The tests
//! run in paused time, and the server's clock moves only when a test moves it.

use std::assert_matches;
use std::num::NonZeroUsize;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use futures::future::{BoxFuture, pending};
use parking_lot::Mutex;
use streamkeeper_client::subscriptions::{WorkerEvent, WorkerExit};
use streamkeeper_client::transport::{ServiceTransport, TransportBody, TransportError};
use streamkeeper_client::{Client, StreamOffset, SubscriptionSpec, Transport, Worker};
use streamkeeper_http::{HttpConfig, StreamService};
use streamkeeper_testkit::spawn;
use streamkeeper_testkit_http::{InProcess, Setup};
use tokio::time::{Instant, sleep};

const SECOND: Duration = Duration::from_secs(1);
const LEASE: Duration = Duration::from_secs(30);

/// The connection of the worker to its server.
#[derive(Default)]
struct Network {
    is_down: AtomicBool,
    claims: AtomicUsize,
    acks: AtomicUsize,
    /// A stream whose acknowledgements the server refuses.
    refused: Mutex<Option<&'static str>>,
}

struct Unreliable(ServiceTransport<StreamService>, Arc<Network>);

impl Transport for Unreliable {
    fn send(
        &self,
        mut request: http::Request<Bytes>,
    ) -> BoxFuture<'static, Result<http::Response<TransportBody>, TransportError>> {
        if request.uri().path().ends_with("/claim") {
            self.1.claims.fetch_add(1, Ordering::SeqCst);
        }
        if request.uri().path().ends_with("/ack") {
            self.1.acks.fetch_add(1, Ordering::SeqCst);
        }
        if let Some(path) = *self.1.refused.lock() {
            let body = String::from_utf8_lossy(request.body()).replace(path, "not/linked");
            *request.body_mut() = body.into();
        }
        if self.1.is_down.load(Ordering::SeqCst) {
            return Box::pin(async { Err(TransportError::not_sent("the network is down")) });
        }
        self.0.send(request)
    }
}

/// A subscription for `jobs/*`, with a worker that is not running yet.
struct Queue {
    server: InProcess,
    client: Client,
    network: Arc<Network>,
    worker: Worker,
}

impl Queue {
    async fn new() -> Self {
        let server = Setup { manual_clock: true, ..Setup::default() }.start().await;
        let service = StreamService::open(server.keeper.clone(), HttpConfig::default());
        let client = Client::embedded(service.clone()).unwrap();
        client.stream("wakes").create().content_type("application/json").await.unwrap();
        let spec = SubscriptionSpec::pull_wake("wakes").pattern("jobs/*").lease(LEASE);
        client.subscription("jobs").create(&spec).await.unwrap();
        let network = Arc::new(Network::default());
        let transport = Unreliable(ServiceTransport::new(service), network.clone());
        let remote = Client::builder("http://localhost").transport(transport).build().unwrap();
        Self { server, client, network, worker: remote.subscription("jobs").worker("w") }
    }

    async fn add(&self, path: &str) {
        self.client.stream(path).create().content_type("text/plain").data("a").await.unwrap();
    }

    async fn is_acknowledged(&self, path: &str) -> bool {
        let end = self.client.stream(path).head().await.unwrap().next_offset;
        let links = self.client.subscription("jobs").get().await.unwrap().streams;
        links.iter().any(|link| link.path == path && link.acked_offset == end)
    }
}

#[tokio::test(start_paused = true)]
async fn a_failing_stream_backs_off_while_the_others_run_once() {
    let queue = Queue::new().await;
    for path in ["jobs/a", "jobs/bad", "jobs/c"] {
        queue.add(path).await;
    }
    let runs = Arc::new(Mutex::new(Vec::new()));
    let recorded = runs.clone();
    let began = Instant::now();
    let working = spawn(queue.worker.clone().run(async move |item, _| {
        recorded.lock().push((item.path.clone(), began.elapsed().as_secs()));
        if item.path == "jobs/bad" { Err("never".into()) } else { Ok(()) }
    }));
    sleep(100 * SECOND).await;
    queue.add("jobs/late").await;
    sleep(90 * SECOND).await;
    working.abort();
    let times = |path: &str| -> Vec<u64> {
        runs.lock().iter().filter(|run| run.0 == path).map(|run| run.1).collect()
    };
    assert_eq!([times("jobs/a"), times("jobs/c")], [[0], [0]]);
    assert_eq!(times("jobs/bad"), [0, 1, 3, 7, 15, 31, 63, 123, 183]);
    assert_matches!(times("jobs/late")[..], [100 | 101], "{:?}", times("jobs/late"));
    let claims = queue.network.claims.load(Ordering::SeqCst);
    assert!(claims < 220, "the worker spins: {claims} claims in 190 s");
}

#[tokio::test(start_paused = true)]
async fn a_repeated_batch_has_the_same_start_offset() {
    let queue = Queue::new().await;
    queue.add("jobs/a").await;
    let batches = Arc::new(Mutex::new(Vec::new()));
    let recorded = batches.clone();
    let working = spawn(queue.worker.clone().run(async move |_, batch| {
        recorded.lock().push(batch.clone());
        Err("never".into())
    }));
    sleep(SECOND / 2).await;
    queue.client.stream("jobs/a").append("b").await.unwrap();
    sleep(SECOND).await;
    working.abort();
    let batches = batches.lock();
    assert_eq!(batches.iter().map(|batch| batch.text().unwrap()).collect::<Vec<_>>(), ["a", "ab"]);
    assert!(batches[0].start_offset.is_some());
    assert_eq!(batches[0].start_offset, batches[1].start_offset);
}

#[tokio::test(start_paused = true)]
async fn trimmed_and_deleted_data_is_reported() {
    let queue = Queue::new().await;
    queue.add("jobs/a").await;
    queue.add("jobs/b").await;
    let links = queue.client.subscription("jobs").get().await.unwrap().streams;
    let trimmed = queue.client.stream("jobs/a").trim("now").await.unwrap().next_offset;
    queue.client.stream("jobs/a").append("b").await.unwrap();
    let deleted = queue.client.stream("jobs/b").head().await.unwrap().next_offset;
    let skipped = Arc::new(Mutex::new(Vec::<(String, StreamOffset, StreamOffset)>::new()));
    let recorded = skipped.clone();
    let worker = queue.worker.clone().on_event(move |event| {
        if let WorkerEvent::Skipped { path, from, to, .. } = event {
            recorded.lock().push((path.clone(), from.clone(), to.clone()));
        }
    });
    let mut handled = Vec::new();
    let handle = async |_: &_, batch: &streamkeeper_client::DataBatch| {
        handled.push(batch.text()?.to_owned());
        queue.client.stream("jobs/b").delete().await?;
        Ok(())
    };
    worker.run_until(handle, sleep(10 * SECOND)).await;
    assert_eq!(handled, ["b"]);
    let expected = [
        ("jobs/a".to_owned(), links[0].acked_offset.clone(), trimmed),
        ("jobs/b".to_owned(), links[1].acked_offset.clone(), deleted),
    ];
    assert_eq!(*skipped.lock(), expected);
}

#[tokio::test(start_paused = true)]
async fn work_that_was_finished_in_an_outage_is_not_repeated() {
    let queue = Queue::new().await;
    queue.add("jobs/a").await;
    let mut runs = 0;
    let handle = async |_: &_, _: &_| {
        runs += 1;
        queue.network.is_down.store(true, Ordering::SeqCst);
        Ok(())
    };
    let outage = async {
        sleep(20 * LEASE).await;
        queue.server.clock.advance(20 * LEASE);
        queue.network.is_down.store(false, Ordering::SeqCst);
        sleep(LEASE).await;
    };
    let exit = queue.worker.clone().run_until(handle, outage).await;
    assert_matches!(exit, WorkerExit::Stopped);
    assert_eq!(runs, 1);
    assert!(queue.is_acknowledged("jobs/a").await);
}

#[tokio::test(start_paused = true)]
async fn a_handler_is_cancelled_before_its_lease_ends() {
    let queue = Queue::new().await;
    queue.add("jobs/a").await;
    let running = Arc::new(tokio::sync::Mutex::new(()));
    let handle = async |_: &_, _: &_| {
        let _running = running.lock().await;
        pending().await
    };
    let outage = async {
        sleep(3 * LEASE + SECOND).await;
        assert!(running.try_lock().is_err(), "heartbeats extend the lease");
        queue.network.is_down.store(true, Ordering::SeqCst);
        sleep(LEASE - 2 * SECOND).await;
        assert!(running.try_lock().is_ok(), "the handler is still running");
    };
    let exit = queue.worker.clone().run_until(handle, outage).await;
    assert_matches!(exit, WorkerExit::Stopped);
    assert!(!queue.is_acknowledged("jobs/a").await);
}

#[tokio::test(start_paused = true)]
async fn a_handler_that_returns_at_the_stop_is_not_acknowledged() {
    let queue = Queue::new().await;
    queue.add("jobs/a").await;
    let stop = sleep(SECOND).shared();
    let has_begun = AtomicBool::new(false);
    let handle = async |_: &_, _: &_| {
        has_begun.store(true, Ordering::SeqCst);
        stop.clone().await;
        Ok(())
    };
    assert_matches!(
        queue.worker.clone().run_until(handle, stop.clone()).await,
        WorkerExit::Stopped
    );
    assert!(has_begun.into_inner() && !queue.is_acknowledged("jobs/a").await);
}

#[tokio::test(start_paused = true)]
async fn a_worker_stops_during_an_outage() {
    let queue = Queue::new().await;
    queue.add("jobs/a").await;
    let handle = async |_: &_, _: &_| {
        queue.network.is_down.store(true, Ordering::SeqCst);
        pending().await
    };
    let began = Instant::now();
    let exit = queue.worker.clone().run_until(handle, sleep(SECOND)).await;
    assert_matches!(exit, WorkerExit::Stopped);
    assert!(began.elapsed() < 7 * SECOND, "{:?}", began.elapsed());
}

/// Works on 20 streams with four handlers that take a second. Returns the second in which
/// each call has begun.
async fn work_concurrently(queue: &Queue) -> Vec<u64> {
    for number in 10..30 {
        queue.add(&format!("jobs/{number}")).await;
    }
    let starts = Arc::new(Mutex::new(Vec::new()));
    let recorded = starts.clone();
    let began = Instant::now();
    let handle = async move |_: &_, _: &_| {
        recorded.lock().push(began.elapsed().as_secs());
        sleep(SECOND).await;
        Ok(())
    };
    let four = NonZeroUsize::new(4).unwrap();
    let stop = sleep(SECOND * 11 / 2);
    spawn(queue.worker.clone().run_concurrently(four, handle, stop)).await.unwrap();
    starts.lock().clone()
}

#[tokio::test(start_paused = true)]
async fn streams_run_concurrently_and_share_acknowledgements() {
    let queue = Queue::new().await;
    let starts = work_concurrently(&queue).await;
    assert_eq!(starts, (0..20).map(|call| call / 4).collect::<Vec<_>>());
    for number in 10..30 {
        assert!(queue.is_acknowledged(&format!("jobs/{number}")).await, "{number}");
    }
    let acks = queue.network.acks.load(Ordering::SeqCst);
    assert!(acks <= 11, "{acks} requests for 20 streams");
}

#[tokio::test(start_paused = true)]
async fn a_refused_acknowledgement_holds_back_no_other_stream() {
    let queue = Queue::new().await;
    *queue.network.refused.lock() = Some("jobs/12");
    assert_eq!(work_concurrently(&queue).await.len(), 20);
    for number in 10..30 {
        assert_eq!(queue.is_acknowledged(&format!("jobs/{number}")).await, number != 12);
    }
}
