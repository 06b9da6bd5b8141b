//! Zeros written ahead of a journal segment's data. They contain nothing, so losing them is
//! harmless.

use super::power::End;
use super::state::{LogSimulation, dir};
use crate::files::journal;
use crate::testing::sim::Syscall;

/// Number of disks on which a random scenario is repeated.
const DISKS: u64 = 60;

/// Creates a log with a stream and zeros after its journal.
fn prepared(seed: u64) -> LogSimulation {
    let mut sim = LogSimulation::new(seed);
    sim.open_and_check();
    assert!(sim.batch(|b| b.create("a", 100).create("b", 100)));
    assert!(zeros(&sim) > 2000);
    sim
}

fn path() -> std::path::PathBuf {
    journal::path(&dir().join("journal"), 0)
}

/// Number of zeros at the end of the current segment.
fn zeros(sim: &LogSimulation) -> usize {
    let bytes = sim.last_journal().expect("there is a segment");
    bytes.iter().rev().take_while(|byte| **byte == 0).count()
}

fn length(sim: &LogSimulation) -> usize {
    sim.env.read_file(&path()).expect("a segment").len()
}

#[test]
fn commits_fill_the_zeros_and_change_no_length() {
    let mut sim = prepared(1);
    let before = length(&sim);
    for size in [1, 100, 200] {
        sim.batch(|b| b.append("a", size).append("b", 10));
        assert_eq!(length(&sim), before);
    }
    // The zeros are synced with the first batch, so they always survive.
    sim.end(End::PowerLoss);
    assert_eq!(length(&sim), before);
    assert!(!sim.open_and_check().is_torn);
}

/// The file of a compacted segment also has its length and its blocks.
#[test]
fn commits_write_over_a_compacted_segment_and_change_no_length() {
    let mut sim = LogSimulation::new(1);
    sim.open_and_check();
    assert!(sim.batch(|b| b.create("a", 5000)) && sim.compact());
    assert!(sim.batch(|b| b.append("a", 4500)), "the next segment is full, too");
    let path = journal::path(&dir().join("journal"), 2);
    let length = |sim: &LogSimulation| sim.env.read_file(&path).expect("a segment").len();
    assert!(length(&sim) > 5000, "it has the file of the first");
    let before = length(&sim);
    for size in [1, 100, 2000] {
        assert!(sim.batch(|b| b.append("a", size)));
        assert_eq!(length(&sim), before);
    }
    sim.end(End::PowerLoss);
    assert!(!sim.open_and_check().is_torn, "what the file held before is no torn batch");
    assert!(length(&sim) < 3000, "it is cut off");
}

#[test]
fn a_segment_that_is_not_written_any_more_has_no_zeros() {
    let mut sim = prepared(1);
    let used = sim.env.used();
    let left = zeros(&sim) as u64;
    sim.seal();
    assert!(sim.env.used() < used - left + 100, "sealing gives them back");
    sim.append_to_all();
    let number = 1;
    let used = sim.env.used();
    let left = zeros(&sim) as u64;
    sim.end(End::Kill);
    sim.open_and_check();
    assert!(sim.env.used() < used - left + 100, "so does opening");
    let segment = journal::path(&dir().join("journal"), number);
    let bytes = sim.env.read_file(&segment).expect("a segment");
    assert_ne!(bytes.last(), Some(&0));
}

#[test]
fn a_torn_batch_is_cut_off_with_the_zeros() {
    let mut torn = 0;
    for seed in 0..DISKS {
        for (size, end) in [(90, End::PowerLoss), (1900, End::PowerLoss), (1900, End::Kill)] {
            let mut sim = prepared(seed);
            sim.env.crash_at(1 + seed % 2);
            sim.batch(|b| b.append("a", size).append("b", size).append("a", 10));
            sim.end(end);
            torn += u64::from(sim.open_and_check().is_torn);
            assert_ne!(sim.env.read_file(&path()).expect("a segment").last(), Some(&0));
            sim.append_to_all();
            sim.end(End::PowerLoss);
            sim.open_and_check();
            sim.tidy();
            sim.check_bytes();
        }
    }
    assert!(torn > 0);
}

/// The zeros are written with the first batch.
#[test]
fn zeros_are_lost_and_torn_with_their_batch() {
    for seed in 0..DISKS {
        for at in 1..=4 {
            let mut sim = LogSimulation::new(seed);
            sim.short_writes = 3;
            sim.env.set_short_writes(3);
            sim.open_and_check();
            sim.env.crash_at(at);
            sim.batch(|b| b.create("a", 1500).create("b", 100));
            sim.end(End::PowerLoss);
            sim.open_and_check();
            sim.append_to_all();
            sim.end(End::PowerLoss);
            sim.open_and_check();
        }
    }
}

#[test]
fn no_commit_fails_because_zeros_do_not_fit() {
    for room in [170, 300, 1000] {
        let mut sim = LogSimulation::new(room);
        sim.open_and_check();
        sim.space(Some(room));
        assert!(sim.batch(|b| b.create("a", 50)), "it fits");
        assert_eq!(zeros(&sim), 0, "they did not");
        // The space of the omitted zeros stays available.
        let mut more = 0;
        while sim.batch(|b| b.append("a", 20)) {
            more += 1;
        }
        assert!(more >= (room - 170) / 100, "{more} in {room} bytes");
        sim.end(End::PowerLoss);
        sim.open_and_check();
        sim.space(None);
        assert!(sim.batch(|b| b.append("a", 50)));
        assert!(zeros(&sim) > 2000, "the next segment is prepared again");
        sim.open_again();
    }
}

/// Existing zeros can still be overwritten on a full disk.
#[test]
fn a_full_disk_takes_what_was_prepared() {
    let mut sim = prepared(1);
    sim.space(Some(0));
    assert!(sim.batch(|b| b.append("a", 900).append("b", 900)));
    assert!(!sim.batch(|b| b.append("a", 4000)), "that does not fit");
    sim.end(End::PowerLoss);
    sim.open_and_check();
}

#[test]
fn a_fault_while_zeros_are_written_loses_nothing() {
    for (call, nth) in [(Syscall::Write, 2), (Syscall::Sync, 1)] {
        for seed in 0..DISKS {
            let mut sim = LogSimulation::new(seed);
            sim.open_and_check();
            sim.with_fault(call, nth, |sim| {
                assert!(!sim.batch(|b| b.create("a", 100)), "the content of the disk is unknown");
            });
            let end = sim.draw_end();
            sim.end(end);
            sim.open_and_check();
            sim.batch(|b| b.create("b", 100));
            sim.end(End::PowerLoss);
            sim.open_and_check();
        }
    }
}

/// Bits can also rot in unused space.
#[test]
fn a_bit_among_the_zeros_is_no_damage() {
    for back in [1, 500, 1900] {
        let mut sim = prepared(1);
        let at = length(&sim) - back;
        sim.env.flip_bit(&path(), at as u64).expect("it is in the file");
        sim.append_to_all();
        sim.end(End::Kill);
        assert!(!sim.open_and_check().is_torn);
        sim.open_again();
    }
}

/// Zeros are damage if a mark or a later segment proves that data was durable there.
#[test]
fn zeros_in_the_place_of_what_was_durable_are_damage() {
    for sealed in [false, true] {
        let mut sim = prepared(1);
        let from = length(&sim) - zeros(&sim);
        sim.batch(|b| b.append("a", 300));
        let until = length(&sim) - zeros(&sim);
        if sealed {
            sim.seal()
        } else {
            sim.batch(|b| b.append("b", 10));
        }
        sim.end(End::Kill);
        let mut bytes = sim.env.read_file(&path()).expect("a segment");
        bytes[from..until].fill(0);
        sim.env.write_file(&path(), &bytes).expect("it is written");
        sim.rotten = true;
        let report = sim.open().expect("it opens");
        assert!(!report.damage.is_empty(), "sealed: {sealed}");
        assert!(!report.is_torn, "sealed: {sealed}");
    }
}

/// Segments of older versions have no zeros. They are readable, and a version without this feature
/// can read segments with zeros.
#[test]
fn with_and_without_zeros_is_one_format() {
    let mut sim = prepared(1);
    for prepared_bytes in [0, 64 << 10, 0] {
        sim.options.prepared_bytes = prepared_bytes;
        sim.open_again();
        sim.append_to_all();
        assert_eq!(zeros(&sim) > 0, prepared_bytes > 0);
        sim.end(End::PowerLoss);
        assert!(!sim.open_and_check().is_torn);
    }
}
