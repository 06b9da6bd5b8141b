//! Clients of short-lived streams. All operations race with each other, with the deadline of the
//! TTL and with the passivation of idle actors.

use std::sync::Arc;
use std::time::Duration;

use rand::RngExt;
use streamkeeper_testkit_embedded::racing::{Embedded, Racer, Target};
use tokio::time::sleep;

use super::state::Storm;
use crate::storm::kit::name;

/// The TTL of expiring streams: the shortest possible one.
const TTL: Duration = Duration::from_secs(1);

/// The number of names without a TTL.
const LASTING: usize = 4;
/// The number of names with a TTL.
const EXPIRING: usize = 12;
/// The number of clients: three for each name without a TTL, two for each name with one.
pub(super) const CLIENTS: usize = 3 * LASTING + 2 * EXPIRING;

pub(super) fn targets() -> Vec<Target> {
    let target = |text: String, ttl| Target { name: name(&text), ttl };
    let lasting = (0..LASTING).map(|i| target(format!("brief/{i}"), None));
    let expiring = (0..EXPIRING).map(|i| target(format!("brief/ttl/{i}"), Some(TTL)));
    lasting.chain(expiring).collect()
}

/// Runs a client of one name until the storm ends.
pub(super) async fn race(storm: Arc<Storm>, id: usize, seed: u64) -> Racer<Embedded> {
    let index = if id < 3 * LASTING { id % LASTING } else { LASTING + id % EXPIRING };
    let target = targets().swap_remove(index);
    let mut racer = Racer::new(Embedded::new(&storm.keeper), id, seed);
    while !storm.is_stopped() {
        racer.call(&target, &storm.storage).await;
        // Mostly short, sometimes about as long as an idle actor lives or as a TTL lasts.
        let micros = match racer.rng.random_range(0..100) {
            0..10 => 50_000..150_000,
            10..30 if target.ttl.is_some() => 900_000..1_300_000,
            _ => 100..10_000,
        };
        sleep(Duration::from_micros(racer.rng.random_range(micros))).await;
    }
    racer
}
