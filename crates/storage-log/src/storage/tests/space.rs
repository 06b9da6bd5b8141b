//! Deleted and truncated data frees disk space.

use std::fs;
use std::path::Path;

use streamkeeper_protocol::stream::Record;

use super::faults::Stream;
use super::*;

const SEGMENT_BYTES: u64 = 64 << 10;
const STREAMS: u64 = 20;
/// 100 kB per stream.
const MESSAGES: u64 = 100;

/// Total size in bytes of the files below a directory.
fn du(dir: &Path) -> u64 {
    let entries = fs::read_dir(dir).unwrap().map(|entry| entry.unwrap());
    let size = |entry: fs::DirEntry| {
        if entry.file_type().unwrap().is_dir() {
            du(&entry.path())
        } else {
            entry.metadata().unwrap().len()
        }
    };
    entries.map(size).sum()
}

/// Fills a log and changes all streams except one. Returns the size of the log in bytes before,
/// after, and after reopening it.
async fn measure(change: impl AsyncFn(&LogStorage, &mut Stream)) -> (u64, u64, u64) {
    let dir = tempfile::tempdir().unwrap();
    let options =
        LogOptions { segment_bytes: SEGMENT_BYTES, has_reserve: false, ..LogOptions::default() };
    let (log, _) = LogStorage::open(dir.path(), options).unwrap();
    let mut streams: Vec<Stream> = (0..STREAMS).map(Stream::new).collect();
    for _ in 0..MESSAGES {
        for stream in &mut streams {
            stream.append(&log).await.unwrap();
        }
    }
    log.settle();
    let before = du(dir.path());
    for stream in &mut streams[1..] {
        change(&log, stream).await;
    }
    // One stream continues, so that the journal does, too.
    streams[0].append_many(&log, MESSAGES).await;
    log.settle();
    let after = du(dir.path());
    assert_eq!(streams[0].bytes(&log).await, 2 * MESSAGES * 1000);
    drop(log);
    let (log, _) = LogStorage::open(dir.path(), options).unwrap();
    log.settle();
    assert_eq!(streams[0].bytes(&log).await, 2 * MESSAGES * 1000);
    (before, after, du(dir.path()))
}

/// Live data may be accompanied by the same amount of garbage, and a little per file.
const BOUND: u64 = 2 * (2 * MESSAGES * 1100) + 4 * SEGMENT_BYTES;

#[tokio::test]
async fn deleted_streams_give_their_space_back() {
    let (before, after, reopened) = measure(async |log, stream| {
        stream.commit(log, Record::Deleted).await.unwrap();
    })
    .await;
    assert!(before > STREAMS * MESSAGES * 1000, "{before}");
    assert!(after < BOUND && reopened < BOUND, "{before} to {after}, then {reopened}");
}

#[tokio::test]
async fn truncated_streams_give_their_space_back() {
    let (before, after, reopened) = measure(async |log, stream| {
        let before = (MESSAGES - 5) * 1000;
        stream.commit(log, Record::Truncated { before, messages: MESSAGES - 5 }).await.unwrap();
        assert_eq!(stream.bytes(log).await, 5 * 1000);
    })
    .await;
    assert!(before > STREAMS * MESSAGES * 1000, "{before}");
    let bound = BOUND + 2 * STREAMS * 5 * 1100;
    assert!(after < bound && reopened < bound, "{before} to {after}, then {reopened}");
}

/// Data that was written at once is compacted together, and its end may be needed forever.
#[tokio::test]
async fn a_history_gives_its_space_back_whose_end_is_kept() {
    let dir = tempfile::tempdir().unwrap();
    let options = LogOptions { has_reserve: false, ..LogOptions::default() };
    let (log, _) = LogStorage::open(dir.path(), options).unwrap();
    let mut stream = Stream::new(0);
    stream.append_many(&log, 2000).await;
    drop(log);
    let (log, _) = LogStorage::open(dir.path(), options).unwrap();
    log.settle();
    let before = du(dir.path());
    stream.commit(&log, Record::Truncated { before: 1_990_000, messages: 1990 }).await.unwrap();
    drop(log);
    let (log, _) = LogStorage::open(dir.path(), options).unwrap();
    log.settle();
    assert_eq!(stream.bytes(&log).await, 10_000);
    let after = du(dir.path());
    assert!(before > 2_000_000 && after < 100_000, "{before} to {after}");
}
