//! State shared by all clients of a live storm.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use streamkeeper::{ContentType, StreamName, Streamkeeper};
use streamkeeper_testkit_embedded::FaultyStorage;
use tokio::time::sleep;

use super::brief;
use crate::storm::kit::{Book, Fate, FaultScript, name};

/// The number of long-lived streams for each fate.
const STREAMS: [(Fate, usize); 7] = [
    (Fate::Calm, 40),
    (Fate::Panics, 8),
    (Fate::Fails, 8),
    (Fate::Killed, 8),
    (Fate::Stops, 4),
    (Fate::Doomed, 4),
    (Fate::Cursed, 2),
];

/// State shared by all clients.
pub(super) struct Storm {
    pub(super) keeper: Streamkeeper,
    pub(super) storage: Arc<FaultyStorage>,
    pub(super) faults: Arc<Mutex<FaultScript>>,
    pub(super) book: Book,
    /// The streams that exist from the beginning to the end of the storm.
    pub(super) streams: Vec<(Fate, StreamName)>,
    stopped: AtomicBool,
    pub(super) kills: AtomicU64,
}

impl Storm {
    pub(super) fn new(
        keeper: Streamkeeper,
        storage: Arc<FaultyStorage>,
        faults: Arc<Mutex<FaultScript>>,
        book: Book,
    ) -> Arc<Self> {
        let of = |(fate, count): (Fate, usize)| {
            (0..count).map(move |i| (fate, name(&format!("{}/{i}", fate.prefix()))))
        };
        let streams = STREAMS.into_iter().flat_map(of).collect();
        let stopped = AtomicBool::new(false);
        let kills = AtomicU64::new(0);
        Arc::new(Self { keeper, storage, faults, book, streams, stopped, kills })
    }

    /// Kills actors of selected streams until the storm ends.
    pub(super) async fn kill(self: Arc<Self>, seed: u64) {
        let mut rng = SmallRng::seed_from_u64(seed);
        let lasting = self.streams.iter().filter(|(fate, _)| *fate == Fate::Killed);
        let victims: Vec<StreamName> = lasting
            .map(|(_, name)| name.clone())
            // The other short-lived streams have time to become dormant.
            .chain(brief::targets().into_iter().step_by(2).map(|target| target.name))
            .collect();
        while !self.is_stopped() {
            let victim = &victims[rng.random_range(0..victims.len())];
            self.kills.fetch_add(u64::from(self.keeper.kill(victim)), Ordering::Relaxed);
            sleep(Duration::from_millis(rng.random_range(5..60))).await;
        }
    }

    /// Asks all clients to finish.
    pub(super) fn stop(&self) {
        self.stopped.store(true, Ordering::SeqCst);
    }

    pub(super) fn is_stopped(&self) -> bool {
        self.stopped.load(Ordering::SeqCst)
    }
}

pub(super) fn text() -> Option<ContentType> {
    ContentType::parse("text/plain").ok()
}
