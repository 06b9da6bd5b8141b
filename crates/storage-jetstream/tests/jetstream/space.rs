//! NATS servers without space: for a batch, for a part of it, or for many messages in one.

use std::assert_matches;
use std::time::Duration;

use streamkeeper_protocol::stream::Record;
use streamkeeper_storage::{Storage, StorageError};
use streamkeeper_storage_jetstream::{JetStreamOptions, JetStreamStorage};
use streamkeeper_testkit::NatsServers;
use streamkeeper_testkit::rig::{self, Tool};
use tokio::time::timeout;

use crate::world::{Writer, options, owner};

const MB: usize = 1_000_000;

/// Options with a single shard, so that all streams share one writer.
fn one_shard(servers: &NatsServers) -> JetStreamOptions {
    JetStreamOptions { shards: 1, ..options(servers, 1) }
}

/// A NATS server on its own stores the messages of a batch one by one. It meets its limit in the
/// middle of a large append, and there is space again a moment later.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_batch_that_was_stored_in_part_is_refused_and_loses_nothing() {
    if !rig::require(Tool::Nats) {
        return;
    }
    let limit = format!("max_file_store: {}", 40 * MB);
    let servers = NatsServers::start_apart(1, "", &limit, |_, _, port| port).expect("it starts");
    let options = one_shard(&servers);
    let first = owner(&options, "a").await;
    let mut writer = Writer::created(&first, "x").await;
    let mut written = Vec::new();
    for letter in ["a", "b", "c", "d"] {
        written.push(letter.repeat(8 * MB));
        writer.append(&first, &written[written.len() - 1]).await.expect("there is space");
    }
    let refused = writer.append(&first, &"e".repeat(14 * MB)).await;
    assert_eq!(refused, Err(StorageError::Full), "nothing of it was written");
    written.push("small".to_owned());
    writer.append(&first, "small").await.expect("there is space for this one");
    assert!(writer.read(&first).await == written, "what was acknowledged is there");
    let second = owner(&options, "b").await;
    assert_eq!(second.load(&writer.name).await, Ok(writer.state.clone()));
    assert!(writer.read(&second).await == written, "the next owner has it, too");
}

/// An owner ended while a batch was stored in part. Its streams are there as they were before, and
/// take records again.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_owner_goes_back_to_the_last_group_that_is_complete() {
    if !rig::require(Tool::Nats) {
        return;
    }
    let servers = crate::world::shared();
    let options = one_shard(&servers);
    let first = owner(&options, "a").await;
    let mut writer = Writer::created(&first, "x").await;
    writer.append(&first, "old").await.expect("it is written");
    let state = writer.state.clone().expect("a stream");
    let jetstream = async_nats::jetstream::new(first.client());
    let subject = |id: &str| format!("{}.0.{id}", options.prefix);
    let known = state.id.as_uuid().simple().to_string();
    let unknown = "0123456789abcdef0123456789abcdef";
    // Parts without an end, as a server leaves them that has no space for the last one.
    for (id, name, parts) in [(known.as_str(), "x", 0..3), (unknown, "never-created", 0..2)] {
        for part in parts {
            let mut headers = async_nats::HeaderMap::new();
            headers.insert("Sk", format!("p 1 {} 1 {part} {name}.", state.tail));
            let sent = jetstream.publish_with_headers(subject(id), headers, "half".into()).await;
            sent.expect("it is sent").await.expect("it is stored");
        }
    }
    drop(first);
    let second = owner(&options, "b").await;
    assert_eq!(second.load(&writer.name).await, Ok(Some(state)));
    assert_eq!(second.list("", None, 10).await, Ok(vec![writer.name.clone()]));
    writer.append(&second, "new").await.expect("it is written");
    assert_eq!(writer.read(&second).await, ["old", "new"]);
    let third = owner(&options, "c").await;
    assert_eq!(writer.read(&third).await, ["old", "new"]);
}

/// Each message of a batch is checked alone, and only the last one is answered. Without space for
/// the first, the last and smaller one still fits.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_append_that_does_not_fit_into_the_account_stops_no_other_writes() {
    if !rig::require(Tool::Nats) {
        return;
    }
    let account = format!(
        "accounts {{ A {{ jetstream {{ max_file: {} }}, users: [ {{ user: a, password: a }} ] }} }}\n\
         no_auth_user: a",
        5 * MB
    );
    let servers = NatsServers::start_with(1, &account).expect("it starts");
    let storage = owner(&one_shard(&servers), "a").await;
    let mut writer = Writer::created(&storage, "x").await;
    writer.append(&storage, &"a".repeat(4 * MB + MB / 2)).await.expect("there is space");
    let refused = writer.append(&storage, &"b".repeat(3 * MB + MB / 5)).await;
    assert_eq!(refused, Err(StorageError::Full));
    writer.append(&storage, "small").await.expect("small ones still fit");
    writer.write(&storage, Record::Deleted).await.expect("it is deleted");
    assert_eq!(storage.load(&writer.name).await, Ok(None));
}

/// A batch has at most 1,000 messages, and here each has at most 56 KiB.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_record_of_more_messages_than_a_batch_takes_is_too_large() {
    if !rig::require(Tool::Nats) {
        return;
    }
    let servers = NatsServers::start_with(1, "max_payload: 64KB").expect("it starts");
    let storage = owner(&one_shard(&servers), "a").await;
    let mut writer = Writer::created(&storage, "x").await;
    let refused = writer.append(&storage, &"a".repeat(64 * MB)).await;
    assert_matches!(refused, Err(StorageError::TooLarge { .. }));
    let large = "b".repeat(20 * MB);
    writer.append(&storage, &large).await.expect("it fits");
    assert!(writer.read(&storage).await == [large], "it is read back");
}

/// The server may be set to smaller batches than usual: many streams are then written in several.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_server_may_take_smaller_batches() {
    if !rig::require(Tool::Nats) {
        return;
    }
    let limits = "limits { batch { max_msgs: 8 } }";
    let servers = NatsServers::start_apart(1, "", limits, |_, _, port| port).expect("it starts");
    let storage = owner(&one_shard(&servers), "a").await;
    let names: Vec<String> = (0..50).map(|number| format!("s/{number}")).collect();
    let created = names.iter().map(|name| Writer::created(&storage, name));
    let created = timeout(Duration::from_secs(60), futures::future::join_all(created)).await;
    let mut writers = created.expect("all are created");
    let appended = writers.iter_mut().map(|writer| writer.append(&storage, "x"));
    let appended = futures::future::join_all(appended).await;
    assert!(appended.iter().all(Result::is_ok), "{appended:?}");
    let refused = writers[0].append(&storage, &"a".repeat(9 * MB)).await;
    assert_matches!(refused, Err(StorageError::TooLarge { .. }));
    writers[0].append(&storage, &"b".repeat(3 * MB)).await.expect("it fits");
}

fn with_account(servers: usize, settings: &str) -> NatsServers {
    let account = format!(
        "accounts {{ A {{ {settings}, users: [ {{ user: a, password: a }} ] }} }}\nno_auth_user: a"
    );
    NatsServers::start_with(servers, &account).expect("it starts")
}

fn with_account_payload(limit: &str) -> NatsServers {
    with_account(1, &format!("jetstream: enabled, limits {{ max_payload: {limit} }}"))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_account_may_take_smaller_messages_than_its_server() {
    if !rig::require(Tool::Nats) {
        return;
    }
    for limit in ["100KB", "16KB"] {
        let servers = with_account_payload(limit);
        let storage = owner(&one_shard(&servers), "a").await;
        let mut writer = Writer::created(&storage, "x").await;
        let large = "a".repeat(2 * MB);
        writer.append(&storage, &large).await.expect("it is split");
        assert!(writer.read(&storage).await == [large], "it is read back");
    }
    let servers = with_account_payload("15KB");
    let Err(error) = JetStreamStorage::connect(one_shard(&servers)).await else {
        panic!("it connects")
    };
    assert!(error.to_string().contains("`max_payload`"), "{error}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_server_may_deliver_few_messages_for_each_request() {
    if !rig::require(Tool::Nats) {
        return;
    }
    let limits = "limits { max_request_batch: 3 }";
    let servers = NatsServers::start_apart(1, "", limits, |_, _, port| port).expect("it starts");
    let options = one_shard(&servers);
    let first = owner(&options, "a").await;
    for number in 0..20 {
        Writer::created(&first, &format!("s/{number}")).await;
    }
    let second = owner(&options, "b").await;
    assert_eq!(second.list("s/", None, 100).await.expect("they are listed").len(), 20);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_limit_that_prevents_the_start_is_named() {
    if !rig::require(Tool::Nats) {
        return;
    }
    for (setting, replicas, account) in [
        ("`max_connections`", 1, "jetstream: enabled, limits { max_connections: 1 }"),
        ("`max_streams`", 1, "jetstream { max_streams: 1 }"),
        ("`max_bytes_required`", 1, "jetstream { max_bytes_required: true }"),
        ("`max_file`", 1, "jetstream { max_file: 0, max_mem: 1MB }"),
        ("`max_consumers`", 3, "jetstream { max_consumers: 1 }"),
    ] {
        let servers = with_account(replicas as usize, account);
        let options = options(&servers, replicas);
        let _other = options.nats.connect("another node").await.expect("it connects");
        let Err(error) = JetStreamStorage::connect(options).await else {
            panic!("it connects with {account}")
        };
        assert!(error.to_string().contains(setting), "{error}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stream_for_each_shard_and_two_consumers_suffice() {
    if !rig::require(Tool::Nats) {
        return;
    }
    let servers = with_account(3, "jetstream { max_streams: 3, max_consumers: 2 }");
    let options = options(&servers, 3);
    Writer::created(&owner(&options, "a").await, "x").await;
    let second = owner(&options, "b").await;
    assert_eq!(second.list("", None, 10).await.expect("they are listed").len(), 1);
}
