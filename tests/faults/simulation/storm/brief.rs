//! Clients of short-lived streams, over HTTP.

use std::rc::Rc;
use std::time::Duration;

use rand::Rng;
use streamkeeper_testkit::Response;
use tokio::time::sleep;

use crate::simulation::client::Client;
use crate::simulation::state::{Millis, Simulation};
use crate::storm::kit::{Call, CallResult, Seen};

/// The TTL of expiring streams.
pub(super) const TTL: Duration = Duration::from_secs(1);

/// The names of the short-lived streams, with the TTL of their incarnations.
pub(super) const NAMES: [(&str, Option<Duration>); 6] = [
    ("brief/0", None),
    ("brief/1", None),
    ("brief/ttl/0", Some(TTL)),
    ("brief/ttl/1", Some(TTL)),
    ("brief/ttl/2", Some(TTL)),
    ("brief/ttl/3", Some(TTL)),
];

/// A client of one name.
pub(super) struct ShortLivedClient {
    sim: Rc<Simulation>,
    id: usize,
    pub(super) name: &'static str,
    ttl: Option<Duration>,
    client: Client,
    pub(super) calls: Vec<Call>,
}

impl ShortLivedClient {
    pub(super) fn new(sim: &Rc<Simulation>, id: usize) -> Self {
        let (name, ttl) = NAMES[id % NAMES.len()];
        Self { sim: sim.clone(), id, name, ttl, client: Client::new(sim), calls: Vec::new() }
    }

    /// Performs random operations until the storm ends.
    pub(super) async fn run(&mut self, storm_end: Millis) {
        for i in 0.. {
            if self.sim.now() > storm_end {
                return;
            }
            let text = format!("{}.{i};", self.id);
            let begin = self.sim.server().storage.tick();
            let at = self.sim.now();
            let result = match self.client.rng.random_range(0..100) {
                0..20 => self.create(text).await,
                20..60 => self.append(text).await,
                60..68 => self.delete().await,
                _ => self.read().await,
            };
            let end = self.sim.server().storage.tick();
            let until = self.sim.now();
            self.calls.push(Call { begin, end, at, until, result });
            sleep(self.pause()).await;
        }
    }

    fn pause(&mut self) -> Duration {
        let millis = match self.client.rng.random_range(0..100) {
            0..20 => 100..300,
            20..40 if self.ttl.is_some() => 850..1_400,
            _ => 0..40,
        };
        Duration::from_millis(self.client.rng.random_range(millis))
    }

    async fn create(&mut self, text: String) -> CallResult {
        let mut headers = vec![("content-type", "text/plain".to_owned())];
        if let Some(ttl) = self.ttl {
            headers.push(("stream-ttl", ttl.as_secs().to_string()));
        }
        if self.client.rng.random_ratio(1, 20) {
            headers.push(("stream-closed", "true".to_owned()));
        }
        let answer = self.client.ask("PUT", self.name, &headers, &text).await;
        let Some(answer) = answer else { return CallResult::Unknown(Some(text)) };
        match (answer.status, answer.code().as_str()) {
            (201, _) => CallResult::Wrote(text, answer.position()),
            (200, _) if answer.closed() => CallResult::Refused(Some(text), Seen::Closed),
            (200, _) | (_, "stream_exists") => CallResult::Refused(Some(text), Seen::Present),
            _ => failed(&answer, Some(text)),
        }
    }

    async fn append(&mut self, text: String) -> CallResult {
        let mut headers = vec![("content-type", "text/plain".to_owned())];
        if self.client.rng.random_ratio(1, 30) {
            headers.push(("stream-closed", "true".to_owned()));
        }
        let answer = self.client.ask("POST", self.name, &headers, &text).await;
        let Some(answer) = answer else { return CallResult::Unknown(Some(text)) };
        match (answer.status, answer.code().as_str()) {
            (204, _) => CallResult::Wrote(text, answer.position()),
            (_, "stream_not_found") => CallResult::Refused(Some(text), Seen::Absent),
            (_, "stream_closed") => CallResult::Refused(Some(text), Seen::Closed),
            _ => failed(&answer, Some(text)),
        }
    }

    async fn delete(&mut self) -> CallResult {
        let answer = self.client.ask("DELETE", self.name, &[], "").await;
        let Some(answer) = answer else { return CallResult::Unknown(None) };
        match (answer.status, answer.code().as_str()) {
            (204, _) => CallResult::Deleted,
            (_, "stream_not_found") => CallResult::Refused(None, Seen::Absent),
            _ => failed(&answer, None),
        }
    }

    async fn read(&mut self) -> CallResult {
        let path = format!("{}?offset=-1", self.name);
        let answer = self.client.ask("GET", &path, &[], "").await;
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
pub(super) fn failed(answer: &Response, text: Option<String>) -> CallResult {
    match answer.code().as_str() {
        "restarting" | "quarantined" | "overloaded" | "storage_full" | "storage_not_ready"
        | "shutting_down" => CallResult::Refrained(text),
        "outcome_unknown" | "storage_unavailable" | "storage_conflict" | "storage_fenced" => {
            CallResult::Unknown(text)
        }
        _ => panic!("{answer:?}"),
    }
}
