//! The rule that a process which is never restarted does not leak memory.
//!
//! The whole run is on one thread, so the bytes that this thread has allocated are those of the
//! server, its simulated disk and the models. Only the transcript is left out.

use std::rc::Rc;

use streamkeeper::CreateRequest;

use super::state::Simulation;

/// The number of streams that come and go each day, so that a small leak for each adds up.
const DAILY_STREAMS: u32 = 60;

/// The growth for each of those streams that counts as a leak, in bytes.
const LEAK_BYTES: i64 = 50;

/// The number of days whose lowest values are compared. A single day can have a fault behind it.
const WINDOW: usize = 15;

/// The bytes that the run has allocated and not freed.
#[derive(Default)]
pub(super) struct Heap {
    bytes: i64,
    /// The bytes after each shift, without the files on the simulated disk.
    samples: Vec<i64>,
}

impl Heap {
    /// Counts the allocations of a part of the run.
    pub(super) fn count<T>(&mut self, part: impl FnOnce() -> T) -> T {
        let mut result = None;
        self.bytes += allocation_counter::measure(|| result = Some(part())).bytes_current;
        result.expect("the part has run")
    }

    pub(super) fn sample(&mut self, sim: &Simulation) {
        let files = i64::try_from(sim.disk.memory()).expect("a small disk");
        self.samples.push(self.bytes - files);
    }

    /// Compares the end of the run with the end of its first third, when the caches are full.
    pub(super) fn check_growth(&self, sim: &Simulation) {
        if !sim.plan.is_uninterrupted() {
            return;
        }
        let later = &self.samples[self.samples.len() / 3..];
        let lowest = |days: &[i64]| days.iter().copied().min().expect("a sample");
        let early = lowest(&later[..WINDOW]);
        let late = lowest(&later[later.len() - WINDOW..]);
        let days = i64::try_from(later.len() - WINDOW).expect("a few days");
        let allowed = days * i64::from(DAILY_STREAMS) * LEAK_BYTES;
        let line = format!("allocated bytes: {early}, and {late} after {days} more days");
        eprintln!("seed {}: {line}", sim.plan.seed);
        assert!(late - early <= allowed, "memory leaks: {line}, which is over {allowed} more");
    }
}

/// Creates and deletes the streams of one day.
pub(super) async fn churn(sim: &Rc<Simulation>) {
    let server = sim.server();
    let keeper = &server.keeper;
    let come_and_go = async |_| {
        let name = format!("scratch/{}", sim.tick());
        keeper.create(&*name, CreateRequest::text().body("x")).await.expect("it is created");
        keeper.delete(&*name).await.expect("it is deleted");
    };
    futures::future::join_all((0..DAILY_STREAMS).map(come_and_go)).await;
    server.storage.forget_loads();
}
