//! Directories of other versions: older ones are upgraded when they are opened, newer ones are
//! refused by everything.

use std::assert_matches;
use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use streamkeeper_protocol::StreamName;

use crate::env::{Env, RealEnv};
use crate::files::compacted::{CompactedWriter, Cover};
use crate::files::crc32c;
use crate::files::format::FORMAT;
use crate::testing::SimEnv;
use crate::testing::fixture::{Fixture, contents, contents_in, id, options};
use crate::{
    BackupError, ImportError, LogStorage, OpenError, Repair, backup, check, check_format, check_in,
    export, export_in, import,
};

type Files = BTreeMap<PathBuf, Vec<u8>>;

/// A log with a compacted segment and a journal.
fn log() -> Fixture {
    let mut log = Fixture::new();
    log.create("a", 1, &["first"]).compact();
    log.append("a", &["second"]).create("b", 2, &["other"]).close();
    log
}

fn files(log: &Fixture) -> Files {
    let folders = ["", "journal", "filed"].map(|folder| log.files(folder));
    let files = folders.into_iter().flatten().filter(|path| path.is_file());
    files.map(|path| (path.clone(), fs::read(&path).unwrap())).collect()
}

/// The errors of all functions that open a directory. Checks that they change nothing.
fn refusals(log: &Fixture) -> Vec<String> {
    let dir = log.path();
    let before = files(log);
    let mut export_of = Vec::new();
    let mut newest = Vec::new();
    export_in(Arc::new(sound()), Path::new("/log"), "", &mut newest, &mut |_, _| {}).unwrap();
    let open = |error: OpenError| match error {
        OpenError::Format(text) => text,
        other => panic!("{other}"),
    };
    let checked = [Repair::Nothing, Repair::Mark, Repair::Truncate, Repair::Drop]
        .map(|repair| open(check(&dir, repair, &mut |_, _| {}).unwrap_err()));
    let started = LogStorage::open(&dir, options()).map(drop).unwrap_err();
    let exported = export(&dir, "", &mut export_of, &mut |_, _| {}).unwrap_err();
    let backed_up = match backup(&dir, &log.sibling("backup")).unwrap_err() {
        BackupError::Unreadable { source, .. } => open(source),
        other => panic!("{other}"),
    };
    let replaced = match import(&mut &newest[..], &dir, true, &mut |_, _| {}).unwrap_err() {
        ImportError::Open(error) => open(error),
        other => panic!("{other}"),
    };
    assert!(files(log) == before && export_of.is_empty(), "nothing is changed or written");
    let mut said = checked.to_vec();
    said.extend([open(started), exported.to_string(), backed_up, replaced]);
    said
}

/// A disk with a log in `/log`.
fn sound() -> SimEnv {
    let log = log();
    let disk = SimEnv::new(1);
    for folder in ["journal", "filed"] {
        disk.create_dir_all(&Path::new("/log").join(folder)).unwrap();
    }
    for (path, bytes) in files(&log) {
        let path = Path::new("/log").join(path.strip_prefix(log.path()).unwrap());
        disk.write_file(&path, &bytes).unwrap();
    }
    disk
}

#[test]
fn a_newer_directory_is_refused_by_everything_and_stays_as_it_is() {
    let log = log();
    fs::write(log.path().join(FORMAT), "streamkeeper-log 6\n").unwrap();
    assert_matches!(check_format(&log.path()), Err(OpenError::Format(_)));
    for said in refusals(&log) {
        for part in [
            "`streamkeeper-log 6`",
            "`streamkeeper-log 1` to `streamkeeper-log 5`",
            "Use the newer",
        ] {
            assert!(said.contains(part), "{said}");
        }
    }
}

/// Newer segments are detected even if `FORMAT` is missing or damaged.
#[test]
fn newer_segments_are_refused_by_everything_and_stay_as_they_are() {
    for format in [Some("streamkeeper-log 5\n"), Some("?"), None] {
        for folder in ["journal", "filed"] {
            let log = log();
            let path = log.files(folder).remove(0);
            let mut bytes = fs::read(&path).unwrap();
            bytes[7] = 3;
            match folder {
                "journal" => {
                    let crc = crc32c::of(&bytes[..24]);
                    bytes[24..28].copy_from_slice(&crc.to_le_bytes());
                    bytes.copy_within(..32, 32);
                }
                _ => {
                    let crc = crc32c::of(&bytes[..40]);
                    bytes[40..44].copy_from_slice(&crc.to_le_bytes());
                }
            }
            fs::write(&path, bytes).unwrap();
            match format {
                Some(text) => fs::write(log.path().join(FORMAT), text).unwrap(),
                None => fs::remove_file(log.path().join(FORMAT)).unwrap(),
            }
            for said in refusals(&log) {
                assert!(said.contains("has the version 3") && said.contains(folder), "{said}");
            }
        }
    }
}

/// Of a state that cannot be read, the start-up says so. It must not compact the journal over it.
#[test]
fn a_newer_state_is_refused_by_everything_that_reads_it() {
    let log = log();
    let dir = log.path().join("filed");
    let cover = Cover::parse(log.files("filed")[0].file_name().unwrap().to_str().unwrap()).unwrap();
    fs::remove_file(cover.path(&dir)).unwrap();
    let mut writer = CompactedWriter::create(&RealEnv, &dir, cover, None).unwrap();
    writer.end_stream(id(1), &StreamName::new("a").unwrap(), b"\x04of tomorrow").unwrap();
    writer.finish().unwrap();
    let before = files(&log);
    let started = LogStorage::open(&log.path(), options()).map(drop).unwrap_err();
    let checked = check(&log.path(), Repair::Drop, &mut |_, _| {}).unwrap_err();
    let exported = export(&log.path(), "", &mut Vec::new(), &mut |_, _| {}).unwrap_err();
    for said in [started.to_string(), checked.to_string(), exported.to_string()] {
        assert!(said.contains("the state of the stream `a` has the format 4"), "{said}");
    }
    assert!(files(&log) == before);
}

#[test]
fn read_only_tools_do_not_upgrade_a_directory() {
    let mut log = log();
    let before = log.contents();
    let format = log.path().join(FORMAT);
    let text = || fs::read_to_string(&format).unwrap();
    assert_eq!(text(), "streamkeeper-log 5\n", "a new directory");
    fs::write(&format, "streamkeeper-log 1\n").unwrap();
    assert!(check(&log.path(), Repair::Mark, &mut |_, _| {}).unwrap().is_clean());
    export(&log.path(), "", &mut Vec::new(), &mut |_, _| {}).unwrap();
    let copy = log.sibling("backup");
    backup(&log.path(), &copy).unwrap();
    assert_eq!(fs::read_to_string(copy.join(FORMAT)).unwrap(), "streamkeeper-log 1\n");
    assert_eq!(text(), "streamkeeper-log 1\n");
    assert_eq!(check_format(&log.path()).unwrap(), Some(1));
    assert_eq!(check_format(&log.sibling("")).unwrap(), None);
    for dir in [&log.path(), &copy] {
        assert_eq!(contents(dir), before);
        assert_eq!(check_format(dir).unwrap(), Some(5));
    }
}

/// The power goes at every call of the first opening. Nothing that an older build cannot read is
/// there before the mark is.
#[test]
fn an_upgrade_that_is_cut_short_is_done_again() {
    let dir = Path::new("/log");
    let format = Path::new("/log/FORMAT");
    let begun = sound();
    begun.write_file(format, b"streamkeeper-log 1\n").unwrap();
    let before = contents_in(Arc::new(begun.clone()), dir);
    let old = sound();
    old.write_file(format, b"streamkeeper-log 1\n").unwrap();
    let segments = |disk: &SimEnv| {
        let files = disk.files().into_iter();
        let journals =
            files.filter(|(path, _)| path.extension().is_some_and(|end| end == "journal"));
        journals.map(|(path, _)| path).collect::<Vec<_>>()
    };
    let known = segments(&old);
    for nth in 1.. {
        let disk = SimEnv::new(nth);
        disk.create_dir_all(&dir.join("journal")).unwrap();
        disk.create_dir_all(&dir.join("filed")).unwrap();
        for (path, bytes) in old.files() {
            disk.write_file(&path, &bytes).unwrap();
        }
        disk.crash_at(nth);
        let opened = LogStorage::open_in(Arc::new(disk.clone()), dir, options()).map(drop);
        let whole = opened.is_ok() && !disk.is_down();
        disk.crash();
        match &disk.read_file(format).unwrap()[..] {
            b"streamkeeper-log 5\n" => {}
            b"streamkeeper-log 1\n" => {
                assert!(segments(&disk).iter().all(|path| known.contains(path)), "call {nth}");
            }
            other => panic!("call {nth}: {other:?}"),
        }
        let report =
            check_in(Arc::new(disk.clone()), dir, Repair::Nothing, &mut |_, _| {}).unwrap();
        assert!(report.is_clean(), "call {nth}: {report:#?}");
        assert_eq!(contents_in(Arc::new(disk.clone()), dir), before, "call {nth}");
        assert_eq!(disk.read_file(format).unwrap(), b"streamkeeper-log 5\n");
        if whole {
            assert!(nth > 10, "only {nth} calls");
            return;
        }
    }
}

#[test]
fn a_damaged_file_stops_the_start_and_is_repaired() {
    let mut log = log();
    let before = log.contents();
    fs::write(log.path().join(FORMAT), "streamkeeper-l").unwrap();
    let refused = LogStorage::open(&log.path(), options()).map(drop).unwrap_err();
    assert!(refused.to_string().contains("`streamkeeper log check DIR --repair`"), "{refused}");
    assert_eq!(log.check(Repair::Nothing).findings.len(), 1);
    assert!(log.check(Repair::Mark).repaired.is_some());
    assert_eq!(log.contents(), before);
}
