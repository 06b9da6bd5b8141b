//! Erased messages are in no file, whenever the power fails.

use std::path::{Path, PathBuf};

use bytes::Bytes;
use streamkeeper_protocol::stream::{Record, StreamConfig};
use streamkeeper_protocol::{Batch, ContentType, Timestamp};
use streamkeeper_storage::Chunk;
use uuid::Uuid;

use super::*;
use crate::testing::SimEnv;
use crate::testing::sim::Syscall;

const MESSAGE_BYTES: u64 = 500;

pub(super) fn open(env: &SimEnv) -> LogStorage {
    let options = LogOptions { segment_bytes: 8 << 10, has_reserve: false, ..Default::default() };
    LogStorage::open_in(Arc::new(env.process()), Path::new("/log"), options).unwrap().0
}

/// The only stream of a log.
pub(super) struct Written {
    version: u64,
}

impl Written {
    pub(super) const ID: StreamId = StreamId::new(Uuid::from_u128(1));

    pub(super) async fn create(log: &LogStorage, config: StreamConfig) -> Self {
        let mut stream = Self { version: 0 };
        let at = Timestamp::from_millis(0);
        let id = Self::ID;
        let origin = None;
        let batch = None;
        stream.commit(log, Record::Created { id, config, origin, batch, closed: false, at }).await;
        stream
    }

    pub(super) async fn commit(&mut self, log: &LogStorage, record: Record) {
        let name = StreamName::new("s").unwrap();
        log.commit(Entry { name, id: Self::ID, follows: self.version, record }).await.unwrap();
        self.version += 1;
    }

    pub(super) async fn append(&mut self, log: &LogStorage, message: String, seconds: i64) {
        let batch = Batch::one(Bytes::from(message));
        let at = Timestamp::from_millis(seconds * 1000);
        let record =
            Record::Appended { batch, producer: None, note: None, seq: None, closes: false, at };
        self.commit(log, record).await;
    }

    pub(super) async fn messages(log: &LogStorage) -> Vec<String> {
        let mut messages = Vec::new();
        let mut from = 0;
        loop {
            let range =
                Range { name: None, id: Self::ID, from, until: u64::MAX, max_bytes: 1 << 20 };
            let chunks = log.read(range).await.unwrap();
            let Some(last) = chunks.last() else { return messages };
            from = last.end();
            for chunk in &chunks {
                let mut rest = std::str::from_utf8(chunk.batch.payload()).unwrap();
                for length in chunk.batch.lengths() {
                    let message;
                    (message, rest) = rest.split_at(length as usize);
                    messages.push(message.to_owned());
                }
            }
        }
    }
}

fn message(number: u64) -> String {
    format!("{:.<500}", format!("secret-{number}."))
}

fn position(number: u64) -> std::ops::Range<u64> {
    number * MESSAGE_BYTES..(number + 1) * MESSAGE_BYTES
}

/// Writes messages into compacted segments, the spare file, and a reused file of the journal.
async fn filled(env: &SimEnv, count: u64) -> (LogStorage, Written) {
    let log = open(env);
    let config = StreamConfig { content_type: ContentType::text(), ..Default::default() };
    let mut stream = Written::create(&log, config).await;
    for number in 0..count {
        stream.append(&log, message(number), 0).await;
        log.settle();
    }
    (log, stream)
}

/// Number of files that contain a message.
fn copies(env: &SimEnv, number: u64) -> usize {
    let text = format!("secret-{number}.");
    let has_it = |bytes: &&Vec<u8>| memchr::memmem::find(bytes, text.as_bytes()).is_some();
    env.files().values().filter(has_it).count()
}

fn expected(count: u64, erased: &[u64]) -> Vec<String> {
    let text = |number| if erased.contains(&number) { " ".repeat(500) } else { message(number) };
    (0..count).map(text).collect()
}

#[tokio::test]
async fn no_file_keeps_an_erased_message() {
    let mut most_copies = 0;
    for number in (0..80).step_by(7).chain([79]) {
        let env = SimEnv::new(number);
        let (log, _) = filled(&env, 80).await;
        most_copies = most_copies.max(copies(&env, number));
        log.erase(Written::ID, vec![position(number)], Vec::new()).await.unwrap();
        assert_eq!(copies(&env, number), 0, "message {number}");
        assert_eq!(Written::messages(&log).await, expected(80, &[number]));
        let revision = log.revision();

        env.crash();
        drop(log);
        let log = open(&env);
        assert_eq!((copies(&env, number), log.revision()), (0, revision), "message {number}");
        assert_eq!(Written::messages(&log).await, expected(80, &[number]));
    }
    assert!(most_copies > 1, "no reused file had one of the messages");
}

#[tokio::test]
async fn an_erasure_that_a_power_loss_interrupts_can_be_repeated() {
    const ERASED: [u64; 3] = [2, 25, 39];
    for calls in 1.. {
        let env = SimEnv::new(calls);
        let (log, _) = filled(&env, 40).await;
        env.crash_at(calls);
        let is_done = log.erase(Written::ID, ERASED.map(position).into(), Vec::new()).await.is_ok();
        env.crash();
        drop(log);

        let log = open(&env);
        let found = Written::messages(&log).await;
        let gone: Vec<u64> = (0..40).filter(|n| found[*n as usize] != message(*n)).collect();
        assert_eq!(found, expected(40, &gone), "after {calls} calls");
        assert!(gone.iter().all(|number| ERASED.contains(number)), "after {calls} calls");
        assert!(ERASED.starts_with(&gone), "after {calls} calls");
        assert_eq!(log.revision() == Revision::default(), gone.is_empty(), "after {calls} calls");
        if is_done {
            assert_eq!(gone, ERASED);
            assert!(calls > 10, "the erasure took only {calls} calls");
            return;
        }
        log.erase(Written::ID, ERASED.map(position).into(), Vec::new()).await.unwrap();
        assert_eq!(Written::messages(&log).await, expected(40, &ERASED));
        assert_eq!(ERASED.map(|number| copies(&env, number)), [0; 3], "after {calls} calls");
    }
}

#[tokio::test]
async fn an_erasure_also_removes_what_the_stream_has_dropped() {
    for (count, dropped, reopens) in [(5, 2, false), (80, 3, false), (80, 3, true), (80, 78, true)]
    {
        let env = SimEnv::new(1);
        let (mut log, mut stream) = filled(&env, count).await;
        let before = position(dropped).start;
        stream.commit(&log, Record::Truncated { before, messages: dropped }).await;
        if reopens {
            drop(log);
            log = open(&env);
        }
        log.erase(Written::ID, Vec::new(), Vec::new()).await.unwrap();
        let left: Vec<u64> = (0..count).filter(|number| copies(&env, *number) > 0).collect();
        assert_eq!(left, Vec::from_iter(dropped..count), "{dropped} of {count}");
    }
}

/// Writes the messages of [`filled`] between those of another stream, and deletes their stream.
/// Returns the name of the other one, which has too much data for the log to remove the garbage.
async fn deleted_beside_another(env: &SimEnv, count: u64) -> (LogStorage, StreamName) {
    let (log, mut stream) = filled(env, 0).await;
    let name = StreamName::new("other").unwrap();
    let id = StreamId::new(Uuid::from_u128(2));
    let config = StreamConfig::default();
    let at = Timestamp::from_millis(0);
    let mut record = Record::Created { id, config, origin: None, batch: None, closed: false, at };
    for number in 0..count {
        log.commit(Entry { name: name.clone(), id, follows: number, record }).await.unwrap();
        stream.append(&log, message(number), 0).await;
        log.settle();
        let batch = Batch::one(Bytes::from(vec![number as u8; 600]));
        record =
            Record::Appended { batch, producer: None, note: None, seq: None, closes: false, at };
    }
    stream.commit(&log, Record::Deleted).await;
    (log, name)
}

#[tokio::test]
async fn a_deleted_stream_leaves_every_file_whenever_the_power_fails() {
    erase_while_the_power_fails(async |log, name| log.erase_ended(name).await == Ok(true)).await;
}

#[tokio::test]
async fn an_erasure_below_a_prefix_can_be_repeated_whenever_the_power_fails() {
    let erase = async |log: &LogStorage, name: &StreamName| {
        log.erase_ended_below(name.as_str(), &|_| {}).await.is_ok()
    };
    erase_while_the_power_fails(erase).await;
}

/// Interrupts the erasure of a deleted stream at each call to the disk, and repeats it.
async fn erase_while_the_power_fails(erase: impl AsyncFn(&LogStorage, &StreamName) -> bool) {
    const COUNT: u64 = 24;
    let left = |env: &SimEnv| (0..COUNT).filter(|number| copies(env, *number) > 0).count() as u64;
    let name = StreamName::new("s").unwrap();
    for calls in 1.. {
        let env = SimEnv::new(calls);
        let (log, other) = deleted_beside_another(&env, COUNT).await;
        let state = log.load(&other).await.unwrap().unwrap();
        let all = Range { name: None, id: state.id, from: 0, until: u64::MAX, max_bytes: 1 << 20 };
        let before = Chunk::join(&log.read(all.clone()).await.unwrap()).unwrap();
        assert_eq!((before.end(), left(&env)), (state.tail, COUNT));
        env.crash_at(calls);
        let is_done = erase(&log, &name).await;
        env.crash();
        drop(log);
        assert!(!is_done || left(&env) == 0, "after {calls} calls");

        let log = open(&env);
        assert_eq!(log.load(&name).await, Ok(None), "after {calls} calls");
        assert!(erase(&log, &name).await, "after {calls} calls");
        assert_eq!(left(&env), 0, "after {calls} calls");
        assert_eq!(log.load(&other).await, Ok(Some(state)), "after {calls} calls");
        assert_eq!(Chunk::join(&log.read(all).await.unwrap()), Some(before), "after {calls} calls");
        if is_done {
            assert!(calls > 10, "the erasure took only {calls} calls");
            return;
        }
    }
}

#[tokio::test]
async fn an_erasure_empties_the_cache_of_blocks() {
    let (log, _) = filled(&SimEnv::new(1), 40).await;
    let cached = || log.engine.cache.stats().bytes;
    assert_eq!(Written::messages(&log).await.len(), 40);
    assert!(cached() > 0);
    log.erase(Written::ID, vec![position(2)], Vec::new()).await.unwrap();
    assert_eq!(cached(), 0);
}

#[tokio::test]
async fn an_old_file_that_cannot_be_removed_fails_the_erasure() {
    let env = SimEnv::new(1);
    let (log, _) = filled(&env, 40).await;
    // Without the spare file, the first removal is that of the replaced segment.
    log.erase(Written::ID, Vec::new(), Vec::new()).await.unwrap();
    env.set_rate(Syscall::Remove, 1);
    assert!(log.erase(Written::ID, vec![position(2)], Vec::new()).await.is_err());
    env.clear_faults();
    log.erase(Written::ID, vec![position(2)], Vec::new()).await.unwrap();
    assert_eq!(copies(&env, 2), 0);
}

#[tokio::test]
async fn frequent_erasures_leave_older_data_alone_and_few_files() {
    let env = SimEnv::new(1);
    let options = LogOptions { segment_bytes: 256 << 10, has_reserve: false, ..Default::default() };
    let (log, _) =
        LogStorage::open_in(Arc::new(env.process()), Path::new("/log"), options).unwrap();
    let config = StreamConfig { content_type: ContentType::text(), ..Default::default() };
    let mut stream = Written::create(&log, config).await;
    let compacted = || -> Vec<PathBuf> {
        let is_compacted = |path: &PathBuf| path.extension().is_some_and(|kind| kind == "filed");
        env.paths().into_iter().filter(is_compacted).collect()
    };
    let older = 200;
    for number in 0..older {
        stream.append(&log, message(number), 0).await;
    }
    log.erase(Written::ID, vec![position(0)], Vec::new()).await.unwrap();
    let untouched = compacted();
    let mut revision = log.revision().get();
    for number in older..older + 200 {
        stream.append(&log, message(number), 0).await;
        log.erase(Written::ID, vec![position(number)], Vec::new()).await.unwrap();
        log.settle();
        assert!(std::mem::replace(&mut revision, log.revision().get()) < revision);
        let files = compacted();
        assert!(number > older + 20 || files.contains(&untouched[0]), "{number}: {files:?}");
        assert!(files.len() <= 12, "{number}: {files:?}");
        assert!(number % 100 > 0 || copies(&env, number) == 0, "{number}");
    }
}

#[tokio::test]
async fn erasures_after_uneven_amounts_of_data_leave_few_files() {
    const SEGMENT_BYTES: u64 = 256 << 10;
    let env = SimEnv::new(1);
    let options =
        LogOptions { segment_bytes: SEGMENT_BYTES, has_reserve: false, ..Default::default() };
    let (log, _) =
        LogStorage::open_in(Arc::new(env.process()), Path::new("/log"), options).unwrap();
    let config = StreamConfig { content_type: ContentType::text(), ..Default::default() };
    let mut stream = Written::create(&log, config).await;
    let mut tail = 0;
    for gap in [60_000, 4_500, 10].into_iter().cycle().take(180) {
        stream.append(&log, "x".repeat(gap), 0).await;
        stream.append(&log, message(0), 0).await;
        tail += gap as u64 + MESSAGE_BYTES;
        let erased = tail - MESSAGE_BYTES..tail;
        log.erase(Written::ID, vec![erased], Vec::new()).await.unwrap();
        log.settle();
        let is_compacted = |path: &PathBuf| path.extension().is_some_and(|kind| kind == "filed");
        let files = env.paths().into_iter().filter(is_compacted).count() as u64;
        assert!(files <= 9 + 3 * tail / SEGMENT_BYTES / 2, "{files} files for {tail} bytes");
    }
    assert_eq!(Written::messages(&log).await.concat().len() as u64, tail);
}

#[tokio::test]
async fn more_erasures_than_fit_into_a_pass_are_all_executed() {
    let env = SimEnv::new(1);
    let log = Arc::new(filled(&env, 20).await.0);
    let mut erasures = tokio::task::JoinSet::new();
    for nth in 0..super::super::erasing::MAX_REQUESTS as u64 + 10 {
        let log = log.clone();
        erasures.spawn(async move {
            log.erase(Written::ID, vec![position(nth % 3 * 4)], Vec::new()).await
        });
    }
    assert!(erasures.join_all().await.iter().all(Result::is_ok));
    assert_eq!(Written::messages(&log).await, expected(20, &[0, 4, 8]));
}
