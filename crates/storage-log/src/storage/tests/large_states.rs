//! Large states: the disk holds their producers, and no commit or compaction loses one.

use std::assert_matches;
use std::fs::File;
use std::os::unix::fs::FileExt;

use streamkeeper_protocol::stream::{Record, StreamConfig};
use streamkeeper_protocol::{Batch, Producer, ProducerId, ProducerNote, Timestamp};

use super::*;
use crate::testing::fixture::id;

/// A stream with producers, and its expected state.
struct Busy {
    name: StreamName,
    state: Option<StreamState>,
}

impl Busy {
    async fn create(log: &LogStorage) -> Self {
        let mut busy = Self { name: StreamName::new("busy").unwrap(), state: None };
        let config = StreamConfig::default();
        let at = Timestamp::from_millis(1);
        let record =
            Record::Created { id: id(1), config, origin: None, batch: None, closed: false, at };
        busy.commit(log, record).await;
        busy
    }

    async fn commit(&mut self, log: &LogStorage, record: Record) {
        let follows = self.state.as_ref().map_or(0, |state| state.version);
        StreamState::fold(&mut self.state, &record);
        log.commit(Entry { name: self.name.clone(), id: id(1), follows, record }).await.unwrap();
    }

    /// One append of each producer.
    async fn append(&mut self, log: &LogStorage, producers: std::ops::Range<u64>, seq: u64) {
        for number in producers {
            let id = ProducerId::parse(format!("producer {number}").as_bytes()).unwrap();
            let producer = Some(Producer { id, epoch: 0, seq });
            let batch = Batch::one("x".into());
            let at = Timestamp::from_millis(seq as i64);
            // Notes appear, change and disappear.
            let note = ProducerNote::parse(seq.to_string().as_bytes()).ok();
            let note = note.filter(|_| !(number + seq).is_multiple_of(3));
            let record = Record::Appended { batch, producer, note, seq: None, closes: false, at };
            self.commit(log, record).await;
        }
    }
}

/// Options with which a few producers make a state large.
fn small() -> LogOptions {
    LogOptions { segment_bytes: 200 << 10, ..LogOptions::default() }
}

fn in_memory(log: &LogStorage, name: &StreamName) -> usize {
    let stream = log.engine.index.find(name).unwrap();
    stream.peek(|slot| slot.state().unwrap().producers.len())
}

fn compact(log: &LogStorage) {
    log.engine.seal().unwrap();
    log.settle();
}

#[tokio::test]
async fn producers_leave_memory_when_they_are_compacted_and_none_is_lost() {
    let dir = tempfile::tempdir().unwrap();
    let options = LogOptions { merge_width: 2, has_reserve: false, ..small() };
    let (mut log, _) = LogStorage::open(dir.path(), options).unwrap();
    let mut busy = Busy::create(&log).await;
    for round in 0..4 {
        // Half of them are new.
        busy.append(&log, 20 * round..20 * round + 40, round).await;
        let before = in_memory(&log, &busy.name);
        assert_eq!(before, 40, "only those since the last compaction");
        assert_eq!(log.load(&busy.name).await.unwrap(), busy.state);
        if round == 2 {
            drop(log);
            log = LogStorage::open(dir.path(), options).unwrap().0;
            assert_eq!(log.load(&busy.name).await.unwrap(), busy.state);
        }
        compact(&log);
        assert_eq!(in_memory(&log, &busy.name), 0);
        assert_eq!(log.load(&busy.name).await.unwrap(), busy.state);
        let outline = log.load_without_producers(&busy.name).await.unwrap().unwrap();
        assert_eq!(Some(outline.version), busy.state.as_ref().map(|state| state.version));
    }
    drop(log);
    let (log, _) = LogStorage::open(dir.path(), options).unwrap();
    assert_eq!(in_memory(&log, &busy.name), 0);
    assert_eq!(log.load(&busy.name).await.unwrap(), busy.state);
}

#[tokio::test]
async fn forgotten_producers_do_not_return_from_a_compacted_state() {
    let dir = tempfile::tempdir().unwrap();
    let options = LogOptions { segment_bytes: 1 << 20, has_reserve: false, ..small() };
    let (log, _) = LogStorage::open(dir.path(), options).unwrap();
    let mut busy = Busy::create(&log).await;
    for round in 0..3 {
        let now = (round + 1) * 2 * 60 * 60 * 1_000;
        let mut commits = Vec::new();
        // Some append again, and all of the previous round are idle.
        for number in round * 900..round * 900 + 1_100 {
            let producer = Some(Producer { id: ProducerId::temporary(number), epoch: now, seq: 0 });
            let batch = Batch::one("x".into());
            let at = Timestamp::from_millis(now as i64);
            let record =
                Record::Appended { batch, producer, note: None, seq: None, closes: false, at };
            let follows = busy.state.as_ref().unwrap().version;
            StreamState::fold(&mut busy.state, &record);
            commits.push(log.commit(Entry { name: busy.name.clone(), id: id(1), follows, record }));
        }
        for commit in commits {
            commit.await.unwrap();
        }
        assert_eq!(busy.state.as_ref().unwrap().producers.len(), 1_100);
        assert_eq!(log.load(&busy.name).await.unwrap(), busy.state);
        compact(&log);
        assert_eq!(in_memory(&log, &busy.name), 0, "the state is large");
    }
    drop(log);
    let (log, _) = LogStorage::open(dir.path(), options).unwrap();
    assert_eq!(log.load(&busy.name).await.unwrap(), busy.state);
}

#[tokio::test]
async fn a_damaged_state_is_read_from_its_other_copy() {
    let dir = tempfile::tempdir().unwrap();
    let (log, _) = LogStorage::open(dir.path(), small()).unwrap();
    let mut busy = Busy::create(&log).await;
    busy.append(&log, 0..40, 0).await;
    compact(&log);
    let stream = log.engine.index.find(&busy.name).unwrap();
    let (cover, state) = stream.peek(|slot| slot.producers).unwrap();
    let path = cover.path(&dir.path().join("filed"));
    let file = File::options().write(true).open(&path).unwrap();
    file.write_all_at(b"damage", state.offset + 50).unwrap();
    assert_eq!(log.load(&busy.name).await.unwrap(), busy.state);
    // The other copy is in the footer, near the end.
    file.write_all_at(b"damage", file.metadata().unwrap().len() - 100).unwrap();
    let loaded = log.load(&busy.name).await;
    assert_matches!(loaded, Err(StorageError::Corrupt(_)));
    // Its other data is kept, and other streams are compacted as before.
    busy.append(&log, 0..1, 1).await;
    compact(&log);
    assert!(log.load(&busy.name).await.is_err());
    assert!(log.engine.sealed().is_empty());
}
