//! The clients of a history: each stream has one on every node.

use std::fmt::Write as _;
use std::net::SocketAddr;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::time::Duration;

use futures::future::join_all;
use parking_lot::Mutex;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use serde_json::{Value, json};
use streamkeeper_testkit::{Client, Request, Response, spawn};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};

use super::model::{Call, Outcome};
use super::{Recorded, deadline, is_linearizable};

/// Number of streams; enough that a pause interrupts several writes.
const STREAMS: usize = 24;
/// Pause between two calls of a client, in milliseconds.
const PAUSE: Range<u64> = 100..400;
/// Time in which a signal reaches all threads of a node.
const SIGNAL_DELAY: Duration = Duration::from_millis(100);
/// Maximum time until a stream can be read. Only a failure of the cluster comes near it.
const READ_WITHIN: Duration = Duration::from_secs(90);

/// A history that is being recorded.
#[derive(Default)]
pub(crate) struct Recording {
    streams: Vec<Arc<RecordedStream>>,
    clients: Vec<JoinHandle<()>>,
    is_stopped: Arc<AtomicBool>,
    pauses: Vec<Range<Instant>>,
}

/// A stream with its calls.
struct RecordedStream {
    name: String,
    next_message: AtomicU32,
    calls: Mutex<Vec<Recorded>>,
}

impl Recording {
    /// Starts clients on new streams.
    pub(crate) fn start(seed: u64, addresses: &[SocketAddr]) -> Self {
        let mut rng = SmallRng::seed_from_u64(seed);
        let mut recording = Self::default();
        for number in 0..STREAMS {
            let name = format!("history/{seed}/{number}");
            let calls = Mutex::default();
            let stream = Arc::new(RecordedStream { name, next_message: AtomicU32::new(1), calls });
            for address in addresses {
                let is_stopped = recording.is_stopped.clone();
                recording.clients.push(spawn(stream.clone().run(
                    *address,
                    rng.random(),
                    is_stopped,
                )));
            }
            recording.streams.push(stream);
        }
        recording
    }

    /// Waits for `pause`, during which a node is paused.
    pub(crate) async fn while_paused<T>(&mut self, pause: impl Future<Output = T>) -> T {
        sleep(SIGNAL_DELAY).await;
        let begin = Instant::now();
        let result = pause.await;
        self.pauses.push(begin..Instant::now());
        result
    }

    /// The number of abandoned writes that must not take effect any more.
    pub(crate) fn abandoned_writes(&self) -> usize {
        let count = |stream: &Arc<RecordedStream>| {
            let calls = stream.calls.lock();
            let abandoned = calls.iter().filter(|one| one.outcome == Outcome::Abandoned);
            abandoned.filter(|one| deadline(one, &calls, &self.pauses).is_some()).count()
        };
        self.streams.iter().map(count).sum()
    }

    /// Lets each client end after its current call.
    pub(crate) fn stop(&self) {
        self.is_stopped.store(true, Ordering::SeqCst);
    }

    /// Ends the clients, reads each stream once more, and checks the history. Returns its figures,
    /// or the calls of a stream that is not linearizable.
    pub(crate) async fn check(&mut self, address: SocketAddr) -> Result<String, String> {
        self.stop();
        for client in self.clients.drain(..) {
            client.await.expect("each response is valid");
        }
        self.read_all(address).await;
        let mut count = 0;
        for stream in &self.streams {
            let calls = stream.calls.lock().clone();
            if !tokio::task::block_in_place(|| is_linearizable(&calls, &self.pauses)) {
                return Err(format!("{} is not linearizable:\n{}", stream.name, self.list(calls)));
            }
            count += calls.len();
        }
        Ok(format!(
            "{count} calls and {} abandoned writes are linearizable",
            self.abandoned_writes()
        ))
    }

    /// Reads each stream until it answers. Owns what it needs, so that it can run during a pause.
    pub(crate) fn read_all(&self, address: SocketAddr) -> impl Future<Output = ()> + use<> {
        let streams = self.streams.clone();
        let read = async move |stream: Arc<RecordedStream>| {
            let begun = Instant::now();
            while stream.send(&mut Client::new(address), Call::Read).await != Answer::Recorded {
                assert!(begun.elapsed() < READ_WITHIN, "{} cannot be read", stream.name);
                sleep(Duration::from_millis(PAUSE.start)).await;
            }
        };
        async move { drop(join_all(streams.into_iter().map(|stream| read(stream))).await) }
    }

    /// Prints calls and pauses, with their times since the first call.
    fn list(&self, mut calls: Vec<Recorded>) -> String {
        calls.sort_by_key(|one| one.time.start);
        let first = calls[0].time.start;
        let since = |time: &Range<Instant>| time.start - first..time.end - first;
        let mut text = String::new();
        for pause in &self.pauses {
            _ = writeln!(text, "{:.3?} a node is paused", since(pause));
        }
        for Recorded { call, outcome, time } in &calls {
            _ = writeln!(text, "{:.3?} {call:?}: {outcome:?}", since(time));
        }
        text
    }
}

/// The answer of a node, as far as a client acts on it.
#[derive(PartialEq, Eq)]
enum Answer {
    Recorded,
    /// Nothing was done, so the call is left out of the history.
    Refused,
    /// The connection has failed.
    Missing,
}

impl RecordedStream {
    /// Sends random calls until the test stops them, or the node fails.
    async fn run(self: Arc<Self>, address: SocketAddr, seed: u64, is_stopped: Arc<AtomicBool>) {
        let mut rng = SmallRng::seed_from_u64(seed);
        let mut client = Client::new(address);
        let message = || self.next_message.fetch_add(1, Ordering::Relaxed);
        let mut call = Call::Create(message());
        while !is_stopped.load(Ordering::SeqCst)
            && self.send(&mut client, call).await != Answer::Missing
        {
            sleep(Duration::from_millis(rng.random_range(PAUSE))).await;
            call = match rng.random_range(0..20) {
                0 => Call::Delete,
                1..4 => Call::Create(message()),
                4..10 => Call::Append(message()),
                10..12 => Call::BatchAppend(message()),
                _ => Call::Read,
            };
        }
    }

    async fn send(&self, client: &mut Client, call: Call) -> Answer {
        let start = Instant::now();
        let response = client.send(&self.request(call)).await;
        let time = start..Instant::now();
        let (outcome, answer) = match response.map(|response| outcome(call, &response)) {
            Ok(Some(outcome)) => (outcome, Answer::Recorded),
            Ok(None) => return Answer::Refused,
            Err(_) if call == Call::Read => return Answer::Missing,
            Err(_) => (Outcome::Unknown, Answer::Missing),
        };
        self.calls.lock().push(Recorded { call, outcome, time });
        answer
    }

    fn request(&self, call: Call) -> Request {
        let request = |method| Request::stream(method, &self.name);
        match call {
            Call::Create(message) => request("PUT").content("text/plain", format!("{message} ")),
            Call::Append(message) => request("POST").content("text/plain", format!("{message} ")),
            Call::BatchAppend(message) => {
                let text = format!("{message} ");
                let entry =
                    json!({ "stream": self.name, "contentType": "text/plain", "text": text });
                let batch = json!({ "entries": [entry] }).to_string();
                Request::stream("POST", "__ds/batch").content("application/json", batch)
            }
            Call::Delete => request("DELETE"),
            Call::Read => request("GET"),
        }
    }
}

/// Reads a response; `None` if the call has neither changed nor seen the stream.
fn outcome(call: Call, response: &Response) -> Option<Outcome> {
    let (status, code) = match call {
        Call::BatchAppend(_) if response.status == 200 => {
            let batch: Value = serde_json::from_slice(&response.body).expect("JSON");
            let result = &batch["results"][0];
            let code = result["code"].as_str().unwrap_or_default().to_owned();
            (result["status"].as_u64().expect("a status"), code)
        }
        _ => (u64::from(response.status), response.code()),
    };
    Some(match (call, status, code.as_str()) {
        // A page may end early, for example if its shard moves during the read.
        (Call::Read, 200, _) if response.header("stream-up-to-date").is_none() => return None,
        (Call::Read, 200, _) => {
            let text = response.text();
            let messages =
                text.split_whitespace().map(|message| message.parse().expect("a number"));
            Outcome::Found(messages.collect())
        }
        (Call::Create(_), 200, _) => Outcome::Exists,
        (_, 201 | 204, _) => Outcome::Done,
        (_, 404, _) => Outcome::NotFound,
        (Call::Read, 503, _) => return None,
        (_, 503, "outcome_unknown") => Outcome::Abandoned,
        (_, 503, "storage_unavailable") => Outcome::Unknown,
        (_, 503 | 507, _) => return None,
        _ => panic!("{call:?}: {}", response.summary()),
    })
}
