//! The directory of a log: its permissions, its lock, and its removal.

use std::assert_matches;
use std::fs;
use std::os::unix::fs::PermissionsExt;

use super::faults::Stream;
use super::*;

fn first(log: &LogStorage) -> Option<StorageProblemKind> {
    log.health().problems().first().map(|problem| problem.kind)
}

#[tokio::test]
async fn created_files_are_private_to_their_owner() {
    let dir = tempfile::tempdir().unwrap();
    let data = dir.path().join("a/data");
    let options = LogOptions { segment_bytes: 4096, ..LogOptions::default() };
    let (log, _) = LogStorage::open(&data, options).unwrap();
    Stream::new(1).append_many(&log, 20).await;
    log.settle();
    let mut waiting = vec![data];
    let mut files = 0;
    while let Some(path) = waiting.pop() {
        let metadata = fs::metadata(&path).unwrap();
        let mode = metadata.permissions().mode() & 0o777;
        let is_dir = metadata.is_dir();
        assert_eq!(mode, if is_dir { 0o700 } else { 0o600 }, "{}", path.display());
        if is_dir {
            waiting.extend(fs::read_dir(path).unwrap().map(|entry| entry.unwrap().path()));
        }
        files += usize::from(!is_dir);
    }
    assert!(files >= 5, "{files}");
}

#[tokio::test]
async fn a_directory_that_is_removed_takes_no_more_writes() {
    for keep_the_directory in [false, true] {
        let dir = tempfile::tempdir().unwrap();
        let data = dir.path().join("data");
        let (log, _) = LogStorage::open(&data, LogOptions::default()).unwrap();
        let mut stream = Stream::new(1);
        stream.append_many(&log, 3).await;
        fs::remove_dir_all(&data).unwrap();
        if keep_the_directory {
            fs::create_dir_all(data.join("journal")).unwrap();
        }
        for _ in 0..2 {
            stream.append(&log).await.unwrap_err();
        }
        assert_eq!(first(&log), Some(StorageProblemKind::Gone));
        assert!(log.health().writable().is_err());
    }
}

#[tokio::test]
async fn files_that_are_removed_from_the_directory_are_missed() {
    let dir = tempfile::tempdir().unwrap();
    let (log, _) = LogStorage::open(dir.path(), LogOptions::default()).unwrap();
    let mut stream = Stream::new(1);
    stream.append(&log).await.unwrap();
    for entry in fs::read_dir(dir.path()).unwrap().map(|entry| entry.unwrap().path()) {
        let _ = fs::remove_file(&entry).or_else(|_| fs::remove_dir_all(&entry));
    }
    stream.append(&log).await.unwrap_err();
    assert_eq!(first(&log), Some(StorageProblemKind::Gone));
}

#[tokio::test]
async fn a_directory_that_is_away_for_a_while_is_waited_for() {
    let dir = tempfile::tempdir().unwrap();
    let data = dir.path().join("data");
    let away = dir.path().join("away");
    let (log, _) = LogStorage::open(&data, LogOptions::default()).unwrap();
    let mut stream = Stream::new(1);
    for place in [data.clone(), data.join("journal")] {
        stream.append(&log).await.unwrap();
        fs::rename(&place, &away).unwrap();
        let error = stream.append(&log).await.unwrap_err();
        assert_matches!(error, StorageError::NotReady(_));
        assert_eq!(first(&log), Some(StorageProblemKind::Gone));
        fs::rename(&away, &place).unwrap();
        stream.append(&log).await.unwrap();
        assert!(log.health().is_healthy());
    }
}

#[tokio::test]
async fn a_journal_that_was_truncated_externally_takes_no_more_writes() {
    let dir = tempfile::tempdir().unwrap();
    let (log, _) = LogStorage::open(dir.path(), LogOptions::default()).unwrap();
    let mut stream = Stream::new(1);
    stream.append_many(&log, 3).await;
    let journal = fs::read_dir(dir.path().join("journal")).unwrap().next().unwrap().unwrap();
    fs::File::options().write(true).open(journal.path()).unwrap().set_len(1000).unwrap();
    stream.append(&log).await.unwrap_err();
    assert!(log.health().writable().is_err());
}

#[tokio::test]
async fn a_second_log_stays_out_when_the_lock_file_is_removed() {
    let dir = tempfile::tempdir().unwrap();
    let (log, _) = LogStorage::open(dir.path(), LogOptions::default()).unwrap();
    let mut stream = Stream::new(1);
    for _ in 0..2 {
        fs::remove_file(dir.path().join("LOCK")).unwrap();
        let second = LogStorage::open(dir.path(), LogOptions::default());
        let refused = second.map(drop).unwrap_err();
        assert_matches!(refused, OpenError::InUse);
        assert!(refused.to_string().contains("still open"), "{refused}");
        stream.append(&log).await.unwrap();
        assert!(log.health().is_healthy());
    }
    drop(log);
    let (log, _) = LogStorage::open(dir.path(), LogOptions::default()).unwrap();
    assert_eq!(stream.bytes(&log).await, stream.size());
}
