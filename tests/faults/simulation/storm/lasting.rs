//! Clients of long-lived streams, over HTTP: idempotent producers that retry until the outcome is
//! known, and readers that read until the end.

use std::rc::Rc;
use std::time::Duration;

use rand::RngExt;
use streamkeeper_protocol::stream::Record;
use streamkeeper_testkit::Response;
use streamkeeper_testkit_embedded::history::{self, Call, CallResult, Durable, Seen};
use tokio::time::sleep;

use crate::simulation::client::Client;
use crate::simulation::state::{Millis, Simulation};
use crate::storm::kit::name;

/// The names of the long-lived streams. They include the fates.
pub(super) const NAMES: [&str; 12] = [
    "calm/0", "calm/1", "calm/2", "calm/3", "panics/0", "fails/0", "fails/1", "killed/0",
    "killed/1", "stops/0", "doomed/0", "cursed/0",
];

/// Writes to one stream until the storm ends, and retries each message until it is known to be
/// written.
pub(super) struct Producer {
    sim: Rc<Simulation>,
    id: usize,
    name: &'static str,
    client: Client,
    calls: Vec<Call>,
}

impl Producer {
    pub(super) fn new(sim: &Rc<Simulation>, id: usize) -> Self {
        let name = NAMES[id % NAMES.len()];
        Self { sim: sim.clone(), id, name, client: Client::new(sim), calls: Vec::new() }
    }

    pub(super) async fn run(&mut self, storm_end: Millis) {
        self.create().await;
        for seq in 0.. {
            if self.sim.now() > storm_end {
                break;
            }
            let text = format!("{}.{seq};", self.id);
            let begin = self.sim.server().storage.tick();
            let at = self.sim.now();
            self.append(seq, &text).await;
            let end = self.sim.server().storage.tick();
            let until = self.sim.now();
            let result = CallResult::Wrote(text, None);
            self.calls.push(Call { begin, end, at, until, result });
            sleep(Duration::from_millis(self.client.rng.random_range(0..400))).await;
        }
    }

    /// Creates the stream. Several producers do this; one succeeds, and the others get a
    /// confirmation.
    async fn create(&mut self) {
        let headers = [("content-type", "text/plain".to_owned())];
        loop {
            let answer = self.client.ask("PUT", self.name, &headers, "").await;
            if answer.is_some_and(|answer| answer.status < 300) {
                return;
            }
            self.wait().await;
        }
    }

    async fn append(&mut self, seq: u64, text: &str) {
        let headers = [
            ("content-type", "text/plain".to_owned()),
            ("producer-id", format!("producer-{}", self.id)),
            ("producer-epoch", "0".to_owned()),
            ("producer-seq", seq.to_string()),
        ];
        for attempt in 1.. {
            let answer = self.client.ask("POST", self.name, &headers, text).await;
            match answer {
                Some(answer) if answer.status == 200 => return,
                Some(answer) if answer.status == 204 => {
                    assert!(attempt > 1, "a duplicate of nothing: {answer:?}");
                    return;
                }
                Some(answer) => unavailable(self.name, &answer),
                None => {}
            }
            self.wait().await;
        }
    }

    /// Closes the stream, so that its readers finish.
    pub(super) async fn close(&mut self) {
        loop {
            let headers = [("stream-closed", "true".to_owned())];
            let answer = self.client.ask("POST", self.name, &headers, "").await;
            if answer.is_some_and(|answer| answer.status == 204) {
                return;
            }
            self.wait().await;
        }
    }

    async fn wait(&mut self) {
        sleep(Duration::from_millis(self.client.rng.random_range(5..100))).await;
    }
}

/// Reads one stream by long-poll, from its beginning to its end.
pub(super) struct Reader {
    sim: Rc<Simulation>,
    name: &'static str,
    client: Client,
    /// The content read so far.
    content: String,
    offset: String,
    calls: Vec<Call>,
}

impl Reader {
    pub(super) fn new(sim: &Rc<Simulation>, id: usize) -> Self {
        let name = NAMES[id % NAMES.len()];
        let content = String::new();
        let calls = Vec::new();
        Self {
            sim: sim.clone(),
            name,
            client: Client::new(sim),
            content,
            offset: "-1".to_owned(),
            calls,
        }
    }

    pub(super) async fn run(&mut self) {
        while !self.read().await {
            if self.client.rng.random_ratio(1, 4) {
                // Pauses, so that the stream may become dormant.
                sleep(Duration::from_millis(self.client.rng.random_range(0..800))).await;
            }
        }
    }

    /// Reads once. Returns whether the stream has ended.
    async fn read(&mut self) -> bool {
        let begin = self.sim.server().storage.tick();
        let at = self.sim.now();
        let path = format!("{}?offset={}&live=long-poll", self.name, self.offset);
        let answer = self.client.ask("GET", &path, &[], "").await;
        let Some(answer) = answer else { return false };
        match (answer.status, answer.code().as_str()) {
            (200, _) => {}
            (204, _) => assert_eq!(answer.text(), ""),
            // The stream has not been created yet.
            (_, "stream_not_found") if self.content.is_empty() => {
                sleep(Duration::from_millis(20)).await;
                return false;
            }
            _ => {
                unavailable(self.name, &answer);
                sleep(Duration::from_millis(self.client.rng.random_range(5..100))).await;
                return false;
            }
        }
        self.content.push_str(&answer.text());
        self.offset = answer.next_offset().to_string();
        assert_eq!(answer.position(), Some(self.content.len() as u64), "{answer:?}");
        if answer.up_to_date() {
            let seen = Seen::Content(self.content.clone(), answer.closed());
            let end = self.sim.server().storage.tick();
            let until = self.sim.now();
            self.calls.push(Call { begin, end, at, until, result: CallResult::Saw(seen) });
        }
        answer.closed()
    }
}

/// Checks the results of the clients against the durable records, and the policy's verdicts.
pub(super) fn check(sim: &Simulation, producers: &[Producer], readers: &[Reader]) {
    let journal = sim.server().storage.journal();
    for stream in NAMES {
        let records = history::records_of(&name(stream), &journal);
        let content = content(&records);
        let producers = producers.iter().filter(|producer| producer.name == stream);
        let mut calls: Vec<Call> = producers.flat_map(|producer| producer.calls.clone()).collect();
        let sent = calls.len();
        for reader in readers.iter().filter(|reader| reader.name == stream) {
            assert_eq!(reader.content, content, "{stream}: a reader has missed something");
            calls.extend_from_slice(&reader.calls);
        }
        history::check(None, &records, &calls);
        assert_eq!(content.matches(';').count(), sent, "{stream}: more than was sent");
        sim.book.check(stream);
    }
}

fn content(records: &[&Durable]) -> String {
    let batches = records.iter().filter_map(|durable| durable.entry.record.batch());
    let bytes = batches.flat_map(|batch| batch.payload().to_vec()).collect();
    let deleted = records.iter().any(|durable| matches!(durable.entry.record, Record::Deleted));
    assert!(!deleted, "these are never deleted");
    String::from_utf8(bytes).expect("texts are written")
}

/// Checks an error response: temporary errors are allowed, except for streams without faults.
fn unavailable(name: &str, answer: &Response) {
    assert!(!name.starts_with("calm"), "{name}: {answer:?}");
    let code = answer.code();
    let quarantined = name.starts_with("doomed") || name.starts_with("cursed");
    let allowed = match code.as_str() {
        "quarantined" => quarantined,
        "restarting" | "outcome_unknown" | "storage_full" => true,
        "storage_unavailable" | "storage_not_ready" | "storage_conflict" => true,
        _ => false,
    };
    assert!(allowed, "{name}: {answer:?}");
}
