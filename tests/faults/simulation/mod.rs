//! A simulation of a whole server, for up to a year.
//!
//! # The problem
//!
//! Some faults appear only where the parts meet, or only after months: a timer that outlives its
//! incident, a table that only grows. So this test runs the real HTTP service, actors, supervisors,
//! retention, subscriptions and log together, on a simulated disk, network and clock.
//!
//! # A run
//!
//! The seed chooses a [`plan`]: the length, the clients, the faults and the settings. Each day has
//! one *shift* of a few minutes, in which the [`clients`] work while one of the [`faults`] strikes.
//! The rest of the day is skipped. All runs on one thread, so the seed replays a run exactly.
//!
//! # The rules
//!
//! They come from the manual, not from the code.
//!
//! 1. Every response agrees with a simple model, and nothing acknowledged is lost: [`reads`],
//!    [`writes`] and [`storm`].
//! 2. Nothing expires or is trimmed early, and positions by time are as exact as documented:
//!    [`model`] and [`reads`]. That includes steps of the clock, and accidents with the [`rules`].
//!    A step delays only the removal of data from before the next restart: [`audit`].
//! 3. Every delay and quarantine lasts as long as announced: [`crashes`].
//! 4. When faults end, streams accept writes and jobs are delivered within [`state::RECOVERY`]:
//!    [`audit`], [`crowd`] and [`hooks`].
//! 5. The disk, the memory and the bytes read at a start follow the readable data: [`cost`] and
//!    [`heap`].
//!
//! # Variables
//!
//! | variable | |
//! |---|---|
//! | `STREAMKEEPER_SEED` | the first seed. Every tenth seed, from 1 on, lasts a year; half of those without a restart |
//! | `STREAMKEEPER_SIMULATIONS` | the number of seeds |
//! | `STREAMKEEPER_SEASONS` | the number of seeds that run for 90 days without a restart |
//! | `STREAMKEEPER_REPLAYS` | the number of seeds that run twice, to compare the transcripts |
//! | `STREAMKEEPER_SIMULATE` | replaces the seed's features, as in `Rings,Forks,PowerLoss` |
//!
//! A failure prints its seed, its plan and the last operations.

mod audit;
mod client;
mod clients;
mod cost;
mod crashes;
mod crowd;
mod faults;
mod heap;
mod hooks;
mod model;
mod notes;
mod plan;
mod reads;
mod rules;
mod run;
mod server;
mod state;
mod storm;
mod writes;

use streamkeeper_testkit::rig;

use self::plan::{Plan, SEASON};
use self::run::run;

/// The number of seeds in the gate.
const SEEDS: u64 = 2;

#[test]
fn a_server_keeps_the_promises_of_its_manual_as_it_ages() {
    for seed in rig::seeds("STREAMKEEPER_SIMULATIONS", SEEDS) {
        let plan = Plan::draw(seed);
        let days = plan.days;
        let transcript = run(plan);
        eprintln!("seed {seed}: {days} days, {} operations", transcript.len());
    }
}

#[test]
fn a_process_that_is_never_restarted_leaks_no_memory() {
    for seed in rig::seeds("STREAMKEEPER_SEASONS", 1) {
        run(Plan::uninterrupted(seed, SEASON));
    }
}

#[test]
fn a_seed_replays_its_run_exactly() {
    for seed in rig::seeds("STREAMKEEPER_REPLAYS", 1) {
        let plan = Plan::complete(seed, 20);
        let first = run(plan.clone());
        let second = run(plan);
        if let Some(line) = first.iter().zip(&second).position(|(one, other)| one != other) {
            let before = first[line.saturating_sub(20)..line].join("\n");
            panic!("seed {seed}: after\n{before}\ncomes\n{}\nor\n{}", first[line], second[line]);
        }
        assert_eq!(first.len(), second.len(), "seed {seed}");
    }
}
