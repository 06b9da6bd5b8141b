//! Data that forks inherit from streams on shards of other nodes.

use streamkeeper_protocol::StreamName;
use streamkeeper_protocol::stream::Record;
use streamkeeper_storage::{Range, Storage, StorageError};
use streamkeeper_storage_jetstream::{JetStreamStorage, shard_of};
use streamkeeper_testkit::rig::{self, Tool};

use crate::world::{Writer, options, owner, shared};

/// Only the id is known, as for the ancestors of a fork, and the stream grows after its first
/// lookup.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn data_is_read_by_its_id_without_the_owner_of_the_shard() {
    if !rig::require(Tool::Nats) {
        return;
    }
    let servers = shared();
    let options = options(&servers, 1);
    let first = owner(&options, "a").await;
    let second = JetStreamStorage::connect(options).await.expect("it connects");
    let mut writer = Writer::created(&first, "x").await;
    let id = writer.state.as_ref().expect("a stream").id;
    let range = |from, until| Range { name: None, id, from, until, max_bytes: 1 << 20 };
    for round in 0..3 {
        writer.append(&first, "abcd").await.expect("its owner writes");
        let end = 4 * (round + 1);
        // The last byte is left out: a fork may branch off inside a message.
        let page = second.read(range(end - 4, end - 1)).await.expect("it is read");
        let page: Vec<_> = page.iter().map(|chunk| (chunk.position, chunk.end())).collect();
        assert_eq!(page, [(end - 4, end - 1)]);
    }
    // Only the owner can say whether the stream exists.
    assert_eq!(second.read(range(0, 0)).await, Err(StorageError::Fenced));
    let terms = second.latest_terms().await.expect("JetStream answers");
    for (shard, term) in (0..).zip(terms) {
        assert_eq!(first.acquire(shard, "a").await.expect("it has it").0, term);
    }
}

/// A reader that has found a stream reads it by its id, perhaps after its deletion.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_deleted_stream_is_not_looked_for_on_the_shards_of_other_nodes() {
    if !rig::require(Tool::Nats) {
        return;
    }
    let servers = shared();
    let options = options(&servers, 1);
    let name = StreamName::new("x").expect("a name");
    let shard = shard_of(&name, options.shards);
    let storage = JetStreamStorage::connect(options).await.expect("it connects");
    storage.acquire(shard, "a").await.expect("the shard is free");
    let mut writer = Writer::created(&storage, name.as_str()).await;
    let id = writer.state.as_ref().expect("a stream").id;
    writer.append(&storage, "abcd").await.expect("its owner writes");
    writer.write(&storage, Record::Deleted).await.expect("it is deleted");
    let range = Range { name: None, id, from: 0, until: 4, max_bytes: 1 << 20 };
    assert_eq!(storage.read(range).await, Err(StorageError::NotFound));
    assert_eq!(storage.numbered_before(None, id, 2).await, Err(StorageError::NotFound));
}
