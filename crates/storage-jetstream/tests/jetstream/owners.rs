//! Successive owners of a shard.

use std::assert_matches;
use std::sync::Arc;
use std::time::Duration;

use async_nats::jetstream::stream::State;
use streamkeeper_protocol::StreamSeq;
use streamkeeper_protocol::stream::Record;
use streamkeeper_storage::{Range, Storage, StorageError};
use streamkeeper_storage_jetstream::{JetStreamOptions, JetStreamStorage, shard_of};
use streamkeeper_testkit::rig::{self, Tool};
use streamkeeper_testkit::{DEADLINE, eventually};
use tokio::time::timeout;

use crate::world::{Writer, options, owner, shared};

/// Of two nodes that acquire a shard, the last one owns it, and has everything that the first one
/// acknowledged.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_owner_fences_the_old_one_and_nothing_acknowledged_is_lost() {
    if !rig::require(Tool::Nats) {
        return;
    }
    let servers = shared();
    let options = options(&servers, 1);
    let first = Arc::new(owner(&options, "a").await);
    let mut lost = first.lost();
    let mut writers = Vec::new();
    for n in 0..8 {
        let first = first.clone();
        let mut writer = Writer::created(&first, &format!("s/{n}")).await;
        writers.push(tokio::spawn(async move {
            for i in 0.. {
                match writer.append(&first, &i.to_string()).await {
                    Ok(()) => {}
                    Err(error) => {
                        assert_eq!(error, StorageError::Fenced);
                        return (writer, i);
                    }
                }
            }
            unreachable!("it is fenced");
        }));
    }
    let second = owner(&options, "b").await;
    for writer in writers {
        let (mut writer, acknowledged) = writer.await.expect("it is fenced");
        assert_eq!(second.load(&writer.name).await, Ok(writer.state.clone()), "{}", writer.name);
        let expected: Vec<_> = (0..acknowledged).map(|i: u64| i.to_string()).collect();
        assert_eq!(writer.read(&second).await, expected);
        assert_eq!(first.load(&writer.name).await, Err(StorageError::Fenced));
        writer.append(&second, "more").await.expect("the new owner writes");
    }
    let mut shards = [lost.recv().await.expect("a loss"), lost.recv().await.expect("another")];
    shards.sort_unstable();
    assert_eq!(shards, [0, 1]);
    assert_eq!(first.health().writable(), Err(StorageError::Fenced));
}

/// A node that relied on its next write to notice the other one would serve old data until then.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn of_two_takeovers_at_once_only_one_lasts() {
    if !rig::require(Tool::Nats) {
        return;
    }
    let servers = shared();
    let options = options(&servers, 1);
    let first = JetStreamStorage::connect(options.clone()).await.expect("it connects");
    let second = JetStreamStorage::connect(options).await.expect("it connects");
    for delay in 0..20 {
        // One of these delays ends while the first node lists the streams.
        let later = async {
            for _ in 0..delay {
                second.latest_terms().await;
            }
            second.acquire(0, "b").await
        };
        let (one, other) = tokio::join!(first.acquire(0, "a"), later);
        assert!(one.is_ok() || other.is_ok(), "{one:?} {other:?}");
        eventually("one node owns the shard", async || first.owns(0) != second.owns(0)).await;
        tokio::join!(first.release(0), second.release(0));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_shard_is_taken_over_in_a_format_that_is_only_read() {
    if !rig::require(Tool::Nats) {
        return;
    }
    let servers = shared();
    let options = options(&servers, 1);
    drop(JetStreamStorage::connect(options.clone()).await.expect("it connects"));
    servers.set_format(&options.prefix, "3").expect("it is set");
    let storage = JetStreamStorage::connect(options.clone()).await.expect("it connects");
    let refusal = storage.acquire(0, "a").await.expect_err("it is refused").to_string();
    assert!(refusal.contains("has format 3"), "{refusal}");

    servers.set_format(&options.prefix, "4").expect("it is set");
    storage.acquire(0, "a").await.expect("it takes the shard over");
}

/// A shard can be released to another node, and acquired again.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_shard_is_handed_over_and_back() {
    if !rig::require(Tool::Nats) {
        return;
    }
    let servers = shared();
    let options = options(&servers, 1);
    let first = owner(&options, "a").await;
    let second = JetStreamStorage::connect(options).await.expect("it connects");
    let mut writer = Writer::created(&first, "x").await;
    let shard = shard_of(&writer.name, first.shard_count());
    for round in 0..3 {
        for (from, to) in [(&first, &second), (&second, &first)] {
            writer.append(from, &round.to_string()).await.expect("its owner writes");
            from.prove(shard).await.expect("it owns the shard");
            from.release(shard).await;
            assert_eq!(writer.append(from, "x").await, Err(StorageError::Fenced));
            assert_eq!(from.prove(shard).await, Err(StorageError::Fenced));
            to.acquire(shard, "it").await.expect("it is free");
            assert_eq!(to.load(&writer.name).await, Ok(writer.state.clone()));
        }
    }
    assert_eq!(writer.read(&first).await, ["0", "0", "1", "1", "2", "2"]);
}

/// The client of NATS keeps what it could not send, and sends it after a reconnect: then another
/// node may own the shard.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_late_announcement_deposes_no_owner() {
    if !rig::require(Tool::Nats) {
        return;
    }
    let servers = shared();
    let options = options(&servers, 1);
    let first = owner(&options, "a").await;
    let mut writer = Writer::created(&first, "x").await;
    let shard = shard_of(&writer.name, first.shard_count());
    let jetstream = async_nats::jetstream::new(first.client());
    let stream = jetstream.get_stream(format!("{}-{shard}", options.prefix)).await;
    let subject = format!("{}.{shard}._owner", options.prefix);
    let announced = stream.expect("a shard").get_last_raw_message_by_subject(&subject).await;
    let announced = announced.expect("it was announced");

    let second = owner(&options, "b").await;
    let late = jetstream.publish_with_headers(subject, announced.headers, announced.payload).await;
    assert!(late.expect("it is sent").await.is_err(), "it is refused");
    writer.append(&second, "1").await.expect("it still owns the shard");
    assert_eq!(writer.read(&second).await, ["1"]);
}

/// An owner writes and does not hear of it; the next one drops that message. The first one cannot
/// know what became of its write: it says so, and can own the shard again.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_owner_ends_if_what_it_may_have_written_was_dropped() {
    if !rig::require(Tool::Nats) {
        return;
    }
    let servers = shared();
    let options = options(&servers, 1);
    let storage = owner(&options, "a").await;
    let mut lost = storage.lost();
    let mut writer = Writer::created(&storage, "x").await;
    let shard = shard_of(&writer.name, storage.shard_count());
    let jetstream = async_nats::jetstream::new(storage.client());
    let subject = format!("{}.{shard}.other", options.prefix);
    let stored = jetstream.publish(subject.clone(), "x".into()).await.expect("it is sent");
    stored.await.expect("it is stored");
    let stream = jetstream.get_stream(format!("{}-{shard}", options.prefix)).await;
    stream.expect("a shard").purge().filter(subject).await.expect("it is dropped");

    let outcome = writer.append(&storage, "1").await;
    assert_matches!(outcome, Err(StorageError::Unavailable(_)));
    let lost = timeout(Duration::from_secs(60), lost.recv()).await.expect("its writer ends");
    assert_eq!(lost, Ok(shard));
    storage.acquire(shard, "a").await.expect("it is free");
    writer.append(&storage, "2").await.expect("the owner writes");
    assert_eq!(writer.read(&storage).await, ["2"]);
}

/// Records larger than a NATS message survive a change of owner; ended streams are dropped after a
/// crash.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn large_records_survive_and_ended_streams_are_dropped_by_the_next_owner() {
    if !rig::require(Tool::Nats) {
        return;
    }
    let servers = shared();
    let options = JetStreamOptions { shards: 1, ..options(&servers, 1) };
    let first = owner(&options, "a").await;
    let mut large = Writer::created(&first, "large").await;
    let messages: Vec<_> = (0..3).map(|n| n.to_string().repeat(5_000_000)).collect();
    for message in &messages {
        large.append(&first, message).await.expect("it is written");
        large.append(&first, "small").await.expect("it is written");
    }
    let mut ended = Writer::created(&first, "ended").await;
    ended.append(&first, "data").await.expect("it is written");
    ended.write(&first, Record::Deleted).await.expect("it is deleted");
    drop(first);
    let second = owner(&options, "b").await;
    assert_eq!(second.load(&large.name).await, Ok(large.state.clone()));
    let read = large.read(&second).await;
    assert_eq!(read.len(), 6);
    assert!(read.iter().step_by(2).eq(&messages), "large messages are whole");
    assert_eq!(second.load(&ended.name).await, Ok(None));
    // The large stream, the announcements, the journal, its key and a checkpoint are left.
    until(&second, &options, |state| state.subjects_count, 5).await;
}

/// The state of a stream is in a record larger than a NATS message: in its last record, or in an
/// earlier one while everything before it is dropped.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stream_is_found_whose_state_is_in_a_large_record() {
    if !rig::require(Tool::Nats) {
        return;
    }
    let servers = shared();
    let options = options(&servers, 1);
    let first = owner(&options, "a").await;
    let mut writer = Writer::created(&first, "x").await;
    // A long state is not written with each record.
    let seq = StreamSeq::parse(&[b'1'; 250]).expect("a sequence number");
    let large = "x".repeat(3_000_000);
    writer.append_with(&first, &large, Some(&seq)).await.expect("written");
    let second = owner(&options, "b").await;
    assert_eq!(second.load(&writer.name).await, Ok(writer.state.clone()));

    writer.append(&second, "last").await.expect("written");
    let before = writer.state.as_ref().expect("a stream").tail;
    writer.write(&second, Record::Truncated { before, messages: 2 }).await.expect("written");
    // Four announcements of two shards, three parts of the large record, two more groups, the
    // journal and its key.
    until(&second, &options, |state| state.messages, 11).await;
    let third = owner(&options, "c").await;
    assert_eq!(third.load(&writer.name).await, Ok(writer.state.clone()));
}

/// The first owner is paused in the middle of a read, while the next one trims the stream.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_former_owner_does_not_take_a_later_trim_for_damage() {
    if !rig::require(Tool::Nats) {
        return;
    }
    let servers = shared();
    let options = options(&servers, 1);
    let creator = owner(&options, "a").await;
    let mut writer = Writer::created(&creator, "x").await;
    for _ in 0..8 {
        writer.append(&creator, &"x".repeat(5000)).await.expect("written");
    }
    let state = writer.state.clone().expect("a stream");
    // This owner must fetch the state first, and the messages after the pause.
    let first = owner(&options, "b").await;
    let name = Some(writer.name.clone());
    let mut read = first.read(Range { name, id: state.id, from: 0, until: 1, max_bytes: 1 });
    let early = futures::poll!(&mut read);

    let second = owner(&options, "c").await;
    let trim = Record::Truncated { before: state.tail, messages: 8 };
    writer.write(&second, trim).await.expect("written");
    // Six announcements of two shards, and the last two records.
    until(&second, &options, |state| state.messages, 8).await;
    if early.is_pending() {
        let late = read.await;
        assert!(!matches!(late, Err(StorageError::Corrupt(_))), "{late:?}");
    }
}

/// Waits until `count` is at most `most` for all shards together.
async fn until(
    storage: &JetStreamStorage,
    options: &JetStreamOptions,
    count: fn(&State) -> u64,
    most: u64,
) {
    let jetstream = async_nats::jetstream::new(storage.client());
    let found = async || {
        let mut found = 0;
        for shard in 0..storage.shard_count() {
            let stream = format!("{}-{shard}", options.prefix);
            let stream = jetstream.get_stream(stream).await.expect("a shard");
            found += count(&stream.cached_info().state);
        }
        found
    };
    let is_reached = async || (found().await <= most).then_some(());
    streamkeeper_testkit::until(4 * DEADLINE, "the purge", is_reached).await;
}
