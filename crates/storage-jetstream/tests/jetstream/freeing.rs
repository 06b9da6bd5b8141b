//! Space that a takeover must not forget, and messages that must not hold a shard's beginning.

use std::time::Duration;

use futures::future::join_all;
use streamkeeper_protocol::stream::Record;
use streamkeeper_storage_jetstream::{JetStreamOptions, SyncCheck};
use streamkeeper_storage_jetstream::{JetStreamSnapshot, JetStreamStorage};
use streamkeeper_testkit::rig::{self, Tool};
use streamkeeper_testkit::{DEADLINE, NatsServers, until};
use tokio::time::sleep;

use crate::journal::{Expected, check_all, one_shard, shard};
use crate::world::{owner, shared};

/// The number of messages in the shard, and the sequence number of the first.
async fn content(storage: &JetStreamStorage) -> (u64, u64) {
    sleep(Duration::from_millis(100)).await;
    let shard = shard(storage).await;
    (shard.cached_info().state.messages, shard.cached_info().state.first_sequence)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_owner_completes_a_trim_without_a_request_for_its_stream() {
    if !rig::require(Tool::Nats) {
        return;
    }
    let servers = shared();
    let options = one_shard(&servers);
    for has_checkpoint in [false, true] {
        let first = owner(&options, "a").await;
        let before = content(&first).await.0;
        let mut stream = Expected::created(&first, has_checkpoint.into()).await;
        for _ in 0..200 {
            stream.append(&first, 2500).await.expect("it is written");
        }
        // The owner deletes nothing while a snapshot exists.
        let snapshot = JetStreamSnapshot::take(options.clone()).await.expect("it is taken");
        stream.truncate(&first).await;
        if has_checkpoint {
            let mut large = Expected::created(&first, 2).await;
            large.append(&first, 9_000_000).await.expect("it is written");
            let subject = format!("{}.0._checkpoint", options.prefix);
            let shard = shard(&first).await;
            let is_stored = async || {
                let last = shard.get_last_raw_message_by_subject(&subject).await.ok()?;
                let complete = last.headers.get("Sk")?.as_str().split(' ').nth(3)?;
                (complete != "0").then_some(())
            };
            until(DEADLINE, "a checkpoint", is_stored).await;
        }
        first.release(0).await;
        drop(snapshot);
        let second = owner(&options, "b").await;
        let is_freed = async || (content(&second).await.0 < before + 130).then_some(());
        until(2 * DEADLINE, "the deletion of the trimmed groups", is_freed).await;
        check_all(&second, &[stream]).await;
    }
}

/// A takeover does not load a short stream to look for the remains of a trim.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_owner_completes_the_trim_of_a_short_stream_when_it_loads_it() {
    if !rig::require(Tool::Nats) {
        return;
    }
    let servers = shared();
    let options = one_shard(&servers);
    let first = owner(&options, "a").await;
    let mut stream = Expected::created(&first, 0).await;
    for _ in 0..20 {
        stream.append(&first, 2500).await.expect("it is written");
    }
    // The owner deletes nothing while a snapshot exists.
    let snapshot = JetStreamSnapshot::take(options.clone()).await.expect("it is taken");
    stream.truncate(&first).await;
    first.release(0).await;
    let untrimmed = content(&first).await.0;
    drop(snapshot);

    let second = owner(&options, "b").await;
    check_all(&second, std::slice::from_ref(&stream)).await;
    let is_freed = async || (content(&second).await.0 + 5 < untrimmed).then_some(());
    until(2 * DEADLINE, "the deletion of the trimmed groups", is_freed).await;
    check_all(&second, &[stream]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn announcements_and_keys_do_not_stay_before_a_long_history() {
    const HISTORY: u64 = 21_000;
    // So many deletions take too long for the gate.
    if !rig::is_long() || !rig::require(Tool::Nats) {
        return;
    }
    let servers = NatsServers::start_apart(1, "", "sync_interval: 2m", |_, _, port| port);
    let servers = servers.expect("it starts");
    let options = JetStreamOptions { sync_check: SyncCheck::Waived, ..one_shard(&servers) };
    drop(owner(&options, "a").await);
    let storage = owner(&options, "b").await;
    let terms = storage.latest_terms().await;
    let mut short = Expected::created(&storage, 0).await;
    short.append(&storage, 10).await.expect("it is written");
    short.writer.write(&storage, Record::Deleted).await.expect("it is deleted");
    // Concurrent groups share a batch, so a few streams soon leave a long history.
    let created = join_all((1..=500).map(|number| Expected::created(&storage, number))).await;
    let fill = async |mut stream: Expected| {
        for _ in 0..HISTORY / 500 {
            let touched = Record::Touched { at: streamkeeper_protocol::Timestamp::from_millis(3) };
            stream.writer.write(&storage, touched).await.expect("it is written");
        }
        stream.writer.write(&storage, Record::Deleted).await.expect("it is deleted");
    };
    join_all(created.into_iter().map(fill)).await;
    let mut stream = Expected::created(&storage, 0).await;
    stream.append(&storage, 10).await.expect("it is written");

    let has_advanced = async || (content(&storage).await.1 > HISTORY).then_some(());
    until(12 * DEADLINE, "a later beginning", has_advanced).await;
    stream.append(&storage, 10).await.expect("the term continues");
    assert_eq!(storage.latest_terms().await, terms);
    check_all(&owner(&options, "c").await, &[stream]).await;
}
