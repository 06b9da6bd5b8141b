//! The selection of segments for merging, and the rate of merging.

use std::path::Path;
use std::time::Duration;

use streamkeeper_protocol::stream::Record;

use super::faults::Stream;
use super::*;
use crate::testing::SimEnv;

const SEGMENT_BYTES: u64 = 4096;

fn options() -> LogOptions {
    LogOptions { segment_bytes: SEGMENT_BYTES, merge_width: 2, ..LogOptions::default() }
}

fn open(env: &SimEnv, options: LogOptions) -> LogStorage {
    LogStorage::open_in(Arc::new(env.process()), Path::new("/log"), options).unwrap().0
}

/// The sizes of the compacted segments in bytes.
fn compacted(env: &SimEnv) -> Vec<usize> {
    let files = env.files();
    let compacted = files.iter().filter(|(path, _)| path.extension().is_some_and(|e| e == "filed"));
    compacted.map(|(_, bytes)| bytes.len()).collect()
}

#[tokio::test]
async fn short_stretches_are_merged_early_and_long_ones_late() {
    let env = SimEnv::new(1);
    let long = SimEnv::new(2);
    let log = open(&env, options());
    Stream::new(1).append_many(&log, 40).await;
    log.settle();
    assert!(compacted(&env).len() <= 5, "{:?}", compacted(&env));

    let segment_bytes = 2 << 20;
    let log = open(&long, LogOptions { segment_bytes, ..options() });
    let mut stream = Stream::new(1);
    for segments in 1..=9 {
        while stream.size() < segments * segment_bytes {
            stream.append_many(&log, 100).await;
        }
        log.settle();
        let expected = if segments < 8 { segments } else { segments - 7 };
        assert_eq!(compacted(&long).len() as u64, expected);
    }
    assert_eq!(stream.bytes(&log).await, stream.size());
}

#[tokio::test]
async fn merging_is_gentle_while_nothing_waits_to_be_compacted() {
    let env = SimEnv::new(1);
    let fast = 1 << 40;
    let bound = LogOptions {
        compaction_bytes_per_second: fast,
        merging_bytes_per_second: 1000,
        ..options()
    };
    let log = open(&env, bound);
    let mut stream = Stream::new(1);
    stream.append_many(&log, 5).await;
    log.settle();
    assert_eq!(compacted(&env).len(), 1);
    assert!(env.paused() < Duration::from_secs(1), "compaction is not bound: {:?}", env.paused());
    stream.append_many(&log, 5).await;
    log.settle();
    let [merged] = compacted(&env)[..] else { panic!("merged: {:?}", compacted(&env)) };
    assert!(env.paused() >= Duration::from_millis(merged as u64 - 1), "{:?}", env.paused());
}

#[tokio::test]
async fn merging_is_not_gentle_on_a_full_disk() {
    let env = SimEnv::new(1);
    let bound = LogOptions {
        compaction_bytes_per_second: 1 << 40,
        merging_bytes_per_second: 1000,
        merge_width: 1000,
        prepared_bytes: 512,
        ..options()
    };
    let log = open(&env, bound);
    let mut kept = Stream::new(1);
    let mut deleted = Stream::new(2);
    kept.append_many(&log, 1).await;
    deleted.append_many(&log, 4).await;
    log.settle();
    let [before] = compacted(&env)[..] else { panic!("compacted: {:?}", compacted(&env)) };

    // Another program has taken space, so that the merge must borrow the reserve.
    env.set_capacity(Some(env.used() - SEGMENT_BYTES));
    deleted.commit(&log, Record::Deleted).await.unwrap();
    log.settle();
    let after: usize = compacted(&env).iter().sum();
    assert!(after < before / 2, "{before} to {after}");
    assert!(env.paused() < Duration::from_millis(100), "{:?}", env.paused());
    assert_eq!(kept.bytes(&log).await, kept.size());
}
