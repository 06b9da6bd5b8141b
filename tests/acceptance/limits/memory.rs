//! The memory of the process: it stays below `--memory`, and returns to the system.

use std::time::Duration;

use streamkeeper_testkit::request::chunk_of;
use streamkeeper_testkit::stream::offset;
use streamkeeper_testkit::{Connection, Request, Server, Stream, eventually, rig, spawn, until};
use tempfile::TempDir;

const TIMEOUT: Duration = Duration::from_secs(90);

fn start(flags: &[&str]) -> (TempDir, Server) {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::start(&[flags, &["--data-dir", dir.path().to_str().unwrap()]].concat());
    (dir, server.unwrap())
}

/// The memory of a server without its program, in MiB.
fn used(server: &Server) -> u64 {
    rig::memory_bytes(server.pid(), "RssAnon") >> 20
}

#[tokio::test]
async fn live_appends_are_refused_before_the_memory_is_exceeded() {
    if !rig::require_linux("figures of memory") {
        return;
    }
    let (_dir, server) = start(&["--memory", "128MiB", "--max-head", "1MiB"]);
    let stream = Stream::create(server.address(), "text/plain").await;
    // A connection keeps the buffer for its head, so a few hundred fill the memory.
    let post =
        stream.post("").header("Stream-Append", "live").header("Cookie", "x".repeat(200_000));
    let head = post.head("Transfer-Encoding: chunked\r\nExpect: 100-continue\r\n");
    let mut writers = Vec::new();
    let refusal = loop {
        let mut writer = Connection::open(stream.address).await;
        writer.write(&head).await;
        match writer.head().await.unwrap() {
            response if response.status == 100 => writers.push(writer),
            response => break response,
        }
        assert!(used(&server) < 128, "with {} writers", writers.len());
    };
    assert!(refusal.expect(503).header("retry-after").is_some());
    stream.append("short requests are served").await;
    writers[0].write(&[chunk_of(b", and admitted ones"), chunk_of(b"")].concat()).await;
    writers[0].response("POST").await.expect(204);
    drop(writers);
    let post = post.body("again");
    until(TIMEOUT, "room", async || (stream.send(&post).await.status == 204).then_some(())).await;
}

/// Opens a live append. Returns `None` if the server refuses it.
async fn open_live_append(stream: &Stream) -> Option<Connection> {
    let post = stream.post("").header("Stream-Append", "live");
    let mut writer = Connection::open(stream.address).await;
    writer.write(&post.head("Transfer-Encoding: chunked\r\nExpect: 100-continue\r\n")).await;
    (writer.head().await.unwrap().status == 100).then_some(writer)
}

#[tokio::test]
async fn idle_live_appends_that_all_become_fast_stay_within_the_memory() {
    const WRITERS: usize = 400;
    const CHUNKS: usize = 8;
    if !rig::require_linux("figures of memory") {
        return;
    }
    let (_dir, server) = start(&["--memory", "128MiB"]);
    let mut writers = Vec::new();
    for _ in 0..WRITERS {
        let stream = Stream::create(server.address(), "application/octet-stream").await;
        writers.push((open_live_append(&stream).await.expect("room"), stream));
    }
    let chunk = chunk_of(&[b'x'; 64 << 10]);
    let body = [chunk.repeat(CHUNKS), chunk_of(b"")].concat();
    let write = async |(mut writer, stream): (Connection, Stream)| {
        writer.write(&body).await;
        writer.response("POST").await.expect(204);
        assert_eq!(stream.tail().await, offset(CHUNKS << 16));
    };
    futures::future::join_all(writers.into_iter().map(&write)).await;
    let memory = |field| rig::memory_bytes(server.pid(), field) >> 20;
    let peak = memory("VmHWM") - memory("RssFile");
    assert!(peak < 128, "{peak} MiB");
}

#[tokio::test]
async fn the_window_of_each_http2_connection_with_a_live_append_counts() {
    if !rig::require_linux("figures of memory") {
        return;
    }
    let (_dir, server) = start(&["--memory", "128MiB"]);
    let stream = Stream::create(server.address(), "text/plain").await;
    let connect = async || {
        let socket = tokio::net::TcpStream::connect(stream.address).await.unwrap();
        let (sender, connection) = h2::client::handshake(socket).await.unwrap();
        (sender, spawn(async move { _ = connection.await }))
    };
    let mut open = Vec::new();
    let (mut shared, _task) = connect().await;
    let post = || {
        let post = http::Request::post(format!("http://{}{}", stream.address, stream.path));
        post.header("content-type", "text/plain").header("stream-append", "live").body(()).unwrap()
    };
    // A connection has one window, however many appends share it.
    for _ in 0..150 {
        shared = shared.ready().await.unwrap();
        let (response, mut body) = shared.send_request(post(), false).unwrap();
        body.send_data("x\n".into(), false).unwrap();
        open.push((response, body));
    }
    eventually("all are admitted", async || stream.tail().await == offset(300)).await;

    let mut tasks = Vec::new();
    for _ in 0..128 {
        let (sender, task) = connect().await;
        open.push(sender.ready().await.unwrap().send_request(post(), false).unwrap());
        tasks.push(task);
    }
    let responses = open.iter_mut().map(|(response, _)| response);
    let first = tokio::time::timeout(TIMEOUT, futures::future::select_all(responses)).await;
    assert_eq!(first.expect("a refusal").0.unwrap().status(), 503);
}

#[tokio::test]
async fn a_stalled_reader_holds_little_memory_of_the_kernel() {
    if !rig::require_linux("figures of memory") {
        return;
    }
    let (_dir, server) = start(&["--memory", "128MiB"]);
    let stream = Stream::create(server.address(), "text/plain").await;
    stream.append("x".repeat(8 << 20)).await;
    let mut reader = Connection::open(stream.address).await;
    reader.write(&stream.get("offset=-1").head("")).await;
    reader.head().await.unwrap().expect(200);
    let mut before = 0;
    let unsent = until(TIMEOUT, "the queue stops growing", async || {
        let now = rig::longest_send_queue(stream.address.port())?;
        (std::mem::replace(&mut before, now) == now && now >= 16 << 10).then_some(now)
    });
    let unsent = unsent.await;
    assert!(unsent < 512 << 10, "{unsent} bytes");
}

#[tokio::test]
async fn the_memory_of_deleted_streams_returns_to_the_system() {
    if !rig::require_linux("figures of memory") {
        return;
    }
    let (_dir, server) = start(&[]);
    let address = server.address();
    let idle = used(&server);
    let for_all = async |method| {
        let send = async |client| {
            let mut connection = Connection::open(address).await;
            for number in 0..100 {
                let request = Request::new(method, format!("/v1/stream/{client}/{number}"));
                let request = if method == "PUT" { request.body([b'x'; 200]) } else { request };
                assert!(connection.send(&request).await.status < 300);
            }
        };
        futures::future::join_all((0..60).map(&send)).await;
    };
    for_all("PUT").await;
    let half = idle.midpoint(used(&server));
    for_all("DELETE").await;
    until(TIMEOUT, "half is returned", async || (used(&server) <= half).then_some(())).await;
}
