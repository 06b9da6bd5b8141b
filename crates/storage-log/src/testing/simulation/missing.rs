//! A file that was removed externally is reported as missing until a repair, whatever the log does
//! in the meantime. Every kind of repair then leaves a clean log.
//!
//! All other runs test the opposite: a log that has removed its own files reports no damage when it
//! is opened.

use std::path::PathBuf;
use std::sync::Arc;

use super::rot::commit_to_healthy;
use super::state::{LogSimulation, dir};
use super::{hunt, random};
use crate::env::Env;
use crate::files::compacted::Cover;
use crate::files::journal;
use crate::files::manifest::{Manifest, StoredManifest};
use crate::testing::SimEnv;
use crate::tools::check::{Repair, check_in};

#[test]
fn a_lost_file_is_never_mistaken_for_a_removed_one() {
    let stats = hunt::run("missing files", 50, run);
    let met = [stats.missing_journals, stats.missing_compacted, stats.merges];
    assert!(met.iter().all(|count| *count > 0) || stats.runs < 500, "{stats}");
}

fn run(sim: &mut LogSimulation) {
    sim.recover();
    for _ in 0..sim.chance.between(3, 40) {
        random::step(sim);
        if !sim.is_up() {
            sim.recover();
        }
    }
    sim.env.crash_at(0);
    sim.space(None);
    if sim.engine.is_none() || sim.health().is_err() {
        sim.recover();
    }
    let end = sim.draw_end();
    sim.end(end);
    let Some(lost) = lose(sim) else { return };
    sim.rotten = true;
    for _ in 0..sim.chance.between(1, 4) {
        expect_missed(sim, &lost);
        for _ in 0..sim.chance.below(12) {
            match sim.chance.below(4) {
                0 => sim.seal(),
                1 => drop(sim.compact()),
                2 => drop(sim.merge()),
                _ => commit_to_healthy(sim),
            }
        }
        let end = sim.draw_end();
        sim.end(end);
    }
    expect_missed(sim, &lost);
    let end = sim.draw_end();
    sim.end(end);
    for how in [Repair::Mark, Repair::Truncate, Repair::Drop] {
        repair(sim, how);
    }
}

/// Repairs a copy of the disk.
fn repair(sim: &LogSimulation, how: Repair) {
    let disk = SimEnv::new(1);
    for (path, bytes) in sim.env.files() {
        disk.write_file(&path, &bytes).expect("it is written");
    }
    let env: Arc<dyn Env> = Arc::new(disk);
    let check = |env: &Arc<dyn Env>, repair| {
        let report = check_in(env.clone(), dir(), repair, &mut |_, _| {});
        report.unwrap_or_else(|error| panic!("{how:?}: {error}"))
    };
    check(&env, how);
    let left = check(&env, Repair::Nothing);
    assert!(left.is_clean(), "{how:?}: {:#?}", left.findings);
}

fn expect_missed(sim: &mut LogSimulation, lost: &str) {
    let report = sim.open().expect("the log opens");
    let missed = report.damage.iter().any(|what| what.contains(lost));
    assert!(missed, "{lost} is not missed: {:?}", report.damage);
}

/// Removes a listed file that no other file replaces. Returns its path, relative to the directory
/// of the log.
fn lose(sim: &mut LogSimulation) -> Option<String> {
    let listed = match Manifest::read(&sim.env, dir()) {
        Ok(StoredManifest::Intact(listed)) => listed,
        other => panic!("there is no manifest: {other:?}"),
    };
    let there = there(sim);
    let is_missed = |path: &PathBuf| {
        let mut rest = there.clone();
        let gone = rest.paths().position(|known| known == *path)?;
        match gone.checked_sub(there.journals.len()) {
            None => drop(rest.journals.remove(&there.journals.keys().copied().nth(gone)?)),
            Some(gone) => drop(rest.compacted.remove(&there.compacted.iter().copied().nth(gone)?)),
        }
        listed.missing(&rest).paths().any(|missed| missed == *path).then_some(())
    };
    let candidates: Vec<PathBuf> =
        listed.paths().filter(|path| is_missed(path).is_some()).collect();
    let at = usize::try_from(sim.chance.below(candidates.len() as u64)).ok()?;
    let lost = candidates.get(at)?;
    sim.note(|| format!("lost: {}", lost.display()));
    if lost.starts_with("journal") {
        sim.stats.missing_journals += 1
    } else {
        sim.stats.missing_compacted += 1
    }
    let path = dir().join(lost);
    sim.env.remove(&path).expect("it is removed");
    sim.env.sync_dir(path.parent()?).expect("it is gone for good");
    Some(lost.display().to_string())
}

/// The existing files of the log.
fn there(sim: &LogSimulation) -> Manifest {
    let compacted = sim.env.list(&dir().join("filed")).expect("a directory");
    let journals = journal::list(&sim.env, &dir().join("journal")).expect("a directory");
    Manifest {
        journals: journals.into_iter().map(|number| (number, None)).collect(),
        compacted: compacted.iter().filter_map(|name| Cover::parse(name)).collect(),
    }
}
