//! Reclaiming without free space loses nothing and restores nothing, wherever it is interrupted.

use streamkeeper_protocol::stream::Record;

use super::state::LogSimulation;
use super::steps::Commits;
use super::{draw, hunt, random};

const NAMES: [&str; 3] = ["bulk/a", "bulk/b", "bulk/c"];

#[test]
fn the_last_resort_survives_every_fault() {
    let stats = hunt::run("last resort", 20, run);
    assert!(stats.last_resorts > 0 || stats.runs < 10, "nothing was reclaimed");
}

fn run(sim: &mut LogSimulation) {
    sim.options.has_reserve = true;
    sim.recover();
    for _ in 0..3 {
        write_segments(sim);
        for name in NAMES {
            drop_data(sim, name);
            reclaim(sim);
        }
    }
    sim.recover();
    sim.check_files();
    sim.delete_all();
}

/// Writes segments that random histories rarely have: most contain only a few large streams.
fn write_segments(sim: &mut LogSimulation) {
    for _ in 0..sim.chance.between(2, 6) {
        for name in NAMES {
            let write = if exists(sim, name) { Commits::append } else { Commits::create };
            if !sim.chance.one_in(3) {
                sim.batch(|batch| write(batch, name, 2000));
            }
        }
        if sim.chance.one_in(4) {
            let entries = draw::batch(&mut sim.chance, &sim.model.states);
            sim.commit(entries);
        }
        // Some records remain in the journal.
        if !sim.chance.one_in(4) {
            sim.seal_and_file();
        }
    }
}

fn exists(sim: &LogSimulation, name: &str) -> bool {
    sim.model.states.live.contains_key(&draw::name(name))
}

/// Deletes a stream, or trims all of it.
fn drop_data(sim: &mut LogSimulation, name: &str) {
    let Some(state) = sim.model.states.live.get(&draw::name(name)) else { return };
    let trim = Record::Truncated { before: state.tail, messages: state.messages };
    let trims = state.earliest < state.tail && sim.chance.one_in(2);
    sim.batch(|batch| batch.record(name, if trims { trim } else { Record::Deleted }));
}

fn reclaim(sim: &mut LogSimulation) {
    match sim.chance.below(4) {
        0 => sim.env.crash_at(sim.chance.between(1, 12)),
        1 => {
            let call = sim.chance.pick(&random::CALLS);
            let nth = sim.chance.between(1, 4);
            sim.with_fault(call, nth, LogSimulation::reclaim_without_space);
        }
        _ => {}
    }
    sim.reclaim_without_space();
    sim.env.crash_at(0);
    if sim.is_up() {
        sim.check_states();
        sim.check_bytes();
    }
    if !sim.is_up() || sim.faulted || sim.chance.one_in(3) {
        sim.recover();
    }
}
