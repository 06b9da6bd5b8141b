//! The figures of the log for operators.

use std::path::Path;

use super::faults::Stream;
use super::*;
use crate::testing::SimEnv;

#[tokio::test]
async fn figures_follow_what_is_written_compacted_and_read() {
    let options = LogOptions { segment_bytes: 4096, ..LogOptions::default() };
    let env = SimEnv::new(1);
    let (log, _) =
        LogStorage::open_in(Arc::new(env.process()), Path::new("/log"), options).unwrap();
    let before = log.stats().unwrap();
    assert_eq!((before.streams, before.segments.files, before.commits.total()), (0, 0, 0));

    let mut stream = Stream::new(1);
    stream.append_many(&log, 40).await;
    log.settle();
    let after = log.stats().unwrap();
    assert_eq!((after.streams, after.uncompacted.files), (1, 0));
    assert!(after.segments.files > 0 && after.segments.bytes > 0, "{after:?}");
    assert!(after.commits.total() > 0, "{after:?}");

    assert_eq!(stream.bytes(&log).await, stream.size());
    assert_eq!(stream.bytes(&log).await, stream.size());
    let read = log.stats().unwrap().cache;
    assert!(read.hits > 0 && read.misses > 0 && read.bytes > 0, "{read:?}");
}
