//! Subscriptions with webhooks on one host: a healthy one, one that is down on some days, and
//! several that always fail.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use parking_lot::Mutex;
use rand::RngExt;
use rand::rngs::SmallRng;
use serde_json::{Value, json};
use streamkeeper::{Timestamp, TokenError, TokenScope, TraceContext, WebhookOutcome, Webhooks};
use streamkeeper_testkit::{Request, Response};
use tokio::time::sleep;

use super::client::Client;
use super::model::{StreamModel, position};
use super::plan::Feature;
use super::state::{SECOND, Simulation};

const HEALTHY: &str = "healthy";
const FLAKY: &str = "flaky";
/// The number of subscriptions whose webhooks always fail.
const FAILING: usize = 8;
/// The day from which they are removed. A subscription's log takes up to 64 KiB, which theirs would
/// reach only after months. That would look like a leak.
const FAILING_UNTIL: u32 = 14;

/// The time within which a healthy webhook is called while nothing else is wrong.
const PROMPT: Duration = Duration::from_secs(3);

/// The receivers of all webhooks. No request leaves the process.
#[derive(Default)]
pub(super) struct Receivers(Mutex<Received>);

#[derive(Default)]
struct Received {
    /// The position up to which each subscription has processed each stream, by stream.
    done: BTreeMap<String, BTreeMap<String, u64>>,
    is_flaky_down: bool,
    are_failing_removed: bool,
    /// Whether a fault may have made the server forget an acknowledgement.
    may_repeat: bool,
    /// The same for the flaky receiver, which receives its repetitions only when it works again.
    may_repeat_to_flaky: bool,
    repeats: Vec<String>,
}

impl Receivers {
    /// Accepts repeated deliveries until the next audit in which their receiver works.
    pub(super) fn allow_repeats(&self) {
        let mut received = self.0.lock();
        received.may_repeat = true;
        received.may_repeat_to_flaky = true;
    }

    pub(super) fn forget(&self, stream: &str) {
        self.0.lock().done.remove(stream);
    }

    fn has_processed(&self, subscription: &str, stream: &StreamModel) -> bool {
        let received = self.0.lock();
        let done = received.done.get(&stream.name).and_then(|done| done.get(subscription));
        done.copied().unwrap_or(0) >= stream.tail
    }
}

#[async_trait]
impl Webhooks for Receivers {
    fn check_url(&self, _: &str) -> Result<(), String> {
        Ok(())
    }

    async fn deliver(&self, _: &str, body: Bytes, _: Option<&TraceContext>) -> WebhookOutcome {
        sleep(Duration::from_millis(10)).await;
        let wake: Value = serde_json::from_slice(&body).expect("a wake is JSON");
        let id = wake["subscription_id"].as_str().expect("a wake names its subscription");
        let received = &mut *self.0.lock();
        if id != HEALTHY && (id != FLAKY || received.is_flaky_down) {
            return WebhookOutcome::Failed("404 Not Found".into());
        }
        let may_repeat = received.may_repeat || (id == FLAKY && received.may_repeat_to_flaky);
        let streams = wake["streams"].as_array().into_iter().flatten();
        for stream in streams.filter(|stream| stream["has_pending"] == true) {
            let path = stream["path"].as_str().expect("a stream has a path");
            let tail = stream["tail_offset"].as_str().and_then(position).expect("and a tail");
            let before = received.done.entry(path.into()).or_default().insert(id.into(), tail);
            if before == Some(tail) && !may_repeat {
                received.repeats.push(format!("{path} to {id}"));
            }
        }
        WebhookOutcome::Done
    }

    fn issue_token(&self, _: &TokenScope, _: Timestamp) -> String {
        "unused".into()
    }

    fn verify_token(&self, _: &str, _: Timestamp) -> Result<TokenScope, TokenError> {
        Err(TokenError::Invalid)
    }

    fn kid(&self) -> String {
        "unused".into()
    }

    fn jwks(&self) -> String {
        json!({ "keys": [] }).to_string()
    }
}

/// The ids and patterns of the subscriptions.
fn subscriptions(sim: &Simulation) -> Vec<(String, &'static str)> {
    let working = [HEALTHY, FLAKY].map(|id| (id.to_owned(), "jobs/*"));
    let count = if sim.receivers.0.lock().are_failing_removed { 0 } else { FAILING };
    let failing = (0..count).map(|index| (format!("failing-{index}"), "alarms/*"));
    working.into_iter().chain(failing).filter(|_| sim.plan.has(Feature::Webhooks)).collect()
}

async fn ask(sim: &Rc<Simulation>, method: &str, target: &str, body: String) -> Response {
    let path = format!("__ds/subscriptions/{target}");
    let request = Request::stream(method, &path).body(body);
    Client::reliable(sim).send(&path, request).await.expect("nothing is lost")
}

pub(super) async fn set_up(sim: &Rc<Simulation>) {
    for (id, pattern) in subscriptions(sim) {
        let webhook = json!({ "url": format!("http://localhost/{id}") });
        let body = json!({ "type": "webhook", "pattern": pattern, "webhook": webhook });
        ask(sim, "PUT", &id, body.to_string()).await.expect(201);
    }
    let alarm = StreamModel::new("alarms/0".into(), false);
    Client::reliable(sim).create(alarm, Some("never acknowledged".into())).await;
}

pub(super) async fn unsubscribe(sim: &Rc<Simulation>) {
    for (id, _) in subscriptions(sim) {
        ask(sim, "DELETE", &id, String::new()).await.expect(204);
    }
}

/// Removes the failing subscriptions once their time has come.
pub(super) async fn remove_failing(sim: &Rc<Simulation>, day: u32) {
    if day < FAILING_UNTIL {
        return;
    }
    for (id, _) in subscriptions(sim).iter().filter(|(id, _)| id.starts_with("failing")) {
        ask(sim, "DELETE", id, String::new()).await.expect(204);
    }
    sim.receivers.0.lock().are_failing_removed = true;
}

/// Decides whether the flaky receiver works today.
pub(super) fn choose_failures(sim: &Simulation, rng: &mut SmallRng) {
    sim.receivers.0.lock().is_flaky_down = rng.random_ratio(1, 3);
}

/// Returns the number of streams that the healthy subscription tracks.
pub(super) async fn links(sim: &Rc<Simulation>) -> u64 {
    if !sim.plan.has(Feature::Webhooks) {
        return 0;
    }
    let response = ask(sim, "GET", &format!("{HEALTHY}?limit=1000"), String::new()).await;
    let described: Value = serde_json::from_slice(&response.expect(200).body).expect("JSON");
    described["streams"].as_array().map_or(0, |streams| streams.len() as u64)
}

/// Checks that a job that was just written reaches the healthy receiver, whatever the others do.
pub(super) async fn expect_prompt_delivery(sim: &Simulation, name: &str) {
    sleep(PROMPT).await;
    // After a fault, the subscription may be waiting for a retry of its own.
    let is_calm = !sim.receivers.0.lock().may_repeat;
    let stream = sim.stream(name).filter(|_| is_calm && sim.calm_since().is_some());
    if stream.is_some_and(|stream| !sim.receivers.has_processed(HEALTHY, &stream)) {
        sim.fail(name, format!("the healthy webhook was not called within {PROMPT:?}"));
    }
}

/// Checks that every working receiver has processed every job, and none twice without a reason.
pub(super) fn expect_all_deliveries(sim: &Simulation) {
    let is_flaky_down = sim.receivers.0.lock().is_flaky_down;
    let working = if is_flaky_down { &[HEALTHY][..] } else { &[HEALTHY, FLAKY] };
    let jobs = sim.names().into_iter().filter(|name| name.starts_with("jobs/"));
    let jobs = jobs.filter_map(|name| sim.stream(&name));
    for job in jobs.filter(|job| !job.may_have_expired(sim.now() + SECOND)) {
        if let Some(id) = working.iter().find(|id| !sim.receivers.has_processed(id, &job)) {
            sim.fail(&job.name, format!("it was not delivered to {id}"));
        }
    }
    let received = &mut *sim.receivers.0.lock();
    assert!(received.repeats.is_empty(), "delivered again: {:?}", received.repeats);
    received.may_repeat = false;
    received.may_repeat_to_flaky &= is_flaky_down;
}
