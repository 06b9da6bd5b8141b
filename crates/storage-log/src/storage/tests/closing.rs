//! Closing: the directory is free at once, and the closed log no longer touches it.

use std::assert_matches;

use super::faults::Stream;
use super::*;

fn open(dir: &Path) -> Result<LogStorage, OpenError> {
    LogStorage::open(dir, LogOptions::default()).map(|(log, _)| log)
}

#[tokio::test]
async fn a_closed_log_frees_its_directory_and_refuses_calls() {
    let Temporary { log, dir } = temporary(LogOptions::default());
    let mut stream = Stream::new(1);
    stream.append_many(&log, 3).await;
    let id = log.load(stream.name()).await.unwrap().unwrap().id;
    tokio::join!(log.close(), log.close());
    let successor = open(dir.path()).unwrap();

    let closed = StorageError::NotReady("the log is closed".into());
    assert_eq!(stream.append(&log).await, Err(closed.clone()));
    assert_eq!(log.load(stream.name()).await, Err(closed.clone()));
    assert_eq!(log.list("", None, 10).await, Err(closed.clone()));
    let range = Range { name: None, id, from: 0, until: u64::MAX, max_bytes: u64::MAX };
    assert!(log.find_in_files(&range).is_empty());
    assert_eq!(log.read(range).await, Err(closed));
    assert!(log.erase(id, vec![0..1, 2..3], Vec::new()).await.is_err());
    assert!(log.health().writable().is_err() && log.follow(0).is_none());
    log.seal_for_follower();
    log.settle();
    drop(log);

    assert_matches!(open(dir.path()).err(), Some(OpenError::InUse));
    stream.append(&successor).await.unwrap();
    drop(successor);
    assert_eq!(stream.bytes(&open(dir.path()).unwrap()).await, stream.size());
}

#[tokio::test]
async fn a_follower_keeps_the_directory_locked() {
    let Temporary { log, dir } = temporary(LogOptions::default());
    let follower = log.follow(1 << 20).unwrap();
    log.close().await;
    assert_matches!(open(dir.path()).err(), Some(OpenError::InUse));
    drop(follower);
    open(dir.path()).unwrap();
}

#[test]
fn a_read_that_still_runs_does_not_keep_the_lock() {
    let Temporary { log, dir } = temporary(LogOptions::default());
    let _of_the_read = log.engine.clone();
    drop(log);
    open(dir.path()).unwrap();
}

#[test]
fn a_starting_child_process_does_not_keep_the_lock() {
    use crate::env::{Env, RealEnv};

    let dir = tempfile::tempdir().unwrap();
    let start = || assert!(std::process::Command::new("true").status().unwrap().success());
    std::thread::scope(|scope| {
        let starting = scope.spawn(|| (0..100).for_each(|_| start()));
        while !starting.is_finished() {
            RealEnv.lock(&dir.path().join("LOCK")).unwrap();
        }
    });
}
