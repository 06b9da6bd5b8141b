//! HTTP/2 connections that request much data without reading it, or that only send small frames.

use std::net::SocketAddr;
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt;
use futures::future::join_all;
use http_body_util::Empty;
use hyper::client::conn::http2;
use hyper_util::rt::{TokioExecutor, TokioIo};
use streamkeeper_testkit::{Connection, Request, Server, Stream, eventually, rig, spawn, within};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::sleep;

use crate::attack::bystander::Bystander;
use crate::attack::rounds;
use crate::attack::victim::Victim;

#[tokio::test]
async fn reads_without_a_window_cost_no_memory_and_end() {
    if !rig::require_linux("a limit of address space") {
        return;
    }
    let dir = tempfile::tempdir().unwrap();
    let server = Victim::start(Some(dir.path()), 1024, &["--write-timeout=1s"]);
    let stream = Stream::create(server.address(), "application/octet-stream").await;
    stream.append(vec![b'x'; 15 << 20]).await;
    let bystander = Bystander::begin(server.address()).await;
    let quiet = server.sockets();
    for _ in 0..rounds() {
        let socket = within("connect", TcpStream::connect(server.address())).await.unwrap();
        let mut client = http2::Builder::new(TokioExecutor::new());
        client.initial_stream_window_size(0);
        let connection = client.handshake::<_, Empty<Bytes>>(TokioIo::new(socket)).await;
        let (mut client, connection) = connection.unwrap();
        let connection = spawn(connection);
        let mut reads = Vec::new();
        for _ in 0..200 {
            let uri = format!("http://streamkeeper.test{}", stream.path);
            let request = hyper::Request::get(uri).body(Empty::new()).unwrap();
            reads.push(spawn(client.send_request(request)));
        }
        // The kind of error does not matter: the server has closed the connection.
        let _ = within("the cut", connection).await.unwrap();
        for read in reads {
            drop(within("a read", read).await.unwrap());
        }
        eventually("the connection is gone", async || server.sockets() <= quiet).await;
        let resident = server.resident();
        assert!(resident < 900 << 20, "{resident}");
    }
    bystander.end().await;
    server.survived().await;
}

/// The start of a client's connection: the preface and its settings.
const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";

/// `GET /` with the authority `a`, encoded by HPACK.
const GET: &[u8] = b"\x82\x86\x84\x01\x01a";

/// Returns the frames of a flood by their number.
type Frames = fn(u32) -> Vec<u8>;

const FLOODS: [(&str, Frames); 6] = [
    // CVE-2023-44487.
    ("requests that are reset", |n| {
        let stream = 2 * n + 1;
        [frame(1, 5, stream, GET), frame(3, 0, stream, &[0, 0, 0, 8])].concat()
    }),
    ("one head without an end", |n| match n {
        0 => frame(1, 1, 1, GET),
        _ => frame(9, 0, 1, b"\0\x01a\x01b"),
    }),
    ("an empty body without an end", |n| match n {
        0 => frame(1, 4, 1, b"\x83\x86\x84\x01\x01a"),
        _ => frame(0, 0, 1, b""),
    }),
    ("settings", |_| frame(4, 0, 0, b"\0\x04\0\0\xff\xff")),
    ("pings", |_| frame(6, 0, 0, b"12345678")),
    ("windows", |_| frame(8, 0, 0, &[0, 0, 0, 1])),
];

fn frame(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
    let length = (payload.len() as u32).to_be_bytes();
    [&length[1..], &[kind, flags], &stream.to_be_bytes(), payload].concat()
}

/// Sends frames until the server has ended the connection.
async fn flood(address: SocketAddr, frames: Frames) {
    let mut socket = TcpStream::connect(address).await.unwrap();
    socket.write_all(PREFACE).await.unwrap();
    // Each batch has more requests than a client may have open, and so more than it may cancel at
    // once.
    for first in (0..).step_by(500) {
        let some: Vec<u8> = (first..first + 500).flat_map(frames).collect();
        if socket.write_all(&some).await.is_err() {
            return;
        }
        // Leaves processor time for the other tests.
        sleep(Duration::from_millis(50)).await;
    }
}

#[tokio::test]
async fn a_connection_with_nothing_but_small_frames_is_ended() {
    if !rig::require_linux("a limit of address space") {
        return;
    }
    let server = Victim::start(None, 1024, &["--header-timeout=2s", "--write-timeout=2s"]);
    let bystander = Bystander::begin(server.address()).await;
    for _ in 0..rounds() {
        let floods = FLOODS.map(|(what, frames)| within(what, flood(server.address(), frames)));
        join_all(floods).await;
        let resident = server.resident();
        assert!(resident < 300 << 20, "{resident}");
    }
    bystander.end().await;
    server.survived().await;
}

/// Sends frames that arrive together, and then a request. Returns whether that is answered.
async fn survives(server: &Server, frames: impl Iterator<Item = Vec<u8>>) -> bool {
    const LAST: u32 = 100_001;
    let mut socket = TcpStream::connect(server.address()).await.unwrap();
    let all = [PREFACE.to_vec(), frames.flatten().collect(), frame(1, 5, LAST, GET)].concat();
    rig::signal(server.pid(), rig::Signal::STOP).unwrap();
    within("the write", socket.write_all(&all)).await.unwrap();
    rig::signal(server.pid(), rig::Signal::CONT).unwrap();
    let mut head = [0; 9];
    while within("a frame", socket.read_exact(&mut head)).await.is_ok() {
        if head[3] == 1 && head[5..] == LAST.to_be_bytes() {
            return true;
        }
        let mut payload = vec![0; u32::from_be_bytes([0, head[0], head[1], head[2]]) as usize];
        socket.read_exact(&mut payload).await.unwrap();
    }
    false
}

#[tokio::test]
async fn all_requests_may_be_cancelled_at_once_and_a_flood_is_reported() {
    let admin = SocketAddr::from(([127, 0, 0, 1], rig::port()));
    let server = Server::start(&["--storage=memory", &format!("--admin-listen={admin}")]).unwrap();
    let (_, cancelled) = FLOODS[0];
    assert!(survives(&server, (0..256).map(cancelled)).await);
    assert!(!server.log().contains("http2_flood"));

    let tokens: Frames = |n| match n {
        0 => frame(1, 4, 1, b"\x83\x86\x84\x01\x01a"),
        _ => frame(0, 0, 1, b"x"),
    };
    for (ended, frames, count) in [(1, cancelled, 257), (2, tokens, 2_100)] {
        assert!(!survives(&server, (0..count).map(frames)).await, "{count} frames");
        eventually("a warning", async || server.log().matches("http2_flood").count() == ended)
            .await;
        let metrics = Connection::open(admin).await.send(&Request::new("GET", "/metrics")).await;
        assert!(metrics.text().contains(&format!("{{cause=\"http2_flood\"}} {ended}\n")));
    }
}

#[tokio::test]
async fn our_client_resumes_a_live_append_that_was_taken_for_a_flood() {
    let server = Server::start(&["--storage=memory"]).unwrap();
    let client = streamkeeper_client::Client::builder(format!("{}/v1/stream", server.url()));
    let client = client.http2_only().build().unwrap();
    let tokens: Vec<String> = (0..3_000).map(|number| format!("{number} ")).collect();
    // The server pauses from the first token after the start of the request, until the last one.
    let produce = async |(number, token): (usize, String)| {
        if number == 1 {
            rig::signal(server.pid(), rig::Signal::STOP).unwrap();
        } else if number == tokens.len() - 1 {
            rig::signal(server.pid(), rig::Signal::CONT).unwrap();
        }
        // Lets the connection send the previous token.
        tokio::task::yield_now().await;
        Bytes::from(token)
    };
    // TCP may hold back part of the tokens during the pause, and the server then keeps up.
    let mut names = 0..;
    eventually("a flood", async || {
        let stream = client.stream(&format!("answer-{}", names.next().unwrap()));
        stream.create().content_type("text/plain").await.unwrap();
        let input = futures::stream::iter(tokens.iter().cloned().enumerate()).then(&produce);
        within("the append", stream.append_live(input)).await.unwrap();
        assert_eq!(stream.read_all("-1").await.unwrap().text().unwrap(), tokens.concat());
        server.log().contains("http2_flood")
    })
    .await;
}
