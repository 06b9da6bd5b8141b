//! Random histories.

use super::draw;
use super::hunt;
use super::state::LogSimulation;
use crate::testing::sim::Syscall;

/// The calls that operations make and that may fail.
pub(super) const CALLS: [Syscall; 9] = [
    Syscall::Create,
    Syscall::List,
    Syscall::Rename,
    Syscall::Remove,
    Syscall::SyncDir,
    Syscall::Read,
    Syscall::Write,
    Syscall::Sync,
    Syscall::SetLen,
];

/// Maximum number of steps. Runs are short, because most bugs are in the early states of a log.
const STEPS: u64 = 50;

#[test]
fn nothing_is_lost_whatever_happens() {
    let stats = hunt::run("random histories", 100, run);
    for (kind, count) in stats.each() {
        let elsewhere = ["journal_rot", "compacted_rot", "corrupt_answers"].contains(&kind)
            || kind.starts_with("missing_");
        assert!(count > 0 || elsewhere || stats.runs < 500, "no {kind} in {} runs", stats.runs);
    }
}

#[test]
fn a_seed_is_one_run() {
    let trace = || {
        let mut sim = LogSimulation::new(7);
        sim.trace = Some(Vec::new());
        run(&mut sim);
        sim.trace
    };
    assert_eq!(trace(), trace());
}

/// Runs one random history.
pub(super) fn run(sim: &mut LogSimulation) {
    sim.short_writes = sim.chance.pick(&[0, 0, 2, 5]);
    sim.env.set_short_writes(sim.short_writes);
    sim.options.has_reserve = sim.chance.one_in(2);
    sim.recover();
    let steps = sim.chance.between(1, STEPS);
    for _ in 0..steps {
        step(sim);
        if !sim.is_up() || sim.chance.one_in(40) {
            sim.recover();
        }
    }
    sim.env.crash_at(0);
    sim.space(None);
    sim.recover();
    sim.tidy();
    sim.check_bytes();
    sim.recover();
    sim.check_files();
    sim.delete_all();
}

/// Runs one operation, possibly with a fault.
pub(super) fn step(sim: &mut LogSimulation) {
    match sim.chance.below(40) {
        0 | 1 => {
            let nth = sim.chance.between(1, 20);
            sim.note(|| format!("power loss at {nth}"));
            sim.env.crash_at(nth);
        }
        2 | 3 => {
            let call = sim.chance.pick(&CALLS);
            let nth = sim.chance.between(1, 3);
            sim.with_fault(call, nth, operate);
            if sim.health().is_err() {
                // The log is poisoned, so nothing may be acknowledged.
                operate(sim);
                if sim.chance.one_in(2) {
                    sim.recover();
                }
            }
        }
        4 if sim.tight => sim.space(None),
        4 => {
            let bytes = sim.chance.below(6000);
            sim.space(Some(bytes));
        }
        _ => operate(sim),
    }
}

fn operate(sim: &mut LogSimulation) {
    match sim.chance.below(24) {
        22 | 23 => sim.reclaim_without_space(),
        20 | 21 => operate_meanwhile(sim),
        0 => sim.seal(),
        1 | 2 => {
            sim.compact();
        }
        3 => {
            sim.merge();
        }
        4 => {
            sim.tidy();
        }
        5..=8 => sim.check_random_read(),
        9 => sim.check_list(),
        10 if sim.unacked.is_empty() => sim.check_states(),
        _ => {
            let entries = draw::batch(&mut sim.chance, &sim.model.states);
            sim.commit(entries);
        }
    }
}

/// Compacts or merges, with concurrent reads and commits.
fn operate_meanwhile(sim: &mut LogSimulation) {
    let ranges = (0..sim.chance.below(3)).filter_map(|_| sim.draw_range()).collect();
    let entries = draw::batch(&mut sim.chance, &sim.model.states);
    let merge = sim.chance.one_in(2);
    sim.commit_meanwhile(ranges, entries, |sim| {
        if !merge || !sim.merge() {
            sim.compact();
        }
    });
}
