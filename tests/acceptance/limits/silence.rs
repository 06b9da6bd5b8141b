//! Clients that hold a connection without using it: silent ones, slow heads, and readers that do
//! not read.

use std::time::Duration;

use bytes::Bytes;
use http_body_util::{BodyExt, Empty, Full};
use hyper::client::conn::http2::{self, SendRequest};
use hyper_util::rt::{TokioExecutor, TokioIo};
use streamkeeper_testkit::shared::{Shared, start};
use streamkeeper_testkit::stream::answer;
use streamkeeper_testkit::{Connection, Stream, eventually, spawn, within};
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};

/// Short timeout for heads. Nothing else ends a silent connection.
const HASTY: &[&str] = &["--header-timeout=5s", "--keep-alive=10m", "--http2-ping-interval=10m"];

/// Short timeout for idle connections, long timeout for heads.
const FORGETFUL: &[&str] = &["--header-timeout=10m", "--keep-alive=5s"];

/// A pause long enough for these short timeouts to expire, and for the server to notice.
const LONG_PAUSE: Duration = Duration::from_secs(8);

/// Short timeout for writes to clients.
const STRICT: &[&str] = &["--write-timeout", "500ms", "--sse-lifetime", "1s"];

const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
const SETTINGS: &[u8] = &[0, 0, 0, 4, 0, 0, 0, 0, 0];
/// The beginning of a HEADERS frame of stream 1 that is never completed.
const HALF_HEADERS: &[u8] = &[0, 0, 40, 1, 4, 0, 0, 0, 1, 0x82, 0x86];

#[tokio::test]
async fn a_connection_that_never_makes_a_request_is_closed() {
    let server = Shared::with(HASTY);
    let preface = [PREFACE, SETTINGS].concat();
    let unfinished = [PREFACE, SETTINGS, HALF_HEADERS].concat();
    let begun = Instant::now();
    let mut connections = Vec::new();
    for bytes in [
        &b""[..],
        b"P",
        b"G",
        b"PRI * HTTP/2.0\r\n",
        &preface,
        &unfinished,
        b"GET /v1/stream/x HTTP/1.1\r\nHost: x\r\n",
    ] {
        let mut connection = Connection::open(server.address()).await;
        connection.write(bytes).await;
        connections.push(connection);
    }
    for mut connection in connections {
        connection.until_end().await;
    }
    assert!(begun.elapsed() < Duration::from_secs(30), "the default timeout has closed them");
}

#[tokio::test]
async fn a_head_that_drips_is_cut_off() {
    let server = Shared::with(HASTY);
    let stream = Stream::create(server.address(), "text/plain").await;
    let mut first = Connection::open(server.address()).await;
    let mut later = Connection::open(server.address()).await;
    later.send(&stream.get("")).await.expect(200);
    for connection in [&mut first, &mut later] {
        within("the cut", async {
            connection.write(b"GET / HTTP/1.1\r\n").await;
            while connection.is_silent() {
                connection.write(b"X: y\r\n").await;
                sleep(Duration::from_millis(20)).await;
            }
        })
        .await;
    }
}

#[tokio::test]
async fn an_idle_connection_outlives_the_time_for_heads() {
    let server = Shared::with(HASTY);
    let stream = Stream::create(server.address(), "text/plain").await;
    let mut connection = Connection::open(server.address()).await;
    connection.send(&stream.get("")).await.expect(200);
    let (mut client, _connection) = http2_client(server.address(), None).await;
    assert_eq!(get(&mut client, &stream.path).await.status(), 200);
    sleep(LONG_PAUSE).await;
    connection.send(&stream.get("")).await.expect(200);
    assert_eq!(get(&mut client, &stream.path).await.status(), 200);
}

#[tokio::test]
async fn an_idle_connection_is_closed_at_last() {
    let server = Shared::with(FORGETFUL);
    let stream = Stream::create(server.address(), "text/plain").await;
    let mut connection = Connection::open(server.address()).await;
    connection.send(&stream.get("")).await.expect(200);
    assert_eq!(connection.until_end().await, b"");
    let (mut client, connection) = http2_client(server.address(), None).await;
    assert_eq!(get(&mut client, &stream.path).await.status(), 200);
    // After GOAWAY, the client's connection ends without an error.
    within("the end", connection).await.unwrap().unwrap();
}

#[tokio::test]
async fn a_request_that_waits_is_no_idle_connection() {
    let server = Shared::with(FORGETFUL);
    let stream = Stream::create(server.address(), "text/plain").await;
    let poll = stream.long_poll("now").await;
    sleep(LONG_PAUSE).await;
    stream.append("news").await;
    assert_eq!(answer(poll).await.expect(200).text(), "news");
}

#[tokio::test]
async fn a_reader_that_does_not_read_is_cut() {
    let server = start(STRICT);
    let stream = Stream::create(server.address(), "application/octet-stream").await;
    for _ in 0..20 {
        stream.append(vec![b'x'; 1 << 20]).await;
    }
    let mut stuck = Vec::new();
    for query in ["offset=-1&live=sse", "offset=-1", "offset=-1&live=long-poll"] {
        for _ in 0..5 {
            let mut socket = within("connect", TcpStream::connect(stream.address)).await.unwrap();
            // Pipelined, so that the responses exceed the socket buffers.
            socket.write_all(&stream.get(query).encode().repeat(20)).await.unwrap();
            stuck.push(socket);
        }
    }
    for mut socket in stuck {
        // A read would count as progress. A write fails once the server has closed its socket.
        eventually("a stuck reader is disconnected", async || {
            socket.write_all(b"\r\n").await.is_err()
        })
        .await;
    }
}

#[tokio::test]
async fn an_http_2_client_without_a_window_is_cut() {
    let server = start(STRICT);
    let stream = Stream::create(server.address(), "application/octet-stream").await;
    stream.append(vec![b'x'; 1 << 20]).await;
    let (mut client, connection) = http2_client(stream.address, Some(0)).await;
    let mut responses = Vec::new();
    for _ in 0..20 {
        responses.push(get(&mut client, &stream.path).await);
    }
    assert!(responses.iter().all(|response| response.status() == 200));
    // The connection is closed; the client may or may not see this as an error.
    let _ = within("the cut", connection).await.unwrap();
}

#[tokio::test]
async fn live_reads_leave_streams_of_a_connection_to_others() {
    let server = start(&["--http2-max-streams", "8"]);
    let stream = Stream::create(server.address(), "text/plain").await;
    let (mut client, _connection) = http2_client(stream.address, None).await;
    let poll = format!("{}?offset=now&live=long-poll", stream.path);
    let mut waiting: Vec<JoinHandle<_>> = Vec::new();
    for _ in 0..4 {
        let request = request("GET", &poll, Empty::new().boxed());
        waiting.push(spawn(client.send_request(request)));
    }
    // The fifth long-poll would use more than half of the eight streams.
    eventually("half of the streams are taken", async || {
        let refused = get(&mut client, &poll).await;
        if refused.status() != 503 {
            return false;
        }
        let body = refused.into_body().collect().await.unwrap().to_bytes();
        assert!(body.windows(19).any(|word| word == b"too_many_live_reads"), "{body:?}");
        true
    })
    .await;
    let body = Full::new(Bytes::from_static(b"news")).map_err(|never| match never {}).boxed();
    let mut append = request("POST", &stream.path, body);
    append.headers_mut().insert("content-type", "text/plain".parse().unwrap());
    let appended = within("the append", client.send_request(append)).await.unwrap();
    assert_eq!(appended.status(), 204);
    for poll in waiting {
        assert_eq!(within("a poll", poll).await.unwrap().unwrap().status(), 200);
    }
}

type Body = http_body_util::combinators::BoxBody<Bytes, std::convert::Infallible>;
type Response = hyper::Response<hyper::body::Incoming>;

/// Creates an HTTP/2 client, and returns it with the task of its connection. `window` limits how
/// much it accepts of each response.
async fn http2_client(
    address: std::net::SocketAddr,
    window: Option<u32>,
) -> (SendRequest<Body>, JoinHandle<hyper::Result<()>>) {
    let socket = within("connect", TcpStream::connect(address)).await.unwrap();
    let mut client = http2::Builder::new(TokioExecutor::new());
    if let Some(window) = window {
        client.initial_stream_window_size(window);
    }
    let (client, connection) =
        within("the handshake", client.handshake(TokioIo::new(socket))).await.unwrap();
    (client, spawn(connection))
}

fn request(method: &str, path: &str, body: Body) -> hyper::Request<Body> {
    let request = hyper::Request::builder().method(method);
    request.uri(format!("http://localhost{path}")).body(body).unwrap()
}

async fn get(client: &mut SendRequest<Body>, path: &str) -> Response {
    within("ready", client.ready()).await.unwrap();
    let request = request("GET", path, Empty::new().boxed());
    within("a response", client.send_request(request)).await.unwrap()
}
