//! Appends with an idempotency key.

use std::assert_matches;

use futures::future::try_join_all;
use streamkeeper_client::{AppendError, RequestError};

use crate::kit::{Bench, Fault};

#[tokio::test]
async fn concurrent_appends_create_the_stream_and_store_one_message() {
    let bench = Bench::start().await;
    let append =
        |key: u32| bench.client.stream("a").append_json(&[key]).unwrap().idempotency_key(key);
    let all = try_join_all((0..8).map(|_| append(1).into_future())).await.unwrap();
    assert_eq!(all.iter().filter(|appended| appended.is_new()).count(), 1);

    let requests = bench.proxy.seen("");
    let second = append(2).await.unwrap();
    assert_eq!(bench.proxy.seen(""), requests + 1);
    assert_eq!(append(1).await.unwrap().next_offset, second.next_offset);
    assert_eq!(bench.content("a").await, "[[1],[2]]");
}

#[tokio::test]
async fn an_append_with_a_key_is_repeated_after_a_lost_response() {
    let bench = Bench::start().await;
    let stream = bench.stream("a", "text/plain").await;
    bench.proxy.script("POST", &[Fault::DropAnswer, Fault::Drop]);
    stream.append("one").idempotency_key("k").await.unwrap();
    assert!(bench.proxy.is_done());
    assert_eq!(bench.content("a").await, "one");

    let bound = stream.bind().await.unwrap();
    stream.delete().await.unwrap();
    let append = bound.append("two").idempotency_key("k");
    assert_matches!(append.await, Err(AppendError::NotFound { .. }));
    stream.append("two").content_type("text/csv").idempotency_key("k").await.unwrap();
    assert_eq!(stream.head().await.unwrap().content_type, "text/csv");
}

#[tokio::test]
async fn a_key_that_cannot_be_honoured_is_not_sent() {
    let bench = Bench::start().await;
    let append = bench.client.stream("a").append("one");
    for key in ["", "k ", "a\nb"] {
        let refused = append.clone().idempotency_key(key).await;
        assert_matches!(refused, Err(AppendError::Request(RequestError::Invalid { .. })));
    }
    let batch = bench.client.append_many([append.idempotency_key("k")]).await;
    assert_matches!(batch, Err(RequestError::Invalid { .. }));
    assert_eq!(bench.proxy.seen(""), 0);
}
