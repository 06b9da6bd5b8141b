//! Clients of short-lived streams. All operations race with each other, with the deadline of the
//! TTL and with the passivation of idle actors.

use std::sync::Arc;
use std::time::Duration;

use rand::rngs::SmallRng;
use rand::{Rng, SeedableRng};
use streamkeeper::{
    AppendError, AppendRequest, CreateError, CreateRequest, DeleteError, Expiry, ReadError,
    ReadFrom, StreamName,
};
use streamkeeper_protocol::Ttl;
use streamkeeper_protocol::stream::{AppendRejection, CreateRejection};
use tokio::time::sleep;

use super::state::{Storm, text};
use crate::storm::kit::{Call, CallResult, Seen, name};

/// The TTL of expiring streams: the shortest possible one.
pub(super) const TTL: Duration = Duration::from_secs(1);

/// More bytes than a short-lived stream ever has.
const ALL: u64 = 64 << 20;

/// The number of names without a TTL.
const LASTING: usize = 4;
/// The number of names with a TTL.
const EXPIRING: usize = 12;
/// The number of clients: three for each name without a TTL, two for each name with one.
pub(super) const CLIENTS: usize = 3 * LASTING + 2 * EXPIRING;

/// Returns the names of all short-lived streams, with the TTL of their incarnations.
pub(super) fn names() -> Vec<(StreamName, Option<Duration>)> {
    let lasting = (0..LASTING).map(|i| (name(&format!("brief/{i}")), None));
    let expiring = (0..EXPIRING).map(|i| (name(&format!("brief/ttl/{i}")), Some(TTL)));
    lasting.chain(expiring).collect()
}

/// A client of one name.
pub(super) struct Client {
    storm: Arc<Storm>,
    id: usize,
    rng: SmallRng,
    pub(super) name: StreamName,
    ttl: Option<Duration>,
    pub(super) calls: Vec<Call>,
}

impl Client {
    pub(super) fn new(storm: &Arc<Storm>, id: usize, seed: u64) -> Self {
        let rng = SmallRng::seed_from_u64(seed.wrapping_mul(3_000_017).wrapping_add(id as u64));
        let index = match id {
            id if id < 3 * LASTING => id % LASTING,
            id => LASTING + id % EXPIRING,
        };
        let (name, ttl) = names().swap_remove(index);
        Self { storm: storm.clone(), id, rng, name, ttl, calls: Vec::new() }
    }

    pub(super) async fn run(mut self) -> Self {
        for i in 0.. {
            if self.storm.is_stopped() {
                break;
            }
            let text = format!("{}.{i};", self.id);
            let begin = self.storm.storage.tick();
            let at = self.storm.keeper.now().as_millis();
            let result = match self.rng.random_range(0..100) {
                0..20 => self.create(text).await,
                20..60 => self.append(text).await,
                60..68 => self.delete().await,
                _ => self.read().await,
            };
            let end = self.storm.storage.tick();
            let until = self.storm.keeper.now().as_millis();
            self.calls.push(Call { begin, end, at, until, result });
            sleep(self.pause()).await;
        }
        self
    }

    /// Returns a pause between calls: mostly short, sometimes about as long as an idle actor lives
    /// or as a TTL lasts.
    fn pause(&mut self) -> Duration {
        let micros = match self.rng.random_range(0..100) {
            0..10 => 50_000..150_000,
            10..30 if self.ttl.is_some() => 900_000..1_300_000,
            _ => 100..10_000,
        };
        Duration::from_micros(self.rng.random_range(micros))
    }

    async fn create(&mut self, content: String) -> CallResult {
        let closed = self.rng.random_ratio(1, 20);
        let expiry = self.ttl.map_or(Expiry::Never, |ttl| {
            let seconds = ttl.as_secs().to_string();
            Expiry::Ttl(Ttl::parse(seconds.as_bytes()).expect("a TTL"))
        });
        let request = CreateRequest {
            content_type: text(),
            expiry: Some(expiry),
            body: content.clone().into(),
            closed,
            ..Default::default()
        };
        match self.storm.keeper.create(&self.name, request).await {
            Ok(created) if created.fresh => {
                CallResult::Wrote(content, Some(created.next_offset.position()))
            }
            Ok(created) if created.closed => CallResult::Refused(Some(content), Seen::Closed),
            Ok(_) | Err(CreateError::Rejected(CreateRejection::Conflict(_))) => {
                CallResult::Refused(Some(content), Seen::Present)
            }
            Err(CreateError::Unavailable(_)) => CallResult::Unknown(Some(content)),
            Err(other) => panic!("{other:?}"),
        }
    }

    async fn append(&mut self, content: String) -> CallResult {
        let close = self.rng.random_ratio(1, 30);
        let body = content.clone().into();
        let request = AppendRequest { content_type: text(), body, close, ..Default::default() };
        match self.storm.keeper.append(&self.name, request).await {
            Ok(appended) => CallResult::Wrote(content, Some(appended.next_offset.position())),
            Err(AppendError::Rejected(AppendRejection::NotFound)) => {
                CallResult::Refused(Some(content), Seen::Absent)
            }
            Err(AppendError::Rejected(AppendRejection::Closed { .. })) => {
                CallResult::Refused(Some(content), Seen::Closed)
            }
            Err(AppendError::Unavailable(_)) => CallResult::Unknown(Some(content)),
            Err(other) => panic!("{other:?}"),
        }
    }

    async fn delete(&mut self) -> CallResult {
        match self.storm.keeper.delete(&self.name).await {
            Ok(()) => CallResult::Deleted,
            Err(DeleteError::Rejected(_)) => CallResult::Refused(None, Seen::Absent),
            Err(DeleteError::Unavailable(_)) => CallResult::Unknown(None),
            Err(DeleteError::InvalidName(error)) => panic!("{error:?}"),
        }
    }

    async fn read(&mut self) -> CallResult {
        match self.storm.keeper.read(&self.name, ReadFrom::Start, ALL).await {
            Ok(page) => {
                assert!(page.up_to_date, "a brief stream is small");
                let content = page.stored().concat();
                let content = String::from_utf8(content).expect("texts are read");
                CallResult::Saw(Seen::Content(content, page.closed))
            }
            Err(ReadError::NotFound) => CallResult::Saw(Seen::Absent),
            Err(ReadError::Unavailable(_)) => CallResult::Unknown(None),
            Err(other) => panic!("{other:?}"),
        }
    }
}
