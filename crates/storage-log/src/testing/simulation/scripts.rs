//! Short scripts, with a power loss at a call, and another one at every call of the recovery.

use streamkeeper_protocol::stream::{Record, StreamId};
use uuid::Uuid;

use super::hunt::observe;
use super::power::End;
use super::state::LogSimulation;
use super::stats::Stats;
use crate::testing::stride;

/// Number of disks, each with different losses, for every power loss.
const DISKS: u64 = 2;

#[test]
fn creating_and_appending() {
    exhaust("creating and appending", |sim| {
        if sim.batch(|b| b.create("a", 10).create("b", 600)) {
            sim.batch(|b| b.append("a", 2000).append("b", 1).append("a", 5));
            sim.batch(|b| b.append("b", 700));
        }
    });
}

#[test]
fn compaction() {
    exhaust("compaction", |sim| {
        if sim.batch(|b| b.create("a", 10).create("b", 600).create("c", 1)) {
            sim.batch(|b| b.append("a", 1000));
            sim.seal_and_file();
            sim.batch(|b| b.append("c", 30));
        }
    });
}

#[test]
fn writing_over_a_compacted_segment() {
    exhaust("writing over a compacted segment", |sim| {
        // Each append fills a segment.
        if sim.batch(|b| b.create("a", 5000)) {
            sim.compact();
            if sim.batch(|b| b.append("a", 4500)) {
                sim.batch(|b| b.append("a", 700).create("b", 10));
                sim.batch(|b| b.append("a", 100));
            }
        }
    });
}

#[test]
fn merging() {
    exhaust("merging", |sim| {
        if sim.batch(|b| b.create("a", 10).create("b", 600)) {
            sim.seal_and_file();
            if sim.batch(|b| b.append("a", 100).delete("b")) {
                sim.seal_and_file();
                sim.merge();
                sim.batch(|b| b.append("a", 30));
            }
        }
    });
}

#[test]
fn deleting_and_creating_again() {
    exhaust("deleting and creating again", |sim| {
        if sim.batch(|b| b.create("a", 10)) {
            sim.seal_and_file();
            if sim.batch(|b| b.delete("a").create("a", 700).append("a", 3)) {
                sim.seal_and_file();
                sim.batch(|b| b.delete("a"));
                sim.merge();
            }
        }
    });
}

#[test]
fn running_full() {
    exhaust("running full", |sim| {
        if sim.batch(|b| b.create("a", 10)) {
            sim.space(Some(900));
            sim.batch(|b| b.append("a", 3000));
            sim.batch(|b| b.append("a", 100));
            sim.space(None);
            sim.batch(|b| b.append("a", 800));
        }
    });
}

#[test]
fn running_full_in_a_rotation() {
    exhaust("running full in a rotation", |sim| {
        sim.options.segment_bytes = 300;
        if sim.batch(|b| b.create("a", 10)) {
            sim.space(Some(400));
            sim.batch(|b| b.append("a", 330));
            sim.space(None);
            // This is written to the old segment, so the next rotation comes after it.
            sim.batch(|b| b.append("a", 1500).append("a", 900));
        }
    });
}

#[test]
fn rotating() {
    exhaust("rotating", |sim| {
        sim.options.segment_bytes = 300;
        if sim.batch(|b| b.create("a", 400)) {
            sim.batch(|b| b.append("a", 400));
            sim.batch(|b| b.append("a", 400));
        }
    });
}

#[test]
fn soft_deleting() {
    exhaust("soft deleting", |sim| {
        let fork = |n| StreamId::new(Uuid::from_u128(n));
        let one = fork(1 << 80);
        let two = fork(2 << 80);
        let added = |fork| Record::ForkAdded { fork, keeps: 0 };
        if sim.batch(|b| b.create("a", 10).record("a", added(one)).record("a", added(two))) {
            sim.seal_and_file();
            let released = |fork| Record::ForkReleased { fork };
            if sim.batch(|b| b.record("a", Record::SoftDeleted).record("a", released(one))) {
                sim.batch(|b| b.record("a", released(two)).create("a", 5));
                sim.seal_and_file();
            }
        }
    });
}

#[test]
fn truncating() {
    exhaust("truncating", |sim| {
        if sim.batch(|b| b.create("a", 100).append("a", 100)) {
            sim.seal_and_file();
            if sim.batch(|b| {
                b.append("a", 100).record("a", Record::Truncated { before: 250, messages: 2 })
            }) {
                sim.seal_and_file();
                sim.merge();
                sim.batch(|b| b.append("a", 30));
            }
        }
    });
}

/// Runs a script with a power loss at its calls, and at each call of the recoveries.
fn exhaust(what: &str, script: fn(&mut LogSimulation)) {
    let mut stats = Stats::default();
    let mut whole = LogSimulation::new(0);
    whole.open_and_check();
    script(&mut whole);
    let calls = whole.env.syscalls();
    let stride = stride() as u64;
    for at in (1..=calls + 1).filter(|at| at.is_multiple_of(stride)) {
        for end in [End::PowerLoss, End::Kill] {
            for disk in 0..DISKS {
                let mut again = 0;
                loop {
                    let cut = Cut { at, end, again, disk };
                    let (met, survived) = cut.run(what, script);
                    stats += met;
                    // Other disks only test a recovery without a crash, and one with a crash at
                    // some call.
                    if again > 0 && (survived || disk > 0) {
                        break;
                    }
                    again += if disk > 0 { 1 + at % 12 } else { 1 };
                }
            }
        }
    }
    let cuts = calls / stride;
    assert!(stats.power_losses > cuts && stats.kills > cuts, "{what}: {stats}");
}

/// The calls at which the power fails.
#[derive(Debug, Clone, Copy)]
struct Cut {
    /// Number of the call in the script.
    at: u64,
    end: End,
    /// Number of the call in the recovery; 0 means none.
    again: u64,
    disk: u64,
}

impl Cut {
    /// Runs the script. Also returns whether the recovery had fewer calls than `again`.
    fn run(self, what: &str, script: fn(&mut LogSimulation)) -> (Stats, bool) {
        let mut survived = false;
        let mut sim = LogSimulation::new(self.disk << 32 | self.at << 16 | self.again);
        let first = observe(&mut sim, "", |sim| survived = self.attempt(sim, script));
        let outcome = first.map_err(|_| {
            let mut sim = LogSimulation::new(self.disk << 32 | self.at << 16 | self.again);
            sim.trace = Some(Vec::new());
            let which = format!("{what}, {self:?}");
            observe(&mut sim, &which, |sim| {
                self.attempt(sim, script);
            })
        });
        match outcome {
            Ok(stats) => (stats, survived),
            Err(outcome) => panic!("{}", outcome.err().unwrap_or_default()),
        }
    }

    fn attempt(self, sim: &mut LogSimulation, script: fn(&mut LogSimulation)) -> bool {
        sim.env.crash_at(self.at);
        if sim.open().is_some() {
            script(sim);
        }
        sim.env.crash_at(0);
        sim.end(self.end);
        sim.space(None);
        let mut survived = false;
        if self.again > 0 {
            sim.env.crash_at(self.again);
            sim.open();
            sim.env.crash_at(0);
            survived = sim.engine.is_some();
            if survived {
                sim.check_states();
            }
            let end = sim.draw_end();
            sim.end(end);
            // A third power loss at a random call.
            let third = sim.chance.between(1, 10);
            sim.env.crash_at(third);
            sim.open();
            sim.env.crash_at(0);
            if sim.engine.is_some() {
                sim.check_states();
            }
            sim.end(End::PowerLoss);
        }
        sim.open_and_check();
        sim.append_to_all();
        sim.end(End::PowerLoss);
        sim.open_and_check();
        sim.tidy();
        sim.check_bytes();
        sim.open_again();
        survived
    }
}
