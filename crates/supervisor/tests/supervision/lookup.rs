//! Finding the children of a dynamic supervisor by their keys.

use std::assert_matches;
use std::time::Duration;

use futures::future::join_all;
use streamkeeper_supervisor::{ChildSpec, ChildStartError};
use tokio::time::sleep;

use crate::probe::{Command, eager, flaky, send_command, settle, spec, supervisor};

const SECOND: Duration = Duration::from_secs(1);

#[tokio::test(start_paused = true)]
async fn a_handle_outlasts_restarts_and_a_quarantine_but_not_its_child() {
    let (pool, recorder) = supervisor().await;
    let child = spec(eager().intensity(1, 60 * SECOND));
    assert_eq!(pool.find_or_start("a", (child.clone(), 1)).await.unwrap(), 1);
    for start in 1..=2 {
        let running = pool.child(&"a").await.unwrap();
        assert_eq!(running.id(), recorder.started("a", start).await.id());
        send_command(&running, Command::Panic);
        settle().await;
        assert_eq!(pool.find_or_start("a", (child.clone(), 2)).await.unwrap(), 1);
    }
    assert_eq!(pool.count_quarantined(), 1);
    assert!(pool.child(&"a").await.is_none());
    assert_eq!(pool.find(&"a").await, Some(1));
    let other_type = pool.find_or_start("a", (child.clone(), "text")).await;
    assert_matches!(other_type, Err(ChildStartError::AlreadyStarted));

    pool.terminate_child(&"a").await.unwrap();
    assert_eq!(pool.find::<i32>(&"a").await, None);
    assert_eq!(pool.find_or_start("a", (child.clone(), 3)).await.unwrap(), 3);
    pool.shutdown(SECOND).await;
    assert_matches!(pool.find_or_start("a", (child, 4)).await, Err(ChildStartError::ShuttingDown));
}

#[tokio::test(start_paused = true)]
async fn concurrent_callers_share_the_first_child_that_starts() {
    let (pool, recorder) = supervisor().await;
    let child = flaky("a", eager(), |start| start == 1);
    let calls = (0..5).map(|handle| pool.find_or_start("a", (child.clone(), handle)));
    let mut results = join_all(calls).await;
    assert_matches!(results.remove(0), Err(ChildStartError::Failed(_)));
    let kept = pool.find::<i32>(&"a").await.unwrap();
    assert!(results.into_iter().all(|result| result.unwrap() == kept));
    assert_eq!(recorder.count("a started"), 1);
}

#[tokio::test(start_paused = true)]
async fn a_child_that_is_being_terminated_is_replaced() {
    let (pool, _) = supervisor().await;
    let slow = ChildSpec::task("slow", eager(), async |context| {
        context.drain_requested().await;
        sleep(SECOND).await;
        Ok(())
    });
    pool.find_or_start("a", (slow.clone(), 1)).await.unwrap();
    let reopen = async {
        settle().await;
        pool.find_or_start("a", (slow, 2)).await
    };
    let (terminated, reopened) = tokio::join!(pool.terminate_child(&"a"), reopen);
    assert_eq!((terminated, reopened.unwrap()), (Ok(()), 2));
}
