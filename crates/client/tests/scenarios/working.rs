//! Workers of a pull-wake subscription.

use std::assert_matches;
use std::time::Duration;

use streamkeeper_client::subscriptions::WorkerExit;
use streamkeeper_client::{SubscriptionError, SubscriptionSpec};
use streamkeeper_testkit::spawn;
use tokio::sync::mpsc;

use crate::kit::{Bench, Fault};

async fn subscription(bench: &Bench) -> streamkeeper_client::Subscription {
    bench.stream("wakes", "application/json").await;
    let subscription = bench.client.subscription("jobs");
    let spec = SubscriptionSpec::pull_wake("wakes").pattern("jobs/*");
    subscription.create(&spec.lease(Duration::from_secs(30))).await.unwrap();
    subscription
}

#[tokio::test]
async fn work_is_processed_once_and_again_if_it_failed() {
    let bench = Bench::start().await;
    let subscription = subscription(&bench).await;
    bench.stream("jobs/1", "text/plain").await;
    let (sender, mut done) = mpsc::unbounded_channel();
    let mut fails = true;
    let worker = subscription.worker("w1").retry_pause(Duration::from_millis(1));
    let working = spawn(worker.run(async move |item, batch| {
        if std::mem::take(&mut fails) {
            return Err("not now".into());
        }
        sender.send((item.path.clone(), batch.text()?.to_owned())).map_err(Into::into)
    }));
    for text in ["a", "b", "c"] {
        bench.client.stream("jobs/1").append(text).await.unwrap();
        let (path, got) = done.recv().await.unwrap();
        assert_eq!((path.as_str(), got.as_str()), ("jobs/1", text));
    }
    subscription.delete().await.unwrap();
    let exit = working.await.unwrap();
    assert_matches!(exit, WorkerExit::Subscription(SubscriptionError::NotFound { .. }));
}

#[tokio::test]
async fn work_that_was_trimmed_is_acknowledged() {
    let bench = Bench::start().await;
    let subscription = subscription(&bench).await;
    let job = bench.stream("jobs/1", "text/plain").await;
    job.append("a").await.unwrap();
    let end = job.trim("now").await.unwrap().next_offset;
    let working = spawn(subscription.worker("w1").run(async |_, _| panic!("there is no data")));
    while subscription.get().await.unwrap().streams[0].acked_offset != end {
        assert!(bench.proxy.seen("POST") < 20, "the worker claims the same work again and again");
    }
    working.abort();
}

#[tokio::test]
async fn a_lease_is_for_one_worker() {
    let bench = Bench::start().await;
    let subscription = subscription(&bench).await;
    let job = bench.stream("jobs/1", "text/plain").await;
    let error = subscription.claim("w1").await.unwrap_err();
    assert_matches!(error, SubscriptionError::NoPendingWork { .. });
    job.append("a").await.unwrap();
    let lease = subscription.claim("w1").await.unwrap();
    let error = subscription.claim("w2").await.unwrap_err();
    let SubscriptionError::AlreadyClaimed { holder, .. } = error else { panic!("{error}") };
    assert_eq!(holder, "w1");
    lease.heartbeat().await.unwrap();
    lease.release().await.unwrap();
    let error = lease.heartbeat().await.unwrap_err();
    assert_matches!(error, SubscriptionError::Fenced { .. });
    let info = subscription.get().await.unwrap();
    assert_eq!((info.kind.as_str(), info.wake_stream.as_deref()), ("pull-wake", Some("wakes")));
}

#[tokio::test]
async fn existing_data_is_skipped_only_by_choice() {
    let bench = Bench::start().await;
    let job = bench.stream("jobs/1", "text/plain").await;
    job.append("old").await.unwrap();
    let spec = SubscriptionSpec::workers().pattern("jobs/*");
    let error = bench.client.subscription("undecided").create(&spec).await.unwrap_err();
    let SubscriptionError::Conflict { code, detail, .. } = error else { panic!("{error}") };
    assert_eq!(code.as_deref(), Some("from_required"));
    assert!(detail.contains("-1") && detail.contains("now"), "{detail}");
    for (from, expected) in [("-1", "old"), ("now", "new")] {
        let subscription = bench.client.subscription(from);
        subscription.create(&spec.clone().from(from)).await.unwrap();
        subscription.create(&spec).await.unwrap();
        job.append("new").await.unwrap();
        let (sender, mut done) = mpsc::unbounded_channel();
        let worker = subscription.worker("w").single_request();
        let working = spawn(worker.run(async move |_, batch| Ok(sender.send(batch.data.clone())?)));
        assert_eq!(done.recv().await.unwrap(), expected);
        working.abort();
    }
}

#[tokio::test]
async fn a_worker_names_a_server_without_holds() {
    const DESCRIPTION: &str =
        r#"{"id":"jobs","type":"pull-wake","streams":[],"lease_ttl_ms":1000,"status":"active"}"#;
    for status in [404, 405] {
        let bench = Bench::start().await;
        bench.proxy.script("POST", &[Fault::Text(status, "no such request")]);
        bench.proxy.script("GET", &[Fault::Text(200, DESCRIPTION)]);
        let exit = bench.client.subscription("jobs").worker("w").run(async |_, _| Ok(())).await;
        assert_matches!(exit, WorkerExit::NoHolds { .. });
    }
}
