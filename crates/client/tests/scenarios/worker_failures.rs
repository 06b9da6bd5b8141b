//! A worker whose handler fails, whose server is unavailable, or whose data was removed.

use std::assert_matches;
use std::num::NonZeroUsize;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use futures::FutureExt;
use futures::future::pending;
use parking_lot::Mutex;
use streamkeeper_client::StreamOffset;
use streamkeeper_client::subscriptions::{WorkItem, WorkerEvent, WorkerExit};
use streamkeeper_testkit::spawn;
use tokio::time::{Instant, advance, sleep};

use crate::kit::queue::{LEASE, Queue, SECOND};

#[tokio::test(start_paused = true)]
async fn a_failing_stream_backs_off_while_the_others_run_once() {
    let queue = Queue::new().await;
    for path in ["jobs/a", "jobs/bad", "jobs/c"] {
        queue.add(path).await;
    }
    let runs = Arc::new(Mutex::new(Vec::new()));
    let recorded = runs.clone();
    let began = Instant::now();
    let working = spawn(queue.worker.clone().run(async move |item, _| {
        recorded.lock().push((item.path.clone(), began.elapsed().as_secs()));
        if item.path == "jobs/bad" { Err("never".into()) } else { Ok(()) }
    }));
    sleep(100 * SECOND).await;
    queue.add("jobs/late").await;
    sleep(90 * SECOND).await;
    working.abort();
    let times = |path: &str| -> Vec<u64> {
        runs.lock().iter().filter(|run| run.0 == path).map(|run| run.1).collect()
    };
    assert_eq!([times("jobs/a"), times("jobs/c")], [[0], [0]]);
    assert_eq!(times("jobs/bad"), [0, 1, 3, 7, 15, 31, 63, 123, 183]);
    assert_eq!(times("jobs/late"), [100]);
    let requests = queue.network.works.load(Ordering::SeqCst);
    assert!(requests < 80, "the worker spins: {requests} requests in 190 s");
}

#[tokio::test(start_paused = true)]
async fn a_repeated_batch_has_the_same_start_offset() {
    let queue = Queue::new().await;
    queue.add("jobs/a").await;
    let batches = Arc::new(Mutex::new(Vec::new()));
    let recorded = batches.clone();
    let working = spawn(queue.worker.clone().run(async move |_, batch| {
        recorded.lock().push(batch.clone());
        Err("never".into())
    }));
    sleep(SECOND / 2).await;
    queue.client.stream("jobs/a").append("b").await.unwrap();
    sleep(SECOND).await;
    working.abort();
    let batches = batches.lock();
    assert_eq!(batches.iter().map(|batch| batch.text().unwrap()).collect::<Vec<_>>(), ["a", "ab"]);
    assert!(batches[0].start_offset.is_some());
    assert_eq!(batches[0].start_offset, batches[1].start_offset);
}

#[tokio::test(start_paused = true)]
async fn trimmed_and_deleted_data_is_reported() {
    let queue = Queue::new().await;
    queue.add("jobs/a").await;
    queue.add("jobs/b").await;
    let links = queue.client.subscription("jobs").get().await.unwrap().streams;
    let trimmed = queue.client.stream("jobs/a").trim("now").await.unwrap().next_offset;
    queue.client.stream("jobs/a").append("b").await.unwrap();
    let deleted = queue.client.stream("jobs/b").head().await.unwrap().next_offset;
    queue.client.stream("jobs/b").delete().await.unwrap();
    let skipped = Arc::new(Mutex::new(Vec::<(String, StreamOffset, StreamOffset)>::new()));
    let recorded = skipped.clone();
    let worker = queue.worker.clone().on_event(move |event| {
        if let WorkerEvent::Skipped { path, from, to, .. } = event {
            recorded.lock().push((path.clone(), from.clone(), to.clone()));
        }
    });
    let mut handled = Vec::new();
    let handle = async |_: &_, batch: &streamkeeper_client::DataBatch| {
        handled.push(batch.text()?.to_owned());
        Ok(())
    };
    worker.run_until(handle, sleep(10 * SECOND)).await;
    assert_eq!(handled, ["b"]);
    let expected = [
        ("jobs/a".to_owned(), links[0].acked_offset.clone(), trimmed),
        ("jobs/b".to_owned(), links[1].acked_offset.clone(), deleted),
    ];
    skipped.lock().sort();
    assert_eq!(*skipped.lock(), expected);
}

#[tokio::test(start_paused = true)]
async fn work_that_was_finished_in_a_short_outage_is_not_repeated() {
    let queue = Queue::new().await;
    queue.add("jobs/a").await;
    let mut runs = 0;
    let handle = async |_: &_, _: &_| {
        runs += 1;
        queue.network.is_down.store(true, Ordering::SeqCst);
        Ok(())
    };
    let outage = async {
        sleep(LEASE * 3 / 4).await;
        queue.network.is_down.store(false, Ordering::SeqCst);
        sleep(LEASE).await;
    };
    let exit = queue.worker.clone().run_until(handle, outage).await;
    assert_matches!(exit, WorkerExit::Stopped);
    assert_eq!(runs, 1);
    assert!(queue.is_acknowledged("jobs/a").await);
}

#[tokio::test(start_paused = true)]
async fn a_handler_is_cancelled_before_its_lease_ends() {
    let queue = Queue::new().await;
    queue.add("jobs/a").await;
    let running = Arc::new(tokio::sync::Mutex::new(()));
    let handle = async |_: &_, _: &_| {
        let _running = running.lock().await;
        pending().await
    };
    let outage = async {
        sleep(3 * LEASE + SECOND).await;
        assert!(running.try_lock().is_err(), "heartbeats extend the lease");
        queue.network.is_down.store(true, Ordering::SeqCst);
        sleep(LEASE - 3 * SECOND).await;
        assert!(running.try_lock().is_ok(), "the handler is still running");
    };
    let exit = queue.worker.clone().run_until(handle, outage).await;
    assert_matches!(exit, WorkerExit::Stopped);
    assert!(!queue.is_acknowledged("jobs/a").await);
}

#[tokio::test(start_paused = true)]
async fn a_handler_that_returns_at_the_stop_is_not_acknowledged() {
    let queue = Queue::new().await;
    queue.add("jobs/a").await;
    let stop = sleep(SECOND).shared();
    let has_begun = AtomicBool::new(false);
    let handle = async |_: &_, _: &_| {
        has_begun.store(true, Ordering::SeqCst);
        stop.clone().await;
        Ok(())
    };
    assert_matches!(
        queue.worker.clone().run_until(handle, stop.clone()).await,
        WorkerExit::Stopped
    );
    assert!(has_begun.into_inner() && !queue.is_acknowledged("jobs/a").await);
}

#[tokio::test(start_paused = true)]
async fn a_worker_stops_during_an_outage() {
    let queue = Queue::new().await;
    queue.add("jobs/a").await;
    let handle = async |_: &_, _: &_| {
        queue.network.is_down.store(true, Ordering::SeqCst);
        pending().await
    };
    let began = Instant::now();
    let exit = queue.worker.clone().run_until(handle, sleep(SECOND)).await;
    assert_matches!(exit, WorkerExit::Stopped);
    assert!(began.elapsed() < 7 * SECOND, "{:?}", began.elapsed());
}

/// Works on 20 streams with four handlers that take a second. Returns the second in which
/// each call has begun.
async fn work_concurrently(queue: &Queue) -> Vec<u64> {
    for number in 10..30 {
        queue.add(&format!("jobs/{number}")).await;
    }
    let starts = Arc::new(Mutex::new(Vec::new()));
    let recorded = starts.clone();
    let began = Instant::now();
    let handle = async move |_: &_, _: &_| {
        recorded.lock().push(began.elapsed().as_secs());
        sleep(SECOND).await;
        Ok(())
    };
    let four = NonZeroUsize::new(4).unwrap();
    let stop = sleep(SECOND * 11 / 2);
    spawn(queue.worker.clone().run_concurrently(four, handle, stop)).await.unwrap();
    starts.lock().clone()
}

#[tokio::test(start_paused = true)]
async fn streams_run_concurrently_and_share_acknowledgements() {
    let queue = Queue::new().await;
    let starts = work_concurrently(&queue).await;
    assert_eq!(starts, (0..20).map(|call| call / 4).collect::<Vec<_>>());
    for number in 10..30 {
        assert!(queue.is_acknowledged(&format!("jobs/{number}")).await, "{number}");
    }
    let requests = queue.network.works.load(Ordering::SeqCst);
    assert!(requests <= 14, "{requests} requests for 20 streams");
}

#[tokio::test(start_paused = true)]
async fn a_panic_fails_only_its_own_attempt() {
    let queue = Queue::new().await;
    for path in ["jobs/a", "jobs/bad"] {
        queue.add(path).await;
    }
    let (worker, failures) = queue.reporting_worker();
    let finished = Mutex::new(Vec::new());
    let handle = async |item: &WorkItem, _: &_| {
        sleep(SECOND / 10).await;
        assert!(item.path != "jobs/bad" || item.attempt > 2, "a bug");
        sleep(SECOND).await;
        finished.lock().push((item.path.clone(), item.attempt));
        Ok(())
    };
    worker.run_concurrently(NonZeroUsize::new(2).unwrap(), handle, sleep(5 * SECOND)).await;
    assert_eq!(*finished.lock(), [("jobs/a".to_owned(), 1), ("jobs/bad".to_owned(), 3)]);
    let report = |pause| format!("jobs/bad: the handler panicked: a bug; trying again in {pause}");
    assert_eq!(*failures.lock(), ["1s", "2s"].map(report));
}

#[tokio::test(start_paused = true)]
async fn a_grace_lets_running_calls_finish_but_begins_no_more() {
    let queue = Queue::new().await;
    for path in ["jobs/endless", "jobs/slow", "jobs/waiting"] {
        queue.add(path).await;
        sleep(SECOND).await;
    }
    let handle = async |item: &WorkItem, _: &_| match item.path.as_str() {
        "jobs/endless" => pending().await,
        "jobs/slow" => sleep(2 * LEASE).map(Ok).await,
        _ => Ok(()),
    };
    let began = Instant::now();
    let worker = queue.worker.clone().grace(3 * LEASE);
    worker.run_concurrently(NonZeroUsize::new(2).unwrap(), handle, sleep(SECOND)).await;
    assert_eq!(began.elapsed().as_secs(), (3 * LEASE + SECOND).as_secs());
    let mut rest = Vec::new();
    let handle = async |item: &WorkItem, _: &_| {
        rest.push((item.path.clone(), item.attempt));
        Ok(())
    };
    queue.worker.clone().run_until(handle, sleep(SECOND)).await;
    // A stream whose handler had begun joins the end of the queue.
    assert_eq!(rest, [("jobs/waiting".to_owned(), 1), ("jobs/endless".to_owned(), 1)]);
}

#[tokio::test(start_paused = true)]
async fn an_idle_worker_sends_one_request_in_several_seconds() {
    let queue = Queue::new().await;
    queue.worker.clone().run_until(async |_: &_, _: &_| Ok(()), sleep(100 * SECOND)).await;
    let requests = queue.network.works.load(Ordering::SeqCst);
    assert!(requests <= 23, "{requests} requests in 100 s");
}

#[tokio::test(start_paused = true)]
async fn single_fails_only_the_streams_that_are_not_json() {
    let queue = Queue::new().await;
    queue.add("jobs/text").await;
    let json = queue.client.stream("jobs/json");
    json.create().content_type("application/json").data("[1,2]").await.unwrap();
    let (worker, events) = queue.reporting_worker();
    let mut handled = Vec::new();
    let handle = async |_: &_, batch: &streamkeeper_client::DataBatch| {
        handled.push(batch.text()?.to_owned());
        Ok(())
    };
    worker.single().run_until(handle, sleep(2 * SECOND)).await;
    assert_eq!(handled, ["[1]", "[2]"]);
    assert!(!queue.is_acknowledged("jobs/text").await);
    assert_matches!(&events.lock()[..], [first, second]
        if first.starts_with("jobs/text: ") && first.contains("`single_request()`")
            && second.ends_with("in 2s"));
}

#[tokio::test(start_paused = true)]
async fn the_text_of_a_failure_has_each_cause_once() {
    #[derive(Debug, thiserror::Error)]
    #[error("no answer")]
    struct NoAnswer(#[source] Request);

    #[derive(Debug, thiserror::Error)]
    #[error("request: {0}")]
    struct Request(#[source] std::io::Error);

    const TEXT: &str = "no answer: request: refused";
    let queue = Queue::new().await;
    queue.add("jobs/a").await;
    let (worker, events) = queue.reporting_worker();
    let handle =
        async |_: &_, _: &_| Err(NoAnswer(Request(std::io::Error::other("refused"))).into());
    worker.run_until(handle, sleep(SECOND / 2)).await;
    assert_eq!(*events.lock(), [format!("jobs/a: {TEXT}; trying again in 1s")]);
    let backlog = queue.client.subscription("jobs").backlog().page().await.unwrap();
    assert!(format!("{backlog:?}").contains(TEXT), "{backlog:?}");
}

#[tokio::test(start_paused = true)]
async fn a_lost_lease_names_a_blocked_program_or_the_server() {
    // The number of calls that block, their time, and whether the handler then still runs.
    for (blocks, time, continues) in
        [(1, 2 * LEASE, false), (1, 2 * LEASE, true), (2, LEASE / 2, true), (0, LEASE, true)]
    {
        let queue = Queue::new().await;
        queue.add("jobs/a").await;
        let (worker, events) = queue.reporting_worker();
        let handle = async |item: &WorkItem, _: &_| {
            if item.attempt > 1 {
                return Ok(());
            }
            queue.network.is_down.store(blocks == 0, Ordering::SeqCst);
            for _ in 0..blocks {
                // Time passes, and nothing else runs.
                advance(time).now_or_never();
            }
            if continues { pending().await } else { Ok(()) }
        };
        worker.run_until(handle, sleep(3 * LEASE)).await;
        let events = events.lock();
        let lost = events.iter().find(|event| event.starts_with("the lease of 30s has ended"));
        let cause = if blocks == 0 { "the server did not" } else { "this program was blocked" };
        assert!(lost.is_some_and(|lost| lost.contains(cause)), "{blocks} of {time:?}: {events:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_handler_that_exceeds_its_timeout_is_dropped_and_fails() {
    let queue = Queue::new().await;
    queue.add("jobs/a").await;
    let (worker, events) = queue.reporting_worker();
    let began = Instant::now();
    let mut starts = Vec::new();
    let handle = async |item: &WorkItem, _: &_| {
        starts.push((item.attempt, began.elapsed().as_secs()));
        sleep(SECOND * if item.attempt == 1 { 61 } else { 59 }).await;
        Ok(())
    };
    worker.timeout(60 * SECOND).run_until(handle, sleep(130 * SECOND)).await;
    assert_eq!(starts, [(1, 0), (2, 61)]);
    let failure = "jobs/a: the handler exceeded its timeout of 60s; trying again in 1s";
    assert_eq!(*events.lock(), [failure]);
    assert!(queue.is_acknowledged("jobs/a").await);
}
