//! The proxy files of `deploy/`, each with its real proxy. Only their addresses are changed, and
//! TLS is removed, so that the requests are HTTP/1.1, which proxies handle worst.
//!
//! With `STREAMKEEPER_LONG=1`, a live append and a raw read pause for 130 s, which is longer than
//! the default timeouts of all three.

use std::net::SocketAddr;
use std::process::Command;
use std::time::Duration;

use streamkeeper_testkit::proxy::{Proxy, nodes_in};
use streamkeeper_testkit::request::chunk_of;
use streamkeeper_testkit::rig::{self, Tool};
use streamkeeper_testkit::shared::{LONG_TIMEOUTS, Shared};
use streamkeeper_testkit::{Connection, EventReader, Request, Stream, eventually};
use tokio::net::UnixStream;
use tokio::time::sleep;
use uuid::Uuid;

/// The address of the server in the files.
const SERVER: &str = "127.0.0.1:4437";

/// Replaces parts of a file, each of which must exist.
fn changed(file: &str, changes: &[(&str, &str)]) -> String {
    changes.iter().fold(file.to_owned(), |file, (old, new)| {
        assert!(file.contains(old), "the file has no {old}");
        file.replace(old, new)
    })
}

/// Starts nginx with the shipped file, in front of a server.
pub(crate) async fn nginx_before(server: SocketAddr) -> Proxy {
    nginx_with(include_str!("../../../deploy/nginx.conf"), &[(SERVER, &server.to_string())]).await
}

/// Starts nginx with a shipped file, in which the addresses of `servers` are replaced.
pub(super) async fn nginx_with(file: &str, servers: &[(&str, &str)]) -> Proxy {
    let address = rig::address();
    let changes =
        [("443 ssl http2", &*address.to_string()), ("ssl_certificate", "# ssl_certificate")];
    Proxy::nginx(&changed(&changed(file, servers), &changes), address).await
}

#[tokio::test]
async fn nginx() {
    if !rig::require(Tool::Program("nginx")) {
        return;
    }
    let server = Shared::with(LONG_TIMEOUTS);
    let address = server.address().to_string();
    let balancer = include_str!("../../../deploy/cluster/nginx.conf");
    let nodes: Vec<_> = nodes_in(balancer).into_iter().map(|node| (node, &*address)).collect();
    for proxy in [nginx_before(server.address()).await, nginx_with(balancer, &nodes).await] {
        everything_passes(proxy.address).await;
        a_refusal_arrives_before_the_end_of_the_body(proxy.address).await;
        the_idle_time_is_announced(proxy.address).await;
    }
}

/// A client of a Unix socket stands for another machine, because it has no loopback address.
#[tokio::test]
async fn nginx_reveals_other_machines_to_a_server_without_keys() {
    if !rig::require(Tool::Program("nginx")) {
        return;
    }
    let server = Shared::with(LONG_TIMEOUTS);
    let address = server.address().to_string();
    let folder = tempfile::tempdir().unwrap();
    for (name, file) in [
        ("single", include_str!("../../../deploy/nginx.conf")),
        ("cluster", include_str!("../../../deploy/cluster/nginx.conf")),
        ("cache", include_str!("../../../deploy/scaling/cache.conf")),
    ] {
        let socket = folder.path().join(name);
        let listen = format!("listen unix:{}; server_name ", socket.display());
        let file = file.replace("/var/lib/nginx/streamkeeper", "cache").replace(SERVER, &address);
        let mut changes: Vec<_> = nodes_in(&file).into_iter().map(|it| (it, &*address)).collect();
        changes.push(("server_name ", &listen));
        let proxy = nginx_with(&file, &changes).await;
        let stream = Stream::create(proxy.address, "text/plain").await;
        let mut remote = Connection::without_deadline(UnixStream::connect(&socket).await.unwrap());
        remote.send(&stream.get("")).await.expect_problem(403, "proxy_not_allowed");
    }
}

#[tokio::test]
async fn caddy() {
    if !rig::require(Tool::Program("caddy")) {
        return;
    }
    let version = Command::new("caddy").arg("version").output().unwrap().stdout;
    let version = String::from_utf8(version).unwrap();
    if version.split('.').nth(1).is_some_and(|minor| minor.parse().is_ok_and(|n: u32| n < 7)) {
        return rig::skip(&format!("the Caddyfile needs Caddy 2.7, not {}", version.trim()));
    }
    let server = Shared::with(LONG_TIMEOUTS);
    let address = rig::address();
    let changes = [
        (SERVER, &*server.address().to_string()),
        (
            "\nstreams.example {",
            &format!("\nhttp://localhost:{} {{\nbind 127.0.0.1", address.port()),
        ),
        ("\n{\n", "\n{\nadmin off\n"),
    ];
    let file = changed(include_str!("../../../deploy/Caddyfile"), &changes);
    let mut settings = file.lines().filter(|line| !line.trim_start().starts_with('#'));
    assert!(!settings.any(|line| line.contains("_timeout")), "it would cut live appends");
    let proxy = Proxy::start("caddy run", &[("Caddyfile", &file)], address).await;
    everything_passes(proxy.address).await;
    a_refusal_arrives_before_the_end_of_the_body(proxy.address).await;
    the_idle_time_is_announced(proxy.address).await;
}

#[tokio::test]
async fn traefik() {
    if !rig::require(Tool::Program("traefik")) {
        return;
    }
    let server = Shared::with(LONG_TIMEOUTS);
    let address = rig::address();
    let changes = [(":443", &*address.to_string()), ("/etc/traefik/", "")];
    let main = changed(include_str!("../../../deploy/traefik/traefik.yaml"), &changes);
    assert!(main.contains("readTimeout: 0\n"), "the default would cut live appends");
    let main = main + "global: { checkNewVersion: false, sendAnonymousUsage: false }\n";
    let route = include_str!("../../../deploy/traefik/streamkeeper.yaml");
    let (route, _certificates) = route.split_once("\ntls:").unwrap();
    let changes = [
        (SERVER, &*server.address().to_string()),
        ("streams.example", "localhost"),
        ("tls: {}", ""),
    ];
    let files = [("traefik.yaml", &*main), ("streamkeeper.yaml", &changed(route, &changes))];
    let proxy = Proxy::start("traefik --configFile=traefik.yaml", &files, address).await;
    everything_passes(proxy.address).await;

    let get =
        async |path: &str| Connection::open(address).await.send(&Request::new("GET", path)).await;
    let single = Stream::create(address, "text/plain").await;
    let double = Stream::at(address, format!("{}//x", single.path), "text/plain");
    double.send(&double.put()).await.expect(201);
    get(&format!("{}/x", single.path)).await.expect(404);
    get("/v1/stream/../../readyz").await.expect(400);
}

async fn everything_passes(proxy: SocketAddr) {
    let get =
        async |path: &str| Connection::open(proxy).await.send(&Request::new("GET", path)).await;
    eventually("the route is loaded", async || get("/v1/stream/").await.status == 200).await;
    for private in ["/readyz", "/streams/a"] {
        let response = get(private).await;
        // Caddy answers 200 without a body.
        assert!(response.status == 404 || response.body.is_empty(), "{private}: {response:?}");
    }

    let stream = Stream::create(proxy, "text/plain").await;
    let encoded = Stream::at(proxy, format!("{}%2Fpart%20one", stream.path), "text/plain");
    encoded.send(&encoded.put()).await.expect(201);
    encoded.append(vec![b'x'; 2 << 20]).await;
    assert_eq!(get(&format!("{}/part%20one", stream.path)).await.expect(200).body.len(), 2 << 20);

    let mut events = stream.sse("-1").await;
    stream.append("news").await;
    while events.next().await.unwrap().data != "news" {}

    let names = (0..300).map(|_| format!("&stream=chats/{}", Uuid::now_v7()));
    let many = format!("/v1/stream/?live=sse&offset=-1{}", names.collect::<String>());
    let mut connection = Connection::open(proxy).await;
    connection.write(&Request::new("GET", many).encode()).await;
    assert_eq!(EventReader::begin(connection).await.head.status, 200);

    pieces_pass_at_once_and_a_cut_stays_a_cut(proxy).await;
    clients_notice_the_proxy(proxy).await;
}

/// The packages then open no live batch.
async fn clients_notice_the_proxy(proxy: SocketAddr) {
    let stream = Stream::create(proxy, "text/plain").await;
    let response = stream.send(&stream.post("x").header("Stream-Batch", "live")).await.expect(204);
    assert_eq!(response.header("stream-peer-port"), None);
}

async fn the_idle_time_is_announced(proxy: SocketAddr) {
    let response = Connection::open(proxy).await.send(&Request::new("GET", "/v1/stream/")).await;
    assert_eq!(response.header("keep-alive"), Some("timeout=60"), "{response:?}");
    let response = Connection::open(proxy).await.send(&Request::new("HEAD", "/v1/stream/x")).await;
    assert_eq!(response.header("connection"), Some("keep-alive"), "{response:?}");
}

/// Sends the head of a live append that closes its stream.
async fn live_append(stream: &Stream) -> Connection {
    let mut writer = Connection::open(stream.address).await;
    let request = stream.post("").header("Stream-Append", "live").header("Stream-Closed", "true");
    writer.write(&request.head("Transfer-Encoding: chunked\r\n")).await;
    writer
}

async fn pieces_pass_at_once_and_a_cut_stays_a_cut(proxy: SocketAddr) {
    for is_deleted in [false, true] {
        let stream = Stream::create(proxy, "text/event-stream").await;
        let mut writer = live_append(&stream).await;
        let mut reader = Connection::open(proxy).await;
        reader.write(&stream.get("offset=-1&live=raw").encode()).await;
        let head = reader.head().await.unwrap();
        assert_eq!(head.header("stream-live"), Some("raw"), "{head:?}");
        for number in 0..3 {
            if number == 1 && !is_deleted && rig::is_long() {
                sleep(Duration::from_secs(130)).await;
            }
            let event = format!("data: {number}\n\n");
            writer.write(&chunk_of(event.as_bytes())).await;
            assert_eq!(reader.chunk().await.unwrap().unwrap(), event.as_bytes());
        }
        if is_deleted {
            stream.delete().await.expect(204);
        } else {
            writer.write(b"0\r\n\r\n").await;
            assert!(writer.response("POST").await.expect(204).closed());
        }
        assert_eq!(reader.chunk().await.is_none(), is_deleted, "only a closure is a proper end");
    }
}

/// The stop button of a chat: another client closes the stream.
async fn a_refusal_arrives_before_the_end_of_the_body(proxy: SocketAddr) {
    let stream = Stream::create(proxy, "text/event-stream").await;
    let mut writer = live_append(&stream).await;
    writer.write(&chunk_of(b"data: 1\n\n")).await;
    eventually("the piece is stored", async || !stream.bytes().await.is_empty()).await;
    stream.close().await.expect(204);
    assert_eq!(writer.head().await.unwrap().status, 409);
}
