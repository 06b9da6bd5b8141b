//! Bit rot: flips a bit of durable data.
//!
//! Reads must return the right bytes or `Corrupt`, and only the stream with the damaged bit may be
//! affected. The damage must be reversible: once the bit is restored, everything is intact again.
//! Bits of the very last batch are excluded, because such damage looks like a batch torn by a
//! crash.

mod flip;

use bytes::Bytes;
use streamkeeper_protocol::stream::StreamId;
use streamkeeper_storage::{Range, StorageError};

use self::flip::{DamagedPart, FlippedBit, draw};
use super::check::Tolerance;
use super::draw::append;
use super::model::States;
use super::state::LogSimulation;
use super::{hunt, random};

#[test]
fn rot_is_never_served() {
    let stats = hunt::run("bit rot", 50, run);
    let met = [stats.journal_rot, stats.compacted_rot, stats.corrupt_answers];
    assert!(met.iter().all(|count| *count > 0) || stats.runs < 500, "{stats}");
}

/// Bug: the read returned an empty page.
#[test]
fn a_read_that_skips_dropped_messages_reports_the_damage_behind_them() {
    run(&mut LogSimulation::new(69_249_831));
}

fn run(sim: &mut LogSimulation) {
    sim.recover();
    for _ in 0..sim.chance.between(3, 25) {
        random::step(sim);
        if !sim.is_up() {
            sim.recover();
        }
    }
    sim.env.crash_at(0);
    sim.space(None);
    for _ in 0..sim.chance.between(1, 3) {
        if sim.engine.is_none() || sim.health().is_err() {
            sim.recover();
        }
        if !rot_once(sim) {
            break;
        }
    }
}

/// Flips a bit, checks the effects, restores the bit, and checks that no damage is left. Returns
/// `false` if a stream was marked as damaged permanently, which compaction may do.
fn rot_once(sim: &mut LogSimulation) -> bool {
    let live = sim.chance.one_in(3);
    if !live {
        if sim.chance.one_in(2) {
            // Adds a torn batch.
            sim.env.crash_at(1);
            commit_to_healthy(sim);
            sim.env.crash_at(0);
        }
        let end = sim.draw_end();
        sim.end(end);
    }
    let Some(flipped) = draw(sim) else {
        sim.recover();
        return true;
    };
    sim.note(|| format!("rot: {flipped:?}, live: {live}"));
    match &flipped.part {
        DamagedPart::Record { .. } | DamagedPart::Mark => sim.stats.journal_rot += 1,
        DamagedPart::Stretch(_) | DamagedPart::Segment | DamagedPart::Nothing => {
            sim.stats.compacted_rot += 1
        }
    }
    sim.rotten = true;
    flipped.flip(sim);
    if live {
        check_rotten(sim, &flipped, true);
        operate(sim);
        let end = sim.draw_end();
        sim.end(end);
    }
    for _ in 0..sim.chance.between(1, 2) {
        let report = sim.open().expect("the log opens");
        check_rotten(sim, &flipped, report.damage.is_empty());
        operate(sim);
        let end = sim.draw_end();
        sim.end(end);
    }
    if sim.engine.is_some() {
        let end = sim.draw_end();
        sim.end(end);
    }
    flipped.restore(sim);
    sim.rotten = false;
    let report = sim.open().expect("the log opens");
    assert_eq!(report.damage, Vec::<String>::new(), "there is no damage any more");
    let marked = flipped.stream().is_some_and(|id| is_marked(sim, id));
    if marked {
        check_rotten(sim, &flipped, false)
    } else {
        sim.check_states();
        sim.check_bytes();
    }
    !marked
}

/// Whether a stream is marked as damaged. Reads after its gap fail then.
fn is_marked(sim: &LogSimulation, id: StreamId) -> bool {
    let range = Range { name: None, id, from: u64::MAX - 1, until: u64::MAX, max_bytes: 1 };
    let read = sim.engine.as_ref().map(|engine| engine.read(&range));
    matches!(read, Some(Err(StorageError::Corrupt(_))))
}

/// Checks everything that is defined while a bit is flipped. `silent` means that no damage was
/// reported.
fn check_rotten(sim: &mut LogSimulation, flipped: &FlippedBit, silent: bool) {
    if sim.env.is_down() {
        return;
    }
    let mut states = sim.model.states.clone();
    let mut in_flight = sim.unacked.iter();
    while let Some(difference) = difference(sim, flipped, &states, silent) {
        let Some(next) = in_flight.next() else { panic!("{difference}") };
        assert_eq!(states.apply(next), Ok(()), "what is in flight is valid");
    }
    let ids: Vec<StreamId> = sim.model.tapes.keys().copied().collect();
    for id in ids {
        let is_served = states.with_id(id).is_some();
        let grows = sim.unacked.iter().any(|entry| entry.id == id);
        let excused = flipped.may_be_absent(id) || flipped.may_be_stale(id);
        if grows || excused && !silent {
            continue;
        }
        let tolerance =
            if flipped.may_be_corrupt(id) { Tolerance::Corrupt } else { Tolerance::None };
        if is_served {
            sim.check_all_bytes(id, tolerance);
        }
    }
}

/// A difference between the log and the states that the damage does not explain.
fn difference(
    sim: &LogSimulation,
    flipped: &FlippedBit,
    states: &States,
    silent: bool,
) -> Option<String> {
    let engine = sim.engine.as_ref()?;
    let listed = engine.list("", None, usize::MAX);
    for name in listed.iter().filter(|name| !states.live.contains_key(name)) {
        let excused = sim
            .model
            .names
            .iter()
            .any(|(id, named)| named == name && !silent && flipped.may_be_corrupt(*id));
        if !excused {
            return Some(format!("`{name}` is there"));
        }
    }
    for (name, state) in &states.live {
        let loaded = engine.load(name);
        // The damaged stream may be another incarnation with the same name.
        let incarnations = sim.model.names.iter().filter(|(_, named)| *named == name);
        let corrupt = incarnations.clone().any(|(id, _)| flipped.may_be_corrupt(*id)) && !silent;
        let excused = match &loaded {
            Ok(Some(found)) if found == state => true,
            Ok(Some(found)) => !silent && flipped.may_be_stale(found.id),
            Ok(None) => !silent && flipped.may_be_absent(state.id),
            Err(StorageError::Corrupt(_)) => corrupt,
            Err(_) => false,
        };
        if !excused {
            let loaded = loaded.map(|state| state.map(|state| (state.id, state.version)));
            let expected = (state.id, state.version);
            return Some(format!("`{name}`: {loaded:?} instead of {expected:?}; silent: {silent}"));
        }
    }
    None
}

/// Continues to work with the undamaged data.
fn operate(sim: &mut LogSimulation) {
    for _ in 0..sim.chance.below(6) {
        match sim.chance.below(4) {
            0 => sim.seal(),
            1 => {
                sim.compact();
            }
            2 => {
                sim.merge();
            }
            _ => commit_to_healthy(sim),
        }
    }
}

/// Appends to streams that are in their expected state.
pub(super) fn commit_to_healthy(sim: &mut LogSimulation) {
    if !sim.unacked.is_empty() {
        return;
    }
    let mut entries = Vec::new();
    for (name, state) in &sim.model.states.live {
        let Some(engine) = &sim.engine else { return };
        if engine.load(name).ok().flatten().as_ref() == Some(state) && sim.chance.one_in(2) {
            let size = sim.chance.between(1, 900);
            let message: Bytes = sim.chance.bytes(size);
            entries.push(append(name, state, message));
        }
    }
    sim.commit(entries);
}
