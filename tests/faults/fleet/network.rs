//! The network between the workers and the site. It loses and delays requests and responses, and
//! checks that the server never confirms two holds of one stream.

use std::collections::BTreeMap;
use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use bytes::Bytes;
use futures::{FutureExt, StreamExt, TryStreamExt, stream};
use http::{Request, Response, StatusCode};
use parking_lot::Mutex;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use serde_json::Value;
use streamkeeper_client::transport::{ServiceTransport, Transport, TransportBody, TransportError};
use streamkeeper_testkit::spawn;
use tokio::sync::watch;
use tokio::time::sleep;

use super::LEASE;
use super::ledger::Ledger;

pub(super) type Reply = Result<Response<TransportBody>, TransportError>;

/// The systems that serve the streams and the subscription.
#[derive(Clone)]
pub(super) struct Routes {
    pub(super) streams: Router,
    pub(super) subscription: Router,
}

/// A worker's id, and a fence.
type Hold = (String, u64);

pub(super) struct Network {
    ledger: Arc<Ledger>,
    rng: Mutex<SmallRng>,
    /// `None` while the site is down. Each change breaks all connections.
    routes: watch::Sender<Option<Routes>>,
    holds: Mutex<Holds>,
}

/// The holds that responses have named.
#[derive(Default)]
struct Holds {
    /// Counts the deliveries and the responses.
    time: u64,
    streams: BTreeMap<Hold, String>,
    /// The latest hold of each stream, and the time of the response that has first named it.
    latest: BTreeMap<String, (Hold, u64)>,
}

impl Network {
    pub(super) fn new(ledger: Arc<Ledger>, seed: u64) -> Arc<Self> {
        let rng = Mutex::new(SmallRng::seed_from_u64(seed));
        Arc::new(Self { ledger, rng, routes: watch::Sender::new(None), holds: Mutex::default() })
    }

    pub(super) fn connect(&self, routes: Routes) {
        self.routes.send_replace(Some(routes));
    }

    pub(super) fn disconnect(&self) {
        self.routes.send_replace(None);
    }

    /// A restore revives holds that had successors.
    pub(super) fn forget_holds(&self) {
        *self.holds.lock() = Holds::default();
    }

    pub(super) async fn send(self: Arc<Self>, request: Request<Bytes>) -> Reply {
        let fate =
            if self.ledger.is_calm() { u32::MAX } else { self.rng.lock().random_range(0..120) };
        let latency = Duration::from_millis(self.rng.lock().random_range(0..8));
        let long = LEASE.mul_f64(self.rng.lock().random_range(0.0..2.0));
        let reset = Err(TransportError::interrupted("connection reset"));
        let routes = self.routes.subscribe();
        match fate {
            0 => reset,
            1 => pending().await,
            // The request arrives long after its sender has given up.
            2 | 3 => {
                spawn(self.deliver(routes, request, long).map(drop));
                reset
            }
            4 | 5 => self.deliver(routes, request, latency).await.and(reset),
            6 => self.deliver(routes, request, long).await,
            _ => {
                let reply = self.deliver(routes, request, latency).await;
                sleep(if fate == 7 { long } else { latency }).await;
                reply
            }
        }
    }

    async fn deliver(
        self: Arc<Self>,
        mut routes: watch::Receiver<Option<Routes>>,
        request: Request<Bytes>,
        delay: Duration,
    ) -> Reply {
        let Some(Routes { streams, subscription }) = routes.borrow_and_update().clone() else {
            return Err(TransportError::not_sent("connection refused"));
        };
        let served = async {
            sleep(delay).await;
            if request.uri().path().ends_with("/work") {
                return self.work(subscription, request).await;
            }
            let is_control = request.uri().path().contains("/__ds/");
            ServiceTransport::new(if is_control { subscription } else { streams })
                .send(request)
                .await
        };
        tokio::select! {
            biased;
            _ = routes.changed() => Err(TransportError::interrupted("the server has gone")),
            reply = served => reply,
        }
    }

    async fn work(&self, router: Router, request: Request<Bytes>) -> Reply {
        let sent: Value = serde_json::from_slice(request.body()).unwrap();
        let delivered_at = self.holds.lock().tick();
        let (head, body) = ServiceTransport::new(router).send(request).await?.into_parts();
        let body = body.try_collect::<Vec<Bytes>>().await?.concat();
        if head.status == StatusCode::OK {
            let response: Value = serde_json::from_slice(&body).unwrap();
            let worker = sent["worker"].as_str().unwrap();
            let results = &sent["results"];
            if results[0].is_object() || response["granted"][0].is_object() {
                self.ledger.note(format_args!("{worker}: {results} -> {response}"));
            }
            if let Some(rule) = self.holds.lock().check(worker, &response, delivered_at) {
                self.ledger.report(rule);
            }
        }
        Ok(Response::from_parts(head, stream::iter([Ok(body.into())]).boxed()))
    }
}

impl Holds {
    fn tick(&mut self) -> u64 {
        self.time += 1;
        self.time
    }

    /// Describes a hold that the response confirms, although its stream had a later one before the
    /// request arrived.
    fn check(&mut self, worker: &str, response: &Value, delivered_at: u64) -> Option<String> {
        let now = self.tick();
        let hold = |fence: &Value| (worker.to_owned(), fence.as_u64().unwrap());
        for grant in response["granted"].as_array().unwrap() {
            let stream = grant["stream"].as_str().unwrap().to_owned();
            if self.streams.insert(hold(&grant["fence"]), stream.clone()).is_none() {
                self.latest.insert(stream, (hold(&grant["fence"]), now));
            }
        }
        response["held"].as_array().unwrap().iter().map(hold).find_map(|held| {
            let stream = self.streams.get(&held)?;
            let (latest, since) = &self.latest[stream];
            let is_wrong = *latest != held && *since < delivered_at;
            is_wrong.then(|| format!("{stream} has the holds {held:?} and {latest:?}"))
        })
    }
}
