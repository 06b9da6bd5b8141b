//! The memory for responses that clients do not read is bounded, for all kinds of reads. Data
//! shared by many readers counts once.

use std::time::Duration;

use futures::FutureExt;
use http_body_util::BodyExt;
use streamkeeper::SystemConfig;
use streamkeeper::server::ServerExt;
use streamkeeper_http::{HttpConfig, StreamService};
use streamkeeper_testkit::stream::MOUNT;
use streamkeeper_testkit::{Stream, eventually};
use streamkeeper_testkit_http::{InProcess, Setup};

/// The size of one message, which exceeds the socket buffers. Encoded in base64, it uses the whole
/// limit.
const MESSAGE: usize = 24 << 20;

/// Starts a server whose limit allows one such event. `recent_bytes` is the size of the tail
/// caches.
async fn start(recent_bytes: usize) -> (InProcess, Stream) {
    let options = HttpConfig::default()
        .max_body_bytes(MESSAGE)
        .outgoing_bytes(MESSAGE / 3 * 4 + 64)
        .outgoing_patience(Duration::from_millis(50));
    let config = SystemConfig::default().recent_bytes(recent_bytes);
    let server = Setup { options, config, ..Setup::default() }.start().await;
    let stream = Stream::create(server.address, "application/octet-stream").await;
    stream.append(vec![b'x'; MESSAGE]).await;
    (server, stream)
}

#[tokio::test]
async fn pages_are_refused_without_room_and_events_wait_for_it() {
    let (server, stream) = start(0).await;
    let second = Stream::create(server.address, "text/plain").await;
    second.append(vec![b'x'; 3 << 20]).await;
    // The reader has received the head, so its event exists and uses the whole limit until it is
    // read.
    let mut lazy = stream.sse("-1").await;
    for query in ["offset=-1", "offset=-1&live=long-poll"] {
        let refused = stream.read(query).await.expect_problem(503, "overloaded");
        assert!(refused.header("retry-after").is_some(), "{refused:?}");
    }
    let mut waiting = second.sse("-1").await;
    let (data, control) = lazy.step().await.unwrap();
    assert_eq!(data.unwrap().len(), MESSAGE / 3 * 4);
    assert!(control.up_to_date);
    let (data, _) = waiting.step().await.unwrap();
    assert_eq!(data.unwrap().len(), 3 << 20);
    eventually("there is room", async || stream.read("offset=-1").await.status == 200).await;
    let poll = stream.read("offset=-1&live=long-poll").await.expect(200);
    assert_eq!(poll.body.len(), MESSAGE);
}

#[tokio::test]
async fn an_event_that_many_readers_share_takes_its_room_once() {
    let (server, stream) = start(MESSAGE * 6).await;
    let mut readers = Vec::new();
    for _ in 0..3 {
        readers.push(stream.sse("-1").await);
    }
    let kept = server.keeper.tail_cache_bytes();
    assert!(kept as usize > MESSAGE / 3 * 7, "the message and its encoding count: {kept}");
    for mut reader in readers {
        let (data, _) = reader.step().await.unwrap();
        assert_eq!(data.unwrap().len(), MESSAGE / 3 * 4);
    }
    // The event is in the tail cache, and no longer counts against the limit.
    eventually("there is room", async || stream.read("offset=-1").await.status == 200).await;
}

#[tokio::test]
async fn the_newest_messages_of_many_streams_share_a_bounded_room() {
    let options = HttpConfig::default();
    let config = SystemConfig::default().recent_bytes(1 << 20);
    let server = Setup { options, config, ..Setup::default() }.start().await;
    for _ in 0..50 {
        let stream = Stream::create(server.address, "text/plain").await;
        stream.append(vec![b'x'; 300 << 10]).await;
        let (data, _) = stream.sse("-1").await.step().await.unwrap();
        assert_eq!(data.unwrap().len(), 300 << 10);
        let kept = server.keeper.tail_cache_bytes();
        assert!(kept <= 1 << 20, "{kept}");
    }
    assert!(server.keeper.tail_cache_bytes() > 0);
}

#[tokio::test]
async fn stalled_readers_leave_room_for_other_reads() {
    let options = HttpConfig::default().outgoing_bytes(4 << 20);
    let server = Setup { options: options.clone(), ..Setup::default() }.start().await;
    let stream = Stream::create(server.address, "application/json").await;
    let message = format!(r#"{{"n":1,"text":"{}"}}"#, "x".repeat(10_000));
    stream.append(format!("[{}]", vec![message; 500].join(","))).await;
    // Without sockets, whose buffers would take the responses.
    let streams = StreamService::open(server.keeper.clone(), options).at(MOUNT);
    let mut stalled = Vec::new();
    for query in ["where=n=1", "offset=-1", "page-size=100000"].repeat(6) {
        let request =
            http::Request::get(format!("{}?{query}", stream.path)).header("host", "localhost");
        let Ok(response) = streams.serve(request.body(String::new()).unwrap()).await;
        assert_eq!(response.status(), 200, "{query} beside {} others", stalled.len());
        stalled.push(response);
    }
    assert!(streams.internals().outgoing_bytes() <= 4 << 20);
}

#[tokio::test]
async fn a_body_that_is_no_longer_polled_keeps_only_the_memory_of_one_piece() {
    let server = Setup::default().start().await;
    let stream = Stream::create(server.address, "text/plain").await;
    for _ in 0..16 {
        stream.append("x".repeat(500_000)).await;
    }
    let streams = StreamService::open(server.keeper.clone(), HttpConfig::default()).at(MOUNT);
    let request = http::Request::get(&stream.path).header("host", "localhost");
    let Ok(response) = streams.serve(request.body(String::new()).unwrap()).await;
    let mut body = response.into_body();
    while body.frame().now_or_never().flatten().is_some() {}
    let holds_a_piece = async || (1..2 << 20).contains(&streams.internals().outgoing_bytes());
    eventually("the reservation shrinks", holds_a_piece).await;
}
