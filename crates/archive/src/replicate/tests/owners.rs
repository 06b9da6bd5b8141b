//! One writer at a time.

use std::assert_matches;

use streamkeeper_storage::Storage;

use super::kit::{Kit, quick, restored, wait_for};
use super::*;
use crate::testing::S3Server;

fn refusal(started: Result<Kit, ArchiverError>) -> Option<ArchiveRefusal> {
    match started.err()? {
        ArchiverError::Refused { reason, .. } => Some(reason),
        other => panic!("{other}"),
    }
}

fn taking_over() -> ArchiveOptions {
    ArchiveOptions { takes_over: true, ..quick() }
}

#[tokio::test]
async fn a_second_server_takes_over_only_if_it_is_told_to() {
    let store = S3Server::start();
    let mut first = Kit::start(store.bucket("a"), quick()).await.unwrap();
    first.append(30).await;
    first.caught_up().await;
    assert_eq!(refusal(Kit::start(store.bucket("a"), quick()).await), Some(ArchiveRefusal::Taken));

    let dir = tempfile::tempdir().unwrap();
    restore(&store.bucket("a"), dir.path(), None).await.unwrap();
    let contents = first.contents().await;
    // The first server notices it with its next step, even before the second one has started.
    let log = first.storage_handle();
    wait_for("the fence", async || first.try_append(&log).await.is_err()).await;
    assert_eq!(first.archiver().status().phase, ArchivePhase::Fenced);
    let problem = log.health().problems()[0].kind.as_str();
    assert_eq!(problem, "storage_fenced");

    let mut second = Kit::start_in(dir, store.bucket("a"), quick()).await.unwrap();
    assert_eq!(second.contents().await, contents);
    second.append(20).await;
    second.caught_up().await;
    assert_eq!(restored(&store.bucket("a")).await, second.contents().await);
    drop(log);
    first.abort();
    let again = first.restart(store.bucket("a"), quick()).await;
    assert_matches!(again, Err(ArchiverError::Refused { reason: ArchiveRefusal::Taken, .. }));
}

/// An idle server has no step to send, so it looks for another writer.
#[tokio::test]
async fn a_server_that_writes_while_it_is_taken_over_loses_the_race() {
    let store = S3Server::start();
    let mut first = Kit::start(store.bucket("a"), quick()).await.unwrap();
    first.append(30).await;
    first.caught_up().await;
    let log = first.storage_handle();
    let writes = async {
        while first.try_append(&log).await.is_ok() {
            tokio::task::yield_now().await;
        }
    };
    let take_over = Kit::start(store.bucket("a"), taking_over());
    let (second, ()) = tokio::join!(take_over, writes);
    let second = second.unwrap();
    second.caught_up().await;
    assert_eq!(restored(&store.bucket("a")).await, second.contents().await);
}

#[tokio::test]
async fn a_log_that_is_older_than_the_archive_is_refused() {
    let store = S3Server::start();
    let mut kit = Kit::start(store.bucket("a"), quick()).await.unwrap();
    kit.append(5).await;
    kit.stop().await;
    let old = tempfile::tempdir().unwrap();
    streamkeeper_storage_log::backup(kit.dir.path(), &old.path().join("log")).unwrap();
    std::fs::copy(kit.dir.path().join("ARCHIVE"), old.path().join("log/ARCHIVE")).unwrap();
    kit.restart(store.bucket("a"), quick()).await.unwrap();
    kit.append(5).await;
    kit.stop().await;
    kit.restart(store.bucket("a"), quick()).await.unwrap();
    kit.append(5).await;
    kit.stop().await;
    kit.replace_directory(&old.path().join("log"));
    let refused = kit.restart(store.bucket("a"), quick()).await;
    assert_matches!(refused, Err(ArchiverError::Refused { reason: ArchiveRefusal::Older, .. }));
    kit.restart(store.bucket("a"), taking_over()).await.unwrap();
    kit.caught_up().await;
    assert_eq!(restored(&store.bucket("a")).await, kit.contents().await);
}

#[tokio::test]
async fn a_start_that_ends_before_its_journal_is_sent_leaves_the_newest_state() {
    let store = S3Server::start();
    let mut kit = Kit::start(store.bucket("a"), quick()).await.unwrap();
    kit.append(5).await;
    let contents = kit.contents().await;
    kit.stop().await;
    // The same log claims the archive again, before it has compacted anything.
    std::fs::remove_file(kit.dir.path().join("ARCHIVE")).unwrap();
    kit.restart(store.bucket("a"), taking_over()).await.unwrap();
    kit.abort();
    assert_eq!(restored(&store.bucket("a")).await, contents);
}

/// Until that step, a server on a copy of the directory takes new objects for its own garbage.
#[tokio::test]
async fn a_server_that_continues_a_term_writes_a_step_before_it_uploads() {
    let store = S3Server::start();
    let mut kit = Kit::start(store.bucket("a"), quick()).await.unwrap();
    kit.append(5).await;
    kit.caught_up().await;
    kit.abort();
    kit.restart(store.bucket("a"), quick()).await.unwrap();
    // The loops of the archiver have not run yet.
    let last = store.names().into_iter().rfind(|name| name.contains("/steps/")).unwrap();
    let name = crate::format::Name::parse(last.strip_prefix("a/").unwrap()).unwrap();
    let step = crate::head::read_step(&store.bucket("a"), name.number().unwrap()).await.unwrap();
    assert_eq!(step.nonce, kit.storage().history().run());
}
