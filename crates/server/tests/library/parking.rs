//! A client cannot tell that its connection waits without hyper between two requests.

use std::convert::Infallible;
use std::future::pending;
use std::time::Duration;

use axum::body::Body;
use http::{Request, Response};
use http_body_util::BodyExt;
use hyper::body::Incoming;
use streamkeeper_server::connection::{self, ConnectionLimits};
use streamkeeper_testkit::{eventually, within};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::{sleep, timeout};

const LAST: &str = "GET /4 HTTP/1.1\r\nConnection: close\r\n\r\n";

/// Answers `/N` at once with N tildes, while another task reads the body of the request.
async fn tildes(request: Request<Incoming>) -> Result<Response<Body>, Infallible> {
    let length = request.uri().path()[1..].parse().expect("a number");
    tokio::spawn(request.into_body().collect());
    Ok(Response::new(Body::from("~".repeat(length))))
}

async fn connect(limits: ConnectionLimits) -> TcpStream {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let address = listener.local_addr().expect("an address");
    let service = tower::service_fn(tildes);
    tokio::spawn(connection::serve(vec![listener], service, limits, || (), pending()));
    let socket = TcpStream::connect(address).await.expect("a connection");
    socket.set_nodelay(true).expect("an option");
    socket
}

/// Sends the pieces with pauses. Only then reads, and returns the lengths of the bodies.
async fn exchange(mut socket: TcpStream, pieces: &[&str]) -> Vec<usize> {
    for piece in pieces {
        socket.write_all(piece.as_bytes()).await.expect("the connection is open");
        sleep(Duration::from_millis(5)).await;
    }
    let mut received = String::new();
    within("the end of the responses", socket.read_to_string(&mut received))
        .await
        .expect("responses");
    received.split("HTTP/1.1 ").skip(1).map(|response| response.matches('~').count()).collect()
}

#[tokio::test]
async fn a_body_that_continues_after_its_response_is_never_taken_for_a_request() {
    let inner = "GET /9 HTTP/1.1\r\n\r\n";
    let length = inner.len();
    let sized = format!("POST /1 HTTP/1.1\r\nContent-Length: {length}\r\n\r\n{inner}");
    let chunked = "POST /2 HTTP/1.1\r\nTransfer-Encoding: chunked\r\n\r\n";
    let chunked = format!("{chunked}{length:x}\r\n{inner}\r\n0\r\n\r\n");
    // Each is the first request of its connection, which is therefore not busy.
    for (request, length) in [(sized, 1), (chunked, 2)] {
        let all = request + LAST;
        for cut in 1..all.len() {
            let socket = connect(ConnectionLimits::default()).await;
            let (first, second) = all.split_at(cut);
            assert_eq!(exchange(socket, &[first, second]).await, [length, 4], "{first:?}");
        }
    }
}

#[tokio::test]
async fn a_response_that_waits_for_the_client_is_complete_although_its_request_has_ended() {
    const LARGE: usize = 16 << 20;
    let head = format!("POST /{LARGE} HTTP/1.1\r\nContent-Length: 1\r\n\r\n");
    let socket = connect(ConnectionLimits::default()).await;
    assert_eq!(exchange(socket, &[&head, "x", LAST]).await, [LARGE, 4]);
}

#[tokio::test]
async fn half_a_head_behind_a_request_does_not_delay_the_close() {
    // A connection that ignores the order to finish is cut five seconds later. That would delay
    // every attempt, whereas a busy machine delays only some.
    eventually("a close without a delay", async || {
        let mut limits = ConnectionLimits::default();
        limits.keep_alive = Duration::from_millis(200);
        let closing = exchange(connect(limits).await, &["GET /1 HTTP/1.1\r\n\r\nGET /"]);
        let Ok(lengths) = timeout(Duration::from_secs(4), closing).await else { return false };
        assert_eq!(lengths, [1]);
        true
    })
    .await;
}
