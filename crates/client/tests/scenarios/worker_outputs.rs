//! The fenced writers of a worker's handler.

use std::assert_matches;
use std::sync::atomic::Ordering;

use futures::future::pending;
use streamkeeper_client::subscriptions::{WorkItem, WorkerExit};
use streamkeeper_client::{DataBatch, WriterError};
use streamkeeper_testkit::Log;
use tokio::time::sleep;

use crate::kit::queue::{LEASE, Queue, SECOND};

async fn output(queue: &Queue) -> Vec<String> {
    queue.client.stream("out").read_json("-1").await.unwrap().items
}

#[tokio::test(start_paused = true)]
async fn each_attempt_continues_the_output_for_its_own_message() {
    let queue = Queue::new().await;
    queue.add("jobs/a").await;
    queue.client.stream("jobs/a").append("b").await.unwrap();
    let mut counts = Vec::new();
    let handle = async |item: &WorkItem, batch: &DataBatch| {
        let writer = item.writer("out").await?;
        let count = writer.count().await?.unwrap();
        counts.push(count);
        // A second writer would supersede the first one.
        let again = item.writer("out").await?;
        writer.append_json(&format!("{}{count}", batch.text()?)).await?;
        if item.attempt == 2 {
            return Ok(());
        }
        // It only flushes, because the writer belongs to the attempt.
        again.detach().await?;
        again.append_json("dropped").await?;
        Err("not yet".into())
    };
    queue.worker.clone().single_request().run_until(handle, sleep(10 * SECOND)).await;
    assert_eq!(counts, [0, 1, 0, 1]);
    assert_eq!(output(&queue).await, ["a0", "a1", "b0", "b1"]);
    assert!(queue.is_acknowledged("jobs/a").await);
}

#[tokio::test(start_paused = true)]
async fn a_message_whose_output_is_refused_is_not_acknowledged() {
    let queue = Queue::new().await;
    queue.add("jobs/a").await;
    let out = queue.client.stream("out");
    out.create().content_type("application/json").closed().await.unwrap();
    let handle = async |item: &WorkItem, _: &_| {
        Ok(item.writer(&out).replay().await?.append_json("lost").await?)
    };
    queue.worker.clone().single_request().run_until(handle, sleep(SECOND)).await;
    assert!(!queue.is_acknowledged("jobs/a").await);
}

#[tokio::test(start_paused = true)]
async fn a_writer_ends_with_its_attempt_and_reports_no_loss() {
    let queue = Queue::new().await;
    queue.add("jobs/a").await;
    let out = queue.client.stream("out");
    let log = Log::of_this_thread();
    let mut kept = None;
    let handle = async |item: &WorkItem, _: &_| {
        let writer = item.writer(&out).replay().await?;
        writer.append_json("dropped").await?;
        kept = Some((item.clone(), writer));
        Err("never".into())
    };
    queue.worker.clone().single_request().run_until(handle, sleep(SECOND / 2)).await;
    let (item, writer) = kept.unwrap();
    assert_matches!(writer.append_json("late").await, Err(WriterError::Stopped));
    assert_matches!(item.writer(&out).await, Err(WriterError::Unfenced(_)));
    assert!(output(&queue).await.is_empty());
    assert_matches!(&log.warnings()[..], [only] if only.starts_with("jobs/a: never"));
}

#[tokio::test(start_paused = true)]
async fn a_writer_takes_no_epoch_until_its_hold_is_confirmed() {
    let queue = Queue::new().await;
    queue.add("jobs/a").await;
    let mut has_opened = false;
    let handle = async |item: &WorkItem, _: &_| {
        queue.network.is_down.store(true, Ordering::SeqCst);
        item.writer(&queue.client.stream("out")).replay().await?.append_json("unfenced").await?;
        has_opened = true;
        pending().await
    };
    queue.worker.clone().single_request().run_until(handle, sleep(2 * LEASE)).await;
    assert!(!has_opened && output(&queue).await.is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_writer_needs_single() {
    let queue = Queue::new().await;
    queue.add("jobs/a").await;
    let mut opened = None;
    let handle = async |item: &WorkItem, _: &_| {
        opened = Some(item.writer("out").await);
        Ok(())
    };
    queue.worker.clone().run_until(handle, sleep(SECOND)).await;
    assert_matches!(opened, Some(Err(WriterError::Unfenced(why))) if why.contains("`single`"));
}

#[tokio::test(start_paused = true)]
async fn a_replay_skips_what_earlier_attempts_at_its_message_have_stored() {
    let queue = Queue::new().await;
    queue.add("jobs/a").await;
    queue.client.stream("jobs/a").append("b").await.unwrap();
    let handle = async |item: &WorkItem, batch: &DataBatch| {
        for number in 1..=3 {
            let writer = item.writer("out").replay().await?;
            writer.append_json(&format!("{}{number}", batch.text()?)).await?;
            if number == item.attempt && number < 3 {
                writer.detach().await?;
                return Err("not yet".into());
            }
        }
        Ok(())
    };
    queue.worker.clone().single_request().run_until(handle, sleep(20 * SECOND)).await;
    assert_eq!(output(&queue).await, ["a1", "a2", "a3", "b1", "b2", "b3"]);
    assert!(queue.is_acknowledged("jobs/a").await);
}

#[tokio::test(start_paused = true)]
async fn a_wrong_use_of_an_output_ends_the_worker_and_counts_no_attempt() {
    let queue = Queue::new().await;
    queue.add("jobs/a").await;
    let mut attempts = Vec::new();
    for _ in 0..2 {
        let handle = async |item: &WorkItem, _: &_| {
            attempts.push(item.attempt);
            Ok(item.writer("out").await?.append_json("neither").await?)
        };
        let worker = queue.worker.clone().single_request();
        let exit = worker.run_until(handle, sleep(20 * SECOND)).await;
        assert_matches!(exit, WorkerExit::Failed { error, .. } if error.is::<WriterError>());
    }
    assert_eq!(attempts, [1, 1]);
    assert!(!queue.is_acknowledged("jobs/a").await);
}

#[tokio::test(start_paused = true)]
async fn a_handler_must_either_count_or_replay() {
    let queue = Queue::new().await;
    queue.add("jobs/a").await;
    let mut refusals = Vec::new();
    let handle = async |item: &WorkItem, _: &_| {
        let counting = item.writer("out").await?;
        refusals.push((counting.append_json("neither").await.unwrap_err(), false));
        refusals.push((counting.close_with("1").await.unwrap_err(), false));
        counting.count().await?;
        refusals.push((item.writer("out").replay().await.unwrap_err(), true));
        let replaying = item.writer("other").replay().await?;
        refusals.push((replaying.count().await.unwrap_err(), true));
        Ok(counting.append_json("counted").await?)
    };
    queue.worker.clone().single_request().run_until(handle, sleep(SECOND)).await;
    assert_eq!(output(&queue).await, ["counted"]);
    for (error, both) in refusals {
        assert_matches!(error, WriterError::CountOrReplay { has_both, .. } if has_both == both);
        let text = error.to_string();
        assert!(text.contains("`count()`") && text.contains(".replay()`"), "{text}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_name_of_an_output_reaches_exactly_that_stream_or_none() {
    const VALID: [&str; 6] = ["%61da", "corp\\bob", "#general", "a?b", "a b/é", "%2e%2e/x"];
    const INVALID: [&str; 7] =
        ["a/../b", "./a", "/a", "", "__ds/a", "http://localhost/a", "https://localhost/a"];
    let queue = Queue::new().await;
    queue.add("jobs/a").await;
    let handle = async |item: &WorkItem, _: &_| {
        for name in INVALID {
            assert_matches!(item.writer(name).await, Err(WriterError::InvalidName { .. }));
        }
        for name in VALID {
            item.writer(name).replay().await?.append_json(name).await?;
        }
        Ok(())
    };
    queue.worker.clone().single_request().run_until(handle, sleep(SECOND)).await;
    for name in VALID {
        assert_eq!(
            queue.client.stream(name).read_json::<String>("-1").await.unwrap().items,
            [name]
        );
    }
    assert!(queue.client.stream("ada").head().await.is_err());
}
