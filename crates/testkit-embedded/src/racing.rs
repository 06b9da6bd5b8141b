//! The workload of the storms: clients race to create, append to, read and delete the same streams.
//! A storm chooses the [`Transport`], the faults and the pauses, in real or in simulated time.

use std::collections::HashMap;
use std::time::Duration;

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use streamkeeper::{
    AppendError, AppendRequest, CreateError, CreateRequest, DeleteError, ReadError, ReadFrom,
    StreamName, Streamkeeper,
};
use streamkeeper_protocol::stream::{AppendRejection, CreateRejection, StreamId};
use tokio::time::timeout;

use crate::FaultyStorage;
use crate::history::{self, Call, CallResult, Durable, Seen};

/// More bytes than a stream of this workload ever has.
const ALL: u64 = 64 << 20;

/// A name for which clients race.
#[derive(Debug, Clone)]
pub struct Target {
    /// The name.
    pub name: StreamName,
    /// The TTL of all its incarnations.
    pub ttl: Option<Duration>,
}

/// The way in which a client reaches the streams. A response that no fault explains is a panic.
#[allow(async_fn_in_trait, reason = "the futures of a simulation are not `Send`")]
pub trait Transport {
    /// Returns the time of the system's clock, in milliseconds.
    fn now(&self) -> i64;

    /// Creates a text stream with its first message.
    async fn create(&mut self, target: &Target, text: String, closed: bool) -> CallResult;

    /// Appends a message. Must be cancel safe.
    async fn append(&mut self, name: &StreamName, text: String, close: bool) -> CallResult;

    /// Deletes a stream.
    async fn delete(&mut self, name: &StreamName) -> CallResult;

    /// Reads a whole stream.
    async fn read(&mut self, name: &StreamName) -> CallResult;

    /// Returns the first message and the incarnation of each read, if responses contain the latter.
    fn incarnations(&self) -> &[(String, StreamId)] {
        &[]
    }
}

/// A client that makes random calls and records their results.
#[derive(Debug)]
pub struct Racer<T> {
    transport: T,
    id: usize,
    /// The generator of its choices, from which a storm also draws its pauses.
    pub rng: StdRng,
    /// The calls so far, with their streams.
    pub calls: Vec<(StreamName, Call)>,
}

impl<T: Transport> Racer<T> {
    /// Creates a client. Each client of a storm needs another `id`, which makes its texts unique.
    pub fn new(transport: T, id: usize, seed: u64) -> Self {
        let rng = StdRng::seed_from_u64(seed.wrapping_mul(1_000).wrapping_add(id as u64));
        Self { transport, id, rng, calls: Vec::new() }
    }

    /// Makes one random call, between two ticks of the storage's logical clock.
    pub async fn call(&mut self, target: &Target, storage: &FaultyStorage) {
        let Self { transport, id, rng, calls } = self;
        let name = &target.name;
        let text = format!("{id}.{};", calls.len());
        let begin = storage.tick();
        let at = transport.now();
        let result = match rng.random_range(0..100) {
            0..20 => transport.create(target, text, rng.random_ratio(1, 20)).await,
            20..60 => transport.append(name, text, rng.random_ratio(1, 30)).await,
            60..68 => transport.delete(name).await,
            68..94 => transport.read(name).await,
            _ => {
                // The client gives up after a random time.
                let limit = Duration::from_micros(rng.random_range(0..2_000));
                let answer = timeout(limit, transport.append(name, text.clone(), false)).await;
                answer.unwrap_or(CallResult::Unknown(Some(text)))
            }
        };
        let end = storage.tick();
        calls.push((name.clone(), Call { begin, end, at, until: transport.now(), result }));
    }
}

/// Checks the results of all clients against the records that became durable.
///
/// # Panics
///
/// If a result contradicts the journal.
pub fn check<T: Transport>(targets: &[Target], racers: &[Racer<T>], journal: &[Durable]) {
    for Target { name, ttl } in targets {
        let calls = racers.iter().flat_map(|racer| &racer.calls);
        let calls = calls.filter(|(stream, _)| stream == name).map(|(_, call)| call.clone());
        history::check(*ttl, &history::records_of(name, journal), &calls.collect::<Vec<_>>());
    }
    let written: HashMap<&[u8], StreamId> = journal
        .iter()
        .filter_map(|Durable { entry, .. }| Some((&entry.record.batch()?.payload()[..], entry.id)))
        .collect();
    for (text, id) in racers.iter().flat_map(|racer| racer.transport.incarnations()) {
        assert_eq!(written.get(text.as_bytes()), Some(id), "{text} is of another incarnation");
    }
}

/// The embedding API as a [`Transport`].
#[derive(Debug)]
pub struct Embedded {
    keeper: Streamkeeper,
    incarnations: Vec<(String, StreamId)>,
}

impl Embedded {
    /// Creates the transport of one client.
    pub fn new(keeper: &Streamkeeper) -> Self {
        Self { keeper: keeper.clone(), incarnations: Vec::new() }
    }
}

impl Transport for Embedded {
    fn now(&self) -> i64 {
        self.keeper.now().as_millis()
    }

    async fn create(&mut self, target: &Target, text: String, closed: bool) -> CallResult {
        let mut request = CreateRequest { closed, ..CreateRequest::text().body(text.clone()) };
        if let Some(ttl) = target.ttl {
            request = request.ttl(ttl);
        }
        match self.keeper.create(&target.name, request).await {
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

    async fn append(&mut self, name: &StreamName, text: String, close: bool) -> CallResult {
        let request = AppendRequest { close, ..AppendRequest::text(text.clone()) };
        match self.keeper.append(name, request).await {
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

    async fn delete(&mut self, name: &StreamName) -> CallResult {
        match self.keeper.delete(name).await {
            Ok(()) => CallResult::Deleted,
            Err(DeleteError::Rejected(_)) => CallResult::Refused(None, Seen::Absent),
            Err(DeleteError::Unavailable(_)) => CallResult::Unknown(None),
            Err(other) => panic!("{other:?}"),
        }
    }

    async fn read(&mut self, name: &StreamName) -> CallResult {
        match self.keeper.read(name, ReadFrom::Start, ALL).await {
            Ok(page) => {
                assert!(page.up_to_date, "the stream is small");
                let text = |bytes: &[u8]| str::from_utf8(bytes).expect("a text").to_owned();
                let texts: Vec<_> = page.messages().map(|message| text(&message.data)).collect();
                self.incarnations.push((texts[0].clone(), page.id));
                CallResult::Saw(Seen::Content(texts.concat(), page.closed))
            }
            Err(ReadError::NotFound) => CallResult::Saw(Seen::Absent),
            Err(ReadError::Unavailable(_)) => CallResult::Unknown(None),
            Err(other) => panic!("{other:?}"),
        }
    }

    fn incarnations(&self) -> &[(String, StreamId)] {
        &self.incarnations
    }
}
