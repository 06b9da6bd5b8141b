//! A worker of a subscription in a cluster. It must get every job that was acknowledged.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Arc;

use serde_json::{Value, json};
use streamkeeper_testkit::Request;
use streamkeeper_testkit::token::position;
use tokio::time::sleep;

use crate::cluster::subscriptions::ack_of;
use crate::crash::ledger::Ledger;
use crate::crash::progress::{PAUSE, complete, send, send_or};

/// It is on the last shard and the queues on the first ones, which a backup sees earlier.
const SUBSCRIPTION: &str = "__ds/subscriptions/jobs8";
pub(crate) const QUEUES: [&str; 3] = ["jobs/9", "jobs/8", "jobs/0"];

/// Appends numbered jobs, and works for their subscription.
#[derive(Debug, Default, Clone)]
pub(crate) struct Worker {
    last: u64,
    /// The acknowledged jobs that it has not got yet.
    waiting: BTreeSet<u64>,
}

impl Worker {
    pub(crate) async fn subscribe(address: SocketAddr) -> Self {
        let config = json!({
            "type": "pull-wake", "pattern": "jobs/*", "wake_stream": "wakes", "lease_ttl_ms": 3000,
        });
        let streams = QUEUES.into_iter().chain(["wakes"]).map(|name| (name, json!([])));
        for (name, body) in streams.chain([(SUBSCRIPTION, config)]) {
            let put = Request::stream("PUT", name).content("application/json", body.to_string());
            complete(name, async || send(address, put.clone()).await).await;
        }
        Self::default()
    }

    /// Runs until the phase ends.
    pub(crate) async fn run(mut self, ledger: Arc<Ledger>, addresses: Vec<SocketAddr>) -> Self {
        for turn in (0..).take_while(|_| !ledger.is_over()) {
            let address = addresses[turn % addresses.len()];
            self.add_job(address, QUEUES[turn % QUEUES.len()]).await;
            self.work(address).await;
            sleep(PAUSE).await;
        }
        self
    }

    /// Gets the waiting jobs, and then a new one of each queue. In the other order, a new job would
    /// hide a lost wake.
    pub(crate) async fn settle(&mut self, address: SocketAddr) {
        self.finish(address).await;
        for queue in QUEUES {
            complete(queue, async || self.add_job(address, queue).await).await;
        }
        self.finish(address).await;
    }

    async fn finish(&mut self, address: SocketAddr) {
        let what = format!("the worker does not get all of the jobs {:?}", self.waiting);
        let attempt = async || {
            if !self.waiting.is_empty() {
                self.work(address).await;
            }
            self.waiting.is_empty().then_some(())
        };
        complete(&what, attempt).await;
    }

    /// Fails if a cursor is beyond the end of its stream.
    pub(crate) async fn check_cursors(address: SocketAddr) {
        let get = async |request: Request| {
            complete(request.target(), async || send(address, request.clone()).await).await
        };
        let found = get(Request::stream("GET", SUBSCRIPTION)).await;
        let found: Value = serde_json::from_slice(&found.body).unwrap();
        for link in found["streams"].as_array().unwrap() {
            let tail = get(Request::stream("HEAD", text(link, "path"))).await.position();
            let cursor = position(text(link, "acked_offset"));
            assert!(cursor <= tail, "a cursor is beyond the tail {tail:?}: {link}");
        }
    }

    async fn add_job(&mut self, address: SocketAddr, queue: &str) -> Option<()> {
        self.last += 1;
        send(
            address,
            Request::stream("POST", queue).content("application/json", self.last.to_string()),
        )
        .await?;
        self.waiting.insert(self.last);
        Some(())
    }

    async fn work(&mut self, address: SocketAddr) -> Option<()> {
        let post = |route: &str, body: Value| {
            Request::stream("POST", &format!("{SUBSCRIPTION}/{route}"))
                .content("application/json", body.to_string())
        };
        let claim = send_or(address, post("claim", json!({"worker": "w"})), &[409]).await;
        let claim = claim.filter(|claim| claim.status == 200)?;
        let claim: Value = serde_json::from_slice(&claim.body).unwrap();
        for link in claim["streams"].as_array().unwrap() {
            if link["has_pending"] == true {
                let target =
                    format!("{}?offset={}", text(link, "path"), text(link, "acked_offset"));
                let page = send(address, Request::stream("GET", &target)).await?;
                let jobs: Vec<u64> = serde_json::from_slice(&page.body).unwrap();
                self.waiting.retain(|job| !jobs.contains(job));
            }
        }
        let token = format!("Bearer {}", text(&claim, "token"));
        // The lease may have ended.
        let ack = post("ack", ack_of(&claim)).header("Authorization", token);
        send_or(address, ack, &[401, 409]).await.map(drop)
    }
}

fn text<'a>(object: &'a Value, key: &str) -> &'a str {
    object[key].as_str().unwrap_or_else(|| panic!("no {key} in {object}"))
}
