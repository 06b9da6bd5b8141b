//! Starts that must not lose what the archive has.

use std::assert_matches;
use std::fs;

use streamkeeper_storage_log::{LogOptions, hold};

use super::kit::{Kit, copy_dir, quick, restored, wait_for};
use super::*;
use crate::testing::{Effect, Fault, S3Server};
use crate::{Restore, back_up};

fn restoring() -> ArchiveOptions {
    ArchiveOptions { restores: true, ..quick() }
}

/// A server that has archived some messages, and stopped.
async fn stopped(store: &S3Server, messages: u64) -> (Kit, kit::Contents) {
    let mut kit = Kit::start(store.bucket("a"), quick()).await.unwrap();
    kit.append(messages).await;
    let contents = kit.contents().await;
    kit.stop().await;
    (kit, contents)
}

/// A server on a new directory.
async fn successor(store: &S3Server) -> Kit {
    let dir = tempfile::tempdir().unwrap();
    prepare(&store.bucket("a"), dir.path(), &restoring()).await.unwrap();
    Kit::start_in(dir, store.bucket("a"), quick()).await.unwrap()
}

#[tokio::test]
async fn a_snapshot_that_has_compacted_its_journal_is_still_older() {
    let store = S3Server::start();
    let mut kit = Kit::start(store.bucket("a"), quick()).await.unwrap();
    kit.append(2).await;
    kit.caught_up().await;
    let old = tempfile::tempdir().unwrap();
    copy_dir(kit.dir.path(), &old.path().join("log")).unwrap();
    kit.append(2).await;
    kit.stop().await;
    LogStorage::open(&old.path().join("log"), LogOptions::default()).unwrap().0.settle();
    kit.replace_directory(&old.path().join("log"));
    let names = store.names();
    let refused = kit.restart(store.bucket("a"), restoring()).await;
    assert_matches!(refused, Err(ArchiverError::Refused { reason: ArchiveRefusal::Older, .. }));
    assert_eq!(store.names(), names);
}

#[tokio::test]
async fn a_slow_restore_gets_what_a_faster_server_has_archived() {
    let store = S3Server::start();
    let (first, _) = stopped(&store, 5).await;
    fs::create_dir(first.dir.path().join("keys")).unwrap();
    let mut first = first;
    let bucket = store.bucket("a");
    fs::write(first.dir.path().join("keys/one"), "read last").unwrap();
    first.restart(store.bucket("a"), quick()).await.unwrap();
    wait_for("the keys", async || Restore::find(&bucket, None).await.unwrap().cut.keys.is_some())
        .await;
    first.stop().await;

    let dir = tempfile::tempdir().unwrap();
    store.take_requests();
    store.inject(Fault::new("GET /bucket/a/keys", 1, Effect::Delay(Duration::from_millis(200))));
    let contents = {
        let mut slow = std::pin::pin!(restore(&bucket, dir.path(), None));
        let has_asked =
            async || store.take_requests().iter().any(|request| request.contains("/keys/"));
        tokio::select! {
            biased;
            () = wait_for("the last download", has_asked) => {}
            _ = &mut slow => panic!("the restore has not waited"),
        }
        let mut fast = successor(&store).await;
        fast.append(5).await;
        let contents = fast.contents().await;
        fast.stop().await;
        slow.await.unwrap();
        contents
    };
    let slow = Kit::start_in(dir, store.bucket("a"), quick()).await.unwrap();
    assert_eq!(slow.contents().await, contents);
}

#[tokio::test]
async fn a_restored_server_continues_the_steps_without_sending_them_again() {
    let store = S3Server::start();
    stopped(&store, 60).await;
    let before = store.names();
    // Compacted files follow later, and nothing waits for them.
    store.inject(Fault::new("PUT /bucket/a/filed", u32::MAX, Effect::Refuse(503, "SlowDown")));
    let mut next = successor(&store).await;
    next.append(1).await;
    next.caught_up().await;
    assert_eq!(restored(&store.bucket("a")).await, next.contents().await);
    let added = store.names().into_iter().filter(|name| !before.contains(name));
    let bytes: usize = added.map(|name| store.object(&name).unwrap().len()).sum();
    assert!(bytes < 3000, "{bytes} B were sent for a log of 24,000");
}

#[tokio::test]
async fn an_archive_without_its_oldest_object_is_not_empty() {
    let store = S3Server::start();
    let (_, contents) = stopped(&store, 5).await;
    store.replace("a/log", None);
    let other = Kit::start(store.bucket("a"), quick()).await;
    assert_matches!(other.err(), Some(ArchiverError::Refused { .. }));
    assert_eq!(successor(&store).await.contents().await, contents);
    assert!(store.object("a/log").is_some());
}

#[tokio::test]
async fn a_log_without_streams_is_restored_like_an_empty_directory() {
    let store = S3Server::start();
    let (_, contents) = stopped(&store, 5).await;
    let dir = tempfile::tempdir().unwrap();
    for _ in 0..2 {
        LogStorage::open(dir.path(), LogOptions::default()).unwrap().0.settle();
    }
    let advice = prepare(&store.bucket("a"), dir.path(), &quick()).await.unwrap_err().to_string();
    assert!(advice.contains("--archive-restore") && !advice.contains("take-over"), "{advice}");
    prepare(&store.bucket("a"), dir.path(), &restoring()).await.unwrap();
    let next = Kit::start_in(dir, store.bucket("a"), quick()).await.unwrap();
    assert_eq!(next.contents().await, contents);
    assert_eq!(streamkeeper_storage::Storage::health(next.storage()).problems(), []);
}

#[tokio::test]
async fn a_restore_outlasts_an_outage_and_changes_nothing_if_it_fails() {
    let store = S3Server::start();
    let (_, contents) = stopped(&store, 5).await;
    let dir = tempfile::tempdir().unwrap();
    let names = store.names();
    store.inject(Fault::new(
        "GET /bucket/a/steps/0000000000000001",
        1,
        Effect::Refuse(400, "ExpiredToken"),
    ));
    restore(&store.bucket("a"), dir.path(), None).await.unwrap_err();
    assert_eq!(store.names(), names);
    store.inject(Fault::new(
        "GET /bucket/a/steps/0000000000000001",
        6,
        Effect::Refuse(503, "SlowDown"),
    ));
    assert_eq!(successor(&store).await.contents().await, contents);
}

#[tokio::test]
async fn backups_are_continued_only_by_their_log_also_after_it_has_compacted_them() {
    let store = S3Server::start();
    let bucket = store.bucket("backups");
    let time = streamkeeper_protocol::Timestamp::from_millis(1);
    let mut own = stopped(&store, 5).await.0;
    let mut other = Kit::start(store.bucket("b"), quick()).await.unwrap();
    let save = async |kit: &Kit| {
        back_up(hold(kit.dir.path()).unwrap(), &bucket, time, &mut |_, _| {}).await
    };
    save(&own).await.unwrap();
    other.abort();
    for kit in [&mut own, &mut other] {
        kit.without_archive(|log| log.settle(), true).await;
    }
    assert_matches!(save(&other).await, Err(crate::ArchiveError::OtherLog(_)));
    save(&own).await.unwrap();
    own.without_archive(|log| log.settle(), true).await;
    assert!(other.restart(bucket.clone(), quick()).await.is_err());
    own.restart(bucket.clone(), quick()).await.unwrap();
    own.caught_up().await;
    assert_eq!(restored(&bucket).await, own.contents().await);
}

#[tokio::test]
async fn an_unusable_store_is_refused_each_time() {
    let store = S3Server::start();
    let (mut kit, _) = stopped(&store, 1).await;
    fs::remove_file(kit.dir.path().join("ARCHIVE")).unwrap();
    let time = streamkeeper_protocol::Timestamp::from_millis(1);
    for (prefix, effect, cause) in [
        ("ignores", Effect::IgnoreCondition, "overwrites an object"),
        ("b2", Effect::Refuse(501, "NotImplemented"), "does not support"),
        ("locked", Effect::Refuse(400, "InvalidRequest"), "does not support"),
    ] {
        store.inject(Fault::new(format!("PUT /bucket/{prefix}"), u32::MAX, effect));
        for _ in 0..2 {
            let saved =
                back_up(hold(kit.dir.path()).unwrap(), &store.bucket(prefix), time, &mut |_, _| {})
                    .await;
            let started = kit.restart(store.bucket(prefix), quick()).await;
            for error in [saved.unwrap_err().to_string(), started.unwrap_err().to_string()] {
                assert!(error.contains(cause), "{error}");
            }
        }
    }
}
