//! Checks find every kind of damage, and a repair leaves all other streams unchanged.

use std::assert_matches;
use std::fs;
use std::path::Path;
use std::sync::Arc;

use super::{CheckReport, Repair, check, check_in};
use crate::env::{Env, RealEnv};
use crate::files::{frame, journal};
use crate::testing::fixture::{Fixture, contents, contents_in, flip, id};
use crate::testing::{SimEnv, stride};
use crate::{LogOptions, LogStorage, OpenError, export, import};

/// Two streams with alternating records in the journal. The log stays open, because reopening it
/// would compact the journal.
fn two() -> Fixture {
    let mut log = Fixture::new();
    log.create("a", 1, &["a-first"]).create("b", 2, &["b-first"]);
    log.append("a", &["a-second"]).append("b", &["b-second"]);
    log.append("a", &["a-third"]).append("b", &["b-third"]);
    log
}

fn has(report: &CheckReport, stream: Option<&str>, what: &str) {
    let found = report.findings.iter().any(|finding| {
        finding.what.contains(what) && stream.is_none_or(|s| finding.stream.as_deref() == Some(s))
    });
    assert!(found, "{stream:?} {what:?} is not in {report:#?}");
}

fn is_corrupt(content: &Result<String, String>) -> bool {
    content.as_ref().is_err_and(|error| error.contains("corrupt"))
}

#[test]
fn a_sound_log_is_clean_however_it_is_stored() {
    let mut log = Fixture::many_kinds();
    for compacted in [false, true] {
        if compacted {
            log.compact();
        }
        let before = log.files("filed").len() + log.files("journal").len();
        let report = log.check(Repair::Mark);
        assert!(report.is_clean() && report.repaired.is_none(), "{report:#?}");
        assert_eq!(report.streams, 10);
        assert_eq!(log.files("filed").len() + log.files("journal").len(), before);
    }
}

#[test]
fn a_log_that_is_open_or_not_there_is_not_looked_at() {
    let mut log = two();
    log.close();
    let (_open, _) = LogStorage::open(&log.path(), LogOptions::default()).unwrap();
    let checked = check(&log.path(), Repair::Nothing, &mut |_, _| {});
    assert_matches!(checked, Err(OpenError::InUse));
    let nowhere = log.close().sibling("nowhere");
    let checked = check(&nowhere, Repair::Nothing, &mut |_, _| {});
    assert!(matches!(checked, Err(OpenError::Io(_))) && !nowhere.exists());
    fs::create_dir(&nowhere).unwrap();
    let checked = check(&nowhere, Repair::Nothing, &mut |_, _| {});
    assert_matches!(checked, Err(OpenError::Io(_)));
    assert_eq!(fs::read_dir(&nowhere).unwrap().count(), 0);
}

#[test]
fn damage_in_the_journal_names_its_stream_and_spares_the_others() {
    let mut log = two();
    let before = two().contents();
    log.damage("journal", "a-second");
    let report = log.check(Repair::Nothing);
    has(&report, Some("a"), "a record is damaged");
    has(&report, Some("a"), "records 1 to 1 are missing");
    assert!(log.check(Repair::Nothing) == report, "looking changes nothing");
    let repaired = log.check(Repair::Mark).repaired.unwrap();
    assert_eq!((repaired.marked.len(), repaired.quarantined.len()), (1, 1), "{repaired:#?}");
    assert!(log.path().join(&repaired.quarantined[0]).exists());
    let after = log.contents();
    assert_eq!(after["b"], before["b"]);
    assert!(is_corrupt(&after["a"]), "{after:?}");
    // The mark survives compaction and another check.
    log.append_nothing();
    let report = log.check(Repair::Nothing);
    assert!(report.is_clean() && report.marked.len() == 1, "{report:#?}");
    assert_eq!(log.check(Repair::Truncate).repaired.unwrap().truncated.len(), 1);
    assert!(log.check(Repair::Nothing).is_clean());
    let after = log.contents();
    assert!(after["a"].as_ref().unwrap().ends_with("a-first"), "{after:?}");
    assert_eq!(after["b"], before["b"]);
}

/// Changes the stream that the frame of a creation names. Its checksum matches again.
fn rename_creation(file: &Path, name: &str) {
    let (number, salt) =
        journal::read_header(&*RealEnv.open_to_read(file).unwrap()).unwrap().unwrap();
    let segment = journal::Segment::found(number, salt, RealEnv.open_to_read(file).unwrap());
    let records = journal::scan(&segment, true).unwrap().records;
    let is_wanted =
        |frame: &frame::RecordFrame| frame.name.as_ref().is_some_and(|n| n.as_str() == name);
    let (offset, length, _) = records.iter().find(|(.., frame)| is_wanted(frame)).unwrap();
    let mut bytes = fs::read(file).unwrap();
    let framed = &mut bytes[*offset as usize..][..*length as usize];
    framed[frame::HEADER_BYTES + 1] ^= 4;
    frame::seal(framed, salt.at(*offset));
    fs::write(file, bytes).unwrap();
}

#[test]
fn a_creation_that_names_two_streams_is_damage() {
    let mut log = two();
    let before = two().contents();
    log.create("c", 3, &["c-first"]).append("c", &["c-second"]).close();
    rename_creation(&log.files("journal")[0], "c");
    let (open, report) = LogStorage::open(&log.path(), LogOptions::default()).unwrap();
    assert_eq!(report.damage.len(), 2, "{report:#?}");
    open.settle();
    drop(open);
    let report = log.check(Repair::Mark);
    has(&report, None, "a frame is damaged");
    has(&report, None, "its creation is unreadable");
    assert!(log.check(Repair::Nothing).is_clean());
    assert_eq!(log.contents(), before);
    let mut lines = Vec::new();
    export(&log.path(), "", &mut lines, &mut |_, _| {}).unwrap();
    import(&mut &lines[..], &log.sibling("copy"), false, &mut |_, _| {}).unwrap();
    assert_eq!(contents(&log.sibling("copy")), before);
}

#[test]
fn the_last_record_of_a_stream_is_missed_too() {
    let mut log = two();
    log.create("c", 3, &["c"]).close();
    log.damage("journal", "a-third");
    has(&log.check(Repair::Truncate), Some("a"), "a record is damaged");
    let after = log.contents();
    assert!(after["a"].as_ref().unwrap().ends_with("a-firsta-second"), "{after:?}");
    assert!(log.check(Repair::Nothing).is_clean());
}

#[test]
fn a_damaged_stream_can_be_dropped() {
    let mut log = two();
    let before = two().contents();
    log.compact().damage("filed", "a-second");
    let report = log.check(Repair::Drop);
    assert_eq!(report.repaired.unwrap().dropped.len(), 1);
    let after = log.contents();
    assert_eq!(after.keys().collect::<Vec<_>>(), ["b"]);
    assert_eq!(after["b"], before["b"]);
    assert!(log.check(Repair::Nothing).is_clean());
}

#[test]
fn a_damaged_header_of_the_journal_costs_nothing() {
    for offsets in [&[3][..], &[35], &[3, 35], &[8, 60]] {
        let before = two().contents();
        let mut log = two();
        let file = log.close().files("journal").remove(0);
        offsets.iter().for_each(|at| flip(&file, *at));
        has(&log.check(Repair::Mark), None, "header");
        assert_eq!(log.contents(), before);
        assert!(log.check(Repair::Nothing).is_clean());
    }
}

#[test]
fn a_journal_that_is_cut_short_is_found() {
    let before = two().contents();
    let mut log = two();
    log.create("c", 3, &["c"]).close();
    let file = log.files("journal").remove(0);
    let length = fs::metadata(&file).unwrap().len();
    // Another segment follows, so all of this one was durable.
    fs::write(log.path().join("journal/0000000000000001.journal"), vec![0; 64]).unwrap();
    fs::File::options().write(true).open(&file).unwrap().set_len(length - 3).unwrap();
    let report = log.check(Repair::Mark);
    assert!(!report.is_clean());
    let after = log.contents();
    assert_eq!((&after["a"], &after["b"]), (&before["a"], &before["b"]));
    assert!(after.get("c").is_none_or(is_corrupt));
}

#[test]
fn damage_in_a_compacted_block_names_its_stream_and_spares_the_others() {
    let mut log = Fixture::many_kinds();
    log.compact();
    let before = log.contents();
    log.damage("filed", "hello world");
    has(&log.check(Repair::Nothing), Some("bytes"), "a block is damaged");
    log.check(Repair::Mark);
    let after = log.contents();
    assert!(is_corrupt(&after["bytes"]));
    let others = |contents: &std::collections::BTreeMap<_, _>| {
        contents.clone().into_iter().filter(|(name, _)| name != "bytes").collect::<Vec<_>>()
    };
    assert_eq!(others(&after), others(&before));
    let report = log.check(Repair::Nothing);
    assert!(report.is_clean() && report.marked.len() == 1, "only the mark is left: {report:#?}");
}

#[test]
fn forks_of_lost_data_are_reported() {
    let mut log = Fixture::many_kinds();
    log.compact().damage("filed", "0123456789");
    let report = log.check(Repair::Truncate);
    has(&report, Some("source"), "a block is damaged");
    // The source is deleted, so only its forks read it.
    has(&report, Some("b/fork"), "inherits from `source`");
    has(&report, Some("b/grandchild"), "inherits from `source`");
    let repaired = report.repaired.unwrap();
    assert_eq!((repaired.truncated.len(), repaired.marked.len()), (2, 0), "{repaired:#?}");
    let after = log.contents();
    assert!(after["b/fork"].as_ref().unwrap().ends_with("ownmore"), "{after:?}");
    assert!(after["b/grandchild"].as_ref().unwrap().ends_with('x'), "{after:?}");
}

#[test]
fn header_trailer_and_index_of_a_compacted_segment_are_restored() {
    let mut log = Fixture::many_kinds();
    let before = log.compact().contents();
    let file = log.files("filed").into_iter().max_by_key(|f| fs::metadata(f).unwrap().len());
    let file = file.unwrap();
    let intact = fs::read(&file).unwrap();
    let index = {
        let catalog = super::Catalog::load(
            std::sync::Arc::new(crate::env::RealEnv),
            &log.path(),
            super::Depth::Shallow,
            &mut |_, _| {},
        );
        let catalog = catalog.unwrap();
        let stream = catalog.stream(id(61)).unwrap();
        stream.ranges.iter().find_map(|range| match range {
            super::ranges::StoredRange::Compacted(_, stretch) if stretch.index > 0 => {
                Some(stretch.index as usize)
            }
            _ => None,
        })
    };
    let index = index.expect("a stretch of several blocks");
    let end = intact.len();
    for at in [0, 9, 31, end - 16, end - 6, end - 1, index, index + 9] {
        flip(&file, at);
        let report = log.check(Repair::Mark);
        has(&report, None, "damaged");
        assert_eq!(log.contents(), before, "byte {at} of {end}");
        assert!(log.check(Repair::Nothing).is_clean(), "byte {at} of {end}");
    }
}

/// If a footer is damaged or truncated, the copies of its entries still contain all streams.
#[test]
fn a_lost_footer_costs_nothing() {
    for cut in [false, true] {
        let mut log = two();
        log.compact();
        log.create("later", 9, &["later"]).compact();
        let before = log.contents();
        let file = log.files("filed").remove(0);
        let length = fs::metadata(&file).unwrap().len();
        if cut {
            let file = fs::File::options().write(true).open(&file).unwrap();
            file.set_len(length - 20).unwrap();
        } else {
            flip(&file, length as usize - 30)
        }
        assert_eq!(log.contents(), before, "the start reads the copies, too");
        has(&log.check(Repair::Mark), None, "the footer is damaged");
        assert_eq!(log.contents(), before);
        assert_eq!(log.files("quarantine").len(), 1);
        assert!(log.check(Repair::Nothing).is_clean());
    }
}

/// Flips single bits everywhere. Each one is found, and every stream reads as before, is corrupt,
/// or the report says that its state is unknown.
#[test]
fn every_changed_bit_is_found_and_none_goes_unnoticed_by_readers() {
    for compacted in [false, true] {
        let [mut log, mut other] = [two(), two()];
        let before = other.create("c", 3, &["c"]).contents();
        log.create("c", 3, &["c"]).close();
        let folder = if compacted { "filed" } else { "journal" };
        if compacted {
            log.compact();
        }
        let file = log.files(folder).remove(0);
        let intact = fs::read(&file).unwrap();
        let length = intact.len();
        // Damage to the last batch of the journal looks like a batch interrupted by a crash.
        let end = if compacted { length } else { length - 100 };
        for at in (0..end).step_by(5 * stride()) {
            let copy = log.sibling(&format!("copy-{at}"));
            let _ = fs::remove_dir_all(&copy);
            copy_dir(&log.path(), &copy);
            flip(&copy.join(folder).join(file.file_name().unwrap()), at);
            let report = check(&copy, Repair::Mark, &mut |_, _| {}).unwrap();
            assert!(!report.is_clean(), "{folder} byte {at} of {length}");
            let unknown = report.findings.iter().any(|f| {
                f.what.contains("not known")
                    || f.what.contains("is lost")
                    || f.what.contains("creation is unreadable")
            });
            let after = contents(&copy);
            for (name, content) in &before {
                let right = match after.get(name) {
                    Some(Ok(read)) => Ok(read) == content.as_ref() || unknown,
                    Some(Err(_)) => is_corrupt(&after[name]),
                    None => unknown,
                };
                assert!(right, "{folder} byte {at} of {length}: {name}: {after:?} {report:#?}");
            }
            fs::remove_dir_all(&copy).unwrap();
        }
    }
}

/// A power failure at any call of a repair. A second repair finishes it and loses nothing more.
#[test]
fn a_repair_that_is_cut_short_is_done_again() {
    let mut log = two();
    log.create("c", 3, &["c-first"]).append("c", &["c-second"]).compact();
    log.create("d", 4, &["d-first"]).append("d", &["d-second"]);
    log.append("c", &["c-third"]).append("b", &["b-fourth"]).append("c", &["c-fourth"]);
    log.append("d", &["d-third"]).close();
    log.damage("filed", "a-second").damage("journal", "c-third");
    let dir = Path::new("/log");
    let mut last = None;
    for nth in 1.. {
        let disk = SimEnv::new(nth);
        for folder in ["", "journal", "filed"] {
            for file in log.files(folder).into_iter().filter(|file| file.is_file()) {
                let name = dir.join(folder).join(file.file_name().unwrap());
                disk.write_file(&name, &fs::read(&file).unwrap()).unwrap();
            }
        }
        let env: Arc<dyn Env> = Arc::new(disk.clone());
        disk.crash_at(nth);
        let repaired = check_in(env.clone(), dir, Repair::Truncate, &mut |_, _| {});
        let whole = !disk.is_down();
        assert_eq!(repaired.is_ok(), whole, "call {nth}: {repaired:?}");
        disk.crash();
        let again = check_in(env.clone(), dir, Repair::Truncate, &mut |_, _| {}).unwrap();
        assert!(!whole || again.is_clean(), "call {nth}: {again:#?}");
        let clean = check_in(env.clone(), dir, Repair::Nothing, &mut |_, _| {}).unwrap();
        assert!(clean.is_clean(), "call {nth}: {clean:#?}");
        let after = contents_in(env, dir);
        let ends = |name: &str, end: &str| after[name].as_ref().unwrap().ends_with(end);
        assert!(after["a"].is_ok() && ends("c", "c-firstc-second"), "call {nth}: {after:?}");
        assert!(ends("b", "b-thirdb-fourth") && ends("d", "d-firstd-secondd-third"), "call {nth}");
        assert!(last.replace(after.clone()).is_none_or(|last| last == after), "call {nth}");
        if whole {
            assert!(nth > 10, "only {nth} calls");
            return;
        }
    }
}

fn copy_dir(from: &Path, to: &Path) {
    fs::create_dir_all(to).unwrap();
    for entry in fs::read_dir(from).unwrap() {
        let entry = entry.unwrap();
        let to = to.join(entry.file_name());
        if entry.file_type().unwrap().is_dir() {
            copy_dir(&entry.path(), &to)
        } else {
            fs::copy(entry.path(), to).unwrap();
        }
    }
}

impl Fixture {
    /// Opens the log, compacts it, and closes it.
    fn append_nothing(&mut self) {
        self.compact();
    }
}
