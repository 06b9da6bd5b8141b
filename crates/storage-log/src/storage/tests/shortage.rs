//! Temporary shortages: commits are refused or continue, and the log need not be reopened.

use std::assert_matches;
use std::path::Path;
use std::process::Command;

use super::faults::Stream;
use super::*;
use crate::testing::SimEnv;
use crate::testing::sim::Syscall;

const EIO: i32 = 5;
const ENOENT: i32 = 2;
const ENOMEM: i32 = 12;
const EACCES: i32 = 13;
const ENFILE: i32 = 23;
const EMFILE: i32 = 24;
const ENOSPC: i32 = 28;
/// The only one of these codes that differs between systems.
const EDQUOT: i32 = rustix::io::Errno::DQUOT.raw_os_error();

fn open(env: &SimEnv) -> LogStorage {
    open_with(env, false)
}

fn open_with(env: &SimEnv, has_reserve: bool) -> LogStorage {
    let options =
        LogOptions { segment_bytes: 4096, merge_width: 2, has_reserve, ..Default::default() };
    LogStorage::open_in(Arc::new(env.process()), Path::new("/log"), options).unwrap().0
}

/// If the next segment cannot be created, for example without inodes, the current one keeps
/// growing, and the log reports this.
#[tokio::test]
async fn a_segment_that_cannot_be_begun_now_is_begun_later() {
    let codes = [EMFILE, ENFILE, ENOMEM, EACCES, ENOENT, ENOSPC, EDQUOT];
    for (code, reserve) in codes.map(|code| (code, false)).into_iter().chain([(ENOSPC, true)]) {
        let env = SimEnv::new(1);
        let log = open_with(&env, reserve);
        let mut stream = Stream::new(1);
        for nth in 1..100 {
            env.fail_with(Syscall::Create, ".journal", nth, code);
        }
        stream.append_many(&log, 20).await;
        // An append is acknowledged before its segment is sealed, which borrows the reserve.
        log.settle();
        let kinds: Vec<_> = log.health().problems().iter().map(|problem| problem.kind).collect();
        assert_eq!(kinds, [StorageProblemKind::Stalled], "{code}: {:?}", log.health());
        env.clear_faults();
        // This also works without an append.
        log.settle();
        assert!(log.health().is_healthy(), "{code}: {:?}", log.health());
        stream.append_many(&log, 10).await;
        log.settle();
        assert_eq!(stream.bytes(&log).await, stream.size(), "{code}");
        drop(log);
        assert_eq!(stream.bytes(&open(&env)).await, stream.size(), "{code}");
    }
}

/// A new segment is removed if its header does not fit, or its name cannot be made durable now.
#[tokio::test]
async fn a_segment_that_is_begun_in_part_is_undone() {
    for code in [ENOMEM, ENOSPC, EDQUOT] {
        for call in [Syscall::Write, Syscall::SyncDir] {
            let env = SimEnv::new(1);
            let log = open(&env);
            let mut stream = Stream::new(1);
            let part = if call == Syscall::Write { "1.journal" } else { "journal" };
            env.fail_with(call, part, 1, code);
            stream.append_many(&log, 20).await;
            drop(log);
            env.crash();
            assert_eq!(stream.bytes(&open(&env)).await, stream.size(), "{call:?} {code}");
        }
    }
}

/// A write that fails for lack of space or memory is truncated and reported as such.
#[tokio::test]
async fn a_write_that_runs_short_is_refused_and_the_next_succeeds() {
    let not_ready = |error: &StorageError| matches!(error, StorageError::NotReady(_));
    for (code, is_full) in [(ENOSPC, true), (EDQUOT, true), (ENOMEM, false)] {
        let env = SimEnv::new(1);
        let log = open(&env);
        let mut stream = Stream::new(1);
        stream.append(&log).await.unwrap();
        env.fail_with(Syscall::Write, ".journal", 1, code);
        let error = stream.append(&log).await.unwrap_err();
        assert!(if is_full { error == StorageError::Full } else { not_ready(&error) }, "{error}");
        assert!(error.is_retryable() && !error.outcome_unknown());
        assert_eq!(
            log.health().is_healthy(),
            is_full,
            "there is no reserve that shows that the disk is full"
        );
        stream.append(&log).await.unwrap();
        assert!(log.health().is_healthy());
        drop(log);
        env.crash();
        assert_eq!(stream.bytes(&open(&env)).await, 2000, "{code}");
    }
}

/// Any other failed write or sync is final.
#[tokio::test]
async fn a_failed_write_or_sync_stops_the_log() {
    for (call, code) in [(Syscall::Write, EIO), (Syscall::Sync, EIO), (Syscall::Sync, EDQUOT)] {
        let env = SimEnv::new(1);
        let log = open(&env);
        let mut stream = Stream::new(1);
        stream.append(&log).await.unwrap();
        env.fail_with(call, ".journal", 1, code);
        let error = stream.append(&log).await.unwrap_err();
        assert!(error.outcome_unknown(), "{call:?} {code}: {error}");
        let kinds: Vec<_> = log.health().problems().iter().map(|problem| problem.kind).collect();
        assert_eq!(kinds, [StorageProblemKind::Failed]);
        // Later commits are not started, and their error says so.
        for _ in 0..2 {
            let error = stream.append(&log).await.unwrap_err();
            assert_matches!(error, StorageError::NotReady(_), "{call:?} {code}: {error}");
        }
        // So the later commits must not exist, but the first one may.
        drop(log);
        let bytes = stream.bytes(&open(&env)).await;
        assert!([1000, 2000].contains(&bytes), "{call:?} {code}: {bytes}");
    }
}

/// Compaction is retried after a shortage, without affecting commits.
#[tokio::test]
async fn compaction_that_runs_short_is_done_later() {
    for code in [EMFILE, ENOMEM, EACCES] {
        let env = SimEnv::new(1);
        let log = open(&env);
        let mut stream = Stream::new(1);
        for nth in 1..100 {
            env.fail_with(Syscall::Create, "filing.tmp", nth, code);
        }
        stream.append_many(&log, 20).await;
        log.settle();
        assert_eq!(log.health().writable(), Ok(()), "{code}");
        assert!(!log.health().is_healthy(), "{code}");
        env.clear_faults();
        stream.append_many(&log, 20).await;
        log.settle();
        assert!(log.health().is_healthy(), "{code}");
        assert_eq!(stream.bytes(&log).await, stream.size());
    }
}

/// The same in a process that has really run out of descriptors.
#[test]
fn a_process_without_descriptors_recovers() {
    const CHILD: &str = "STREAMKEEPER_TEST_WITHOUT_DESCRIPTORS";
    const NAME: &str = "a_process_without_descriptors_recovers";
    if std::env::var_os(CHILD).is_some() {
        return without_descriptors();
    }
    let test = std::env::current_exe().unwrap();
    let (_, module) = module_path!().split_once("::").unwrap();
    let limited = Command::new("sh")
        .args(["-c", "ulimit -n 64; exec \"$0\" --exact \"$1\" --nocapture"])
        .arg(test)
        .arg(format!("{module}::{NAME}"))
        .env(CHILD, "1")
        .output()
        .unwrap();
    let output = String::from_utf8_lossy(&limited.stdout).into_owned();
    let output = output + &String::from_utf8_lossy(&limited.stderr);
    assert!(limited.status.success() && output.contains("1 passed"), "{output}");
}

fn without_descriptors() {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(async {
        let dir = tempfile::tempdir().unwrap();
        let options = LogOptions { segment_bytes: 8192, ..LogOptions::default() };
        let (log, _) = LogStorage::open(dir.path(), options).unwrap();
        let mut stream = Stream::new(1);
        stream.append(&log).await.unwrap();
        let hoard = |left: usize| {
            let mut files = Vec::new();
            while let Ok(file) = std::fs::File::open("/dev/null") {
                files.push(file);
            }
            files.truncate(files.len() - left);
            files
        };
        // One descriptor is enough to create a segment, because its directory is already open.
        for left in [0, 1, 0, 2] {
            let files = hoard(left);
            stream.append_many(&log, 30).await;
            assert_eq!(log.health().writable(), Ok(()));
            drop(files);
            stream.append_many(&log, 30).await;
        }
        log.settle();
        assert!(log.health().is_healthy(), "{:?}", log.health());
        assert_eq!(stream.bytes(&log).await, stream.size());
        drop(log);
        let (log, report) = LogStorage::open(dir.path(), options).unwrap();
        assert_eq!((stream.bytes(&log).await, report.damage), (stream.size(), vec![]));
    });
}

/// Without merging, the number of segments is limited. Existing data can be read, and a higher
/// limit allows more segments.
#[tokio::test]
async fn the_log_leaves_descriptors_to_others() {
    let env = SimEnv::new(1);
    let open = |max_files| {
        let options = LogOptions {
            segment_bytes: 4096,
            max_files,
            merge_width: 1000,
            has_reserve: false,
            ..LogOptions::default()
        };
        LogStorage::open_in(Arc::new(env.process()), Path::new("/log"), options).unwrap().0
    };
    let log = open(10);
    let mut stream = Stream::new(1);
    let refused = loop {
        match stream.append(&log).await {
            Ok(()) => log.settle(),
            Err(error) => break error,
        }
    };
    assert!(refused.to_string().contains("10 files open; the limit is 10"), "{refused}");
    assert_eq!(log.health().problems()[0].kind, StorageProblemKind::Shortage);
    assert_eq!(stream.bytes(&log).await, stream.size());
    drop(log);
    let log = open(100);
    stream.append(&log).await.unwrap();
    assert_eq!(stream.bytes(&log).await, stream.size());
}
