//! The boundaries of pages in a journal.

use std::assert_matches;

use bytes::Bytes;
use streamkeeper_protocol::stream::{Record, StreamConfig, StreamId};
use streamkeeper_protocol::{Batch, Timestamp};
use streamkeeper_storage::CacheStats;
use streamkeeper_testkit::rig;
use uuid::Uuid;

use super::*;

const MESSAGE_BYTES: usize = 1000;

/// The sizes of the pages when a stream of three records is read to its end.
async fn pages(messages_a_record: usize, max_bytes: u64) -> Vec<u64> {
    read(messages_a_record, max_bytes, 1).await.0
}

/// The same for several readers, one after the other. Also returns the counters of the cache.
async fn read(messages_a_record: usize, max_bytes: u64, readers: u64) -> (Vec<u64>, CacheStats) {
    let (log, id) = written(messages_a_record).await;
    let mut pages = Vec::new();
    let length = (3 * messages_a_record * MESSAGE_BYTES) as u64;
    for _ in 0..readers {
        let mut from = 0;
        while from < length {
            let range = Range { name: None, id, from, until: u64::MAX, max_bytes };
            let chunks = log.read(range).await.unwrap();
            assert_eq!(chunks[0].position, from);
            from = chunks.last().unwrap().end();
            pages.push(from - chunks[0].position);
        }
    }
    (pages, log.log.stats().unwrap().cache)
}

/// Creates a log with a stream of three records.
async fn written(messages_a_record: usize) -> (Temporary, StreamId) {
    let log = temporary(LogOptions::default());
    let id = fill(&log.log, messages_a_record).await;
    (log, id)
}

/// Writes a stream of three records.
async fn fill(log: &LogStorage, messages_a_record: usize) -> StreamId {
    let id = StreamId::new(Uuid::from_u128(1));
    let at = Timestamp::from_millis(1);
    let name = StreamName::new("s").unwrap();
    for follows in 0..3 {
        let payload = Bytes::from(vec![b'x'; messages_a_record * MESSAGE_BYTES]);
        let batch = Batch::many(payload, vec![MESSAGE_BYTES as u32; messages_a_record]);
        let config = StreamConfig::default();
        let record = match follows {
            0 => Record::Created { id, config, origin: None, batch, closed: false, at },
            _ => {
                Record::Appended { batch, producer: None, note: None, seq: None, closes: false, at }
            }
        };
        log.commit(Entry { name: name.clone(), id, follows, record }).await.unwrap();
    }
    id
}

#[tokio::test]
async fn a_large_record_is_not_read_for_a_part_that_still_fits() {
    assert_eq!(pages(100, 250_000).await, [200_000, 100_000]);
    assert_eq!(pages(100, 199_999).await, [100_000; 3]);
}

#[tokio::test]
async fn a_record_that_is_larger_than_the_page_is_cut_between_messages() {
    assert_eq!(pages(100, 60_500).await, [60_000, 40_000, 60_000, 40_000, 60_000, 40_000]);
}

/// Each of the three records is read once and then cached, up to the largest size of a request.
#[tokio::test]
async fn a_record_of_many_pages_is_read_once() {
    for megabytes in [1, 16] {
        let (pages, cache) = read(1000 * megabytes, 500_000, 1).await;
        assert_eq!((pages.len(), cache.misses), (6 * megabytes, 3));
        assert_eq!(cache.hits, 6 * megabytes as u64 - 3);
    }
}

/// A record that does not fit into the cache is read as a whole only for its first page. So the
/// second page does not notice damage elsewhere.
#[tokio::test(start_paused = true)]
async fn a_record_that_is_not_cached_is_read_in_parts() {
    let log = temporary(LogOptions { cache_bytes: 0, ..LogOptions::default() });
    let id = fill(&log.log, 1000).await;
    let page = async |from| {
        let range = Range { name: None, id, from, until: u64::MAX, max_bytes: 400_500 };
        let chunks = log.read(range).await?;
        assert_eq!((chunks.len(), chunks[0].position), (1, from));
        Ok::<_, StorageError>(chunks[0].batch.size())
    };
    assert_eq!(page(2_000_000).await, Ok(400_000));
    damage_last_message(&log);
    assert_eq!(page(2_400_000).await, Ok(400_000));
    assert_eq!(page(2_800_000).await, Ok(200_000));
    tokio::time::advance(std::time::Duration::from_secs(11)).await;
    assert_matches!(page(2_400_000).await, Err(StorageError::Corrupt(_)));
}

/// The tail cache has the later tokens of an answer. Each record that is read is also cached.
#[tokio::test]
async fn the_first_records_of_a_stream_are_read_without_the_later_ones() {
    let (log, id) = written(1).await;
    for records in [1, 3, 2] {
        let until = (records * MESSAGE_BYTES) as u64;
        let range = Range { name: None, id, from: 0, until, max_bytes: u64::MAX };
        assert_eq!(log.read(range).await.unwrap().last().unwrap().end(), until);
        let cached = log.log.stats().unwrap().cache.bytes as usize / MESSAGE_BYTES;
        assert_eq!(cached, if records == 1 { 1 } else { 3 });
    }
}

/// Changes the last message in the journal.
fn damage_last_message(log: &Temporary) {
    let journal = log.dir.path().join("journal");
    let segment = std::fs::read_dir(journal).unwrap().next().unwrap().unwrap().path();
    let bytes = std::fs::read(&segment).unwrap();
    let last = bytes.iter().rposition(|byte| *byte == b'x').unwrap();
    let file = std::fs::File::options().write(true).open(segment).unwrap();
    std::os::unix::fs::FileExt::write_at(&file, b"y", last as u64).unwrap();
}

#[tokio::test]
async fn readers_of_the_same_records_share_them() {
    let (_, cache) = read(100, 100_000, 4).await;
    assert_eq!((cache.misses, cache.hits), (3, 9));
    let (_, cache) = read(10, 10_000, 4).await;
    assert_eq!((cache.misses, cache.hits), (1, 11), "small ones are read together");
}

/// A reader that reads the whole stream each time it has grown gets most of it from the cache.
#[tokio::test]
async fn a_growing_stream_is_seldom_read_again() {
    let log = temporary(LogOptions::default());
    let id = StreamId::new(Uuid::from_u128(1));
    let name = "s";
    let at = Timestamp::from_millis(1);
    let mut written = Vec::new();
    for follows in 0..200 {
        let message = format!("message {follows},");
        written.extend_from_slice(message.as_bytes());
        let config = StreamConfig::default();
        let batch = Batch::one(message.into());
        let record = match follows {
            0 => Record::Created { id, config, origin: None, batch, closed: false, at },
            _ => {
                Record::Appended { batch, producer: None, note: None, seq: None, closes: false, at }
            }
        };
        let name = StreamName::new(name).unwrap();
        log.commit(Entry { name, id, follows, record }).await.unwrap();
        for from in [0, written.len() as u64 / 2] {
            let range = Range { name: None, id, from, until: u64::MAX, max_bytes: u64::MAX };
            let chunks = log.read(range).await.unwrap();
            let read: Vec<u8> =
                chunks.iter().flat_map(|chunk| chunk.batch.payload().to_vec()).collect();
            assert!(chunks.len() < 3 && chunks[0].position <= from);
            assert_eq!(read, written[chunks[0].position as usize..]);
        }
    }
    let cache = log.log.stats().unwrap().cache;
    assert!(cache.misses < 10, "{cache:?}");
}

#[tokio::test]
async fn small_records_fill_a_page() {
    assert_eq!(pages(10, 15_500).await, [15_000, 15_000]);
}

/// Number of bytes that the log finds in files for a page at a position.
fn found(log: &Temporary, id: StreamId, from: u64, max_bytes: u64) -> u64 {
    let range = Range { name: None, id, from, until: u64::MAX, max_bytes };
    log.find_in_files(&range).iter().map(|part| part.length).sum()
}

#[tokio::test]
async fn large_records_need_not_be_read_to_be_sent() {
    if !rig::require_linux("reads from the page cache that do not wait") {
        return;
    }
    let (log, id) = written(100).await;
    assert_eq!(found(&log, id, 0, u64::MAX), 300_000);
    assert_eq!(found(&log, id, 250_000, u64::MAX), 50_000);
    assert_eq!(found(&log, id, 0, 1), 100_000);
    let (log, id) = written(10).await;
    assert_eq!(found(&log, id, 0, u64::MAX), 0, "small ones are read many at a time");
}

#[tokio::test]
async fn damaged_blocks_are_not_sent() {
    if !rig::require_linux("reads from the page cache that do not wait") {
        return;
    }
    let (log, id) = written(100).await;
    damage_last_message(&log);
    assert_eq!(found(&log, id, 0, u64::MAX), 200_000);
    assert_eq!(found(&log, id, 200_000, u64::MAX), 0);
    let range = Range { name: None, id, from: 200_000, until: u64::MAX, max_bytes: 1 };
    assert_matches!(log.read(range).await, Err(StorageError::Corrupt(_)));
}
