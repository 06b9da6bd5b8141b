//! Readers of large messages share them, wait for their turn, and delay nothing else.

use std::time::Duration;

use axum::body::Body;
use http_body_util::BodyExt;
use streamkeeper::{CreateRequest, SystemConfig};
use streamkeeper_http::{HttpConfig, StreamService};
use streamkeeper_testkit::stream::MOUNT;
use streamkeeper_testkit::{Request, Server, Stream, eventually, rig, spawn, within};
use streamkeeper_testkit_http::{InProcess, Setup};
use tokio::time::sleep;

const SIZE: usize = 300_000;

/// Starts a system without a tail cache, and a service with room for one large message. The service
/// has no sockets, whose buffers would take the responses.
async fn start() -> (InProcess, StreamService) {
    let config = SystemConfig::default().recent_bytes(0);
    let server = Setup { config, ..Setup::default() }.start().await;
    let options = HttpConfig::default().outgoing_bytes(SIZE).outgoing_patience(Duration::ZERO);
    let streams = StreamService::open(server.keeper.clone(), options).at(MOUNT);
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
        eventually("all wait", async || streams.internals().live_readers() == 10).await;
        stream.append(photo()).await;
        let held = futures::future::try_join_all(readers).await.unwrap();
        let bytes = streams.internals().outgoing_bytes();
        assert!((SIZE..3 * SIZE).contains(&bytes), "{mode}: {bytes}");
        drop(held);
        eventually("the memory returns", async || streams.internals().outgoing_bytes() == 0).await;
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
    let held = streams.internals().outgoing_bytes();
    let waiting = get(&streams, &target(&photos[1], "offset=-1&live=sse")).await;
    assert_eq!(waiting.status(), 200);
    let waiting = spawn(receive_photo(waiting.into_body()));
    for query in ["offset=-1&page-size=4096", "offset=now-1", "where=type=photo"] {
        let refusal = get(&streams, &target(&photos[2], query)).await;
        assert_eq!(refusal.status(), 503, "{query}");
        let problem = refusal.into_body().collect().await.unwrap().to_bytes();
        assert!(String::from_utf8_lossy(&problem).contains("memory for responses"), "{query}");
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

    assert!(!waiting.is_finished() && streams.internals().outgoing_bytes() == held);
    drop(stalled);
    drop(waiting.await.unwrap());
    eventually("the memory returns", async || streams.internals().outgoing_bytes() == 0).await;
}

#[tokio::test(start_paused = true)]
async fn a_stalled_reader_holds_one_copy_of_one_message_in_every_mode() {
    let row = photo().replacen('{', r#"{"key":"1","value":1,"headers":{"operation":"upsert"},"#, 1);
    for message in [photo(), row] {
        for query in ["/0?live=sse", "/0?live=raw", "/0?live=long-poll", "?prefix=&live=sse"] {
            let (server, _) = start().await;
            let streams =
                StreamService::open(server.keeper.clone(), HttpConfig::default()).at(MOUNT);
            for name in ["0", "1", "2", "3"] {
                let request = CreateRequest::json().body(message.clone());
                server.keeper.create(name, request).await.unwrap();
            }
            // A reader of many streams then reads several of them at once.
            server.storage.delay_reads(Duration::from_millis(100));
            let mut body = get(&streams, &format!("{MOUNT}{query}&offset=-1")).await.into_body();
            let mut frames = Vec::new();
            while frames.iter().map(bytes::Bytes::len).sum::<usize>() < 1000 {
                frames.extend(body.frame().await.unwrap().unwrap().into_data());
            }
            sleep(Duration::from_secs(1)).await;
            let bytes = streams.internals().outgoing_bytes();
            assert!((SIZE..SIZE + 1000).contains(&bytes), "{query}: {bytes}");
        }
    }
}

#[tokio::test]
async fn a_page_is_refused_before_its_head_only_if_a_later_message_would_find_no_room() {
    let (server, _) = start().await;
    let options = HttpConfig::default().outgoing_bytes(32 << 20).outgoing_patience(Duration::ZERO);
    let streams = StreamService::open(server.keeper.clone(), options).at(MOUNT);
    let write = async |sizes: &[usize]| {
        let stream = Stream::create(server.address, "text/plain").await;
        for size in sizes {
            stream.append("x".repeat(*size)).await;
        }
        stream.path
    };
    let mut stalled = Vec::new();
    for _ in 0..3 {
        let path = write(&[10 << 20]).await;
        let mut body = get(&streams, &format!("{path}?offset=-1&live=raw")).await.into_body();
        stalled.push(body.frame().await);
    }
    let with_photo = get(&streams, &write(&[5, 1 << 20, 3 << 20, 5]).await).await;
    assert_eq!(with_photo.status(), 503);
    let problem = with_photo.into_body().collect().await.unwrap().to_bytes();
    assert!(String::from_utf8_lossy(&problem).contains("memory for responses"), "{problem:?}");
    let mut log = get(&streams, &write(&[1 << 20; 5]).await).await.into_body();
    let mut received = 0;
    while let Some(frame) = log.frame().await {
        received += frame.unwrap().into_data().unwrap().len();
    }
    assert_eq!(received, 5 << 20);
}

#[tokio::test]
async fn readers_of_an_erased_message_do_not_join_a_stalled_one() {
    let (server, _) = start().await;
    let streams = StreamService::open(server.keeper.clone(), HttpConfig::default()).at(MOUNT);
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
        server.keeper.create(name.as_str(), CreateRequest::text()).await.unwrap();
    }
    let listing = get(&streams, &format!("{MOUNT}?limit=100")).await;
    let bytes = streams.internals().outgoing_bytes();
    assert_eq!(listing.into_body().collect().await.unwrap().to_bytes().len(), bytes);
    assert_eq!(streams.internals().outgoing_bytes(), 0);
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
