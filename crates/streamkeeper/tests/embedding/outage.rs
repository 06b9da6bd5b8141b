//! A storage outage: streams are degraded while it lasts, none crashes, and each resumes by itself.

use std::time::Duration;

use futures::StreamExt;
use streamkeeper::server::ServerExt;
use streamkeeper::storage::StorageError;
use streamkeeper::{AppendError, ReadFrom, SupervisionEvent, Unavailable};
use streamkeeper_testkit::spawn;
use tokio::time::timeout;

use crate::kit::*;

fn outage() -> StorageError {
    StorageError::Unavailable("scripted outage".into())
}

/// The number of failed commits and loads exceeds the restart limit of the policy.
#[tokio::test(start_paused = true)]
async fn a_written_append_is_not_reported_as_refused_because_a_later_one_was() {
    let storage = Scripted::new();
    let keeper = keeper(&storage).await;
    keeper.create("s", stream()).await.unwrap();
    storage.script(|_| Fault::Hold);
    let mut first = Box::pin(keeper.append("s", message("a")));
    assert!(futures::poll!(&mut first).is_pending());
    storage.until_held("s", 1).await;
    storage.script(|_| Fault::Refuse(StorageError::NotReady("no descriptors".into())));
    assert!(!keeper.append("s", message("b")).await.unwrap_err().outcome_unknown());
    storage.calm();
    storage.release_all();
    assert!(first.await.err().is_none_or(|error| error.outcome_unknown()));
    assert_eq!(storage.state("s").unwrap().tail, 1);
}

#[tokio::test(start_paused = true)]
async fn it_quarantines_no_stream_and_ends_by_itself() {
    for fault in [Fault::Fail(outage()), Fault::Refuse(outage())] {
        let storage = Scripted::new();
        let keeper = keeper(&storage).await;
        let s = name("s");
        keeper.create(&s, stream()).await.unwrap();
        keeper.append(&s, message("a")).await.unwrap();
        let mut events = keeper.events();
        let script = fault.clone();
        storage.script(move |_| script.clone());
        for round in 0..20 {
            storage.fail_loads(&s, 1);
            let answer = timeout(Duration::from_millis(1), keeper.append(&s, message("x"))).await;
            let error = answer.expect("it fails fast").unwrap_err();
            // The first append may have been written; while the stream is degraded, writes are
            // refused.
            let first = AppendError::Unavailable(Unavailable::Storage(outage()));
            let later = Unavailable::Storage(outage().before_it_began());
            let fits = error == first || round > 0 && error == AppendError::Unavailable(later);
            assert!(fits, "{fault:?}, round {round}: {error:?}");
            assert_eq!(contents(&keeper, &s).await, "a", "reads continue");
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        storage.fail_loads(&s, 0);
        storage.calm();
        tokio::time::sleep(Duration::from_secs(2)).await;
        keeper.append(&s, message("b")).await.unwrap();
        assert_eq!(contents(&keeper, &s).await, "ab");

        keeper.shutdown(Duration::from_secs(1)).await;
        let published: Vec<_> = events.by_ref().collect().await;
        let degraded =
            |event: &SupervisionEvent| matches!(event, SupervisionEvent::Degraded { .. });
        let resumed = |event: &SupervisionEvent| matches!(event, SupervisionEvent::Resumed { .. });
        let crashed = |event: &SupervisionEvent| matches!(event, SupervisionEvent::Crashed { .. });
        assert_eq!(published.iter().filter(|event| degraded(event)).count(), 1);
        assert_eq!(published.iter().filter(|event| resumed(event)).count(), 1);
        assert!(!published.iter().any(crashed), "{published:?}");
    }
}

/// A restart after a crash during an outage waits until the outage ends.
#[tokio::test(start_paused = true)]
async fn a_restart_waits_for_its_end_and_is_not_quarantined() {
    let storage = Scripted::new();
    let keeper = keeper(&storage).await;
    let s = name("s");
    keeper.create(&s, stream()).await.unwrap();
    storage.script(|_| Fault::Panic);
    storage.fail_loads(&s, 1_000_000);
    assert!(is_unknown(&keeper.append(&s, message("x")).await));
    storage.calm();
    tokio::time::sleep(Duration::from_secs(3600)).await;
    assert_eq!(keeper.quarantined(), []);
    storage.fail_loads(&s, 0);
    keeper.append(&s, message("a")).await.unwrap();
    assert_eq!(contents(&keeper, &s).await, "a");
}

/// A write whose acknowledgement was lost becomes visible to all kinds of readers when the outage
/// ends.
#[tokio::test(start_paused = true)]
async fn what_was_written_in_it_is_shown_after_it() {
    let storage = Scripted::new();
    let keeper = keeper(&storage).await;
    let s = name("s");
    keeper.create(&s, stream()).await.unwrap();
    keeper.append(&s, message("a")).await.unwrap();
    let mut follower = keeper.pages(&s, ReadFrom::Now, ALL).await.unwrap();
    assert!(follower.next().await.unwrap().unwrap().chunks.is_empty());
    let waiting = {
        let keeper = keeper.clone();
        let s = s.clone();
        let minute = Duration::from_secs(60);
        spawn(async move { keeper.read_live(&s, ReadFrom::Now, ALL, minute).await })
    };
    settle().await;
    storage.script(|_| Fault::LoseAck(outage()));
    assert!(is_unknown(&keeper.append(&s, message("b")).await));
    storage.calm();
    assert_eq!(texts(&waiting.await.unwrap().unwrap()), ["b"]);
    assert_eq!(texts(&follower.next().await.unwrap().unwrap()), ["b"]);
    keeper.append(&s, message("c")).await.unwrap();
    assert_eq!(read_all(&keeper, &s, 1).await.unwrap(), "abc");
    assert_eq!(contents(&keeper, &s).await, "abc");
}

/// A deletion whose acknowledgement was lost has ended the stream.
#[tokio::test(start_paused = true)]
async fn a_deletion_that_was_written_in_it_holds() {
    let storage = Scripted::new();
    let keeper = keeper(&storage).await;
    let s = name("s");
    keeper.create(&s, stream()).await.unwrap();
    storage.script(when("s", "delete", Fault::LoseAck(outage())));
    assert!(keeper.delete(&s).await.is_err());
    settle().await;
    assert!(keeper.metadata(&s).await.is_err());
    assert!(keeper.create(&s, stream()).await.unwrap().fresh);
}
