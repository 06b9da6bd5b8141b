//! A store that fails.

use super::kit::{Kit, MAX_BACKLOG, quick, restored, wait_for};
use super::*;
use crate::testing::{Effect, Fault, S3Server};

const EFFECTS: [Effect; 6] = [
    Effect::Refuse(503, "SlowDown"),
    Effect::RefuseAfterwards(500, "InternalError"),
    Effect::Refuse(409, "ConditionalRequestConflict"),
    Effect::Cut,
    Effect::CutAfterwards,
    Effect::Delay(Duration::from_millis(200)),
];

/// Number of failing requests in an outage.
const DOWN: u32 = u32::MAX;

/// Each request fails several times, more often than the store's client repeats it.
#[tokio::test]
async fn a_request_with_an_unknown_outcome_is_not_taken_for_another_writer() {
    let store = S3Server::start();
    let mut kit = Kit::start(store.bucket("a"), quick()).await.unwrap();
    for effect in EFFECTS {
        for request in ["PUT /bucket/a/steps", "PUT /bucket/a/cuts", "PUT /bucket/a/filed"] {
            store.inject(Fault::new(request, 5, effect));
        }
        kit.append(60).await;
        kit.storage().settle();
        kit.caught_up().await;
        assert_eq!(restored(&store.bucket("a")).await, kit.contents().await, "{effect:?}");
    }
}

#[tokio::test]
async fn appends_do_not_wait_for_a_store_that_is_down() {
    let store = S3Server::start();
    let mut kit = Kit::start(store.bucket("a"), quick()).await.unwrap();
    kit.append(10).await;
    kit.caught_up().await;
    store.inject(Fault::new("/bucket/a", DOWN, Effect::Refuse(503, "SlowDown")));
    kit.append(20).await;
    let is_behind = async || kit.archiver().status().phase == ArchivePhase::Behind;
    wait_for("the failure", is_behind).await;
    let status = kit.archiver().status();
    assert!(status.lag > Duration::ZERO && status.lag_bytes > 4000, "{status:?}");
    assert!(status.problem.is_some_and(|problem| problem.contains("does not respond properly")));
    store.heal();
    kit.caught_up().await;
    assert_eq!(restored(&store.bucket("a")).await, kit.contents().await);
}

/// The log releases the journal that it would have to keep only for the archive.
#[tokio::test]
async fn a_long_outage_ends_with_a_new_copy() {
    let store = S3Server::start();
    let mut kit = Kit::start(store.bucket("a"), quick()).await.unwrap();
    kit.append(10).await;
    kit.caught_up().await;
    // The first step that fails contains the beginning, and is sent again unchanged.
    let needed = kit.archiver().writer.progress.borrow().journal.end.segment + 10;
    store.inject(Fault::new("/bucket/a", DOWN, Effect::Cut));
    while kit.archiver().writer.log.first().segment <= needed {
        kit.append(20).await;
        kit.storage().settle();
        assert!(kit.archiver().status().backlog_bytes <= MAX_BACKLOG);
    }
    store.heal();
    kit.caught_up().await;
    assert_eq!(restored(&store.bucket("a")).await, kit.contents().await);
    assert_eq!(kit.archiver().writer.progress.borrow().term, 2);
}

/// Ends all waits of the archiver that are shorter than a time.
async fn skip(time: Duration) {
    tokio::time::pause();
    tokio::time::advance(time).await;
    tokio::time::resume();
}

#[tokio::test]
async fn a_step_that_is_stored_but_never_answered_times_out() {
    let store = S3Server::start();
    let mut kit = Kit::start(store.bucket("a"), quick()).await.unwrap();
    kit.append(1).await;
    kit.caught_up().await;
    store.inject(Fault::new("PUT /bucket/a/steps", 1, Effect::Hang));
    let objects = store.names().len();
    kit.append(1).await;
    wait_for("the step", async || store.names().len() > objects).await;
    assert!(!kit.archiver().status().lag.is_zero());
    skip(Duration::from_secs(40)).await;
    kit.caught_up().await;
    assert_eq!(kit.archiver().writer.progress.borrow().term, 1);
    assert_eq!(restored(&store.bucket("a")).await, kit.contents().await);
}

#[tokio::test]
async fn expired_credentials_are_reported_until_they_are_renewed() {
    let store = S3Server::start();
    let mut kit = Kit::start(store.bucket("a"), quick()).await.unwrap();
    store.inject(Fault::new("/bucket", DOWN, Effect::Refuse(400, "ExpiredToken")));
    kit.append(10).await;
    let problem = || kit.archiver().status().problem.unwrap_or_default();
    wait_for("the refusal", async || problem().contains("credentials have expired")).await;
    store.heal();
    wait_for("the archive", async || {
        skip(Duration::from_secs(1)).await;
        kit.archiver().status().lag.is_zero()
    })
    .await;
    assert_eq!(restored(&store.bucket("a")).await, kit.contents().await);
}
