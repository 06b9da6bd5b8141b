//! Workers of a pull-wake subscription.

use std::assert_matches;
use std::time::Duration;

use streamkeeper_client::{SubscriptionError, SubscriptionSpec};
use streamkeeper_testkit::spawn;
use tokio::sync::mpsc;

use crate::kit::Bench;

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
    bench.client.stream("wakes").close().await.unwrap();
    working.await.unwrap();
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
