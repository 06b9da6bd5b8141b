//! Checks which requests are retried.

use std::assert_matches;

use streamkeeper_client::{AppendError, ReadError, RequestError, RetryPolicy};

use crate::kit::{Bench, Fault, quick};

const RETRY_SOON: &str = "retry-after: 0\r\n";

#[tokio::test]
async fn a_read_survives_whatever_passes() {
    for faults in [
        vec![Fault::Answer(500, "")],
        vec![Fault::Answer(503, ""), Fault::Answer(502, "")],
        vec![Fault::Answer(429, RETRY_SOON)],
        vec![Fault::Drop],
        vec![Fault::Drop, Fault::DropAnswer, Fault::Answer(504, "")],
        vec![Fault::Truncate(3)],
        vec![Fault::Repeat],
    ] {
        let bench = Bench::start().await;
        let stream = bench.stream("a", "text/plain").await;
        bench.direct.stream("a").append("hello").await.unwrap();
        bench.proxy.script("GET", &faults);
        let page = stream.read("-1").await.unwrap();
        assert_eq!(page.text().unwrap(), "hello", "{faults:?}");
        assert!(bench.proxy.is_done(), "{faults:?}");
    }
}

#[tokio::test]
async fn an_append_is_repeated_only_if_it_cannot_have_been_executed() {
    for (fault, content) in [
        (Fault::Answer(429, RETRY_SOON), Ok("x")),
        // The append may have been executed, so the caller must decide.
        (Fault::Answer(500, ""), Err("")),
        (Fault::Answer(503, ""), Err("")),
        (Fault::Drop, Err("")),
        (Fault::DropAnswer, Err("x")),
    ] {
        let bench = Bench::start().await;
        let stream = bench.stream("a", "text/plain").await;
        bench.proxy.script("POST", std::slice::from_ref(&fault));
        let result = stream.append("x").await;
        let content = match content {
            Ok(content) => {
                result.unwrap();
                content
            }
            Err(content) => {
                let error = result.unwrap_err();
                assert!(error.outcome_unknown() && error.is_retryable(), "{fault:?}: {error}");
                content
            }
        };
        assert_eq!(bench.content("a").await, content, "{fault:?}");
    }
}

#[tokio::test]
async fn an_append_that_is_idempotent_or_allowed_is_repeated() {
    let bench = Bench::start().await;
    let stream = bench.stream("a", "text/plain").await;
    bench.proxy.script("POST", &[Fault::DropAnswer, Fault::Answer(500, "")]);
    let appended = stream.append("x").producer("p", 0, 0).await.unwrap();
    assert!(appended.duplicate, "the first attempt was executed");
    bench.proxy.script("POST", &[Fault::Answer(500, "")]);
    stream.append("y").repeat().await.unwrap();
    bench.proxy.script("POST", &[Fault::DropAnswer]);
    stream.close().await.unwrap();
    assert_eq!(bench.content("a").await, "xy");
}

#[tokio::test]
async fn final_answers_are_not_retried() {
    let bench = Bench::start().await;
    let error = bench.client.stream("none").read("-1").await.unwrap_err();
    assert!(matches!(error, ReadError::NotFound { .. }) && !error.is_retryable());
    assert!(error.to_string().contains("/v1/stream/none"), "{error}");
    let stream = bench.stream("a", "text/plain").await;
    let error = stream.read("no offset").await.unwrap_err();
    assert_matches!(error, ReadError::InvalidOffset { .. });
    bench.proxy.script("GET", &[Fault::Answer(403, "")]);
    let error = stream.read("-1").await.unwrap_err();
    assert_matches!(error, ReadError::Request(RequestError::Forbidden { .. }));
    assert_eq!(bench.proxy.seen("GET"), 3);
}

#[tokio::test]
async fn retries_end() {
    let bench = Bench::with(Default::default(), quick().max_retries(Some(2))).await;
    let stream = bench.stream("a", "text/plain").await;
    bench.proxy.script("GET", &vec![Fault::Answer(500, ""); 9]);
    let error = stream.read("-1").await.unwrap_err();
    assert!(error.is_retryable(), "{error}");
    assert_eq!(bench.proxy.seen("GET"), 3);
    let bench = Bench::with(Default::default(), RetryPolicy::never()).await;
    let stream = bench.stream("a", "text/plain").await;
    bench.proxy.script("GET", &[Fault::Answer(429, "retry-after: 17\r\n")]);
    let error = stream.read("-1").await.unwrap_err();
    let ReadError::Request(RequestError::RateLimited { retry_after, .. }) = error else {
        panic!("{error}")
    };
    assert_eq!(retry_after.map(|after| after.as_secs()), Some(17));
}

#[tokio::test]
async fn a_server_that_is_away_is_a_network_error() {
    let bench = Bench::start().await;
    let stream = bench.stream("a", "text/plain").await.with_content_type("text/plain");
    drop(bench.proxy);
    let error = stream.append("x").await.unwrap_err();
    assert_matches!(error, AppendError::Request(RequestError::Network { .. }));
    assert!(error.is_retryable() && !error.outcome_unknown(), "nothing was sent: {error}");
}

#[tokio::test]
async fn a_deletion_whose_answer_was_lost_is_a_success() {
    let bench = Bench::start().await;
    let stream = bench.stream("a", "text/plain").await;
    bench.proxy.script("DELETE", &[Fault::DropAnswer]);
    stream.delete().await.unwrap();
    assert!(stream.delete().await.is_err(), "it was deleted before this call");
}
