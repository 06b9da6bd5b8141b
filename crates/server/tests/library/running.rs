//! Tests the server as a library: a program starts it, uses it, and stops it.

use std::assert_matches;
use std::convert::Infallible;
use std::future::{Ready, pending, ready};
use std::time::Duration;

use axum::Router;
use axum::body::Body;
use axum::response::Response;
use axum::routing::get;
use futures::stream;
use http::header::{CONNECTION, CONTENT_LENGTH, CONTENT_TYPE};
use http::{HeaderName, Request};
use hyper::body::Incoming;
use streamkeeper::{AppendRequest, CreateRequest, Streamkeeper};
use streamkeeper_http::{HttpConfig, StreamService};
use streamkeeper_server::config::StorageKind;
use streamkeeper_server::connection::{self, ConnectionLimits};
use streamkeeper_server::{RunError, Server, ServerConfig};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::timeout;

async fn start() -> Server {
    let mut config = ServerConfig::default();
    config.storage.storage = StorageKind::Memory;
    config.connections.listen = "127.0.0.1:0".parse().expect("an address");
    Server::start(&config).await.expect("a server")
}

async fn answer(server: std::net::SocketAddr, path: &str) -> String {
    ask(server, path, "localhost").await
}

async fn ask(server: std::net::SocketAddr, path: &str, host: &str) -> String {
    let mut socket = TcpStream::connect(server).await.expect("a connection");
    let request = format!("GET {path} HTTP/1.1\r\nHost: {host}\r\nConnection: close\r\n\r\n");
    socket.write_all(request.as_bytes()).await.expect("a request");
    let mut response = String::new();
    socket.read_to_string(&mut response).await.expect("a response");
    response
}

#[tokio::test]
async fn routes_of_the_program_are_served_and_a_handler_that_panics_is_answered() {
    let routes = Router::new().route("/mine", get(|| async { "mine" })).route(
        "/panic",
        get(|| async {
            if true {
                panic!("a bug")
            }
        }),
    );
    let server = start().await.with_routes(routes);
    let address = server.addresses()[0];
    let (stop, stopped) = tokio::sync::oneshot::channel::<()>();
    let running = tokio::spawn(server.run(async { drop(stopped.await) }));
    assert!(answer(address, "/mine").await.ends_with("mine"));
    let response = answer(address, "/panic").await;
    assert!(response.starts_with("HTTP/1.1 500") && response.contains("internal_error"));
    assert!(answer(address, "/readyz").await.starts_with("HTTP/1.1 200"));
    assert!(answer(address, "/v1/stream/none").await.starts_with("HTTP/1.1 404"));
    drop(stop);
    assert!(running.await.expect("no panic").is_ok());
    assert!(TcpStream::connect(address).await.is_err());
}

/// Sends a request without a body, and returns the response.
async fn send(server: std::net::SocketAddr, head: &str) -> String {
    let mut socket = TcpStream::connect(server).await.expect("a connection");
    let request =
        format!("{head}\r\nHost: localhost\r\nContent-Length: 0\r\nConnection: close\r\n\r\n");
    socket.write_all(request.as_bytes()).await.expect("a request");
    let mut response = String::new();
    socket.read_to_string(&mut response).await.expect("a response");
    response
}

#[tokio::test]
async fn streams_and_their_pages_share_a_path() {
    const BROWSER: &str = "Accept: text/html,application/xhtml+xml,*/*;q=0.8";
    let server = start().await;
    let address = server.addresses()[0];
    let running = tokio::spawn(server.run(pending()));
    let head = "PUT /streams/runs%2Fa HTTP/1.1\r\nContent-Type: application/json";
    let created = send(address, head).await;
    assert!(created.starts_with("HTTP/1.1 201"), "{created}");
    assert!(created.contains("http://localhost/streams/runs%2Fa"), "{created}");
    for path in ["/streams/runs%2Fa", "/v1/stream/runs/a"] {
        let read = send(address, &format!("GET {path} HTTP/1.1")).await;
        assert!(read.starts_with("HTTP/1.1 200") && read.ends_with("[]"), "{path}: {read}");
        let head = send(address, &format!("HEAD {path} HTTP/1.1\r\n{BROWSER}")).await;
        assert!(head.contains("application/json"), "{path}: {head}");
    }
    let page = send(address, &format!("GET /streams/runs/a HTTP/1.1\r\n{BROWSER}")).await;
    assert!(page.starts_with("HTTP/1.1 200") && page.contains("<html"), "{page}");
    let deleted = send(address, "DELETE /streams/runs/a HTTP/1.1").await;
    assert!(deleted.starts_with("HTTP/1.1 204"), "{deleted}");
    running.abort();
}

#[tokio::test]
async fn streams_can_live_at_the_root() {
    let mut config = ServerConfig::default();
    config.storage.storage = StorageKind::Memory;
    config.connections.listen = "127.0.0.1:0".parse().expect("an address");
    config.routes.base_path = vec![String::new()];
    let server = Server::start(&config).await.expect("a server");
    let address = server.addresses()[0];
    let running = tokio::spawn(server.run(pending()));
    let created = send(address, "PUT /streams/a HTTP/1.1").await;
    assert!(created.starts_with("HTTP/1.1 201"), "{created}");
    assert!(answer(address, "/readyz").await.contains("\"status\":\"ok\""));
    running.abort();
}

#[tokio::test]
async fn events_of_the_program_end_as_its_answer_says() {
    const KIND: (HeaderName, &str) = (CONTENT_TYPE, "text/event-stream");
    let last = || async {
        let events = stream::iter(["data:x\n\n"].map(Ok::<_, Infallible>));
        ([KIND, (CONNECTION, "close")], Body::from_stream(events))
    };
    let routes = Router::new()
        .route("/counted", get(|| async { ([KIND], "data:x\n\n") }))
        .route("/last", get(last));
    let server = start().await.with_routes(routes);
    let address = server.addresses()[0];
    let running = tokio::spawn(server.run(pending()));
    let mut socket = TcpStream::connect(address).await.expect("a connection");
    for path in ["counted", "last"] {
        let request = format!("GET /{path}?live=sse HTTP/1.1\r\nHost: localhost\r\n\r\n");
        socket.write_all(request.as_bytes()).await.expect("a request");
    }
    let mut answers = String::new();
    let closed = timeout(Duration::from_secs(10), socket.read_to_string(&mut answers));
    closed.await.expect("the server closes the connection").expect("two answers");
    let bodies: Vec<_> = answers.split("\r\n\r\n").skip(1).collect();
    assert!(bodies[0].starts_with("data:x\n\nHTTP/1.1 200"), "{answers}");
    assert_eq!(bodies[1..], ["8\r\ndata:x\n\n\r\n0", ""]);
    running.abort();
}

#[tokio::test]
async fn a_service_that_panics_before_it_has_a_future_is_answered_too() {
    let socket = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let address = socket.local_addr().expect("an address");
    let service = tower::service_fn(|_: Request<Incoming>| -> Ready<Result<_, Infallible>> {
        if true {
            panic!("a bug")
        }
        ready(Ok(Response::new(Body::empty())))
    });
    let limits = ConnectionLimits::default();
    let serving = connection::serve(vec![socket], service, limits, || {}, pending());
    let serving = tokio::spawn(serving);
    for _ in 0..2 {
        let response = answer(address, "/").await;
        assert!(response.starts_with("HTTP/1.1 500") && response.contains("internal_error"));
    }
    serving.abort();
}

#[tokio::test]
async fn operators_have_a_listener_of_their_own() {
    let mut config = ServerConfig::default();
    config.storage.storage = StorageKind::Memory;
    config.connections.listen = "127.0.0.1:0".parse().expect("an address");
    config.connections.admin_listen = Some("127.0.0.1:0".parse().expect("an address"));
    let server = Server::start(&config).await.expect("a server");
    let server =
        server.with_admin_routes(Router::new().route("/mine", get(|| async { "for operators" })));
    let streams = server.addresses()[0];
    let admin = server.admin_addresses()[0];
    let (stop, stopped) = tokio::sync::oneshot::channel::<()>();
    let running = tokio::spawn(server.run(async { drop(stopped.await) }));
    assert!(answer(admin, "/readyz").await.starts_with("HTTP/1.1 200"));
    assert!(answer(admin, "/mine").await.ends_with("for operators"));
    assert!(answer(admin, "/v1/stream/").await.starts_with("HTTP/1.1 404"));
    assert!(answer(streams, "/mine").await.starts_with("HTTP/1.1 404"));
    let rebound = ask(admin, "/readyz", "evil.example").await;
    assert!(rebound.starts_with("HTTP/1.1 421"), "{rebound}");
    drop(stop);
    assert!(running.await.expect("no panic").is_ok());
    assert!(TcpStream::connect(admin).await.is_err());
}

#[tokio::test]
async fn a_server_whose_supervision_tree_has_ended_ends_with_an_error() {
    let server = start().await;
    let keeper = server.keeper().clone();
    let running = tokio::spawn(server.run(pending()));
    keeper.shutdown(Duration::from_secs(5)).await;
    let ended = running.await.expect("no panic");
    assert_matches!(ended, Err(RunError::TreeEnded { .. }));
}

/// Large pages are sent from files, unless a layer has replaced the response body.
#[tokio::test]
async fn a_page_that_a_layer_has_changed_is_sent_as_it_is_then() {
    let dir = tempfile::tempdir().expect("a directory");
    let keeper = Streamkeeper::builder().log(dir.path()).start().await.expect("a system");
    keeper.create("large", CreateRequest::text()).await.expect("a stream");
    for _ in 0..3 {
        keeper.append("large", AppendRequest::text("x".repeat(1 << 20))).await.expect("an append");
    }
    let change = |mut response: Response| async {
        response.headers_mut().remove(CONTENT_LENGTH);
        *response.body_mut() = Body::from("changed");
        response
    };
    let streams = StreamService::open(keeper, HttpConfig::default());
    let changed =
        streams.clone().at("/changed").routes().layer(axum::middleware::map_response(change));
    let app = changed.nest_service("/as-it-is", streams);
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let address = listener.local_addr().expect("an address");
    let serving =
        connection::serve(vec![listener], app, ConnectionLimits::default(), || (), pending());
    let serving = tokio::spawn(async { drop(serving.await) });
    assert!(answer(address, "/as-it-is/large").await.ends_with(&"x".repeat(3 << 20)));
    assert!(answer(address, "/changed/large").await.ends_with("\r\n\r\nchanged"));
    serving.abort();
}
