//! Regression tests for bugs that the simulation has found, each reduced to a minimal history.

use std::assert_matches;

use streamkeeper_protocol::stream::{Record, StreamId};
use streamkeeper_storage::{Range, StorageError};

use super::check::Tolerance;
use super::draw::{append, name};
use super::power::End;
use super::state::{LogSimulation, dir};
use crate::engine::LogOptions;
use crate::files::compacted::Cover;
use crate::files::journal;
use crate::testing::sim::Syscall;

/// Number of disks on which a random scenario is repeated.
const DISKS: u64 = 60;

fn each_disk(story: impl Fn(&mut LogSimulation)) {
    for seed in 0..DISKS {
        let mut sim = LogSimulation::new(seed);
        sim.open_and_check();
        story(&mut sim);
    }
}

/// Bug: after a SIGKILL, the reopened log continued after a batch that was only in memory. The next
/// power loss removed that batch from below newer acknowledged data.
#[test]
fn replayed_records_are_durable_before_new_ones_follow() {
    each_disk(|sim| {
        sim.batch(|b| b.create("a", 900));
        sim.env.crash_at(2);
        sim.batch(|b| b.append("a", 900));
        sim.end(End::Kill);
        sim.open_and_check();
        sim.append_to_all();
        sim.end(End::PowerLoss);
        sim.open_and_check();
    });
}

/// If compaction falls too far behind, commits are delayed first. Then data is refused, but
/// deletions are accepted, until compaction has caught up.
#[test]
fn the_journal_has_a_bound() {
    let mut sim = LogSimulation::new(0);
    sim.options = LogOptions { segment_bytes: 4096, max_journal_bytes: 10_000, ..sim.options };
    sim.open_and_check();
    sim.batch(|b| b.create("a", 900).create("b", 900));
    let engine = sim.engine.clone().expect("it is open");
    let holds_up = |sim: &LogSimulation| {
        let before = sim.env.paused();
        engine.throttle(1 << 20);
        sim.env.paused() > before
    };
    assert!(!holds_up(&sim));
    while sim.health_of_writes().is_ok() {
        assert!(sim.batch(|b| b.append("a", 3000)));
    }
    assert!(holds_up(&sim));
    assert!(engine.sealed().len() >= 2);
    let state = engine.load(&name("a")).expect("it loads").expect("it is there");
    let refused = sim.outcome(append(&name("a"), &state, vec![1; 9].into()));
    assert_matches!(refused, Err(StorageError::NotReady(_)));
    assert!(sim.batch(|b| b.delete("b")), "deletions are accepted");
    assert!(sim.compact());
    assert!(!holds_up(&sim));
    assert_eq!(sim.health_of_writes(), Ok(()));
    assert!(sim.batch(|b| b.append("a", 3000)));
    sim.end(End::PowerLoss);
    sim.open_and_check();
}

/// Bug: a reader that had found a stream just before its deletion got an error about damaged data.
#[test]
fn a_stream_that_ends_during_a_read_is_not_found() {
    let mut sim = LogSimulation::new(0);
    sim.open_and_check();
    sim.batch(|b| b.create("a", 900));
    sim.seal();
    assert!(sim.compact());
    let engine = sim.engine.clone().expect("it is open");
    let state = engine.load(&name("a")).expect("it loads").expect("it is there");
    engine.end_findable(&name("a"));
    let range = Range { name: None, id: state.id, from: 0, until: u64::MAX, max_bytes: u64::MAX };
    assert_eq!(engine.read(&range), Err(StorageError::NotFound));
    assert_eq!(engine.read_cached(&range), Some(Err(StorageError::NotFound)));
    assert_eq!(engine.load(&name("a")), Ok(None));
}

/// Bug: like the first one, but after a failed sync (seed 1860). The kernel had dropped the batch,
/// although reads returned it, and another sync succeeded without writing anything.
#[test]
fn a_sync_that_failed_is_not_made_good_by_another() {
    each_disk(|sim| {
        sim.batch(|b| b.create("a", 900));
        sim.with_fault(Syscall::Sync, 1, |sim| {
            sim.batch(|b| b.append("a", 900).create("b", 900));
        });
        sim.end(End::Kill);
        sim.open_and_check();
        sim.append_to_all();
        sim.end(End::PowerLoss);
        sim.open_and_check();
    });
}

/// Bug: the same for the header of a segment.
#[test]
fn a_segment_whose_header_was_not_synced_is_no_damage() {
    each_disk(|sim| {
        sim.batch(|b| b.create("a", 900));
        sim.with_fault(Syscall::Sync, 1, |sim| sim.seal());
        sim.end(End::Kill);
        sim.open_and_check();
        sim.append_to_all();
        sim.end(End::PowerLoss);
        sim.open_and_check();
        sim.tidy();
    });
}

/// Bug: compaction removed a journal segment, and then the name of the compacted segment was lost.
#[test]
fn the_name_of_a_compacted_segment_is_durable_before_the_journal_goes() {
    each_disk(|sim| {
        sim.batch(|b| b.create("a", 900));
        sim.seal();
        sim.with_fault(Syscall::SyncDir, 1, |sim| {
            sim.compact();
        });
        sim.end(End::Kill);
        sim.open_and_check();
        sim.end(End::PowerLoss);
        sim.open_and_check();
    });
}

/// Bug: a merged segment contained the end of a stream that a later one lacked, and the record of
/// it in the journal was skipped.
#[test]
fn an_end_that_an_older_segment_knows_of_is_an_end() {
    let mut sim = LogSimulation::new(1);
    sim.open_and_check();
    sim.batch(|b| b.create("z", 10));
    sim.seal_and_file();
    for size in 1..4 {
        sim.batch(|b| if size == 1 { b.create("a", 1) } else { b.append("a", size) });
        sim.seal_and_file();
    }
    sim.batch(|b| b.delete("a"));
    merge(&sim, 1..=2);
    sim.end(End::Kill);
    sim.open_and_check();
}

/// Bug: the oldest segments no longer contained an ended stream, while the journal still had
/// records of it.
#[test]
fn records_of_a_stream_that_has_ended_are_no_damage() {
    let mut sim = LogSimulation::new(1);
    sim.open_and_check();
    sim.batch(|b| b.create("a", 10));
    sim.seal_and_file();
    sim.batch(|b| b.append("a", 10));
    sim.seal_and_file();
    sim.batch(|b| b.append("a", 10).delete("a"));
    merge(&sim, 0..=1);
    sim.end(End::Kill);
    sim.open_and_check();
}

/// Bug: a segment that had not fit on the disk reappeared after a crash. The previous segment was
/// then considered sealed, and its torn batch was reported as damage.
#[test]
fn a_segment_that_did_not_fit_stays_away() {
    each_disk(|sim| {
        sim.options.segment_bytes = 300;
        sim.end(End::Kill);
        sim.open_and_check();
        sim.space(Some(440));
        sim.batch(|b| b.create("a", 300));
        sim.space(None);
        sim.env.crash_at(1);
        sim.batch(|b| b.append("a", 2000));
        sim.end(End::PowerLoss);
        sim.open_and_check();
    });
}

/// Bug: a segment with a flipped bit in its header was removed, either as one that was never
/// completed, or later as one that was compacted.
#[test]
fn a_damaged_header_loses_nothing() {
    for (at, sealed) in (0..64).flat_map(|at| [(at, false), (at, true)]) {
        let mut sim = LogSimulation::new(at);
        sim.open_and_check();
        sim.batch(|b| b.create("a", 100));
        if sealed {
            sim.seal();
            sim.append_to_all();
        }
        sim.end(End::Kill);
        let segment = journal::path(&dir().join("journal"), 0);
        sim.env.flip_bit(&segment, at).expect("it has a header");
        sim.open_and_check();
        sim.tidy();
        sim.append_to_all();
        sim.end(End::PowerLoss);
        sim.open_and_check();
    }
}

/// Bug: a stream created in a damaged segment was served without its last record.
#[test]
fn the_last_record_of_a_new_stream_is_missed() {
    let mut sim = LogSimulation::new(1);
    sim.open_and_check();
    sim.batch(|b| b.create("a", 100).append("a", 200));
    sim.batch(|b| b.create("b", 1));
    sim.end(End::Kill);
    let segment = journal::path(&dir().join("journal"), 0);
    let bytes = sim.env.read_file(&segment).expect("a segment");
    sim.env.flip_bit(&segment, end_of(&bytes) - 150).expect("it is in the second record");
    sim.rotten = true;
    let report = sim.open().expect("it opens");
    assert_eq!(report.damage.len(), 1);
    let engine = sim.engine.as_ref().expect("it is open");
    assert_matches!(engine.load(&name("a")), Err(StorageError::Corrupt(_)));
    assert_matches!(engine.load(&name("b")), Ok(Some(_)));
}

/// Bug: after damage to an older record, the torn batch of another stream was considered damaged,
/// too.
#[test]
fn a_torn_batch_behind_damage_is_cut_off() {
    each_disk(|sim| {
        sim.batch(|b| b.create("a", 300));
        sim.batch(|b| b.create("b", 300));
        sim.env.crash_at(1);
        sim.batch(|b| b.append("b", 900).append("b", 900).append("b", 900));
        sim.end(End::PowerLoss);
        let segment = journal::path(&dir().join("journal"), 0);
        sim.env.flip_bit(&segment, 300).expect("it is in the first record");
        sim.rotten = true;
        sim.open().expect("it opens");
        let engine = sim.engine.as_ref().expect("it is open");
        let other = engine.load(&name("b")).expect("it is served").expect("it is there");
        assert!([300, 1200, 2100, 3000].contains(&other.tail));
    });
}

/// Bug: a read of data that retention had dropped, as a fork reads from its source, panicked. A
/// read across the dropped range had a gap.
#[test]
fn truncated_streams_are_read_without_gap_or_panic() {
    let mut sim = LogSimulation::new(1);
    sim.open_and_check();
    sim.batch(|b| b.create("a", 50));
    sim.seal_and_file();
    sim.batch(|b| b.append("a", 50));
    sim.seal();
    sim.batch(|b| b.append("a", 100).record("a", Record::Truncated { before: 150, messages: 1 }));
    sim.compact();
    for _ in 0..2 {
        let id = sim.model.states.live[&name("a")].id;
        assert!(sim.check_all_bytes(id, Tolerance::None));
        for until in 1..200 {
            read(&sim, id, until).expect("it is read");
        }
        sim.end(End::Kill);
        sim.open_and_check();
    }
}

/// A page whose end is before the message that it starts with.
#[test]
fn a_read_of_several_messages_ends_before_it_begins() {
    let mut sim = LogSimulation::new(1);
    sim.open_and_check();
    sim.batch(|b| b.create("a", 50).append("a", 50).append("a", 50));
    sim.seal_and_file();
    sim.batch(|b| b.record("a", Record::Truncated { before: 120, messages: 1 }));
    let id = sim.model.states.live[&name("a")].id;
    for until in 1..200 {
        read(&sim, id, until).expect("it is read");
    }
}

/// Bug: the acknowledged end of a stream was ignored because the stream was marked as damaged.
#[test]
fn a_damaged_stream_can_end() {
    let mut sim = LogSimulation::new(1);
    sim.open_and_check();
    sim.batch(|b| b.create("a", 100).create("b", 1));
    sim.batch(|b| b.append("a", 100));
    sim.seal();
    sim.batch(|b| b.delete("a"));
    sim.append_to_all();
    sim.end(End::Kill);
    let segment = journal::path(&dir().join("journal"), 0);
    let length = sim.env.read_file(&segment).expect("a segment").len() as u64;
    sim.env.flip_bit(&segment, length - 10).expect("it is in the last record");
    sim.rotten = true;
    sim.open().expect("it opens");
    let engine = sim.engine.as_ref().expect("it is open");
    assert_eq!(engine.load(&name("a")), Ok(None));
    assert_eq!(engine.list("", None, 9), [name("b")]);
}

/// Bug: the length of a damaged record was trusted (seed 2056019). If it pointed to another record,
/// all records in between were skipped.
#[test]
fn records_behind_a_damaged_length_are_found() {
    for size in 1..140 {
        let mut sim = LogSimulation::new(1);
        sim.open_and_check();
        sim.batch(|b| b.create("a", 10).create("b", size).create("c", 10));
        sim.batch(|b| b.append("c", 10));
        sim.end(End::Kill);
        let segment = journal::path(&dir().join("journal"), 0);
        let mut bytes = sim.env.read_file(&segment).expect("a segment");
        let mark = 64 + 10;
        bytes[mark] |= 64;
        bytes[mark] ^= 128;
        sim.env.write_file(&segment, &bytes).expect("it is written");
        sim.rotten = true;
        sim.open().expect("it opens");
        let engine = sim.engine.as_ref().expect("it is open");
        for innocent in ["b", "c"].map(name) {
            let state = engine.load(&innocent).expect("it is served");
            assert_eq!(state.as_ref(), sim.model.states.live.get(&innocent), "size {size}");
        }
    }
}

/// Bug: a log could not be opened on a full disk. Now it opens, serves reads, refuses commits as
/// full, and continues once there is space.
#[test]
fn a_full_disk_is_opened_and_read() {
    let mut sim = LogSimulation::new(1);
    // Otherwise the prepared space would be enough.
    sim.options.prepared_bytes = 0;
    sim.open_and_check();
    sim.batch(|b| b.create("a", 300).create("b", 300));
    sim.seal();
    sim.batch(|b| b.append("a", 300));
    sim.end(End::Kill);
    sim.space(Some(20));
    for _ in 0..2 {
        sim.open_and_check();
        assert!(!sim.batch(|b| b.append("a", 10)), "there is no space");
        sim.compact();
        sim.check_bytes();
        sim.end(End::PowerLoss);
    }
    sim.open_and_check();
    sim.space(None);
    assert!(sim.batch(|b| b.append("a", 10)));
    sim.tidy();
    sim.open_again();
    assert!(sim.batch(|b| b.append("b", 10)));
    sim.open_again();
}

/// Bug: after a failed merge, a segment whose name might be durable was left behind (seed 89190 of
/// `rot`). One of its inputs was then merged with another segment, so that two segments overlapped.
#[test]
fn no_merge_follows_one_that_is_adrift() {
    let mut sim = LogSimulation::new(1);
    sim.open_and_check();
    sim.batch(|b| b.create("a", 300).create("b", 300));
    for _ in 0..4 {
        sim.append_to_all();
        sim.seal_and_file();
    }
    sim.with_fault(Syscall::SyncDir, 1, |sim| {
        assert!(!sim.merge(), "the directory is not synced");
    });
    let engine = sim.engine.as_ref().expect("it is open");
    assert_eq!(engine.merge_candidates(), None);
    sim.append_to_all();
    sim.seal_and_file();
    sim.end(End::Kill);
    sim.open_and_check();
    assert!(sim.merge(), "the log is opened again");
    sim.open_again();
}

/// Bug: a merged segment contained a truncation that the following one lacked. After a restart, its
/// garbage was counted twice.
#[test]
fn garbage_counts_once_whichever_segments_tell_of_it() {
    let mut sim = LogSimulation::new(1);
    sim.options.merge_width = 2;
    sim.open_and_check();
    sim.batch(|b| b.create("a", 1000));
    sim.seal_and_file();
    for _ in 0..2 {
        sim.append_to_all();
        sim.seal_and_file();
    }
    // Within a message, which is kept as a whole.
    sim.batch(|b| b.record("a", Record::Truncated { before: 500, messages: 0 }));
    assert!(sim.merge());
    sim.end(End::Kill);
    sim.open_and_check();
}

/// Bug: one damaged block stopped all merging. Now only its segment is excluded.
#[test]
fn segments_are_merged_without_a_rotten_one() {
    let mut sim = LogSimulation::new(1);
    sim.options.merge_width = 2;
    sim.open_and_check();
    sim.batch(|b| b.create("a", 300).create("b", 300));
    sim.seal_and_file();
    for _ in 0..4 {
        sim.append_to_all();
        sim.seal_and_file();
    }
    let rotten = Cover { first: 1, last: 1, generation: 0 }.path(&dir().join("filed"));
    sim.env.flip_bit(&rotten, 64 + 12).expect("it is in the first block");
    sim.rotten = true;
    while let Some(covers) = sim.engine.as_ref().expect("it is open").merge_candidates() {
        let merged = sim.engine.as_ref().expect("it is open").merge(&covers);
        let expected = covers.iter().all(|cover| cover.first > 1);
        assert_eq!(merged.is_ok(), expected, "{covers:?}");
    }
    let left = sim.env.paths();
    assert!(left.contains(&rotten), "the evidence is kept: {left:?}");
    let compacted = left.iter().filter(|path| path.extension().is_some_and(|e| e == "filed"));
    assert!(compacted.count() < 5, "others are merged: {left:?}");
    let engine = sim.engine.as_ref().expect("it is open");
    assert!(engine.load(&name("b")).is_ok_and(|state| state.is_some()), "b is served");
}

/// The end of the data in a segment, after which there are only zeros.
fn end_of(bytes: &[u8]) -> u64 {
    bytes.iter().rposition(|byte| *byte != 0).map_or(0, |last| last as u64 + 1)
}

fn read(sim: &LogSimulation, id: StreamId, until: u64) -> Result<(), StorageError> {
    let engine = sim.engine.as_ref().expect("it is open");
    engine.read(&Range { name: None, id, from: 0, until, max_bytes: u64::MAX }).map(|_| ())
}

fn merge(sim: &LogSimulation, numbers: std::ops::RangeInclusive<u64>) {
    let covers: Vec<Cover> =
        numbers.map(|number| Cover { first: number, last: number, generation: 0 }).collect();
    sim.engine.as_ref().expect("it is open").merge(&covers).expect("it is merged");
}

/// Bug: each small segment was made durable separately, with two writes of the manifest, so that
/// compaction never caught up.
#[test]
fn waiting_segments_are_compacted_together() {
    let mut sim = LogSimulation::new(1);
    sim.open_and_check();
    assert!(sim.batch(|b| b.create("a", 100).create("b", 100)));
    for _ in 0..30 {
        sim.batch(|b| b.append("a", 100).append("b", 100));
        sim.seal();
    }
    let calls = sim.env.syscalls();
    sim.compact();
    let calls = sim.env.syscalls() - calls;
    let waiting = sim.engine.as_ref().map(|engine| engine.sealed().len());
    assert_eq!(waiting, Some(0));
    // One removal per segment, and a few calls for the file and the manifest.
    assert!(calls < 30 + 20, "{calls} calls that change something");
    sim.check_bytes();
}
