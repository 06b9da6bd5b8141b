//! Readers of large messages share them, wait for their turn, and delay nothing else.

use std::time::Duration;

use axum::body::Body;
use http_body_util::BodyExt;
use streamkeeper::SystemConfig;
use streamkeeper_http::{HttpConfig, StreamService};
use streamkeeper_testkit::stream::MOUNT;
use streamkeeper_testkit::{Request, Server, Stream, eventually, rig, spawn, within};
use streamkeeper_testkit_http::{InProcess, Setup};

const SIZE: usize = 300_000;

/// Starts a system without a tail cache, and a service with room for one large message. The service
/// has no sockets, whose buffers would take the responses.
async fn start() -> (InProcess, StreamService) {
    let config = SystemConfig::default().recent_bytes(0);
    let server = Setup { config, ..Setup::default() }.start().await;
    let options = HttpConfig::default().outgoing_bytes(SIZE).outgoing_patience(Duration::ZERO);
    let streams = StreamService::new(server.keeper.clone(), options).at(MOUNT);
    (server, streams)
}

fn photo() -> String {
    format!(r#"{{"type":"photo","url":"{}"}}"#, "x".repeat(SIZE))
}

async fn get(streams: &StreamService, target: &str) -> http::Response<Body> {
    let request = http::Request::get(target).header("host", "localhost");
    let Ok(response) = within(target, streams.serve(request.body(String::new()).unwrap())).await;
    response
}

/// Receives frames until they contain a photo, and keeps them like a stalled connection.
async fn receive_photo(mut body: Body) -> Vec<bytes::Bytes> {
    let mut frames: Vec<bytes::Bytes> = Vec::new();
    while frames.iter().map(|frame| frame.len()).sum::<usize>() < photo().len() {
        let frame = within("a frame", body.frame()).await.expect("the body continues");
        frames.extend(frame.unwrap().into_data());
    }
    let text = String::from_utf8(frames.concat()).unwrap();
    assert_eq!(text.matches(&photo()).count(), 1);
    frames
}

#[tokio::test]
async fn readers_at_the_tail_share_one_copy_in_every_mode() {
    for mode in ["sse", "sse&where=type=photo", "raw", "long-poll", "many"] {
        let (server, streams) = start().await;
        let stream = Stream::create(server.address, "application/json").await;
        let target = match mode {
            "many" => format!("{MOUNT}?prefix=&offset=-1&live=sse"),
            mode => format!("{}?offset=-1&live={mode}", stream.path),
        };
        let reader = |_| {
            let streams = streams.clone();
            let target = target.clone();
            spawn(async move { receive_photo(get(&streams, &target).await.into_body()).await })
        };
        let readers = Vec::from_iter((0..10).map(reader));
        eventually("all wait", async || streams.live_readers() == 10).await;
        stream.append(photo()).await;
        let held = futures::future::try_join_all(readers).await.unwrap();
        let bytes = streams.outgoing_bytes();
        assert!((SIZE..3 * SIZE).contains(&bytes), "{mode}: {bytes}");
        drop(held);
        eventually("the memory returns", async || streams.outgoing_bytes() == 0).await;
    }
}

#[tokio::test]
async fn a_live_reader_waits_for_its_turn_while_small_messages_and_erasures_pass() {
    let (server, streams) = start().await;
    let mut photos = Vec::new();
    for _ in 0..3 {
        photos.push(Stream::create(server.address, "application/json").await);
        photos.last().unwrap().append(photo()).await;
    }
    let target = |stream: &Stream, query| format!("{}?{query}", stream.path);
    let first = get(&streams, &target(&photos[0], "offset=-1&live=sse")).await;
    let stalled = receive_photo(first.into_body()).await;
    let held = streams.outgoing_bytes();
    let waiting = get(&streams, &target(&photos[1], "offset=-1&live=sse")).await;
    assert_eq!(waiting.status(), 200);
    let waiting = spawn(receive_photo(waiting.into_body()));
    for query in ["offset=-1&page-size=4096", "offset=now-1", "where=type=photo"] {
        assert_eq!(get(&streams, &target(&photos[2], query)).await.status(), 503, "{query}");
    }

    let tokens = Stream::create(server.address, "text/plain").await;
    tokens.append_and_close("token").await;
    let events = get(&streams, &target(&tokens, "offset=-1&live=sse")).await.into_body();
    let events = events.collect().await.unwrap().to_bytes();
    assert!(events.starts_with(b"event: data\ndata:token\n"));
    let erase = http::Request::patch(&photos[2].path).header("host", "localhost");
    let erase = erase.header("Stream-Erase", "message:0").body(String::new()).unwrap();
    let Ok(erased) = within("the erasure", streams.serve(erase)).await;
    assert_eq!(erased.status(), 200);

    assert!(!waiting.is_finished() && streams.outgoing_bytes() == held);
    drop(stalled);
    drop(waiting.await.unwrap());
    eventually("the memory returns", async || streams.outgoing_bytes() == 0).await;
}

#[tokio::test]
async fn readers_of_an_erased_message_do_not_join_a_stalled_one() {
    let (server, _) = start().await;
    let streams = StreamService::new(server.keeper.clone(), HttpConfig::default()).at(MOUNT);
    let stream = Stream::create(server.address, "application/json").await;
    stream.append_and_close(photo()).await;
    let target = format!("{}?offset=-1&live=sse", stream.path);
    let _stalled = receive_photo(get(&streams, &target).await.into_body()).await;
    let erase = Request::new("PATCH", &stream.path).header("Stream-Erase", "message:0");
    stream.send(&erase).await.expect(200);
    let events = get(&streams, &target).await.into_body().collect().await.unwrap().to_bytes();
    assert!(!String::from_utf8_lossy(&events).contains("xxx"));
}

#[tokio::test]
async fn a_large_listing_holds_memory_until_it_is_received() {
    let (server, streams) = start().await;
    for number in 0..100 {
        let name = format!("{}/{number}", ["n".repeat(200).as_str(); 4].join("/"));
        server.keeper.create(name.as_str(), streamkeeper::CreateRequest::text()).await.unwrap();
    }
    let listing = get(&streams, &format!("{MOUNT}?limit=100")).await;
    let bytes = streams.outgoing_bytes();
    assert_eq!(listing.into_body().collect().await.unwrap().to_bytes().len(), bytes);
    assert_eq!(streams.outgoing_bytes(), 0);
}

#[tokio::test]
async fn a_memory_limit_beyond_the_available_memory_is_reported() {
    if !rig::require_linux("figures of memory") {
        return;
    }
    for (limit, memory, warns) in
        [("100000GiB", "200000GiB", true), ("257MiB", "256MiB", true), ("256MiB", "256MiB", false)]
    {
        let flags = ["--storage", "memory", "--memory-limit", limit, "--memory", memory];
        let server = Server::start(&flags).unwrap();
        eventually("the log begins", async || !server.log().is_empty()).await;
        Stream::create(server.address(), "text/plain").await;
        let has_warning = async || server.log().contains("--memory-limit exceeds") == warns;
        eventually(limit, has_warning).await;
    }
}
