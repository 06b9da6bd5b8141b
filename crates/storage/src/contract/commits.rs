//! Commits are conditional, atomic and ordered.

use super::writer::{ALL, Writer, append_record, appended, batch, fresh_id};
use crate::{Entry, Storage, StorageError};
use streamkeeper_protocol::stream::Record;
use streamkeeper_protocol::{Batch, Producer, ProducerNote, StreamName, StreamSeq, Timestamp};

/// A created stream can be loaded, with its first messages; other names do not exist.
pub async fn a_created_stream_is_loaded(storage: &impl Storage) {
    let mut writer = Writer::new(storage, "a/b");
    writer.assert_loads().await;
    let record = writer.creation(None, Some(batch("hello")));
    writer.write(record).await;
    writer.assert_loads().await;
    assert_eq!(writer.text(0, ALL, ALL).await, "hello");
    let other = StreamName::new("a").expect("a name");
    assert_eq!(storage.load(&other).await, Ok(None));
}

/// The second creation of a name conflicts and changes nothing.
pub async fn a_name_is_created_once(storage: &impl Storage) {
    let first = Writer::created(storage, "name").await;
    let second = Writer::new(storage, "name");
    let commit = storage.commit(second.entry(second.creation(None, Some(batch("second")))));
    assert_eq!(commit.await, Err(StorageError::Conflict));
    first.assert_loads().await;
    assert_eq!(first.text(0, ALL, ALL).await, "");
}

/// The loaded state is the fold of the records: producers, `Stream-Seq`, closing, last access,
/// forks.
pub async fn records_fold_into_the_state_that_is_loaded(storage: &impl Storage) {
    let mut writer = Writer::created(storage, "fold").await;
    let producer = Producer::parse(Some(b"p"), Some(b"3"), Some(b"0")).expect("a producer");
    let seq = StreamSeq::parse(b"s-1").ok();
    writer.write(append_record(Some(batch("x")), producer, seq, false)).await;
    writer.assert_loads().await;
    writer.write(Record::Touched { at: Timestamp::from_millis(99) }).await;
    writer.write(Record::ForkAdded { fork: fresh_id(), keeps: 0 }).await;
    writer.assert_loads().await;
    writer.write(append_record(None, None, None, true)).await;
    writer.assert_loads().await;
    assert!(writer.state.as_ref().is_some_and(|state| state.closed && state.forks.len() == 1));
}

/// A commit that does not follow the last record fails with a conflict and changes nothing.
pub async fn a_commit_must_follow_the_last_record(storage: &impl Storage) {
    let mut writer = Writer::created(storage, "follow").await;
    writer.append("one").await;
    for follows in [0, 1, 3, u64::MAX] {
        let entry = Entry { follows, ..writer.entry(appended("stale")) };
        assert_eq!(storage.commit(entry).await, Err(StorageError::Conflict), "{follows}");
    }
    writer.assert_loads().await;
    assert_eq!(writer.text(0, ALL, ALL).await, "one");
    let absent = Writer::new(storage, "absent");
    let entry = Entry { follows: 1, ..absent.entry(appended("x")) };
    assert_eq!(storage.commit(entry).await, Err(StorageError::NotFound));
}

/// Commits may be accepted before the ones they follow are durable. All become durable, in order.
pub async fn commits_may_be_in_flight_one_upon_the_other(storage: &impl Storage) {
    let mut writer = Writer::created(storage, "flight").await;
    let commits: Vec<_> = (0..64).map(|i| writer.accept(appended(&format!("{i},")))).collect();
    let mut expected = String::new();
    for (i, commit) in commits.into_iter().enumerate() {
        commit.await.expect("the commit succeeds");
        expected.push_str(&format!("{i},"));
        assert!(writer.text(0, ALL, ALL).await.starts_with(&expected), "durable once resolved");
    }
    writer.assert_loads().await;
}

/// A failed commit leaves neither bytes nor state behind, so its retry is not treated as a
/// duplicate.
pub async fn a_refused_commit_changes_nothing(storage: &impl Storage) {
    let mut writer = Writer::created(storage, "refused").await;
    let producer = Producer::parse(Some(b"p"), Some(b"0"), Some(b"0")).expect("a producer");
    let record = append_record(Some(batch("x")), producer, None, true);
    let stale = Entry { follows: 7, ..writer.entry(record.clone()) };
    assert!(storage.commit(stale).await.is_err());
    writer.assert_loads().await;
    writer.write(record).await;
    writer.assert_loads().await;
    assert_eq!(writer.text(0, ALL, ALL).await, "x");
}

/// The state has the note of each producer's last record.
pub async fn producers_keep_their_notes(storage: &impl Storage) {
    let mut writer = Writer::created(storage, "notes").await;
    for (seq, note, message) in [("0", "a", ""), ("1", "b", "x"), ("2", "", "y"), ("3", "c", "")] {
        let producer = Producer::parse(Some(b"p"), Some(b"1"), Some(seq.as_bytes()));
        let record = Record::Appended {
            batch: Batch::one(message.into()),
            producer: producer.expect("a producer"),
            note: ProducerNote::parse(note.as_bytes()).ok(),
            seq: None,
            closes: false,
            at: Timestamp::from_millis(2),
        };
        writer.write(record).await;
        writer.assert_loads().await;
    }
    assert_eq!(writer.text(0, ALL, ALL).await, "xy");
}

/// Writes to one stream do not affect other streams.
pub async fn streams_do_not_disturb_each_other(storage: &impl Storage) {
    let mut streams = Vec::new();
    for i in 0..20 {
        streams.push(Writer::created(storage, &format!("s{i}")).await);
    }
    for round in 0..10 {
        for (i, stream) in streams.iter_mut().enumerate() {
            stream.append(&format!("{i}:{round};")).await;
        }
    }
    for stream in streams.iter_mut().step_by(2) {
        stream.write(Record::Deleted).await;
    }
    for (i, stream) in streams.iter().enumerate() {
        stream.assert_loads().await;
        if i % 2 == 1 {
            let expected: String = (0..10).map(|round| format!("{i}:{round};")).collect();
            assert_eq!(stream.text(0, ALL, ALL).await, expected);
        }
    }
}

/// Appends beyond the available space fail with [`StorageError::Full`] and write nothing. A
/// deletion makes space.
///
/// For backends with a configurable limit: `bytes` of messages, at least 10.
pub async fn full_storage_refuses_appends_and_recovers(storage: &impl Storage, bytes: usize) {
    let mut first = Writer::created(storage, "first").await;
    first.append(&"x".repeat(bytes - 4)).await;
    let mut second = Writer::created(storage, "second").await;
    let commit = storage.commit(second.entry(appended("12345")));
    assert_eq!(commit.await, Err(StorageError::Full));
    second.assert_loads().await;
    assert_eq!(second.text(0, ALL, ALL).await, "");
    second.append("1234").await;
    first.write(append_record(None, None, None, true)).await;
    first.write(Record::Deleted).await;
    second.append("12345").await;
    assert_eq!(second.text(0, ALL, ALL).await, "123412345");
}
