//! Ends of requests and connections that random sequences do not reach.

use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::body::Body;
use axum::extract::Request as AxumRequest;
use futures::future::pending;
use hyper_util::rt::{TokioExecutor, TokioIo};
use hyper_util::service::TowerToHyperService;
use streamkeeper::{CreateRequest, Streamkeeper};
use streamkeeper_http::{HttpConfig, StreamService};
use streamkeeper_server::connection::{self, ConnectionLimits};
use streamkeeper_testkit::request::chunk_of;
use streamkeeper_testkit::{Request, eventually, spawn};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::time::sleep;

use super::http2::begin;
use super::sequence::{Call, EVENTS, Sequence};
use super::server::{ComparedServer, receive, request, send, within_timeout};

const EVENT: &str = "data: x\n\n";

async fn server_with_stream(has_tls: bool, flags: &[&str]) -> ComparedServer {
    let server = ComparedServer::start(has_tls, flags);
    assert_eq!(
        server.call(&Call::new("PUT", "a").body(EVENTS, vec![EVENT.into()])).await.status,
        201
    );
    server
}

#[tokio::test]
async fn a_client_that_is_still_sending_receives_the_last_response() {
    for has_tls in [false, true] {
        let server = server_with_stream(has_tls, &[]).await;
        server.call(&Call::new("POST", "a").with("stream-closed", "true")).await;
        let live = Call::new("POST", "a").with("stream-append", "live");
        for (call, status) in [(live, 409), (Call::new("PATCH", "a"), 405)] {
            let mut link = server.connect("http/1.1").await;
            send(&mut link, &request(&call, "/").head("Transfer-Encoding: chunked\r\n"))
                .await
                .unwrap();
            within_timeout(link.fill_buf()).await.unwrap();
            for _ in 0..3 {
                sleep(Duration::from_millis(20)).await;
                send(&mut link, &chunk_of(EVENT.as_bytes())).await.expect("no reset");
            }
            assert_eq!(within_timeout(receive(&mut link, "POST")).await.unwrap().0.status, status);
        }
    }
}

#[tokio::test]
async fn unread_input_does_not_hide_that_a_live_reader_has_left() {
    for has_tls in [false, true] {
        let server = server_with_stream(has_tls, &["--max-live-readers", "1"]).await;
        let poll = Call::new("GET", "a?offset=-1&live=long-poll");
        for (live, input) in [("raw", 1), ("sse", 10_000)] {
            let mut link = server.connect("http/1.1").await;
            let read = Call::new("GET", format!("a?offset=now&live={live}"));
            send(&mut link, &request(&read, "/").encode()).await.unwrap();
            within_timeout(link.fill_buf()).await.unwrap();
            send(&mut link, &b"\r\n".repeat(input)).await.unwrap();
            assert_eq!(server.call(&poll).await.status, 503);
            link.shutdown().await.unwrap();
            eventually("the slot is free", async || server.call(&poll).await.status == 200).await;
        }
    }
}

#[tokio::test]
async fn a_slow_read_ends_with_its_client_but_not_with_a_half_close() {
    let release = Arc::new(watch::Sender::new(()));
    let released = release.clone();
    let slow = Router::new().fallback(async move || {
        released.subscribe().changed().await.unwrap();
        "late"
    });
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    spawn(connection::serve(vec![listener], slow, ConnectionLimits::default(), || (), pending()));
    let ask = async || {
        let mut socket = BufReader::new(TcpStream::connect(address).await.unwrap());
        send(&mut socket, &Request::new("GET", "/").encode()).await.unwrap();
        socket
    };
    let mut staying = ask().await;
    let leaving = ask().await;
    eventually("both reads wait", async || release.receiver_count() == 2).await;
    staying.shutdown().await.unwrap();
    drop(leaving);
    eventually("one read has ended", async || release.receiver_count() == 1).await;
    within_timeout(staying.fill_buf()).await.unwrap();
    release.send(()).unwrap();
    assert_eq!(within_timeout(receive(&mut staying, "GET")).await.unwrap().0.body, b"late");
}

/// The clock only advances when the client and the server have nothing left to do.
#[tokio::test(start_paused = true)]
async fn an_application_with_its_own_server_stores_no_body_that_was_reset() {
    let keeper = Streamkeeper::builder().memory().start().await.unwrap();
    keeper.create("a", CreateRequest::json()).await.unwrap();
    // Such a layer hides the length of a body, and whether it has ended.
    let wrap =
        async |request: AxumRequest| request.map(|body| Body::from_stream(body.into_data_stream()));
    let app = Router::new()
        .nest_service("/v1/stream", StreamService::open(keeper.clone(), HttpConfig::default()));
    let app = TowerToHyperService::new(app.layer(axum::middleware::map_request(wrap)));
    let (near, far) = tokio::io::duplex(1 << 16);
    let server = hyper::server::conn::http2::Builder::new(TokioExecutor::new());
    spawn(server.serve_connection(TokioIo::new(far), app));
    let (client, connection) = h2::client::handshake(near).await.unwrap();
    spawn(connection);
    let post = Call::new("POST", "a").body("application/json", vec!["123".into()]);
    let post = Call { has_length: false, ..post.with("stream-closed", "true") };
    for (call, is_reset) in
        [(post.clone(), true), (post.clone().with("stream-append", "live"), true), (post, false)]
    {
        let (_response, mut body) =
            begin(&client, &call, "/", b"12", &mut Sequence::new(0).random()).await;
        sleep(Duration::from_secs(1)).await;
        if is_reset {
            body.send_reset(h2::Reason::NO_ERROR)
        } else {
            body.send_data("3".into(), true).unwrap()
        }
        sleep(Duration::from_secs(1)).await;
        let stream = keeper.metadata("a").await.unwrap();
        assert_eq!(
            (stream.closed, stream.next_offset.position() > 0),
            (!is_reset, !is_reset),
            "{call:?}"
        );
    }
}
