//! Backups of a log during writes, compaction and merging.

use std::assert_matches;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread;

use streamkeeper_protocol::stream::{Record, StreamConfig, StreamState};
use streamkeeper_protocol::{Batch, StreamName, Timestamp};
use streamkeeper_storage::{Entry, Storage};

use super::*;
use crate::files::format::CURRENT;
use crate::testing::fixture::{id, wait};
use crate::{LogOptions, LogStorage, Repair, check};

/// A message large enough that a few fill a segment.
const MESSAGE: [u8; 8 << 10] = [b'm'; 8 << 10];

fn name() -> StreamName {
    StreamName::new("s").unwrap()
}

/// Appends until stopped, and counts the acknowledged messages.
fn write_on(log: &LogStorage, acknowledged: &AtomicU64, stop: &AtomicBool) {
    let mut state = None;
    let at = Timestamp::from_millis(1_000);
    while !stop.load(Ordering::Relaxed) {
        let batch = Batch::many(MESSAGE.to_vec().into(), vec![MESSAGE.len() as u32]);
        let record = match &state {
            None => Record::Created {
                id: id(1),
                config: StreamConfig::default(),
                origin: None,
                batch,
                closed: false,
                at,
            },
            Some(_) => {
                Record::Appended { batch, producer: None, note: None, seq: None, closes: false, at }
            }
        };
        let follows = state.as_ref().map_or(0, |state: &StreamState| state.version);
        let entry = Entry { name: name(), id: id(1), follows, record: record.clone() };
        wait(log.commit(entry)).unwrap();
        StreamState::fold(&mut state, &record);
        acknowledged.fetch_add(1, Ordering::Relaxed);
    }
}

#[test]
fn a_backup_under_load_is_sound_and_has_all_that_was_acknowledged() {
    let dir = tempfile::tempdir().unwrap();
    let source = dir.path().join("log");
    let stop = AtomicBool::new(false);
    let acknowledged = AtomicU64::new(0);
    let options = LogOptions { segment_bytes: 64 << 10, merge_width: 3, ..LogOptions::default() };
    let (log, _) = LogStorage::open(&source, options).unwrap();
    let mut linked = 0;
    thread::scope(|scope| {
        scope.spawn(|| write_on(&log, &acknowledged, &stop));
        for number in 0..8 {
            // Some of the data is compacted by then, and compaction continues.
            while acknowledged.load(Ordering::Relaxed) < 30 * (number + 1) {
                thread::yield_now();
            }
            let before = acknowledged.load(Ordering::Relaxed);
            let target = dir.path().join(format!("backup-{number}"));
            linked += backup(&source, &target).unwrap().linked_bytes;
            let report = check(&target, Repair::Nothing, &mut |_, _| ()).unwrap();
            assert!(report.is_clean(), "{report:#?}");
            let (restored, report) = LogStorage::open(&target, options).unwrap();
            assert_eq!(report.damage, Vec::<String>::new());
            let state = wait(restored.load(&name())).unwrap().unwrap();
            let messages = state.tail / MESSAGE.len() as u64;
            assert!(messages >= before, "{messages} of {before}");
        }
        stop.store(true, Ordering::Relaxed);
    });
    assert!(linked > 0, "what is compacted is shared");
}

#[test]
fn a_backup_never_changes_existing_files() {
    let dir = tempfile::tempdir().unwrap();
    let source = dir.path().join("log");
    let (log, _) = LogStorage::open(&source, LogOptions::default()).unwrap();
    drop(log);
    let target = dir.path().join("backup");
    backup(&source, &target).unwrap();
    assert_matches!(backup(&source, &target), Err(BackupError::Exists(_)));
    assert_matches!(backup(dir.path(), &dir.path().join("b")), Err(BackupError::NoLog(_)));
    let names = fs::read_dir(dir.path()).unwrap().count();
    assert_eq!(names, 2, "nothing is left behind");
}

#[test]
fn held_files_are_those_of_a_backup() {
    let dir = tempfile::tempdir().unwrap();
    let source = dir.path().join("log");
    let copy = dir.path().join("copy");
    let options = LogOptions { segment_bytes: 64 << 10, ..LogOptions::default() };
    let (log, _) = LogStorage::open(&source, options).unwrap();
    let stop = AtomicBool::new(false);
    let acknowledged = AtomicU64::new(0);
    thread::scope(|scope| {
        scope.spawn(|| write_on(&log, &acknowledged, &stop));
        while hold(&source).unwrap().filed.is_empty() {
            thread::yield_now();
        }
        stop.store(true, Ordering::Relaxed);
    });
    drop(log);
    let held = hold(&source).unwrap();
    backup(&source, &copy).unwrap();
    let read = |file: &HeldFile| file.read(0, file.length() as usize).unwrap();
    for HeldFiled { first, last, generation, file, .. } in &held.filed {
        let path = Cover { first: *first, last: *last, generation: *generation };
        assert!(fs::read(path.path(&copy.join(COMPACTED))).unwrap() == read(file), "{path:?}");
    }
    for HeldJournal { number, salt, file } in &held.journal {
        let copied = fs::read(journal::path(&copy.join(JOURNAL), *number)).unwrap();
        assert!(copied == read(file) && copied[16..24] == salt.to_le_bytes(), "{number}");
    }
    assert!(!held.journal.is_empty() && held.format == CURRENT);
}

#[test]
fn a_segment_that_is_replaced_before_it_is_linked_is_copied() {
    let mut log = crate::testing::fixture::Fixture::new();
    log.create("a", 1, &["message"]).compact();
    let source = log.path();
    let target = log.sibling("copy");
    let held = hold(&source).unwrap();
    assert!(!held.filed.is_empty());
    for file in fs::read_dir(source.join(COMPACTED)).unwrap().map(|file| file.unwrap().path()) {
        fs::remove_file(&file).unwrap();
        fs::write(file, "another file").unwrap();
    }
    assert_eq!(copy(held, &source, &target, &mut drop).unwrap().linked_bytes, 0);
    let report = check(&target, Repair::Nothing, &mut |_, _| ()).unwrap();
    assert!(report.is_clean() && report.messages == 1, "{report:#?}");
}
