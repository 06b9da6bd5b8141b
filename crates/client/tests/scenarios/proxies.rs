//! A proxy responds in the server's place. Only the server can say that something is gone or
//! stored.

use std::assert_matches;
use std::sync::Arc;
use std::time::Duration;

use futures::future::try_join_all;
use futures::{StreamExt, TryStreamExt};
use streamkeeper_client::{
    AppendError, Client, Live, ReadError, RequestError, StreamError, SubscriptionSpec,
};
use streamkeeper_testkit::{spawn, within};
use streamkeeper_testkit_http::Setup;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Barrier;

use crate::kit::{Bench, Fault, quick};

/// Responses of proxies without a route, of portals and of gateways.
const FOREIGN: [Fault; 10] = [
    Fault::Answer(404, "content-type: text/plain\r\n"),
    Fault::Answer(404, "content-type: application/json\r\n"),
    Fault::Answer(404, "content-type: application/problem+json\r\n"),
    Fault::Answer(410, ""),
    Fault::Answer(409, "content-type: text/html\r\n"),
    Fault::Answer(303, "location: /login\r\n"),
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
async fn a_filter_holds_behind_a_proxy_that_drops_it() {
    for live in [Live::Sse, Live::LongPoll] {
        let bench = start().await;
        let stream = bench.stream("a", "application/json").await;
        stream.append(r#"[{"n":1},{"n":2,"s":"],"},3,{"n":0},{"n":4}]"#).await.unwrap();
        bench.proxy.script("GET", &vec![Fault::Omit("&where=n%3E1"); 1000]);
        let filtered = stream.clone().with_parameter("where", "n>1");
        let mut batches = filtered.follow("-1", live);
        let first = within("a page", batches.try_next()).await.unwrap().unwrap();
        assert_eq!(first.text().unwrap(), r#"[{"n":2,"s":"],"},{"n":4}]"#);

        let end = stream.append(r#"{"n":1}"#).await.unwrap().next_offset.unwrap();
        let skipped = filtered.read(first.next_offset).await.unwrap();
        assert_eq!((skipped.text().unwrap(), &skipped.next_offset), ("", &end));

        stream.append(r#"[{"n":5},{"n":1}]"#).await.unwrap();
        stream.close().await.unwrap();
        let rest: Vec<_> = within("the end", batches.try_collect()).await.unwrap();
        let rest: String = rest.iter().map(|batch| batch.text().unwrap()).collect();
        assert_eq!(rest, r#"[{"n":5}]"#, "{live:?}");
        assert!(bench.proxy.lines("GET").iter().all(|line| line.contains("&where=n%3E1")));
    }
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
            assert_matches!(end, Some(Err(ReadError::Deleted { .. })));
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
    assert_matches!(stream.head().await, Err(StreamError::NotFound { .. }));
}

#[tokio::test]
async fn a_gateway_may_refuse_the_credential_or_the_size() {
    let bench = start().await;
    let stream = bench.stream("a", "text/plain").await;
    bench.proxy.script("POST", &[401, 403, 413].map(|status| Fault::Answer(status, "")));
    let append = async || stream.append("x").await.unwrap_err();
    assert_matches!(append().await, AppendError::Request(RequestError::Unauthorized { .. }));
    assert_matches!(append().await, AppendError::Request(RequestError::Forbidden { .. }));
    assert_matches!(append().await, AppendError::TooLarge { .. });
}

#[tokio::test]
async fn the_first_request_of_a_client_outlasts_a_proxy() {
    for fault in FOREIGN {
        let bench = Bench::start().await;
        let stream = bench.client.stream("a");
        let once = |method| bench.proxy.script(method, std::slice::from_ref(&fault));
        once("PUT");
        assert!(stream.create().data("x").await.unwrap().created, "{fault:?}");
        once("HEAD");
        stream.head().await.unwrap();
        once("GET");
        assert_eq!(bench.client.list("").page().await.unwrap().streams.len(), 1, "{fault:?}");
        assert!(bench.proxy.is_done());
    }
}

#[tokio::test]
async fn our_own_responses_need_no_second_request() {
    let bench = Bench::start().await;
    let stream = bench.stream("a", "text/plain").await;
    stream.delete().await.unwrap();
    assert_matches!(stream.head().await, Err(StreamError::NotFound { .. }));
    assert_eq!(bench.proxy.seen("GET"), 0);
}

#[tokio::test]
async fn a_get_confirms_the_bare_responses_of_another_server() {
    let bench = Bench::start().await;
    let stream = bench.stream("a", "text/plain").await;
    let missing = Fault::Text(404, "Stream not found");
    bench.proxy.script("", &[Fault::Answer(404, ""), missing.clone()]);
    assert_matches!(stream.head().await, Err(StreamError::NotFound { .. }));
    bench.proxy.script("", &[Fault::Pass, Fault::Answer(204, ""), missing.clone()]);
    stream.delete().await.unwrap();
    bench.proxy.script("", &[missing]);
    assert_matches!(stream.read("7").await, Err(ReadError::NotFound { .. }));
    assert_eq!(bench.proxy.seen(""), 6);
}

#[tokio::test]
async fn a_bare_204_changes_no_subscription_of_ours() {
    let bench = Bench::start().await;
    bench.stream("wakes", "application/json").await;
    let subscription = bench.client.subscription("s");
    subscription.create(&SubscriptionSpec::pull_wake("wakes").pattern("in/*")).await.unwrap();
    bench.proxy.script("POST", &[Fault::Answer(204, "")]);
    subscription.add_streams(&["more"]).await.unwrap();
    assert_eq!(subscription.get().await.unwrap().streams.len(), 1);
}

#[tokio::test]
async fn refusals_that_no_retry_changes_name_their_cure() {
    let bench = Bench::start().await;
    let stream = bench.stream("a", "text/plain").await;
    for (fault, said) in [
        (Fault::Answer(301, "location: https://b.example/a?key=1\r\n"), "to https://b.example/a. "),
        (Fault::Answer(414, "content-type: text/html\r\n"), "use a prefix"),
        (Fault::Answer(431, ""), "use a prefix"),
        (Fault::Text(400, "Empty parameter"), "Empty parameter"),
    ] {
        bench.proxy.script("GET", &[fault]);
        let error = stream.follow("-1", Live::Auto).try_next().await.unwrap_err();
        assert!(!error.is_retryable() && error.to_string().contains(said), "{error}");
    }
}

/// Responds to one request, after all connections of `together` have one. Then it is silent.
async fn respond_once(mut connection: TcpStream, together: Option<Arc<Barrier>>) {
    assert!(connection.read(&mut [0; 1024]).await.unwrap() > 0);
    if let Some(together) = together {
        together.wait().await;
    }
    connection.write_all(b"HTTP/1.1 204 OK\r\nstream-next-offset: 1\r\n\r\n").await.unwrap();
    let _ = tokio::io::copy(&mut connection, &mut tokio::io::sink()).await;
}

#[tokio::test]
async fn the_attempt_after_a_silence_avoids_the_idle_connections() {
    const IDLE: usize = 4;
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    spawn(async move {
        let together = Arc::new(Barrier::new(IDLE));
        for number in 0..2 * IDLE {
            let (connection, _) = listener.accept().await.unwrap();
            spawn(respond_once(connection, (number < IDLE).then(|| together.clone())));
        }
    });
    let builder = Client::builder(url).timeout(Duration::from_secs(2));
    let stream = builder.retry(quick().max_retries(Some(1))).build().unwrap().stream("a");
    try_join_all((0..IDLE).map(|_| stream.head())).await.unwrap();
    stream.head().await.unwrap();
}
