//! The tools and a source that omits the messages between the ranges of its forks.
//!
//! In the stored samples, `ring` had the messages `first`, four of 1,000 bytes, and `last`. It was
//! forked after `first`, and trimmed before `last`.

use std::fs;
use std::path::{Path, PathBuf};

use streamkeeper_protocol::stream::Record;

use crate::lines::ExportReader;
use crate::testing::fixture::{Fixture, flip};
use crate::{Repair, check, export, import};

fn sample(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("src/tools/export").join(name)
}

fn stored_export() -> String {
    fs::read_to_string(sample("version-3.jsonl")).unwrap()
}

fn exported(dir: &Path) -> String {
    let mut lines = Vec::new();
    export(dir, "", &mut lines, &mut |_, _| {}).unwrap();
    String::from_utf8(lines).unwrap()
}

/// The lines of an export that do not depend on its version: all but the first and the last.
fn streams_of(export: &str) -> Vec<&str> {
    export.lines().skip(1).filter(|line| !line.starts_with(r#"{"end":"#)).collect()
}

/// The position of each message of the first stream of an export.
fn positions(export: &str) -> Vec<u64> {
    let mut reader = ExportReader::new(export.as_bytes()).unwrap();
    reader.next_stream().unwrap();
    let chunks: Vec<_> = std::iter::from_fn(|| reader.next_messages().unwrap()).collect();
    while reader.next_stream().unwrap().is_some() {}
    chunks.iter().flat_map(|chunk| chunk.messages().map(|(begin, _)| begin)).collect()
}

#[test]
fn the_stored_segment_and_the_stored_export_have_the_same_streams() {
    let home = tempfile::tempdir().unwrap();
    let dir = home.path().join("log");
    import(&mut stored_export().as_bytes(), &dir, false, &mut |_, _| {}).unwrap();
    assert_eq!(streams_of(&exported(&dir)), streams_of(&stored_export()));
    let segment = dir.join("filed/0000000000000000-0000000000000000-0000.filed");
    fs::copy(sample("with-gap.filed"), segment).unwrap();
    assert_eq!(streams_of(&exported(&dir)), streams_of(&stored_export()));
}

#[test]
fn a_cluster_receives_blanks_for_omitted_messages() {
    assert_eq!(positions(&stored_export()), [0, 5, 1005, 2005, 3005, 4005]);
}

#[test]
fn a_deleted_source_has_no_numbered_position_among_its_blanks() {
    let mut log = Fixture::new();
    let large = "x".repeat(4000);
    log.create("ring", 1, &["first"]).fork("ring", "fork", 2, 5, &["own"]);
    log.append("ring", &[&large, "a", "b", "c"]);
    log.write("ring", Record::Truncated { before: 4005, messages: 2 });
    log.write("ring", Record::SoftDeleted).compact();
    let export = exported(&log.path());
    assert_eq!(positions(&export).len(), 5);
    let expected = r#""earliest":4008,"tail":4008,"messages":5,"dropped":5"#;
    assert!(export.contains(expected), "{export}");
}

#[test]
fn wrong_omitted_ranges_are_refused() {
    let right = r#"{"from":5,"until":4005,"messages":4}"#;
    assert!(stored_export().contains(right));
    for (wrong, why) in [
        (r#"{"from":5,"until":4009,"messages":5}"#, "`omitted` has readable messages"),
        (r#"{"from":5,"until":4005,"messages":0}"#, "impossible number"),
        (r#"{"from":5,"until":4,"messages":4}"#, "impossible number"),
        (r#"{"from":6,"until":4005,"messages":4}"#, "do not follow"),
    ] {
        let home = tempfile::tempdir().unwrap();
        let text = stored_export().replace(right, wrong);
        let refused = import(&mut text.as_bytes(), &home.path().join("log"), false, &mut |_, _| {});
        let error = refused.unwrap_err().to_string();
        assert!(error.contains(why), "{error}");
    }
}

#[test]
fn a_gap_is_no_damage_and_survives_a_repair() {
    let mut log = Fixture::new();
    let large = "x".repeat(1000);
    log.create("ring", 1, &["first"]).fork("ring", "fork", 2, 5, &["own"]);
    log.append("ring", &[&large, &large, &large, &large, "last"]);
    log.write("ring", Record::Truncated { before: 4005, messages: 5 }).compact();
    let report = log.check(Repair::Nothing);
    assert_eq!((report.findings.len(), report.message_bytes), (0, 12));
    let before = exported(&log.path());
    assert!(before.contains(r#""omitted":[{"from":5,"until":4005,"messages":4}]"#), "{before}");

    let segment = &log.files("filed")[0];
    flip(segment, fs::read(segment).unwrap().len() - 30);
    let report = check(&log.path(), Repair::Mark, &mut |_, _| {}).unwrap();
    assert!(!report.findings.is_empty() && report.repaired.is_some(), "{report:?}");
    assert_eq!(exported(&log.path()), before);
}
