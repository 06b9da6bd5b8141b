//! Values are computed for each request, and again after a 401.

use std::assert_matches;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use http::header::AUTHORIZATION;
use streamkeeper_client::{ReadError, RequestError, Value};

use crate::kit::{Bench, Fault};

fn counting() -> (Value, Arc<AtomicUsize>) {
    let count = Arc::new(AtomicUsize::new(0));
    let counter = count.clone();
    let value = Value::computed(move || {
        let number = counter.fetch_add(1, Ordering::Relaxed);
        async move { Ok(format!("Bearer {number}")) }
    });
    (value, count)
}

#[tokio::test]
async fn a_token_is_asked_for_once_more_after_a_401() {
    let bench = Bench::start().await;
    let (token, asked) = counting();
    let stream = bench.stream("a", "text/plain").await.with_header(AUTHORIZATION, token);
    bench.proxy.script("GET", &[Fault::Answer(401, "")]);
    stream.read("-1").await.unwrap();
    assert_eq!((asked.load(Ordering::Relaxed), bench.proxy.seen("GET")), (2, 2));
    bench.proxy.script("GET", &[Fault::Answer(401, ""), Fault::Answer(401, "")]);
    let error = stream.read("-1").await.unwrap_err();
    assert_matches!(error, ReadError::Request(RequestError::Unauthorized { .. }));
    assert_eq!(bench.proxy.seen("GET"), 4, "not a third time");
}

#[tokio::test]
async fn a_fixed_token_is_not_tried_again() {
    let bench = Bench::start().await;
    let stream = bench.stream("a", "text/plain").await.with_header(AUTHORIZATION, "Bearer x");
    bench.proxy.script("GET", &[Fault::Answer(401, "")]);
    stream.read("-1").await.unwrap_err();
    assert_eq!(bench.proxy.seen("GET"), 1);
}

#[tokio::test]
async fn a_failure_to_get_a_token_is_retried_and_then_reported() {
    let bench = Bench::start().await;
    let asked = Arc::new(AtomicUsize::new(0));
    let token = Value::computed(move || {
        let is_sealed = asked.fetch_add(1, Ordering::Relaxed) < 8;
        async move { if is_sealed { Err("the vault is sealed".into()) } else { Ok("t".into()) } }
    });
    let stream = bench.stream("a", "text/plain").await.with_header(AUTHORIZATION, token);
    let error = stream.read("-1").await.unwrap_err();
    assert!(error.to_string().contains("the vault is sealed"), "{error}");
    assert_eq!(bench.proxy.seen("GET"), 0);
    stream.read("-1").await.unwrap();
}
