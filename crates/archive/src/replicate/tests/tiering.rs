//! A log whose older segments are only in the archive.

use std::assert_matches;
use std::fs;
use std::future::poll_fn;
use std::pin::pin;
use std::task::Poll;

use streamkeeper_storage::{Range, Storage, StorageError};
use streamkeeper_storage_log::{LogOptions, Repair, backup, check, check_format, export, hold};

use super::kit::{Contents, Kit, PERIOD, STREAMS, copy_dir, quick, restored, wait_for};
use super::*;
use crate::testing::{Effect, Fault, S3Server};

fn tiered() -> ArchiveOptions {
    ArchiveOptions { local_bytes: Some(0), ..quick() }
}

/// A log with messages, whose compacted segments are merged first, and then leave the disk.
async fn offloaded_log(store: &S3Server, messages: u64) -> Kit {
    let mut kit = Kit::start(store.bucket("a"), quick()).await.unwrap();
    kit.append(messages).await;
    settle(&kit).await;
    kit.stop().await;
    kit.restart(store.bucket("a"), tiered()).await.unwrap();
    all_offloaded(&kit).await;
    kit
}

/// Waits for merges, which may need the runtime for their requests.
async fn settle(kit: &Kit) {
    let log = kit.storage_handle();
    tokio::task::spawn_blocking(move || log.settle()).await.unwrap();
}

async fn all_offloaded(kit: &Kit) {
    settle(kit).await;
    let writer = &kit.archiver().writer;
    wait_for("the stubs", async || writer.excess(&writer.log.filed()).is_none()).await;
}

fn compacted_bytes(kit: &Kit) -> u64 {
    let files = fs::read_dir(kit.dir.path().join("filed")).unwrap();
    files.map(|file| file.unwrap().metadata().unwrap().len()).sum()
}

async fn read_first(kit: &Kit) -> Result<(), StorageError> {
    let id = format!("{:032x}", 1).parse().unwrap();
    let range = Range { name: None, id, from: 0, until: u64::MAX, max_bytes: 1 };
    kit.storage().read(range).await.map(drop)
}

#[tokio::test]
async fn the_history_stays_readable_after_it_has_left_the_disk() {
    let store = S3Server::start();
    let mut kit = offloaded_log(&store, 100).await;
    assert!(compacted_bytes(&kit) < 10_000, "{} of 50,000 bytes", compacted_bytes(&kit));
    // Stubs replace segments while others are compacted and merged.
    kit.append(100).await;
    all_offloaded(&kit).await;
    // The objects outlast the history, and the manifests that named them first.
    let manifests = || store.names().iter().filter(|name| name.contains("/cuts/")).count();
    kit.pass_until("the deletion", || manifests() == 1).await;
    let contents = kit.contents().await;
    assert_eq!(contents.values().map(|(version, _)| version).sum::<u64>(), 200);
    kit.stop().await;
    assert_eq!(restored(&store.bucket("a")).await, contents);

    // Another machine continues, without reading the history.
    let dir = tempfile::tempdir().unwrap();
    restore(&store.bucket("a"), dir.path(), Some(0)).await.unwrap();
    let next = Kit::start_in(dir, store.bucket("a"), tiered()).await.unwrap();
    next.caught_up().await;
    all_offloaded(&next).await;
    assert!(compacted_bytes(&next) < 50_000, "{} of 100,000 bytes", compacted_bytes(&next));
    assert_eq!(next.contents().await, contents);
    assert_eq!(restored(&store.bucket("a")).await, contents);
}

#[tokio::test]
async fn a_failing_store_fails_only_reads_of_the_history() {
    let store = S3Server::start();
    let mut kit = offloaded_log(&store, 50).await;
    let effects = [
        Effect::Refuse(500, "InternalError"),
        Effect::Refuse(503, "SlowDown"),
        Effect::Refuse(400, "ExpiredToken"),
        Effect::Refuse(404, "NoSuchKey"),
        Effect::Cut,
    ];
    for effect in effects {
        store.inject(Fault::new("GET /bucket/a/filed", u32::MAX, effect));
        let read = read_first(&kit).await;
        assert_matches!(read, Err(StorageError::Unavailable(_)), "{effect:?}: {read:?}");
        kit.append(1).await;
        store.heal();
        read_first(&kit).await.unwrap();
    }
    // The start needs nothing from the store.
    kit.stop().await;
    store.inject(Fault::new("/bucket", u32::MAX, Effect::Cut));
    kit.restart(store.bucket("a"), tiered()).await.unwrap();
    kit.append(1).await;
    assert_eq!(kit.storage().health().problems(), []);
    store.heal();
    read_first(&kit).await.unwrap();
}

#[tokio::test]
async fn a_segment_in_the_archive_is_rewritten_without_deleted_streams() {
    let store = S3Server::start();
    let mut kit = offloaded_log(&store, 1000).await;
    store.inject(Fault::new("GET /bucket/a/filed", u32::MAX, Effect::Cut));
    for stream in 1..STREAMS {
        kit.delete(stream).await;
    }
    // The first attempt fails, and is not repeated while the store fails.
    settle(&kit).await;
    settle(&kit).await;
    assert_eq!(kit.storage().health().problems(), []);
    store.heal();
    let contents = kit.contents().await;
    all_offloaded(&kit).await;
    kit.pass_until("the deletion", || !store.contains("1/0 1/0 ")).await;
    assert_eq!(kit.contents().await, contents);
    kit.caught_up().await;
    assert_eq!(restored(&store.bucket("a")).await, contents);
}

#[tokio::test]
async fn a_file_stays_until_its_object_is_intact() {
    let store = S3Server::start();
    let mut kit = Kit::start(store.bucket("a"), quick()).await.unwrap();
    kit.append(200).await;
    settle(&kit).await;
    let contents = kit.contents().await;
    let writer = kit.archiver().writer.clone();
    let has_all = || writer.progress.borrow().manifest.filed.len() == writer.log.filed().len();
    kit.pass_until("the manifest", has_all).await;
    drop(writer);
    kit.stop().await;
    for name in store.names().iter().filter(|name| name.contains("/filed/")) {
        let mut damaged = store.object(name).unwrap().to_vec();
        damaged[100] ^= 1;
        store.replace(name, Some(damaged.into()));
    }
    kit.restart(store.bucket("a"), tiered()).await.unwrap();
    all_offloaded(&kit).await;
    assert_eq!(kit.contents().await, contents);
}

#[tokio::test]
async fn a_log_with_stubs_is_refused_without_its_archive() {
    let store = S3Server::start();
    let mut kit = offloaded_log(&store, 50).await;
    let contents = kit.contents().await;
    kit.stop().await;
    let taking_over = ArchiveOptions { takes_over: true, ..tiered() };
    let refused = kit.restart(store.bucket("other"), taking_over).await;
    assert_matches!(refused, Err(ArchiverError::Refused { reason: ArchiveRefusal::Elsewhere, .. }));
    assert!(!store.names().iter().any(|name| name.starts_with("other/")));

    let dir = kit.dir.path();
    let errors = [
        LogStorage::open(dir, LogOptions::default()).err().unwrap().to_string(),
        check(dir, Repair::Nothing, &mut |_, _| {}).unwrap_err().to_string(),
        check(dir, Repair::Drop, &mut |_, _| {}).unwrap_err().to_string(),
        export(dir, "", &mut Vec::new(), &mut |_, _| {}).unwrap_err().to_string(),
        backup(dir, &dir.join("copy")).unwrap_err().to_string(),
        hold(dir).unwrap_err().to_string(),
    ];
    for error in errors {
        assert!(error.contains("only in its archive"), "{error}");
    }
    assert_eq!(check_format(dir).unwrap(), Some(5));
    // An interrupted stub does no harm, and a server without a limit reads the stubs.
    fs::write(dir.join("filed/stub.tmp"), b"SKSTUB\0").unwrap();
    kit.restart(store.bucket("a"), quick()).await.unwrap();
    assert_eq!(kit.contents().await, contents);
}

#[tokio::test]
async fn late_deletions_of_a_replaced_server_do_no_harm() {
    let store = S3Server::start();
    let compacted = || store.names().into_iter().filter(|name| name.contains("/filed/"));
    let mut old = offloaded_log(&store, 1000).await;
    old.caught_up().await;
    let contents = old.contents().await;
    let dir = tempfile::tempdir().unwrap();
    let earlier = crate::Restore::find(&store.bucket("a"), None).await.unwrap();
    earlier.write(&store.bucket("a"), dir.path(), &mut |_, _| {}).await.unwrap();
    let mut deleted: Vec<String> = compacted().collect();
    for stream in 1..STREAMS {
        old.delete(stream).await;
    }
    all_offloaded(&old).await;
    old.pass_until("the deletion", || !store.contains("1/0 1/0 ")).await;
    old.stop().await;
    deleted.retain(|name| store.object(name).is_none());

    let taking_over = ArchiveOptions { takes_over: true, ..quick() };
    let mut next = Kit::start_in(dir, store.bucket("a"), taking_over).await.unwrap();
    next.caught_up().await;
    next.stop().await;
    // The next run finds the new names.
    next.restart(store.bucket("a"), tiered()).await.unwrap();
    all_offloaded(&next).await;
    deleted.iter().for_each(|name| store.replace(name, None));
    assert_eq!(next.contents().await, contents);
    assert_eq!(restored(&store.bucket("a")).await, contents);
}

/// A server that has rewritten its segments, and a copy of its directory with the earlier stubs.
async fn with_old_copy(store: &S3Server) -> (Kit, tempfile::TempDir, Contents) {
    let mut old = offloaded_log(store, 1000).await;
    let contents = old.contents().await;
    let copy = tempfile::tempdir().unwrap();
    // No file is renamed during the copy.
    old.caught_up().await;
    all_offloaded(&old).await;
    copy_dir(old.dir.path(), copy.path()).unwrap();
    for stream in 1..STREAMS {
        old.delete(stream).await;
    }
    all_offloaded(&old).await;
    (old, copy, contents)
}

#[tokio::test]
async fn an_old_copy_is_refused_if_the_deletion_of_its_history_may_be_on_its_way() {
    let store = S3Server::start();
    let (mut old, copy, _) = with_old_copy(&store).await;
    let compacted = store.names().into_iter().filter(|name| name.contains("/filed/"));
    let objects: Vec<_> = compacted.map(|name| (store.object(&name), name)).collect();
    old.pass_until("the deletion", || !store.contains("1/0 1/0 ")).await;
    old.stop().await;
    // The deletions have not arrived yet.
    for (object, name) in objects {
        store.replace(&name, object);
    }
    let before = store.names();
    let taking_over = ArchiveOptions { takes_over: true, ..tiered() };
    let refused = Kit::start_in(copy, store.bucket("a"), taking_over).await;
    assert_matches!(
        refused.err(),
        Some(ArchiverError::Refused { reason: ArchiveRefusal::Expired, .. })
    );
    assert_eq!(store.names(), before);
}

#[tokio::test]
async fn an_old_copy_keeps_its_history_if_it_starts_while_manifests_are_deleted() {
    let store = S3Server::start();
    let (mut old, copy, contents) = with_old_copy(&store).await;
    let writer = old.archiver().writer.clone();
    old.stop().await;
    old.pass(100 * PERIOD);
    let manifests = || store.names().into_iter().filter(|name| name.contains("/cuts/"));
    let objects: Vec<_> = manifests().map(|name| (store.object(&name), name)).collect();
    let mut collection = pin!(writer.collect_garbage());
    poll_fn(|context| match manifests().count() {
        1 => Poll::Ready(()),
        _ => collection.as_mut().poll(context).map(|_| panic!("no manifest was deleted")),
    })
    .await;

    // The deletions of the manifests arrive only after the claim.
    let deleted = &objects[..objects.len() - 1];
    deleted.iter().for_each(|(object, name)| store.replace(name, object.clone()));
    let taking_over = ArchiveOptions { takes_over: true, ..tiered() };
    let next = Kit::start_in(copy, store.bucket("a"), taking_over).await.unwrap();
    next.caught_up().await;
    deleted.iter().for_each(|(_, name)| store.replace(name, None));
    collection.await.unwrap();
    assert_eq!(next.contents().await, contents);
    assert_eq!(restored(&store.bucket("a")).await, contents);
}
