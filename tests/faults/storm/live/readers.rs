//! Readers: each reads one stream in one of three modes, until the stream is closed.

use std::sync::Arc;
use std::time::Duration;

use crc_fast::crc32_iscsi;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use streamkeeper::server::ServerExt;
use streamkeeper::{Offset, Page, ReadError, ReadFrom, Unavailable};
use tokio::time::{sleep, timeout};

use super::state::Storm;
use crate::storm::kit::Fate;

/// The page size; small, so that there are many pages.
const PAGE: u64 = 16 << 10;

/// The mode of a reader.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ReadMode {
    CatchUp,
    LongPoll,
    Subscription,
}

/// A page that was read: its start and end, and a checksum.
#[derive(Debug, Clone, Copy)]
pub(super) struct Seen {
    pub(super) start: u64,
    pub(super) end: u64,
    pub(super) sum: u32,
}

/// A reader.
pub(super) struct Reader {
    storm: Arc<Storm>,
    rng: SmallRng,
    mode: ReadMode,
    pub(super) stream: usize,
    at: u64,
    pub(super) closed: bool,
    pub(super) seen: Vec<Seen>,
    pub(super) errors: u64,
}

impl Reader {
    pub(super) fn new(storm: &Arc<Storm>, id: usize, seed: u64) -> Self {
        let rng = SmallRng::seed_from_u64(seed.wrapping_mul(2_000_003).wrapping_add(id as u64));
        let streams = storm.streams.len();
        Self {
            storm: storm.clone(),
            rng,
            mode: [ReadMode::CatchUp, ReadMode::LongPoll, ReadMode::Subscription]
                [(id + id / streams) % 3],
            stream: id % streams,
            at: 0,
            closed: false,
            seen: Vec::new(),
            errors: 0,
        }
    }

    /// Reads until the stream is closed.
    pub(super) async fn run(mut self) -> Self {
        while !self.closed {
            let read = match self.mode {
                ReadMode::CatchUp => self.catch_up().await,
                ReadMode::LongPoll => self.long_poll().await,
                ReadMode::Subscription => self.subscribe().await,
            };
            if let Err(error) = read {
                self.failed(&error).await;
            }
        }
        self
    }

    async fn catch_up(&mut self) -> Result<(), ReadError> {
        let name = &self.storm.streams[self.stream].1;
        let page = self.storm.keeper.read(name, self.from(), PAGE).await?;
        let at_tail = page.up_to_date;
        self.note(&page);
        if at_tail && !self.closed {
            sleep(Duration::from_millis(self.rng.random_range(1..30))).await;
            if self.rng.random_ratio(1, 8) && !self.storm.is_stopped() {
                // Read again from a random earlier page.
                self.at = self.seen[self.rng.random_range(0..self.seen.len())].start;
            }
        }
        Ok(())
    }

    async fn long_poll(&mut self) -> Result<(), ReadError> {
        let name = &self.storm.streams[self.stream].1;
        let wait = Duration::from_millis(self.rng.random_range(1..500));
        let page = self.storm.keeper.read_live(name, self.from(), PAGE, wait).await?;
        self.note(&page);
        Ok(())
    }

    async fn subscribe(&mut self) -> Result<(), ReadError> {
        let name = &self.storm.streams[self.stream].1;
        let mut subscription = self.storm.keeper.pages(name, self.from(), PAGE).await?;
        let pages = self.rng.random_range(1..2_000);
        for _ in 0..pages {
            // `next` is cancel safe: nothing is lost if a wait times out.
            let wait = Duration::from_millis(self.rng.random_range(1..1_000));
            let Ok(page) = timeout(wait, subscription.next()).await else { continue };
            let Some(page) = page? else { break };
            self.note(&page);
        }
        Ok(())
    }

    fn from(&self) -> ReadFrom {
        ReadFrom::At(Offset::new(self.at))
    }

    fn note(&mut self, page: &Page) {
        let name = &self.storm.streams[self.stream].1;
        let start = page.start.position();
        let end = page.next_offset.position();
        assert_eq!(start, self.at, "{name}: a page begins elsewhere");
        assert_eq!(end - start, page.size() as u64, "{name}: a page ends elsewhere");
        let sum = crc32_iscsi(&page.stored().concat());
        if end > start || self.seen.is_empty() {
            self.seen.push(Seen { start, end, sum });
        }
        self.at = end;
        self.closed = page.closed;
    }

    async fn failed(&mut self, error: &ReadError) {
        let (fate, name) = &self.storm.streams[self.stream];
        let expected = match error {
            ReadError::Unavailable(Unavailable::Quarantined { .. }) => fate.is_quarantined(),
            ReadError::Unavailable(Unavailable::Restarting | Unavailable::Storage(_)) => {
                *fate != Fate::Calm
            }
            _ => false,
        };
        assert!(expected, "a {:?} of {name}: {error:?}", self.mode);
        self.errors += 1;
        sleep(Duration::from_millis(self.rng.random_range(1..20))).await;
    }
}
