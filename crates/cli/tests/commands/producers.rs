//! Streams that have had many producers.

use std::path::Path;

use streamkeeper_protocol::stream::{Record, StreamConfig, StreamId};
use streamkeeper_protocol::{ContentType, Producer, ProducerId, StreamName, Timestamp};
use streamkeeper_storage::{Entry, Storage};
use streamkeeper_storage_log::{LogOptions, LogStorage};

use crate::kit::Server;

/// Stores a stream `log` whose producers have appended long ago.
async fn store_producers(directory: &Path, ids: impl Iterator<Item = String>) {
    let options = LogOptions { has_reserve: false, ..LogOptions::default() };
    let (log, _) = LogStorage::open(directory, options).expect("it opens");
    let name = StreamName::new("log").expect("a name");
    let id = StreamId::new(Default::default());
    let at = Timestamp::from_millis(1);
    let content_type = ContentType::parse("text/plain").expect("a type");
    let config = StreamConfig { content_type, ..StreamConfig::default() };
    let created = Record::Created { id, config, origin: None, batch: None, closed: false, at };
    let appends = ids.map(|id| {
        let id = ProducerId::parse(id.as_bytes()).expect("an id");
        let producer = Some(Producer { id, epoch: 0, seq: 0 });
        Record::Appended { batch: None, producer, note: None, seq: None, closes: false, at }
    });
    let records = std::iter::once(created).chain(appends);
    let mut commits = Vec::new();
    for (follows, record) in (0..).zip(records) {
        commits.push(log.commit(Entry { name: name.clone(), id, follows, record }));
    }
    for commit in commits {
        commit.await.expect("it is stored");
    }
}

#[tokio::test]
async fn doctor_warns_long_before_the_limit_of_chosen_ids() {
    let data = tempfile::tempdir().expect("a directory");
    store_producers(data.path(), (1..100_000).map(|number| number.to_string())).await;
    let server = Server::start(&["--data-dir", data.path().to_str().expect("text")]);
    let warns = || server.does(&["doctor"]).contains("many_producers: 1 stream has 100000 ");
    server.does(&["append", "log", "a run without a name does not count"]);
    assert!(!warns());
    server.does(&["append", "log", "--producer", "one-more", "--epoch", "0", "line"]);
    assert!(warns());
    server.does(&["delete", "log"]);
    assert!(!warns());
}

#[tokio::test]
async fn idle_runs_of_append_use_no_quota() {
    let data = tempfile::tempdir().expect("a directory");
    store_producers(data.path(), (0..5).map(|number| format!("cli-{number:016x}"))).await;
    let data = data.path().to_str().expect("text");
    let server = Server::start(&["--data-dir", data, "--quota", "producers=2:*"]);
    server.does(&["append", "log", "one"]);
    server.does(&["append", "log", "two"]);
    assert!(!server.run(&["append", "log", "three", "--retry-for", "0s"]).status.success());
    assert_eq!(server.does(&["read", "log"]), "one\ntwo\n");
}
