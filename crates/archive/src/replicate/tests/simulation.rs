//! Several servers and one bucket, in simulated time.
//!
//! Each history starts, fails, kills, pauses and restores servers at random requests. It also uses
//! old snapshots, other logs and lost objects. Listings are not sorted, and logs are larger than a
//! step. After each action, the newest state has everything that any server has reported as
//! archived, unless a take-over has given it up.
//! Deletions of compacted segments and of journal objects arrive again after each later action.
//!
//! | variable | |
//! |---|---|
//! | `STREAMKEEPER_ARCHIVE_HISTORIES` | number of histories (default 1; `.ci/long` has 25) |
//! | `STREAMKEEPER_ARCHIVE_THREADS` | number of histories that run at a time (default 1) |
//! | `STREAMKEEPER_SEED` | seed of the first one (default 1) |
//!
//! The logs are real, so a seed gives the same actions, but not always the same compactions.

mod fleet;
mod server;
mod store;

use std::collections::BTreeMap;
use std::panic::catch_unwind;
use std::thread;

use parking_lot::Mutex;
use streamkeeper_testkit::rig;

use self::fleet::Fleet;

/// Number of actions in a history.
const ACTIONS: usize = 40;

/// Runs one history. Returns what has happened in it.
fn run(seed: u64) -> Vec<&'static str> {
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    runtime.enable_time().start_paused(true).build().unwrap().block_on(async {
        let mut fleet = Fleet::new(seed);
        for _ in 0..ACTIONS {
            fleet.act().await;
            fleet.check().await;
        }
        fleet.end().await
    })
}

#[test]
fn a_restore_whose_state_is_deleted_meanwhile_finds_the_next_one() {
    assert!(run(104).contains(&"started"));
}

#[test]
fn a_server_deletes_nothing_of_one_on_a_copy_of_its_directory() {
    assert!(run(2095).contains(&"stopped"));
}

#[test]
fn a_late_answer_may_report_what_a_take_over_has_given_up() {
    // Most runs of these seeds have "reported late". That depends on their compactions.
    assert!([102, 415].into_iter().all(|seed| run(seed).contains(&"started")));
}

#[test]
fn no_history_loses_what_was_reported_as_archived() {
    let first = rig::seed();
    let histories = rig::setting("STREAMKEEPER_ARCHIVE_HISTORIES").unwrap_or(1);
    let seeds = Mutex::new(first..first + histories);
    let results = Mutex::default();
    let work = || {
        for seed in std::iter::from_fn(|| seeds.lock().next()) {
            let history = catch_unwind(|| run(seed));
            let (outcomes, failed): &mut (BTreeMap<_, u64>, Vec<_>) = &mut results.lock();
            for outcome in history.inspect_err(|_| failed.push(seed)).unwrap_or_default() {
                *outcomes.entry(outcome).or_default() += 1;
            }
            if seed % 500 == 499 {
                eprintln!("seed {seed}: {} have failed", failed.len());
            }
        }
    };
    let threads = rig::setting("STREAMKEEPER_ARCHIVE_THREADS").unwrap_or(1);
    thread::scope(|scope| (0..threads).for_each(|_| drop(scope.spawn(work))));
    let (outcomes, failed) = results.into_inner();
    eprintln!("{histories} histories: {outcomes:?}");
    assert!(failed.is_empty(), "these seeds fail: {failed:?}");
    for outcome in ["started", "Older", "Taken", "given up", "repaired", "stopped"] {
        assert!(histories < 25 || outcomes.contains_key(outcome), "no history had: {outcome}");
    }
}
