//! Handlers that defer their batch, and workers that end when they are idle.

use std::assert_matches;
use std::num::NonZeroUsize;
use std::sync::atomic::Ordering;

use futures::future::pending;
use streamkeeper_client::subscriptions::{RetryAfter, WorkItem, WorkerExit};
use tokio::time::{Instant, sleep};

use crate::kit::queue::{Queue, SECOND};

#[tokio::test(start_paused = true)]
async fn a_deferred_batch_returns_after_its_time_with_its_output_and_no_failure() {
    let queue = Queue::new().await;
    queue.add("jobs/a").await;
    let (worker, events) = queue.reporting_worker();
    let began = Instant::now();
    let mut calls = Vec::new();
    let handle = async |item: &WorkItem, _: &_| {
        let output = item.writer("out").await?;
        let count = output.count().await?.unwrap();
        calls.push((began.elapsed().as_secs(), item.attempt, count));
        output.append_json(&count).await?;
        if count < 2 { Err(RetryAfter(100 * SECOND).into()) } else { Ok(()) }
    };
    worker.single_request().run_until(handle, sleep(210 * SECOND)).await;
    assert_eq!(calls, [(0, 1, 0), (100, 1, 1), (200, 1, 2)]);
    assert!(events.lock().is_empty() && queue.is_acknowledged("jobs/a").await);
}

#[tokio::test(start_paused = true)]
async fn a_worker_is_idle_only_once_no_other_worker_runs() {
    let queue = Queue::new().await;
    queue.add("jobs/slow").await;
    let slow = async |_: &WorkItem, _: &_| {
        sleep(10 * SECOND).await;
        Ok(())
    };
    let other =
        queue.client.subscription("jobs").worker("other").run_until(slow, sleep(20 * SECOND));
    let until_idle = async {
        sleep(SECOND).await;
        queue.add("jobs/later").await;
        let began = Instant::now();
        let defer = async |_: &WorkItem, _: &_| Err(RetryAfter(RetryAfter::MAX).into());
        assert_matches!(queue.worker.clone().until_idle().run(defer).await, WorkerExit::Idle);
        began.elapsed().as_secs()
    };
    assert_eq!(tokio::join!(other, until_idle).1, 9);
    let requests = queue.network.works.load(Ordering::SeqCst);
    assert!(requests < 55, "the worker spins: {requests} requests in 9 s");
}

#[tokio::test(start_paused = true)]
async fn the_first_failure_ends_a_worker_that_runs_until_idle_after_its_grace() {
    let queue = Queue::new().await;
    for path in ["jobs/bad", "jobs/slow"] {
        queue.add(path).await;
    }
    let handle = async |item: &WorkItem, _: &_| {
        sleep(SECOND).await;
        if item.path == "jobs/bad" {
            return Err(RetryAfter(RetryAfter::MAX + SECOND).into());
        }
        sleep(SECOND).await;
        Ok(())
    };
    let worker = queue.worker.clone().until_idle().grace(5 * SECOND);
    let exit = worker.run_concurrently(NonZeroUsize::new(2).unwrap(), handle, pending()).await;
    let WorkerExit::Failed { path, error, .. } = exit else { panic!("{exit}") };
    assert_eq!(path, "jobs/bad");
    assert!(error.to_string().contains("the limit of a day"), "{error}");
    assert!(queue.is_acknowledged("jobs/slow").await);
}
