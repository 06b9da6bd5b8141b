//! Pipelined requests are answered completely and in order, however their bytes are split and
//! delayed, and however late the client reads. `STREAMKEEPER_PIPELINES` sets the number of
//! connections.

use std::convert::Infallible;
use std::future::pending;
use std::net::SocketAddr;
use std::time::Duration;

use axum::body::Body;
use bytes::Bytes;
use fastrand::Rng;
use futures::{StreamExt, stream};
use http::{Request, Response};
use http_body_util::BodyExt;
use hyper::body::Incoming;
use streamkeeper_server::connection::{self, ConnectionLimits};
use streamkeeper_testkit::{rig, spawn, within};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpSocket;
use tokio::net::tcp::{ReadHalf, WriteHalf};
use tokio::task::yield_now;
use tokio::time::sleep;

/// The sockets' buffers are small, so that small responses already wait for their client.
const BUFFER_BYTES: u32 = 16 << 10;

const CONNECTIONS_AT_ONCE: usize = 32;

/// Answers `/WHEN/PIECES/LENGTH` with that many pieces of tildes. An `early` response does not wait
/// for the body of its request.
async fn tildes(request: Request<Incoming>) -> Result<Response<Body>, Infallible> {
    let (head, body) = request.into_parts();
    let [_, when, pieces, length] = head.uri.path().split('/').collect::<Vec<_>>()[..] else {
        panic!("{} is not a request of this test", head.uri);
    };
    let reading = spawn(body.collect());
    if when == "late" {
        reading.await.unwrap().unwrap();
    }
    let piece = Bytes::from("~".repeat(length.parse().unwrap()));
    Ok(Response::new(match pieces.parse().unwrap() {
        1 => Body::from(piece),
        pieces => Body::from_stream(stream::repeat(piece).take(pieces).then(async |piece| {
            yield_now().await;
            Ok::<_, Infallible>(piece)
        })),
    }))
}

/// Returns a request, and the length of its response's body.
fn generate_request(random: &mut Rng, is_last: bool) -> (String, usize) {
    let when = random.choice(["early", "late"]).unwrap();
    let pieces = random.choice([1, 1, 3]).unwrap();
    // hyper treats pending output differently below and above 64 KiB.
    let most = random.choice([10, 100 << 10, 100 << 10, 300 << 10]).unwrap();
    let length = random.usize(1..=most);
    let close = if is_last { "Connection: close\r\n" } else { "" };
    let body = "x".repeat(random.usize(1..100));
    let rest = match random.u8(..3) {
        0 => "\r\n".to_owned(),
        1 => format!("Content-Length: {}\r\n\r\n{body}", body.len()),
        _ => format!("Transfer-Encoding: chunked\r\n\r\n{:x}\r\n{body}\r\n0\r\n\r\n", body.len()),
    };
    (format!("POST /{when}/{pieces}/{length} HTTP/1.1\r\n{close}{rest}"), pieces * length)
}

/// Sometimes waits. A connection is parked only after the longest of these pauses.
async fn pause(random: &mut Rng) {
    match random.choice([0, 0, 0, 1, 3, 25]).unwrap() {
        0 => yield_now().await,
        millis => sleep(Duration::from_millis(millis)).await,
    }
}

async fn send(mut socket: WriteHalf<'_>, mut bytes: &[u8], mut random: Rng) {
    let most = random.choice([10, 100, 1000]).unwrap();
    while !bytes.is_empty() {
        let piece = bytes.split_off(..random.usize(1..=most).min(bytes.len())).unwrap();
        socket.write_all(piece).await.expect("the connection is open");
        pause(&mut random).await;
    }
}

/// Reads until the server closes, and returns the lengths of the responses' bodies.
async fn receive(mut socket: ReadHalf<'_>, mut random: Rng) -> Vec<usize> {
    sleep(Duration::from_millis(random.choice([0, 20, 200]).unwrap())).await;
    let mut received = Vec::new();
    loop {
        let mut part = (&mut socket).take(random.u64(1..128 << 10));
        if part.read_to_end(&mut received).await.expect("responses") == 0 {
            break;
        }
        pause(&mut random).await;
    }
    let received = String::from_utf8(received).unwrap();
    received.split("HTTP/1.1 ").skip(1).map(count_tildes).collect()
}

/// Counts whole lines, because an unoptimised build would take seconds to look at each byte.
fn count_tildes(response: &str) -> usize {
    response.lines().filter(|line| line.starts_with('~')).map(str::len).sum()
}

async fn check_connection(address: SocketAddr, seed: u64) {
    let mut random = Rng::with_seed(seed);
    let count = random.usize(2..=5);
    let (requests, lengths): (String, Vec<usize>) =
        (1..=count).map(|number| generate_request(&mut random, number == count)).unzip();

    let mut socket = small_socket().connect(address).await.expect("a connection");
    socket.set_nodelay(true).unwrap();
    let (reader, writer) = socket.split();
    let sending = send(writer, requests.as_bytes(), random.fork());
    let receiving = receive(reader, random.fork());
    let case = format!("seed {seed}: the responses to {requests:?}");
    let ((), received) = within(&case, async { tokio::join!(sending, receiving) }).await;
    assert_eq!(received, lengths, "{case}");
}

fn small_socket() -> TcpSocket {
    let socket = TcpSocket::new_v4().expect("a socket");
    socket.set_send_buffer_size(BUFFER_BYTES).unwrap();
    socket.set_recv_buffer_size(BUFFER_BYTES).unwrap();
    socket
}

#[tokio::test(flavor = "multi_thread")]
async fn pipelined_requests_are_answered_however_their_bytes_are_split_and_delayed() {
    let socket = small_socket();
    socket.bind(([127, 0, 0, 1], 0).into()).expect("a port");
    let listener = socket.listen(128).unwrap();
    let address = listener.local_addr().unwrap();
    let service = tower::service_fn(tildes);
    spawn(connection::serve(
        vec![listener],
        service,
        ConnectionLimits::default(),
        || (),
        pending(),
    ));

    let seeds = stream::iter(rig::seeds("STREAMKEEPER_PIPELINES", 200));
    seeds.for_each_concurrent(CONNECTIONS_AT_ONCE, |seed| check_connection(address, seed)).await;
}
