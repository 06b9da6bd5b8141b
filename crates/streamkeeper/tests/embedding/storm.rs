//! Storms: many clients run random operations on a few streams, on a storage that is slow and
//! crashes. Their results are checked against the durable records.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use streamkeeper::supervisor::{Backoff, StandardPolicy};
use streamkeeper::{
    AppendError, AppendRequest, CreateError, CreateRequest, DeleteError, ReadError, ReadFrom,
    StreamName, Streamkeeper,
};
use streamkeeper_protocol::stream::{AppendRejection, CreateRejection, StreamId};
use streamkeeper_storage::Entry;
use streamkeeper_testkit::spawn;
use streamkeeper_testkit_embedded::history::{Call, CallResult, Durable, Seen, check};

use crate::kit::*;

const NAMES: [&str; 3] = ["x", "y/z", "w"];
const CLIENTS: u64 = 12;
const CALLS: u64 = 60;

/// A client that repeats random operations and records the results.
struct Client {
    keeper: Streamkeeper,
    storage: Arc<Scripted>,
    rng: StdRng,
    id: u64,
    calls: Vec<(StreamName, Call)>,
    /// The incarnation of each read content, which is found by its first message.
    incarnations: Vec<(String, StreamId)>,
}

impl Client {
    async fn run(mut self) -> Self {
        for i in 0..CALLS {
            let s = name(NAMES[self.rng.random_range(0..NAMES.len())]);
            let text = format!("{}.{i};", self.id);
            let begin = self.storage.tick();
            let result = match self.rng.random_range(0..100) {
                0..20 => self.create(&s, text).await,
                20..60 => self.append(&s, text).await,
                60..68 => self.delete(&s).await,
                68..94 => self.read(&s).await,
                _ => self.leave(&s, text).await,
            };
            let end = self.storage.tick();
            self.calls.push((s, Call { begin, end, at: 0, until: 0, result }));
        }
        self
    }

    async fn create(&mut self, s: &StreamName, text: String) -> CallResult {
        let closed = self.rng.random_ratio(1, 20);
        let request = CreateRequest { body: text.clone().into(), closed, ..stream() };
        match self.keeper.create(s, request).await {
            Ok(created) if created.fresh => {
                CallResult::Wrote(text, Some(created.next_offset.position()))
            }
            Ok(created) if created.closed => CallResult::Refused(Some(text), Seen::Closed),
            Ok(_) | Err(CreateError::Rejected(CreateRejection::Conflict(_))) => {
                CallResult::Refused(Some(text), Seen::Present)
            }
            Err(CreateError::Unavailable(_)) => CallResult::Unknown(Some(text)),
            Err(other) => panic!("{other:?}"),
        }
    }

    async fn append(&mut self, s: &StreamName, text: String) -> CallResult {
        let close = self.rng.random_ratio(1, 30);
        let request = AppendRequest { close, ..message(text.clone()) };
        match self.keeper.append(s, request).await {
            Ok(appended) => CallResult::Wrote(text, Some(appended.next_offset.position())),
            Err(AppendError::Rejected(AppendRejection::NotFound)) => {
                CallResult::Refused(Some(text), Seen::Absent)
            }
            Err(AppendError::Rejected(AppendRejection::Closed { .. })) => {
                CallResult::Refused(Some(text), Seen::Closed)
            }
            Err(AppendError::Unavailable(_)) => CallResult::Unknown(Some(text)),
            Err(other) => panic!("{other:?}"),
        }
    }

    async fn delete(&mut self, s: &StreamName) -> CallResult {
        match self.keeper.delete(s).await {
            Ok(()) => CallResult::Deleted,
            Err(DeleteError::Rejected(_)) => CallResult::Refused(None, Seen::Absent),
            Err(DeleteError::Unavailable(_)) => CallResult::Unknown(None),
            Err(DeleteError::InvalidName(error)) => panic!("{error:?}"),
        }
    }

    async fn read(&mut self, s: &StreamName) -> CallResult {
        match self.keeper.read(s, ReadFrom::Start, ALL).await {
            Ok(page) => {
                let texts = texts(&page);
                self.incarnations.push((texts[0].clone(), page.id));
                CallResult::Saw(Seen::Content(texts.concat(), page.closed))
            }
            Err(ReadError::NotFound) => CallResult::Saw(Seen::Absent),
            Err(ReadError::Unavailable(_)) => CallResult::Unknown(None),
            Err(other) => panic!("{other:?}"),
        }
    }

    /// Appends, and cancels the call after a random time.
    async fn leave(&mut self, s: &StreamName, text: String) -> CallResult {
        let micros = self.rng.random_range(0..2_000);
        let call = append(&self.keeper, s, message(text.clone()));
        match tokio::time::timeout(Duration::from_micros(micros), call).await {
            Ok(Ok(appended)) => CallResult::Wrote(text, Some(appended.next_offset.position())),
            _ => CallResult::Unknown(Some(text)),
        }
    }
}

async fn storm(seed: u64, policy: StandardPolicy, slow: f64, crash: f64) {
    let storage = Scripted::new();
    storage.keep_journal(|_| true);
    let mut rng = StdRng::seed_from_u64(seed);
    storage.script(move |_| {
        if rng.random_bool(crash) {
            return if rng.random() { Fault::Panic } else { Fault::PanicAfter };
        }
        if rng.random_bool(slow) { Fault::SLOW } else { Fault::None }
    });
    let policy = policy.intensity(1_000_000, Duration::from_secs(60)).backoff(Backoff::NONE);
    let builder = Streamkeeper::builder().shared_storage(storage.clone()).policy(policy).seed(seed);
    let keeper = builder.start().await.unwrap();
    let clients: Vec<_> = (0..CLIENTS)
        .map(|id| {
            let rng = StdRng::seed_from_u64(seed * 1_000 + id);
            let keeper = keeper.clone();
            let storage = storage.clone();
            let calls = Vec::new();
            let incarnations = Vec::new();
            spawn(Client { keeper, storage, rng, id, calls, incarnations }.run())
        })
        .collect();
    let mut by_name: HashMap<StreamName, Vec<Call>> = HashMap::new();
    let mut incarnations = Vec::new();
    for client in clients {
        let client = client.await.unwrap();
        for (s, call) in client.calls {
            by_name.entry(s).or_default().push(call);
        }
        incarnations.extend(client.incarnations);
    }
    // Completes the operations of cancelled calls.
    keeper.shutdown(Duration::from_secs(10)).await;
    storage.release_all();
    let journal = storage.journal();
    for (s, calls) in by_name {
        let entries: Vec<&Durable> =
            journal.iter().filter(|durable| durable.entry.name == s).collect();
        let known =
            calls.iter().filter(|call| !matches!(call.result, CallResult::Unknown(_))).count();
        assert!(2 * known > calls.len(), "seed {seed}: too few calls have a known outcome");
        check(None, &entries, &calls);
    }
    let first = |durable: &Durable| Some((text(&durable.entry)?, durable.entry.id));
    let written: HashMap<String, StreamId> = journal.iter().filter_map(first).collect();
    for (text, id) in incarnations {
        assert_eq!(written.get(&text), Some(&id), "seed {seed}: {text} is of another incarnation");
    }
}

/// The text that a record has written.
fn text(entry: &Entry) -> Option<String> {
    let batch = entry.record.batch()?;
    Some(String::from_utf8(batch.payload().to_vec()).unwrap())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn upon_a_quick_storage() {
    for seed in 0..40 {
        storm(seed, StandardPolicy::transient(), 0.0, 0.0).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn upon_a_slow_storage() {
    for seed in 100..115 {
        storm(seed, StandardPolicy::transient(), 0.5, 0.0).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn with_crashes() {
    for seed in 200..220 {
        storm(seed, StandardPolicy::transient(), 0.1, 0.03).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn with_crashes_and_no_restarts() {
    for seed in 300..320 {
        storm(seed, StandardPolicy::temporary(), 0.1, 0.03).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn with_crashes_and_restarts_always() {
    for seed in 400..410 {
        storm(seed, StandardPolicy::permanent(), 0.1, 0.03).await;
    }
}
