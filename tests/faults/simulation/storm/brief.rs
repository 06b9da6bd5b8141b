//! Clients of short-lived streams, over HTTP.

use std::rc::Rc;
use std::time::Duration;

use rand::RngExt;
use streamkeeper::StreamName;
use streamkeeper_testkit::Response;
use streamkeeper_testkit_embedded::history::{CallResult, Seen};
use streamkeeper_testkit_embedded::racing::{Racer, Target, Transport};
use tokio::time::sleep;

use crate::simulation::client::Client;
use crate::simulation::state::{Millis, Simulation};
use crate::storm::kit::name;

/// The TTL of expiring streams.
pub(super) const TTL: Duration = Duration::from_secs(1);

/// The names of the short-lived streams.
pub(super) const NAMES: [&str; 6] =
    ["brief/0", "brief/1", "brief/ttl/0", "brief/ttl/1", "brief/ttl/2", "brief/ttl/3"];

pub(super) fn target(text: &str) -> Target {
    Target { name: name(text), ttl: text.starts_with("brief/ttl/").then_some(TTL) }
}

/// Runs a client of one name until the storm ends.
pub(super) async fn race(sim: &Rc<Simulation>, id: usize, storm_end: Millis) -> Racer<Client> {
    let target = target(NAMES[id % NAMES.len()]);
    let mut racer = Racer::new(Client::new(sim), id, sim.plan.seed);
    while sim.now() <= storm_end {
        racer.call(&target, &sim.server().storage).await;
        let millis = match racer.rng.random_range(0..100) {
            0..20 => 100..300,
            20..40 if target.ttl.is_some() => 850..1_400,
            _ => 0..40,
        };
        sleep(Duration::from_millis(racer.rng.random_range(millis))).await;
    }
    racer
}

impl Transport for Client {
    fn now(&self) -> Millis {
        self.sim.now()
    }

    async fn create(&mut self, target: &Target, text: String, closed: bool) -> CallResult {
        let mut headers = vec![("content-type", "text/plain".to_owned())];
        if let Some(ttl) = target.ttl {
            headers.push(("stream-ttl", ttl.as_secs().to_string()));
        }
        if closed {
            headers.push(("stream-closed", "true".to_owned()));
        }
        let answer = self.ask("PUT", target.name.as_str(), &headers, &text).await;
        let Some(answer) = answer else { return CallResult::Unknown(Some(text)) };
        match (answer.status, answer.code().as_str()) {
            (201, _) => CallResult::Wrote(text, answer.position()),
            (200, _) if answer.closed() => CallResult::Refused(Some(text), Seen::Closed),
            (200, _) | (_, "stream_exists") => CallResult::Refused(Some(text), Seen::Present),
            _ => failed(&answer, Some(text)),
        }
    }

    async fn append(&mut self, name: &StreamName, text: String, close: bool) -> CallResult {
        let mut headers = vec![("content-type", "text/plain".to_owned())];
        if close {
            headers.push(("stream-closed", "true".to_owned()));
        }
        let answer = self.ask("POST", name.as_str(), &headers, &text).await;
        let Some(answer) = answer else { return CallResult::Unknown(Some(text)) };
        match (answer.status, answer.code().as_str()) {
            (204, _) => CallResult::Wrote(text, answer.position()),
            (_, "stream_not_found") => CallResult::Refused(Some(text), Seen::Absent),
            (_, "stream_closed") => CallResult::Refused(Some(text), Seen::Closed),
            _ => failed(&answer, Some(text)),
        }
    }

    async fn delete(&mut self, name: &StreamName) -> CallResult {
        let answer = self.ask("DELETE", name.as_str(), &[], "").await;
        let Some(answer) = answer else { return CallResult::Unknown(None) };
        match (answer.status, answer.code().as_str()) {
            (204, _) => CallResult::Deleted,
            (_, "stream_not_found") => CallResult::Refused(None, Seen::Absent),
            _ => failed(&answer, None),
        }
    }

    async fn read(&mut self, name: &StreamName) -> CallResult {
        let path = format!("{name}?offset=-1");
        let answer = self.ask("GET", &path, &[], "").await;
        let Some(answer) = answer else { return CallResult::Unknown(None) };
        match (answer.status, answer.code().as_str()) {
            (200, _) => {
                assert!(answer.up_to_date(), "a brief stream is small");
                let closed = answer.closed();
                CallResult::Saw(Seen::Content(answer.text(), closed))
            }
            (_, "stream_not_found") => CallResult::Saw(Seen::Absent),
            _ => failed(&answer, None),
        }
    }
}

/// Maps an error response that does not depend on the stream's state.
fn failed(answer: &Response, text: Option<String>) -> CallResult {
    match answer.code().as_str() {
        "restarting" | "quarantined" | "overloaded" | "storage_full" | "storage_not_ready"
        | "shutting_down" => CallResult::Refrained(text),
        "outcome_unknown" | "storage_unavailable" | "storage_conflict" | "storage_fenced" => {
            CallResult::Unknown(text)
        }
        _ => panic!("{answer:?}"),
    }
}
