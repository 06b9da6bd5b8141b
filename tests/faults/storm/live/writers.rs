//! Writers: each appends to a few streams and records the results.

use std::sync::Arc;
use std::time::Duration;

use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use streamkeeper::storage::StorageError;
use streamkeeper::{AppendError, AppendOutcome, AppendRequest, Producer, Unavailable};
use streamkeeper_protocol::ProducerId;
use tokio::time::{Instant, sleep};

use super::state::{Storm, text};
use crate::storm::kit::Fate;

/// The number of streams per writer.
const STREAMS: usize = 4;

/// A message, and the result that its writer got.
#[derive(Debug, Clone)]
pub(super) struct Sent {
    /// The index of the stream in the storm's list.
    pub(super) stream: usize,
    pub(super) text: String,
    pub(super) begin: u64,
    pub(super) end: u64,
    pub(super) outcome: WriteOutcome,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum WriteOutcome {
    /// It was written. The tail after it is `None` for a retry.
    Written(Option<u64>),
    /// It was not written.
    Refused,
    /// It may have been written.
    Unknown,
}

/// A writer.
pub(super) struct Writer {
    storm: Arc<Storm>,
    id: usize,
    /// Whether it is an idempotent producer, which retries until the outcome is known.
    idempotent: bool,
    rng: SmallRng,
    lanes: Vec<Lane>,
    count: u64,
    pub(super) sent: Vec<Sent>,
    /// The latencies of appends to calm streams.
    pub(super) waits: Vec<Duration>,
    pub(super) retries: u64,
}

/// The state of a writer for one stream.
struct Lane {
    stream: usize,
    /// The producer's next sequence number.
    seq: u64,
    /// The message with an unknown outcome, because the stream went into quarantine.
    open: Option<usize>,
    /// The last known tail.
    tail: u64,
}

impl Writer {
    pub(super) fn new(storm: &Arc<Storm>, id: usize, seed: u64) -> Self {
        let mut rng = SmallRng::seed_from_u64(seed.wrapping_mul(1_000_003).wrapping_add(id as u64));
        let mut streams: Vec<usize> =
            rand::seq::index::sample(&mut rng, storm.streams.len(), STREAMS).into_vec();
        // Ensures that the writers together cover all streams.
        streams[0] = id % storm.streams.len();
        streams.sort_unstable();
        streams.dedup();
        let lane = |stream| Lane { stream, seq: 0, open: None, tail: 0 };
        Self {
            storm: storm.clone(),
            id,
            idempotent: id % 2 == 1,
            rng,
            lanes: streams.into_iter().map(lane).collect(),
            count: 0,
            sent: Vec::new(),
            waits: Vec::new(),
            retries: 0,
        }
    }

    /// Writes until the storm ends.
    pub(super) async fn run(mut self) -> Self {
        while !self.storm.is_stopped() {
            let lane = self.rng.random_range(0..self.lanes.len());
            if self.lanes[lane].open.is_none() {
                self.write(lane).await;
            }
            sleep(Duration::from_micros(self.rng.random_range(500..8_000))).await;
        }
        self
    }

    /// Completes the messages with an unknown outcome, after fault injection has stopped.
    pub(super) async fn finish(mut self) -> Self {
        for lane in 0..self.lanes.len() {
            if let Some(index) = self.lanes[lane].open.take() {
                self.retry(lane, index, 2).await;
                assert!(self.lanes[lane].open.is_none(), "the quarantine was lifted");
            }
        }
        self
    }

    async fn write(&mut self, lane: usize) {
        let pad = "x".repeat(self.rng.random_range(0..60));
        let text = format!("{}.{}.{pad};", self.id, self.count);
        self.count += 1;
        let stream = self.lanes[lane].stream;
        let begin = self.storm.storage.tick();
        let outcome = WriteOutcome::Unknown;
        self.sent.push(Sent { stream, text, begin, end: u64::MAX, outcome });
        let index = self.sent.len() - 1;
        if self.idempotent {
            self.retry(lane, index, 1).await
        } else {
            let began = Instant::now();
            let outcome = self.attempt(lane, index, 1).await;
            self.record_outcome(lane, index, outcome.0);
            if self.fate(lane) == Fate::Calm {
                self.waits.push(began.elapsed());
            }
        }
        if self.rng.random_ratio(1, 16) {
            self.read_own_write(lane).await;
        }
    }

    /// Retries, starting with attempt number `first`, until the message is written or the stream is
    /// in quarantine.
    async fn retry(&mut self, lane: usize, index: usize, first: u32) {
        for attempt in first.. {
            let (outcome, quarantined) = self.attempt(lane, index, attempt).await;
            if matches!(outcome, WriteOutcome::Written(_)) {
                self.lanes[lane].seq += 1;
                return self.record_outcome(lane, index, outcome);
            }
            if quarantined {
                self.lanes[lane].open = Some(index);
                return;
            }
            self.retries += 1;
            sleep(Duration::from_millis(self.rng.random_range(1..20))).await;
        }
    }

    /// Appends once. Also returns whether the stream is in quarantine.
    async fn attempt(&mut self, lane: usize, index: usize, attempt: u32) -> (WriteOutcome, bool) {
        let producer = self.idempotent.then(|| Producer {
            id: ProducerId::parse(format!("writer-{}", self.id).as_bytes()).expect("an id"),
            epoch: 0,
            seq: self.lanes[lane].seq,
        });
        let body = self.sent[index].text.clone().into();
        let request = AppendRequest { content_type: text(), body, producer, ..Default::default() };
        let (fate, name) = self.storm.streams[self.lanes[lane].stream].clone();
        match self.storm.keeper.append(&name, request).await {
            Ok(appended) if appended.outcome == AppendOutcome::Appended => {
                (WriteOutcome::Written(Some(appended.next_offset.position())), false)
            }
            Ok(appended) => {
                assert_eq!(appended.outcome, AppendOutcome::Duplicate, "{name}");
                assert!(attempt > 1, "{name}: a duplicate of nothing");
                (WriteOutcome::Written(None), false)
            }
            Err(AppendError::Unavailable(why)) if fate != Fate::Calm => classify(fate, &why),
            Err(error) => panic!("an append to {name}: {error:?}"),
        }
    }

    fn record_outcome(&mut self, lane: usize, index: usize, outcome: WriteOutcome) {
        if let WriteOutcome::Written(Some(tail)) = outcome {
            self.lanes[lane].tail = tail;
        }
        let end = self.storm.storage.tick();
        let sent = &mut self.sent[index];
        (sent.outcome, sent.end) = (outcome, end);
    }

    /// Checks that an acknowledged append is visible at once.
    async fn read_own_write(&self, lane: usize) {
        let (fate, name) = &self.storm.streams[self.lanes[lane].stream];
        match self.storm.keeper.metadata(name).await {
            Ok(metadata) => {
                let tail = metadata.next_offset.position();
                assert!(tail >= self.lanes[lane].tail, "{name} has lost its tail");
            }
            Err(error) => assert_ne!(*fate, Fate::Calm, "{name}: {error:?}"),
        }
    }

    fn fate(&self, lane: usize) -> Fate {
        self.storm.streams[self.lanes[lane].stream].0
    }
}

/// Returns the outcome that follows from an error, and whether the stream is in quarantine.
fn classify(fate: Fate, why: &Unavailable) -> (WriteOutcome, bool) {
    match why {
        Unavailable::Quarantined { reason } => {
            assert!(fate.is_quarantined(), "{fate:?} in quarantine: {reason}");
            (WriteOutcome::Refused, true)
        }
        Unavailable::Restarting => (WriteOutcome::Refused, false),
        Unavailable::OutcomeUnknown => (WriteOutcome::Unknown, false),
        Unavailable::Storage(StorageError::Full) => (WriteOutcome::Refused, false),
        Unavailable::Storage(_) => (WriteOutcome::Unknown, false),
        Unavailable::Overloaded | Unavailable::ShuttingDown | Unavailable::Stopped => {
            panic!("{fate:?}: {why}")
        }
        other => panic!("unexpected: {other:?}"),
    }
}
