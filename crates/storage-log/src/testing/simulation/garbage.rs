//! Garbage: the log knows all of it, and its space returns by itself.

use std::collections::BTreeSet;

use streamkeeper_protocol::stream::{Record, StreamId};
use streamkeeper_protocol::{Batch, Producer, ProducerId};
use streamkeeper_storage::Entry;
use uuid::Uuid;

use super::draw::{appended, created, name};
use super::state::{LogSimulation, submissions};
use super::steps::Commits;
use crate::LogOptions;
use crate::files::compacted::{FooterEntry, TOMBSTONE_BYTES, entry_bytes};

impl LogSimulation {
    /// Compares the garbage among the entries of each segment with its footer.
    pub(super) fn check_files(&mut self) {
        let engine = self.engine.clone().expect("the log is open");
        let mut named = BTreeSet::new();
        for segment in engine.compacted.read().values() {
            let mut garbage = 0;
            for FooterEntry { id, live } in segment.reader.footer().expect("an intact footer") {
                let Some((name, state, runs)) = live else {
                    garbage += if named.contains(&id) { 0 } else { TOMBSTONE_BYTES };
                    continue;
                };
                self.stats.gaps += runs.iter().filter(|run| run.is_gap()).count() as u64;
                if self.model.states.with_id(id).is_none() {
                    garbage += u64::from(entry_bytes(&name, &state, &runs));
                    named.insert(id);
                }
            }
            assert_eq!(engine.garbage_of(segment).entries, garbage, "{:?}", segment.reader.cover);
        }
    }

    /// Deletes all streams, and checks that nearly nothing remains.
    pub(super) fn delete_all(&mut self) {
        let names: Vec<_> = self.model.states.live.keys().cloned().collect();
        self.batch(|batch| names.iter().fold(batch, |batch, name| batch.delete(name.as_str())));
        self.settle_files();
        self.check_files();
        let engine = self.engine.as_ref().expect("the log is open");
        assert_eq!(engine.data_sizes(), Default::default());
        // A little garbage is not worth a rewrite.
        let limit = 1000 + engine.small_bytes();
        assert!(self.segment_bytes() < limit, "{} bytes remain", self.segment_bytes());
    }

    /// Recovers from a crash with the same options.
    fn restart(&mut self) {
        let options = self.options;
        self.recover();
        self.options = options;
    }

    fn settle_files(&mut self) {
        self.seal();
        self.tidy();
    }

    fn segment_bytes(&self) -> u64 {
        self.engine.as_ref().expect("the log is open").stats().segments.bytes
    }

    /// Commits a batch with a step for each of some small streams.
    fn for_small_streams(&mut self, round: u64, step: impl Fn(Commits, &str) -> Commits) -> bool {
        let names = (0..20).map(|number| format!("users/{round:040}/{number:040}"));
        self.batch(|batch| names.fold(batch, |batch, name| step(batch, &name)))
    }
}

fn opened(seed: u64) -> LogSimulation {
    let mut sim = LogSimulation::new(seed);
    sim.options.merge_width = 4;
    sim.restart();
    sim
}

#[test]
fn deleted_streams_leave_nothing_although_an_older_segment_stays() {
    let mut sim = opened(1);
    sim.batch(|batch| batch.create("old", 300_000));
    sim.settle_files();
    let before = sim.segment_bytes();
    for round in 0..20 {
        sim.for_small_streams(round, |batch, name| batch.create(name, 20));
        sim.settle_files();
        if round % 7 == 0 {
            sim.restart();
        }
        sim.for_small_streams(round, Commits::delete);
        sim.settle_files();
        sim.check_files();
        assert!(sim.segment_bytes() < before + 1000, "in round {round}");
    }
    sim.restart();
}

#[test]
fn a_tombstone_stays_as_long_as_an_older_segment_has_its_stream() {
    let mut sim = opened(2);
    sim.batch(|batch| batch.create("old", 100_000).create("brief", 9));
    sim.settle_files();
    sim.batch(|batch| batch.delete("brief").create("filler", 2000));
    sim.settle_files();
    sim.batch(|batch| batch.delete("filler"));
    sim.settle_files();
    assert!(sim.stats.merges > 0, "the segment with the tombstone was rewritten");
    // Checks that `brief` does not return.
    sim.restart();
    sim.delete_all();
}

/// Each batch of deletions is spread over all segments, so none becomes pure garbage early.
#[test]
fn deleting_small_streams_frees_a_full_disk() {
    const DISK_BYTES: u64 = 2 << 20;
    const BATCHES: usize = 70;
    let mut sim = LogSimulation::new(3);
    sim.options = LogOptions { prepared_bytes: 512, ..LogOptions::default() };
    sim.space(Some(DISK_BYTES));
    sim.open().expect("there is space to open the log");
    sim.batch(|batch| batch.create("log", 1));
    let entry = |number: usize, follows, record: fn(StreamId) -> Record| {
        let id = StreamId::new(Uuid::from_u128(1 << 64 | number as u128));
        Entry { name: name(&number.to_string()), id, follows, record: record(id) }
    };
    // Without the model, which is slow with so many streams.
    let commit = |sim: &mut LogSimulation, entries: Vec<Entry>| {
        let (mut submissions, commits) = submissions(&entries);
        sim.engine.as_ref().expect("the log is open").commit(&mut submissions, || ());
        assert!(commits.into_iter().all(|commit| matches!(commit.try_outcome(), Ok(Ok(())))));
        sim.tidy();
    };
    for batch in 0..BATCHES {
        let create = |nth| entry(100 * batch + nth, 0, |id| created(id, None, None));
        commit(&mut sim, (0..100).map(create).collect());
    }
    let taken = sim.segment_bytes();
    assert!(taken > DISK_BYTES / 2, "{taken}");
    let fill = |sim: &mut LogSimulation| {
        let mut bytes = 0;
        for _ in 0..3 {
            while sim.batch(|batch| batch.append("log", 16_000)) {
                bytes += 16_000;
                assert!(bytes < DISK_BYTES, "the disk has a limit");
                sim.tidy();
            }
            sim.tidy();
        }
        bytes
    };
    fill(&mut sim);
    for batch in 0..BATCHES {
        let delete = |nth| entry(BATCHES * nth + batch, 1, |_| Record::Deleted);
        commit(&mut sim, (0..100).map(delete).collect());
    }
    let appended = fill(&mut sim);
    assert!(appended > taken * 2 / 3, "{appended} bytes after {taken} were deleted");
}

#[test]
fn a_merge_without_room_does_not_hold_up_a_rewrite_that_frees_space() {
    let mut sim = opened(6);
    for name in ["a", "b", "c"] {
        sim.batch(|batch| batch.create(name, 50_000));
        sim.settle_files();
    }
    sim.batch(|batch| batch.create("d", 10_000).create("garbage", 40_000));
    // Enough to compact the journal, but not to merge the four segments.
    sim.space(Some(70_000));
    sim.settle_files();
    sim.batch(|batch| batch.delete("garbage"));
    sim.settle_files();
    assert!(sim.segment_bytes() < 170_000, "{} bytes remain", sim.segment_bytes());
    assert_eq!(sim.stats.full_steps, 0, "no merge has filled the disk in vain");
}

#[test]
fn a_segment_is_not_rewritten_if_a_grown_state_would_outweigh_its_garbage() {
    let mut sim = opened(7);
    sim.batch(|batch| batch.create("jobs", 1).create("garbage", 5_000));
    sim.settle_files();
    let by_producer = |batch: Commits, number: u32| {
        let id = ProducerId::parse(format!("{number:0100}").as_bytes()).expect("a valid id");
        let producer = Producer { id, epoch: 0, seq: 0 };
        batch.record("jobs", appended(Batch::one("x".into()), Some(producer)))
    };
    sim.batch(|batch| (0..200).fold(batch, by_producer));
    sim.settle_files();
    let before = sim.segment_bytes();
    sim.batch(|batch| batch.delete("garbage"));
    sim.settle_files();
    assert!(sim.segment_bytes() < before + 1000, "{before}, then {}", sim.segment_bytes());
    sim.delete_all();
}

#[test]
fn a_fork_keeps_only_what_it_inherits_from_a_ring_buffer() {
    let mut sim = opened(4);
    sim.batch(|batch| batch.create("ring", 5).fork("ring", "early"));
    for round in 1..=40 {
        let before = 5 + (round - 1) * 3000;
        let trim = Record::Truncated { before, messages: round };
        sim.batch(|batch| batch.append("ring", 3000).record("ring", trim));
        if round == 20 {
            sim.batch(|batch| batch.fork("ring", "late"));
            sim.restart();
        }
        sim.tidy();
        assert!(sim.segment_bytes() < 20_000, "{} in round {round}", sim.segment_bytes());
    }
    sim.settle_files();
    sim.restart();
    sim.check_bytes();
    let engine = sim.engine.as_ref().expect("the log is open");
    let sizes = engine.data_sizes();
    assert_eq!((sizes.readable_bytes, sizes.fork_bytes), (3000, 3005));
    let ring = sim.model.states.live[&name("ring")].id;
    for (position, messages) in [(0, 0), (5, 1), (57_005, 20), (60_005, 21)] {
        let found = engine.numbered_before(ring, position).unwrap().unwrap();
        assert_eq!((found.position, found.messages), (position, messages));
    }
}

#[test]
fn a_message_around_a_fork_point_is_not_rewritten_for_ever() {
    let mut sim = opened(5);
    sim.batch(|batch| batch.create("source", 10_000).fork_at("source", "fork", 5000));
    sim.batch(|batch| {
        let trim = Record::Truncated { before: 5000, messages: 0 };
        batch.record("fork", trim).record("source", Record::SoftDeleted)
    });
    sim.settle_files();
    sim.restart();
    sim.tidy();
    assert!(sim.stats.merges <= 1, "{} merges", sim.stats.merges);
    sim.delete_all();
}
