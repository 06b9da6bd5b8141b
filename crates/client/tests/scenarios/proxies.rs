//! A proxy responds in the server's place. Only the server can say that something is gone or stored.

use std::time::Duration;

use futures::{StreamExt, TryStreamExt};
use streamkeeper_client::{AppendError, CreateError, Live, ReadError, RequestError, StreamError};
use streamkeeper_testkit::within;
use streamkeeper_testkit_http::Setup;

use crate::kit::{Bench, Fault, quick};

/// Responses of proxies without a route, of portals and of gateways.
const FOREIGN: [Fault; 10] = [
    Fault::Answer(404, "content-type: text/plain\r\n"),
    Fault::Answer(404, "content-type: application/json\r\n"),
    Fault::Answer(404, "content-type: application/problem+json\r\n"),
    Fault::Answer(410, ""),
    Fault::Answer(409, "content-type: application/json\r\n"),
    Fault::Answer(405, ""),
    Fault::Answer(302, "location: /login\r\n"),
    Fault::Answer(200, "content-type: text/html\r\n"),
    Fault::Answer(200, "content-type: application/json\r\n"),
    Fault::Answer(204, ""),
];

/// A client that outlasts all of [`FOREIGN`]. The server ends its live reads soon.
async fn start() -> Bench {
    let mut setup = Setup::default();
    setup.options.long_poll_timeout = Duration::from_millis(50);
    setup.options.sse_lifetime = Duration::from_millis(50);
    Bench::with(setup, quick().max_retries(Some(20))).await
}

/// Lets the proxy respond to the next requests, and then appends.
async fn interrupt(bench: &Bench, data: &'static str) {
    bench.proxy.script("", &FOREIGN);
    while !bench.proxy.is_done() {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    bench.direct.stream("a").append(data).await.unwrap();
}

#[tokio::test]
async fn a_follower_continues_from_any_offset_until_the_stream_is_deleted() {
    for live in [Live::Sse, Live::LongPoll] {
        for from in ["-1", "now", "end"] {
            let bench = start().await;
            let stream = bench.stream("a", "application/octet-stream").await;
            let end = bench.direct.stream("a").head().await.unwrap().next_offset;
            let mut batches = stream.follow(if from == "end" { end } else { from.into() }, live);
            assert!(batches.try_next().await.unwrap().unwrap().up_to_date);
            let next = async { batches.try_next().await.expect(from).unwrap() };
            let both = async { tokio::join!(next, interrupt(&bench, "later")) };
            assert_eq!(within(from, both).await.0.data, "later");
            bench.direct.stream("a").delete().await.unwrap();
            let end = batches.next().await;
            assert!(matches!(end, Some(Err(ReadError::NotFound { .. }))), "{end:?}");
        }
    }
}

#[tokio::test]
async fn a_follower_of_many_streams_continues() {
    let bench = start().await;
    bench.stream("a", "text/plain").await;
    let mut batches = bench.client.follow_many("now").prefix("a");
    assert!(batches.try_next().await.unwrap().unwrap().up_to_date);
    let next = async {
        loop {
            let updates = batches.try_next().await.unwrap().unwrap().updates;
            if let Some(update) = updates.into_iter().find(|update| !update.data.is_empty()) {
                return update.data;
            }
        }
    };
    let both = async { tokio::join!(next, interrupt(&bench, "later")) };
    assert_eq!(within("the update", both).await.0, "later");
}

#[tokio::test]
async fn a_writer_stores_each_item_once() {
    let bench = start().await;
    let writer = bench.stream("a", "text/plain").await.writer("w").start().unwrap();
    bench.proxy.script("POST", &FOREIGN);
    writer.append("one").await.unwrap();
    writer.detach().await.unwrap();
    assert!(bench.proxy.is_done());
    assert_eq!(bench.content("a").await, "one");
}

#[tokio::test]
async fn a_plain_append_has_an_unknown_outcome_and_a_deletion_is_repeated() {
    let bench = start().await;
    let stream = bench.stream("a", "text/plain").await;
    for fault in FOREIGN {
        bench.proxy.script("POST", std::slice::from_ref(&fault));
        let error = stream.append("lost").await.unwrap_err();
        assert!(error.is_retryable() && error.outcome_unknown(), "{fault:?}: {error}");
    }
    bench.proxy.script("DELETE", &FOREIGN);
    stream.delete().await.unwrap();
    assert!(matches!(stream.head().await, Err(StreamError::NotFound { .. })));
}

#[tokio::test]
async fn a_gateway_may_refuse_the_credential_or_the_size() {
    let bench = start().await;
    let stream = bench.stream("a", "text/plain").await;
    bench.proxy.script("POST", &[401, 403, 413].map(|status| Fault::Answer(status, "")));
    let append = async || stream.append("x").await.unwrap_err();
    assert!(matches!(append().await, AppendError::Request(RequestError::Unauthorized { .. })));
    assert!(matches!(append().await, AppendError::Request(RequestError::Forbidden { .. })));
    assert!(matches!(append().await, AppendError::TooLarge { .. }));
}

#[tokio::test]
async fn the_404_of_another_server_is_final() {
    const PAGE: &str = "stream-next-offset: 7\r\netag: \"L2E=:0:7\"\r\n\
                        cross-origin-resource-policy: cross-origin\r\n";
    let bench = start().await;
    bench.proxy.script("GET", &[Fault::Answer(200, PAGE), Fault::Answer(404, "")]);
    let stream = bench.client.stream("a");
    stream.read("-1").await.unwrap();
    assert!(matches!(stream.read("7").await, Err(ReadError::NotFound { .. })));
    assert_eq!(bench.proxy.seen("GET"), 2);
}

#[tokio::test]
async fn a_portal_confirms_no_write_before_the_server_is_known() {
    let bench = start().await;
    let stream = bench.stream("a", "text/plain").await.with_content_type("text/plain");
    bench.proxy.script("", &vec![Fault::Answer(200, "content-type: text/html\r\n"); 9]);
    assert!(matches!(stream.create().await, Err(CreateError::Request(_))));
    assert!(matches!(stream.append("x").await, Err(AppendError::Request(_))));
    assert!(matches!(stream.close().await, Err(AppendError::Request(_))));
    assert!(matches!(stream.delete().await, Err(StreamError::Request(_))));
}
