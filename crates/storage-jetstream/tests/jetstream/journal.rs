//! The journal: whatever is journaled, compacted or purged meanwhile, every reader of JetStream
//! sees each acknowledged record.
//!
//! `STREAMKEEPER_JOURNAL_STEPS` changes the length of the generated test (default: 150).

use std::time::Duration;

use async_nats::jetstream::stream::{Config, Stream};
use futures::future::join_all;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use streamkeeper_protocol::stream::Record;
use streamkeeper_storage::{Storage, StorageError};
use streamkeeper_storage_jetstream::{JetStreamOptions, JetStreamSnapshot, JetStreamStorage};
use streamkeeper_testkit::rig::{self, Tool};
use streamkeeper_testkit::{DEADLINE, NatsServers, until};
use tokio::time::timeout;

use crate::world::{Writer, options, owner, shared};

const STREAMS: usize = 150;
/// The documented limit of a shard's journal, and the one message that may exceed it.
const JOURNAL_BYTES: u64 = 5 << 20;

/// A stream, and the messages that it must have.
pub(crate) struct Expected {
    pub(crate) writer: Writer,
    pub(crate) messages: Vec<String>,
}

impl Expected {
    pub(crate) async fn created(storage: &JetStreamStorage, number: usize) -> Self {
        let writer = Writer::created(storage, &format!("s/{number}")).await;
        Self { writer, messages: Vec::new() }
    }

    pub(crate) async fn append(
        &mut self,
        storage: &JetStreamStorage,
        size: usize,
    ) -> Result<(), StorageError> {
        let number = self.messages.len().to_string();
        let text = number.clone() + &"x".repeat(size.saturating_sub(number.len()));
        self.writer.append(storage, &text).await?;
        self.messages.push(text);
        Ok(())
    }

    /// Removes the first half of the messages.
    pub(crate) async fn truncate(&mut self, storage: &JetStreamStorage) {
        let state = self.writer.state.as_ref().expect("a stream");
        let count = self.messages.len() / 2;
        let size: usize = self.messages.drain(..count).map(|message| message.len()).sum();
        let before = state.earliest + size as u64;
        let record = Record::Truncated { before, messages: count as u64 };
        self.writer.write(storage, record).await.expect("it is truncated");
    }

    pub(crate) async fn erase_last(&mut self, storage: &JetStreamStorage) {
        let state = self.writer.state.as_ref().expect("a stream");
        let Some(last) = self.messages.last_mut() else { return };
        let range = state.tail - last.len() as u64..state.tail;
        let eraser = storage.eraser().expect("it can erase");
        eraser.erase(state.id, vec![range], Vec::new()).await.expect("it is erased");
        *last = "\0".repeat(last.len());
    }

    async fn check(&self, storage: &dyn Storage) {
        let name = &self.writer.name;
        assert_eq!(storage.load(name).await.as_ref(), Ok(&self.writer.state), "{name}");
        assert!(self.writer.read(storage).await == self.messages, "{name} differs");
    }
}

async fn create_all(storage: &JetStreamStorage) -> Vec<Expected> {
    join_all((0..STREAMS).map(|number| Expected::created(storage, number))).await
}

async fn append_to_all(storage: &JetStreamStorage, streams: &mut [Expected], size: usize) {
    let appended = join_all(streams.iter_mut().map(|stream| stream.append(storage, size))).await;
    assert!(appended.iter().all(Result::is_ok), "{appended:?}");
}

pub(crate) async fn check_all(storage: &dyn Storage, streams: &[Expected]) {
    join_all(streams.iter().map(|stream| stream.check(storage))).await;
}

pub(crate) fn one_shard(servers: &NatsServers) -> JetStreamOptions {
    JetStreamOptions { shards: 1, ..options(servers, 1) }
}

pub(crate) async fn shard(storage: &JetStreamStorage) -> Stream {
    let jetstream = async_nats::jetstream::new(storage.client());
    jetstream.get_stream(format!("{}-0", storage.prefix())).await.expect("the shard exists")
}

/// The sequence numbers and the total size of the messages in the journal.
async fn journal(storage: &JetStreamStorage) -> (Vec<u64>, u64) {
    let shard = shard(storage).await;
    let subject = format!("{}.0._journal", storage.prefix());
    let mut sequences = Vec::new();
    let mut bytes = 0;
    let after = |sequences: &[u64]| sequences.last().map_or(1, |last| last + 1);
    while let Ok(found) = shard.get_first_raw_message_by_subject(&subject, after(&sequences)).await
    {
        sequences.push(found.sequence);
        bytes += found.payload.len() as u64;
    }
    (sequences, bytes)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn owners_and_snapshots_see_every_acknowledged_record() {
    if !rig::require(Tool::Nats) {
        return;
    }
    let seed = rig::seed();
    eprintln!("STREAMKEEPER_SEED={seed}");
    let mut rng = SmallRng::seed_from_u64(seed);
    let servers = shared();
    // Fewer states fit into memory than there are streams.
    let options = JetStreamOptions { max_awake: STREAMS / 2, ..one_shard(&servers) };
    let mut storage = owner(&options, "a").await;
    let mut streams = create_all(&storage).await;
    for _ in 0..rig::setting("STREAMKEEPER_JOURNAL_STEPS").unwrap_or(150) {
        let at = rng.random_range(0..STREAMS);
        let size = rng.random_range(1..1500);
        match rng.random_range(0..100) {
            0..40 => append_to_all(&storage, &mut streams[at..], size).await,
            40..50 => streams[at].append(&storage, 10 * size).await.expect("it is written"),
            50..60 => streams[at].truncate(&storage).await,
            60..70 => {
                streams[at].writer.write(&storage, Record::Deleted).await.expect("it is deleted");
                streams[at] = Expected::created(&storage, at).await;
            }
            70..90 => streams[at].check(&storage).await,
            90..91 => streams[at].erase_last(&storage).await,
            91..98 => storage = owner(&options, "b").await,
            _ => {
                let (quiet, busy) = streams.split_at_mut(STREAMS / 5);
                let snapshot = JetStreamSnapshot::take(options.clone());
                let (snapshot, ()) = tokio::join!(snapshot, append_to_all(&storage, busy, size));
                append_to_all(&storage, busy, size).await;
                check_all(&snapshot.expect("it is taken"), quiet).await;
            }
        }
    }
    check_all(&storage, &streams).await;
    check_all(&owner(&options, "c").await, &streams).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_journal_stays_small_and_a_snapshot_outlasts_its_compaction() {
    if !rig::require(Tool::Nats) {
        return;
    }
    let servers = shared();
    let options = one_shard(&servers);
    let storage = owner(&options, "a").await;
    let mut streams = create_all(&storage).await;
    append_to_all(&storage, &mut streams, 10).await;
    let snapshot = JetStreamSnapshot::take(options.clone()).await.expect("it is taken");
    let copy =
        |it: &Expected| Expected { writer: it.writer.clone(), messages: it.messages.clone() };
    let earlier: Vec<Expected> = streams.iter().map(copy).collect();
    let rounds = 50;
    for _ in 0..rounds {
        append_to_all(&storage, &mut streams, 1000).await;
    }
    check_all(&snapshot, &earlier).await;
    assert!(journal(&storage).await.1 > JOURNAL_BYTES, "it is not purged during a backup");
    drop(snapshot);
    let is_purged = async || (journal(&storage).await.1 <= JOURNAL_BYTES).then_some(());
    until(DEADLINE, "the purge of the journal", is_purged).await;
    let messages = shard(&storage).await.cached_info().state.messages as usize;
    assert!(messages < rounds * STREAMS / 2, "{messages} messages");
    check_all(&owner(&options, "b").await, &streams).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn journaled_messages_that_are_all_trimmed_are_purged() {
    if !rig::require(Tool::Nats) {
        return;
    }
    let servers = shared();
    let options = one_shard(&servers);
    let storage = owner(&options, "a").await;
    let mut writer = Writer::created(&storage, "x").await;
    writer.append(&storage, "trimmed").await.expect("it is written");
    let trim = Record::Truncated { before: 7, messages: 1 };
    writer.write(&storage, trim).await.expect("it is trimmed");
    let id = writer.state.as_ref().expect("a stream").id;
    let subject = format!("{}.0.{}", options.prefix, id.as_uuid().simple());
    let shard = shard(&storage).await;
    let is_purged = async || {
        let first = shard.get_first_raw_message_by_subject(&subject, 1).await.ok()?;
        let last = shard.get_last_raw_message_by_subject(&subject).await.ok()?;
        (first.sequence == last.sequence).then_some(last.payload)
    };
    let left = until(DEADLINE, "the purge", is_purged).await;
    assert!(!String::from_utf8_lossy(&left).contains("trimmed"));
    assert_eq!(owner(&options, "b").await.load(&writer.name).await, Ok(writer.state));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_shard_is_not_served_without_a_message_of_its_journal() {
    if !rig::require(Tool::Nats) {
        return;
    }
    let servers = shared();
    let options = one_shard(&servers);
    let first = owner(&options, "a").await;
    let mut stream = Expected::created(&first, 0).await;
    let created = stream.writer.state.clone();
    for _ in 0..3 {
        stream.append(&first, 10).await.expect("it is written");
    }
    let shard = shard(&first).await;
    shard.delete_message(journal(&first).await.0[1]).await.expect("it is deleted");
    let second = JetStreamStorage::connect(options.clone()).await.expect("it connects");
    let acquired = timeout(Duration::from_secs(1), second.acquire(0, "b")).await;
    assert!(acquired.is_err(), "{acquired:?}");

    // An operator gives up the journal.
    shard.purge().filter(format!("{}.0._journal", options.prefix)).await.expect("it is purged");
    let third = owner(&options, "c").await;
    assert_eq!(third.load(&stream.writer.name).await, Ok(created));
    let run = third.run(&stream.writer.name);
    assert!(first.run(&stream.writer.name).is_none() && run.is_some(), "a purge begins a run");

    // The files of NATS still have the purged messages, so an erasure must overwrite their key.
    let keys = format!("{}.0._key", options.prefix);
    let key = shard.get_last_raw_message_by_subject(&keys).await.expect("a key").sequence;
    let mut large = Expected::created(&third, 1).await;
    large.append(&third, 5000).await.expect("it is written");
    large.erase_last(&third).await;
    assert!(shard.get_raw_message(key).await.is_err());

    large.append(&third, 10).await.expect("it is written");
    assert_eq!(owner(&options, "d").await.run(&large.writer.name), run, "a takeover begins none");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn journaled_records_remain_while_there_is_no_space_for_their_groups() {
    if !rig::require(Tool::Nats) {
        return;
    }
    let servers = shared();
    let options = one_shard(&servers);
    let storage = owner(&options, "a").await;
    let mut streams = create_all(&storage).await;
    // Space for one generation of the journal, and for a part of its groups.
    limit_shard(&storage, 3_000_000).await;
    let mut outcomes = Vec::new();
    while outcomes.iter().all(Result::is_ok) {
        outcomes = join_all(streams.iter_mut().map(|it| it.append(&storage, 1000))).await;
    }
    // The error is `NotReady` if not even the proof of the refusal fits.
    assert!(!outcomes.iter().any(|outcome| outcome.as_ref().is_err_and(|it| it.outcome_unknown())));
    assert!(journal(&storage).await.1 > 2_000_000);
    check_all(&JetStreamSnapshot::take(options.clone()).await.expect("it is taken"), &streams)
        .await;

    limit_shard(&storage, -1).await;
    let is_purged = async || (journal(&storage).await.1 < 1_000_000).then_some(());
    until(4 * DEADLINE, "the purge of the journal", is_purged).await;
    append_to_all(&storage, &mut streams, 1000).await;
    check_all(&storage, &streams).await;
    check_all(&owner(&options, "b").await, &streams).await;
}

async fn limit_shard(storage: &JetStreamStorage, max_bytes: i64) {
    let config = Config { max_bytes, ..shard(storage).await.cached_info().config.clone() };
    let jetstream = async_nats::jetstream::new(storage.client());
    jetstream.update_stream(config).await.expect("the limit is set");
}
