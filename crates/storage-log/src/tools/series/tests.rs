//! Imports and repairs keep the bounds on files, also within one stream.

use std::fs;
use std::path::Path;
use std::sync::Arc;

use crate::env::Env;
use crate::testing::SimEnv;
use crate::testing::fixture::{Fixture, assert_bounded_files, contents_in};
use crate::tools::import::import_in;
use crate::{Repair, check_in, export, export_in};

/// A disk on which the server's files have at most 128 KiB.
fn small_disk(seed: u64) -> (SimEnv, Arc<dyn Env>) {
    let disk = SimEnv::new(seed);
    disk.set_size(2 << 20);
    (disk.clone(), Arc::new(disk))
}

fn exported(env: &Arc<dyn Env>) -> Vec<u8> {
    let mut lines = Vec::new();
    export_in(env.clone(), Path::new("/log"), "", &mut lines, &mut |_, _| {}).unwrap();
    lines
}

#[test]
fn an_import_splits_a_large_stream_and_many_empty_ones() {
    let mut log = Fixture::small_kinds();
    log.create("large", 25, &["0123456789"; 40_000]).fork("large", "fork", 26, 300_000, &["own"]);
    for number in 100..300 {
        log.create(&format!("{number:0200}/{number:0200}"), number, &[]);
    }
    let mut lines = Vec::new();
    export(&log.close().path(), "", &mut lines, &mut |_, _| {}).unwrap();

    let dir = Path::new("/log");
    let (disk, env) = small_disk(1);
    import_in(&env, &mut &lines[..], dir).unwrap();
    disk.crash();
    let files = assert_bounded_files(&*env, dir);
    assert!((6..=14).contains(&files), "{files} files");
    assert!(exported(&env) == lines);
    assert!(contents_in(env, dir) == log.contents());
}

/// Copies a journal to a small disk, and damages a header so that a repair compacts it.
fn with_journal(segments: &[(String, Vec<u8>)], seed: u64) -> (SimEnv, Arc<dyn Env>) {
    let (disk, env) = small_disk(seed);
    let folder = Path::new("/log/journal");
    env.create_dir_all(folder).unwrap();
    for (name, content) in segments {
        disk.write_file(&folder.join(name), content).unwrap();
    }
    disk.flip_bit(&folder.join(&segments[0].0), 20).unwrap();
    (disk, env)
}

#[test]
fn a_repair_splits_a_long_journal_and_survives_a_crash_at_each_step() {
    let mut log = Fixture::small_kinds();
    let mut segments = Vec::new();
    for round in 0..4 {
        match round {
            0 => &mut log,
            1 => log.create("large", 25, &[]),
            _ => log.append("large", &[&*"x".repeat(1000); 70]),
        }
        .close();
        // Each opening begins a segment, and compacts the earlier ones.
        let mut files = log.files("journal");
        files.retain(|file| file.extension().is_some_and(|extension| extension == "journal"));
        let newest = files.pop().unwrap();
        let name = newest.file_name().unwrap().to_str().unwrap().to_owned();
        segments.push((name, fs::read(newest).unwrap()));
    }
    let mut lines = Vec::new();
    export(&log.path(), "", &mut lines, &mut |_, _| {}).unwrap();

    let dir = Path::new("/log");
    let repair = |env: &Arc<dyn Env>| check_in(env.clone(), dir, Repair::Mark, &mut |_, _| {});
    let (disk, env) = with_journal(&segments, 0);
    let before = disk.syscalls();
    repair(&env).unwrap();
    let steps = disk.syscalls() - before;
    assert!(assert_bounded_files(&*env, dir) > 1);
    assert!(contents_in(env, dir) == log.contents());

    for step in 1..steps {
        let (disk, env) = with_journal(&segments, step);
        disk.crash_at(step);
        drop(repair(&env));
        disk.crash();
        repair(&env).unwrap();
        assert!(exported(&env) == lines, "after a crash at step {step}");
    }
}
