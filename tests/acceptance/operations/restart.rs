//! A shutdown announces the end of each connection, so that no request meets a closed socket.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use streamkeeper::Streamkeeper;
use streamkeeper_http::{HttpConfig, StreamService, serve_until};
use streamkeeper_testkit::rig::{self, Signal};
use streamkeeper_testkit::stream::{answer, overtake};
use streamkeeper_testkit::tls::certify;
use streamkeeper_testkit::{
    Connection, DEADLINE, Request, Server, Stream, eventually, shared, spawn, within,
};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::oneshot;
use tokio_rustls::TlsConnector;

/// The log line of a server that waits for requests.
const WAITS: &str = "keeping idle connections open";

/// Starts a server whose grace period no test reaches. It stops when its clients have left.
fn start(flags: &[&str]) -> Server {
    let long = ["--shutdown-grace", "5m", "--shutdown-timeout", "1h"];
    shared::start(&[&long, shared::LONG_TIMEOUTS, flags].concat())
}

/// Sends SIGTERM, and waits until the server has stopped accepting.
async fn begin_shutdown(server: &Server) {
    rig::signal(server.pid(), Signal::TERM).unwrap();
    eventually("the grace period begins", async || server.log().contains(WAITS)).await;
}

async fn exits_successfully(mut server: Server) {
    eventually("the process ends", async || server.exit_status().unwrap().is_some()).await;
    assert!(server.exit_status().unwrap().unwrap().success(), "{}", server.log());
    assert!(!server.log().contains("did not finish in time"), "{}", server.log());
}

/// Asserts that a request succeeds, and that its response announces the end of the connection.
async fn is_answered_last<S>(mut connection: Connection<S>, request: &Request)
where
    S: AsyncRead + AsyncWrite + Unpin,
{
    let response = connection.try_response_to(request).await.expect("a response");
    assert!(response.status < 300 && response.closes_connection(), "{response:?}");
    assert_eq!(connection.until_end().await, b"");
}

/// Opens a connection whose event stream has sent its head.
async fn event_reader(stream: &Stream) -> Connection {
    let mut reader = Connection::open(stream.address).await;
    reader.write(&stream.get("offset=-1&live=sse").encode()).await;
    assert!(!reader.head().await.unwrap().closes_connection());
    reader
}

#[tokio::test]
async fn each_open_connection_may_send_one_more_request() {
    let server = start(&[]);
    let stream = Stream::create(server.address(), "text/plain").await;
    let mut used = Connection::open(stream.address).await;
    let tail = used.send(&stream.post("a")).await.expect(204).next_offset();
    let unused = Connection::open(stream.address).await;
    let poll = stream.long_poll(&tail).await;
    let mut reader = event_reader(&stream).await;

    begin_shutdown(&server).await;
    answer(poll).await.expect(204);
    while reader.chunk().await.expect("a proper end").is_some() {}
    for connection in [used, unused, reader] {
        is_answered_last(connection, &stream.post("b")).await;
    }
    exits_successfully(server).await;
}

#[tokio::test]
async fn a_tls_connection_may_complete_its_handshake_and_send_a_request() {
    let folder = tempfile::tempdir().unwrap();
    let path = |name: &str| folder.path().join(name).to_str().unwrap().to_owned();
    let tls = TlsConnector::from(Arc::new(certify(&path("cert"), &path("key"))));
    let server = start(&["--tls-cert", &path("cert"), "--tls-key", &path("key")]);
    let port: u16 = server.authority().rsplit(':').next().unwrap().parse().unwrap();
    let connect = async || TcpStream::connect(("127.0.0.1", port)).await.unwrap();
    let handshake = async |socket| {
        let handshake = tls.connect("localhost".try_into().unwrap(), socket);
        Connection::without_deadline(within("a handshake", handshake).await.unwrap())
    };
    let health = Request::new("GET", "/healthz");
    let unused = connect().await;
    let mut used = handshake(connect().await).await;
    used.send(&health).await.expect(200);

    begin_shutdown(&server).await;
    is_answered_last(used, &health).await;
    is_answered_last(handshake(unused).await, &health).await;
    exits_successfully(server).await;
}

#[tokio::test]
async fn a_connection_may_send_its_proxy_header_during_the_shutdown() {
    let server = start(&["--proxy-protocol", "--anonymous=*:*"]);
    let header = b"PROXY UNKNOWN\r\n";
    let health = Request::new("GET", "/healthz");
    let mut late = Connection::open(server.address()).await;
    let mut early = Connection::open(server.address()).await;
    early.write(header).await;
    early.send(&health).await.expect(200);

    rig::signal(server.pid(), Signal::TERM).unwrap();
    eventually("it stops accepting", async || TcpStream::connect(server.address()).await.is_err())
        .await;
    late.write(header).await;
    eventually("the grace period begins", async || server.log().contains(WAITS)).await;
    is_answered_last(late, &health).await;
    drop(early);
    exits_successfully(server).await;
}

#[tokio::test]
async fn idle_connections_are_closed_after_the_grace_period() {
    let server = shared::start(&["--shutdown-grace", "100ms", "--shutdown-timeout", "1h"]);
    let stream = Stream::create(server.address(), "text/plain").await;
    let mut reader = event_reader(&stream).await;
    begin_shutdown(&server).await;
    reader.until_end().await;
    exits_successfully(server).await;
}

#[tokio::test]
async fn a_server_without_recent_requests_does_not_wait() {
    let server = shared::start(&["--shutdown-grace", "10ms"]);
    let mut idle = Connection::open(server.address()).await;
    idle.send(&Request::new("GET", "/healthz")).await.expect(200);
    tokio::time::sleep(Duration::from_secs(1)).await;
    rig::signal(server.pid(), Signal::TERM).unwrap();
    eventually("it stops", async || server.log().contains("stopped")).await;
    assert!(!server.log().contains(WAITS), "{}", server.log());
    assert_eq!(idle.until_end().await, b"");
}

#[tokio::test]
async fn during_the_drain_delay_clients_are_asked_to_connect_again() {
    let server = start(&["--drain-delay", "1h"]);
    let stream = Stream::create(server.address(), "text/plain").await;
    let mut used = Connection::open(stream.address).await;
    assert!(!used.send(&stream.post("a")).await.closes_connection());
    let mut http2 = Http2::open(stream.address).await;
    http2.request(1).await;
    http2.next(HEADERS).await;

    rig::signal(server.pid(), Signal::TERM).unwrap();
    eventually("it drains", async || server.log().contains("draining")).await;
    is_answered_last(used, &stream.post("b")).await;
    is_answered_last(Connection::open(stream.address).await, &stream.post("c")).await;
    http2.request(3).await;
    assert_eq!(http2.last_stream_of_goaway().await, ANY_STREAM);
}

#[tokio::test]
async fn http2_answers_a_request_that_crosses_the_first_goaway() {
    let server = start(&[]);
    let mut used = Http2::open(server.address()).await;
    used.request(1).await;
    used.next(HEADERS).await;
    let mut unused = Http2::open(server.address()).await;
    overtake(server.address()).await;

    begin_shutdown(&server).await;
    assert_eq!(used.last_stream_of_goaway().await, ANY_STREAM);
    let (_, ping) = used.next(PING).await;
    used.request(3).await;
    assert_eq!(used.next(HEADERS).await.0, 3);
    used.send(PING, ACK, 0, &ping).await;
    assert_eq!(used.last_stream_of_goaway().await, 3);

    unused.request(1).await;
    assert_eq!(unused.next(HEADERS).await.0, 1);
    drop((used, unused));
    exits_successfully(server).await;
}

#[tokio::test]
async fn serve_until_answers_one_more_request_on_each_connection() {
    let keeper = Streamkeeper::builder().memory().start().await.unwrap();
    let app = Router::new()
        .nest_service("/v1/stream", StreamService::open(keeper.clone(), HttpConfig::default()));
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let (stop, stopped) = oneshot::channel::<()>();
    let deadline = Duration::from_secs(3600);
    let serving =
        spawn(async move { serve_until(listener, app, &keeper, stopped, deadline).await });
    let stream = Stream::create(address, "text/plain").await;
    let idle = Connection::open(address).await;
    let mut used = Connection::open(address).await;
    assert!(!used.send(&stream.post("a")).await.closes_connection());
    let mut reader = event_reader(&stream).await;

    tokio::time::pause();
    // Paused time does not advance while a blocking task runs.
    let (resume, resumed) = oneshot::channel::<()>();
    tokio::task::spawn_blocking(move || resumed.blocking_recv());
    drop(stop);
    while reader.chunk().await.expect("a proper end").is_some() {}
    for connection in [used, reader] {
        is_answered_last(connection, &stream.post("b")).await;
    }
    // Retry, because a child process that another test is starting briefly inherits the listener.
    let mut seconds = 0..DEADLINE.as_secs();
    while TcpStream::connect(address).await.is_ok() {
        assert!(seconds.next().is_some(), "it still accepts connections");
        std::thread::sleep(Duration::from_secs(1));
    }
    drop(resume);
    within("the end of serving", serving).await.unwrap().unwrap();
    drop(idle);
}

const HEADERS: u8 = 1;
const SETTINGS: u8 = 4;
const PING: u8 = 6;
const GOAWAY: u8 = 7;
const ACK: u8 = 1;
const END_STREAM_AND_HEADERS: u8 = 5;
/// The last stream id of a GOAWAY frame that refuses no request.
const ANY_STREAM: u32 = u32::MAX >> 1;

/// An HTTP/2 client that sends single frames, so that it can ignore GOAWAY.
struct Http2(TcpStream);

impl Http2 {
    async fn open(address: SocketAddr) -> Self {
        let mut client = Self(TcpStream::connect(address).await.unwrap());
        client.0.write_all(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n").await.unwrap();
        client.send(SETTINGS, 0, 0, &[]).await;
        client
    }

    async fn send(&mut self, kind: u8, flags: u8, stream: u32, payload: &[u8]) {
        let length = u32::try_from(payload.len()).unwrap().to_be_bytes();
        let frame = [&length[1..], &[kind, flags], &stream.to_be_bytes(), payload].concat();
        self.0.write_all(&frame).await.unwrap();
    }

    /// Requests `http://localhost/healthz`.
    async fn request(&mut self, stream: u32) {
        let fields = b"\x82\x86\x04\x08/healthz\x01\x09localhost";
        self.send(HEADERS, END_STREAM_AND_HEADERS, stream, fields).await;
    }

    /// Returns the stream id and the payload of the next frame of a kind.
    async fn next(&mut self, kind: u8) -> (u32, Vec<u8>) {
        loop {
            let mut head = [0; 9];
            within("a frame", self.0.read_exact(&mut head)).await.unwrap();
            let length = u32::from_be_bytes([0, head[0], head[1], head[2]]);
            let mut payload = vec![0; length as usize];
            self.0.read_exact(&mut payload).await.unwrap();
            if head[3] == kind {
                return (u32::from_be_bytes(head[5..].try_into().unwrap()), payload);
            }
        }
    }

    async fn last_stream_of_goaway(&mut self) -> u32 {
        let (_, payload) = self.next(GOAWAY).await;
        assert_eq!(payload[4..8], [0; 4], "the error code");
        u32::from_be_bytes(payload[..4].try_into().unwrap())
    }
}
