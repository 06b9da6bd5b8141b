//! Opening a log deletes nothing that is not replaced, and a commit that could not be read back is
//! refused.

use std::assert_matches;
use std::fs;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use streamkeeper_protocol::stream::Record;
use streamkeeper_protocol::{Batch, Timestamp};

use super::faults::Stream;
use super::*;

fn options() -> LogOptions {
    LogOptions { segment_bytes: 4096, merge_width: 100, ..LogOptions::default() }
}

fn segments(dir: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(dir.join("filed")).unwrap();
    let mut paths: Vec<_> = entries.map(|entry| entry.unwrap().path()).collect();
    paths.sort();
    paths
}

/// Bug: an empty or half-copied file whose name covered other segments made the log delete all of
/// them.
#[tokio::test]
async fn a_file_that_is_no_segment_replaces_none() {
    let covers = [
        "0000000000000000-0000000000000003-0001",
        "0000000000000000-ffffffffffffffff-0001",
        "0000000000000001-0000000000000001-0009",
    ];
    for name in covers {
        for half in [false, true] {
            let dir = tempfile::tempdir().unwrap();
            let (log, _) = LogStorage::open(dir.path(), options()).unwrap();
            let mut stream = Stream::new(1);
            for _ in 0..8 {
                // Otherwise, segments are compacted together.
                stream.append_many(&log, 5).await;
                log.settle();
            }
            drop(log);
            let before = segments(dir.path());
            assert!(before.len() > 4);
            let bytes = if half { fs::read(&before[2]).unwrap() } else { Vec::new() };
            let bogus = dir.path().join(format!("filed/{name}.filed"));
            fs::write(&bogus, &bytes[..bytes.len() / 2]).unwrap();
            for _ in 0..2 {
                let (log, report) = LogStorage::open(dir.path(), options()).unwrap();
                assert!(!report.damage.is_empty(), "{name}");
                assert_eq!(stream.bytes(&log).await, stream.size(), "{name}");
                stream.append_many(&log, 10).await;
                log.settle();
                assert_eq!(stream.bytes(&log).await, stream.size(), "{name}");
            }
            let after = segments(dir.path());
            assert!(before.iter().all(|path| after.contains(path)), "{name}: {after:?}");
            fs::remove_file(&bogus).unwrap();
            let (log, report) = LogStorage::open(dir.path(), options()).unwrap();
            assert_eq!((stream.bytes(&log).await, report.damage), (stream.size(), vec![]));
        }
    }
}

#[tokio::test]
async fn a_record_that_could_not_be_read_is_refused() {
    let Temporary { log, dir: _dir } = temporary(LogOptions::default());
    let mut stream = Stream::new(1);
    stream.append(&log).await.unwrap();
    // This memory is never touched.
    let payload = Bytes::from(vec![0; (1 << 30) + 1]);
    let record = Record::Appended {
        batch: Batch::one(payload),
        producer: None,
        note: None,
        seq: None,
        closes: false,
        at: Timestamp::from_millis(1),
    };
    let error = stream.commit(&log, record).await.unwrap_err();
    assert_matches!(error, StorageError::TooLarge { limit, .. } if limit == 1 << 30);
    stream.append(&log).await.unwrap();
    assert_eq!(stream.bytes(&log).await, stream.size());
}
