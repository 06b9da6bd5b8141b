//! Runs a simulation with many seeds and reports those that fail.

use std::fmt::Write as _;
use std::io::Write as _;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;

use parking_lot::Mutex;
use streamkeeper_testkit::rig;

use super::state::LogSimulation;
use super::stats::Stats;

/// Number of operations that are printed for a failing run.
const MAX_OPERATIONS: usize = 40;
/// Number of failures after which the search stops.
const MAX_FAILURES: usize = 5;

/// Runs a program with the number of seeds given by the environment, or `count` by default. Panics
/// with the seeds that fail.
pub(super) fn run(what: &str, count: u64, program: fn(&mut LogSimulation)) -> Stats {
    let first = rig::seed();
    let count = rig::setting("STREAMKEEPER_SIM_SEEDS").unwrap_or(count);
    let next = AtomicU64::new(first);
    let total = Mutex::new(Stats::default());
    let failures = Mutex::new(Vec::new());
    let work = || {
        let mut stats = Stats::default();
        while failures.lock().len() < MAX_FAILURES {
            let seed = next.fetch_add(1, Ordering::Relaxed);
            if seed - first >= count {
                break;
            }
            match attempt(seed, program, false) {
                Ok(more) => stats += more,
                Err(_) => failures.lock().push(seed),
            }
        }
        *total.lock() += stats;
    };
    let threads = thread::available_parallelism().map_or(2, usize::from);
    thread::scope(|scope| (0..threads).for_each(|_| drop(scope.spawn(work))));
    let stats = *total.lock();
    // Not with `eprintln!`, whose output is shown only if the test fails.
    let _ = writeln!(std::io::stderr(), "simulation, {what}: {stats}");
    let mut seeds = failures.into_inner();
    seeds.sort_unstable();
    if !seeds.is_empty() {
        let reports: Vec<String> =
            seeds.iter().filter_map(|seed| attempt(*seed, program, true).err()).collect();
        panic!("{what}: seeds {seeds:?} fail\n{}", reports.join("\n"));
    }
    stats
}

fn attempt(seed: u64, program: fn(&mut LogSimulation), is_traced: bool) -> Result<Stats, String> {
    let mut sim = LogSimulation::new(seed);
    sim.trace = is_traced.then(Vec::new);
    observe(&mut sim, &format!("STREAMKEEPER_SEED={seed}"), program)
}

/// Runs a program. If it fails, returns the latest operations and the state of the disk.
pub(super) fn observe(
    sim: &mut LogSimulation,
    which: &str,
    program: impl FnOnce(&mut LogSimulation),
) -> Result<Stats, String> {
    let Err(panic) = catch_unwind(AssertUnwindSafe(|| program(sim))) else {
        return Ok(sim.stats);
    };
    let message = panic.downcast_ref::<String>().cloned();
    let message = message.or_else(|| panic.downcast_ref::<&str>().map(|text| (*text).to_owned()));
    let mut text = format!("--- {which}: {}\n", message.unwrap_or_default());
    let trace = sim.trace.take().unwrap_or_default();
    for operation in trace.iter().skip(trace.len().saturating_sub(MAX_OPERATIONS)) {
        // Writing to a string cannot fail.
        let _ = writeln!(text, "{operation}");
    }
    Err(text + &sim.env.dump())
}
