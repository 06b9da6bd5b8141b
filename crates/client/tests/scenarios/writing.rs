//! The writer writes each item once and in order, whatever faults the requests meet.

use std::assert_matches;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use streamkeeper_client::{AppendError, WriterError};
use streamkeeper_testkit_http::Setup;
use tokio::sync::Notify;

use crate::kit::{Bench, Fault, quick};

#[tokio::test]
async fn items_are_written_once_and_in_order_over_every_fault() {
    let faults = [
        Fault::DropAnswer,
        Fault::Drop,
        Fault::Answer(500, ""),
        Fault::Repeat,
        Fault::Answer(429, "retry-after: 0\r\n"),
        Fault::Delay(Duration::from_millis(3)),
        Fault::Truncate(0),
    ];
    for (content_type, in_flight) in [("application/json", 1), ("application/json", 5)] {
        // With several requests in flight, one of them can meet many faults in a row.
        let bench = Bench::with(Setup::default(), quick().max_retries(None)).await;
        let stream = bench.stream("a", content_type).await;
        for fault in faults.iter().cycle().take(35) {
            bench.proxy.script("POST", std::slice::from_ref(fault));
        }
        let writer = stream.writer("w").max_batch_items(3).max_in_flight(in_flight);
        let writer = writer.linger(Duration::ZERO).start().unwrap();
        let mut receipts = Vec::new();
        for number in 0..150_u32 {
            receipts.push(writer.append_acked(number.to_string()).await.unwrap());
        }
        let end = writer.close().await.unwrap();
        for receipt in receipts {
            receipt.await.unwrap();
        }
        let all = bench.direct.stream("a").read_json::<u32>("-1").await.unwrap();
        assert_eq!(all.items, (0..150).collect::<Vec<_>>());
        assert!(all.closed && end == Some(all.next_offset));
        let stats = writer.stats();
        assert_eq!((stats.appended, stats.acknowledged), (150, 150));
        assert!(stats.duplicates > 0, "answers were lost");
    }
}

#[tokio::test]
async fn bytes_follow_each_other_and_detach_leaves_the_stream_open() {
    let bench = Bench::start().await;
    let stream = bench.stream("a", "text/plain").await;
    let writer = stream.writer("w").start().unwrap();
    for text in ["one,", "two,", "three"] {
        writer.append(text).await.unwrap();
    }
    writer.detach().await.unwrap();
    writer.detach().await.unwrap();
    assert_matches!(writer.append("late").await, Err(WriterError::Stopped));
    assert_eq!(bench.content("a").await, "one,two,three");
    assert!(!stream.head().await.unwrap().closed);
}

#[tokio::test]
async fn closing_again_succeeds_only_without_new_data() {
    let bench = Bench::start().await;
    let writer = bench.stream("a", "text/plain").await.writer("w").start().unwrap();
    let end = writer.close_with("last").await.unwrap();
    assert_eq!(writer.close_with("last").await.unwrap(), end);
    assert_eq!(writer.close().await.unwrap(), end);
    assert_matches!(writer.close_with("later").await, Err(WriterError::Stopped));
    assert_eq!(bench.content("a").await, "last");
}

#[tokio::test]
async fn accepted_items_are_sent_after_the_handles_are_dropped() {
    let bench = Bench::start().await;
    let stream = bench.stream("a", "text/plain").await;
    let writer = stream.writer("w").linger(Duration::from_secs(3600)).start().unwrap();
    let receipt = writer.append_acked("x").await.unwrap();
    drop(writer);
    receipt.await.unwrap();
    assert_eq!(bench.content("a").await, "x");
}

#[tokio::test]
async fn an_item_that_is_no_json_spoils_nothing() {
    let bench = Bench::start().await;
    let stream = bench.stream("a", "application/json").await;
    let writer = stream.writer("w").start().unwrap();
    writer.append("1").await.unwrap();
    for bad in ["", "{", "1,2", "]"] {
        let error = writer.append(bad).await.unwrap_err();
        assert_matches!(error, WriterError::InvalidItem(_), "{bad:?}: {error}");
    }
    writer.append("[2,3]").await.unwrap();
    writer.flush().await.unwrap();
    assert_eq!(bench.content("a").await, "[1,[2,3]]");
}

#[tokio::test]
async fn back_pressure_waits_for_acknowledgements() {
    let bench = Bench::start().await;
    let stream = bench.stream("a", "text/plain").await;
    let gate = Arc::new(Notify::new());
    bench.proxy.script("POST", &[Fault::Hold(gate.clone())]);
    let writer = stream.writer("w").max_unacknowledged_bytes(4).linger(Duration::ZERO);
    let writer = writer.start().unwrap();
    writer.append("1234").await.unwrap();
    let mut blocked = Box::pin(writer.append("5"));
    assert!(futures::poll!(&mut blocked).is_pending());
    gate.notify_one();
    blocked.await.unwrap();
    // An item larger than the limit waits until everything else is acknowledged.
    writer.append("larger than four").await.unwrap();
    writer.flush().await.unwrap();
    assert_eq!(bench.content("a").await, "12345larger than four");
}

#[tokio::test]
async fn a_writer_that_was_fenced_fails_with_everything_it_has() {
    let bench = Bench::start().await;
    let stream = bench.stream("a", "text/plain").await;
    let unwritten = Arc::new(Mutex::new(Vec::new()));
    let seen = unwritten.clone();
    let writer = stream.writer("w").on_error(move |_, lists| seen.lock().extend(lists));
    let writer = writer.start().unwrap();
    writer.append("1").await.unwrap();
    writer.flush().await.unwrap();
    let later = writer.epoch() + 1;
    let other = stream.writer("w").epoch(later).start().unwrap();
    other.append("2").await.unwrap();
    other.flush().await.unwrap();
    let receipt = writer.append_acked("3").await.unwrap();
    for error in [receipt.await.unwrap_err(), writer.flush().await.unwrap_err()] {
        let WriterError::Failed { error, outcome_unknown: false } = error else {
            panic!("{error}")
        };
        assert_matches!(error, AppendError::StaleEpoch { current, .. } if current == later);
    }
    let lists = unwritten.lock().clone();
    assert!(lists.len() == 1 && lists[0].items == ["3"] && !lists[0].outcome_unknown);
    assert!(writer.resume().is_err() && writer.append("4").await.is_err());
    assert_eq!(bench.content("a").await, "12");
}

#[tokio::test]
async fn a_batch_remains_in_doubt_after_a_rate_limit_and_is_resumed_once() {
    let bench = Bench::with(Setup::default(), quick().max_retries(Some(1))).await;
    let stream = bench.stream("a", "text/plain").await;
    bench.proxy.script("POST", &[Fault::DropAnswer, Fault::Answer(429, "")]);
    let writer = stream.writer("w").epoch(0).start().unwrap();
    let error = writer.append_acked("1").await.unwrap().await.unwrap_err();
    assert!(error.is_retryable() && error.outcome_unknown(), "{error}");
    writer.resume().unwrap();
    writer.append("2").await.unwrap();
    writer.flush().await.unwrap();
    assert_eq!((writer.epoch(), bench.content("a").await.as_str()), (0, "12"));
}

#[tokio::test]
async fn a_batch_remains_in_doubt_if_it_is_refused_after_a_resumption() {
    let bench = Bench::with(Setup::default(), quick().max_retries(Some(0))).await;
    let stream = bench.stream("a", "text/plain").await;
    bench.proxy.script("POST", &[Fault::DropAnswer, Fault::Answer(413, "")]);
    let writer = stream.writer("w").epoch(0).start().unwrap();
    writer.append("1").await.unwrap();
    assert!(writer.flush().await.unwrap_err().is_retryable());
    writer.resume().unwrap();
    let error = writer.flush().await.unwrap_err();
    assert!(!error.is_retryable() && error.outcome_unknown(), "{error}");
    assert_eq!(bench.content("a").await, "1");
}

#[tokio::test]
async fn a_claim_raises_the_epoch() {
    let bench = Bench::start().await;
    let stream = bench.stream("a", "text/plain").await;
    stream.append("1").producer("w", 7, 0).await.unwrap();
    let writer = stream.writer("w").auto_claim(true).max_batch_items(1).start().unwrap();
    for text in ["2", "3", "4"] {
        writer.append(text).await.unwrap();
    }
    writer.flush().await.unwrap();
    assert!(writer.epoch() > 7);
    assert_eq!(bench.content("a").await, "1234");
}

#[tokio::test]
async fn a_writer_that_may_not_claim_an_epoch_fences_no_other() {
    let bench = Bench::start().await;
    let stream = bench.stream("a", "text/plain").await;
    stream.append("1").producer("w", 7, 0).await.unwrap();
    let writer = stream.writer("w").auto_claim(false).start().unwrap();
    writer.append("2").await.unwrap();
    let error = writer.flush().await.unwrap_err();
    let stale = matches!(&error, WriterError::Failed { error: AppendError::StaleEpoch { .. }, .. });
    assert!(stale, "{error}");
    stream.append("3").producer("w", 7, 1).await.unwrap();
}

#[tokio::test]
async fn a_writer_of_a_stream_that_is_closed_or_missing_says_so() {
    let bench = Bench::start().await;
    let stream = bench.stream("a", "text/plain").await;
    let writer = stream.writer("w").start().unwrap();
    stream.close().await.unwrap();
    writer.append("x").await.unwrap();
    let error = writer.close().await.unwrap_err();
    let closed = matches!(&error, WriterError::Failed { error: AppendError::Closed { .. }, .. });
    assert!(closed, "{error}");
    let missing = bench.client.stream("none").writer("w").start().unwrap();
    let error = missing.append("x").await.unwrap_err();
    assert!(error.to_string().contains("does not exist. Create it first."), "{error}");
}

#[test]
fn impossible_options_are_named() {
    let client = streamkeeper_client::Client::new("http://localhost:1").unwrap();
    let stream = client.stream("a");
    for (builder, option) in [
        (stream.writer(""), "producer_id"),
        (stream.writer("w").epoch(1 << 53), "epoch"),
        (stream.writer("w").max_batch_items(0), "max_batch_items"),
        (stream.writer("w").max_batch_bytes(0), "max_batch_bytes"),
        (stream.writer("w").max_item_bytes(0), "max_item_bytes"),
        (stream.writer("w").max_in_flight(0), "max_in_flight"),
        (stream.writer("w").max_unacknowledged_bytes(0), "max_unacknowledged_bytes"),
    ] {
        assert_eq!(builder.start().unwrap_err().option(), option);
    }
}

#[tokio::test]
async fn a_panic_in_the_task_is_an_error_of_every_handle() {
    let bench = Bench::start().await;
    let stream = bench.stream("a", "text/plain").await;
    let broken = streamkeeper_client::Value::computed(|| async { panic!("the vault is on fire") });
    let stream = stream.with_header(http::header::AUTHORIZATION, broken);
    let errors = Arc::new(Mutex::new(Vec::new()));
    let recorder = errors.clone();
    let writer = stream.with_content_type("text/plain").writer("w").linger(Duration::ZERO);
    let writer = writer.on_error(move |error, unwritten| {
        recorder.lock().push((error.to_string(), unwritten.len()));
        panic!("and so is this");
    });
    let writer = writer.start().unwrap();
    let receipt = writer.append_acked("x").await.unwrap();
    let panicked = |error: &WriterError| {
        let WriterError::Panicked { panic, .. } = error else { panic!("{error}") };
        assert!(panic.contains("the vault is on fire"), "{panic}");
    };
    panicked(&receipt.await.unwrap_err());
    panicked(&writer.flush().await.unwrap_err());
    panicked(&writer.append("y").await.unwrap_err());
    assert_eq!(errors.lock().len(), 1);
    assert_eq!(bench.content("a").await, "");
}
