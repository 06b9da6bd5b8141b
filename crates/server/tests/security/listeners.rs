//! The other listeners: a Unix socket, one with the PROXY protocol, and one that redirects to TLS.

use std::net::SocketAddr;
use std::os::unix::fs::PermissionsExt;

use streamkeeper_server::{Server, ServerConfig};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpStream, UnixStream};

use crate::security::authority::Authority;
use crate::security::kit::{Keys, start};

const REQUEST: &[u8] = b"GET /healthz HTTP/1.1\r\nHost: localhost\r\n\r\n";

/// Sends a request; the first line of the answer.
async fn ask(socket: &mut (impl AsyncRead + AsyncWrite + Unpin), bytes: &[u8]) -> String {
    socket.write_all(bytes).await.expect("sent");
    let mut answer = vec![0; 12];
    socket.read_exact(&mut answer).await.expect("an answer");
    String::from_utf8(answer).expect("text")
}

#[tokio::test]
async fn a_unix_socket_is_served_and_what_was_left_of_one_is_replaced() {
    let dir = tempfile::tempdir().expect("a directory");
    let path = dir.path().join("socket");
    // A process that has ended leaves its socket behind.
    drop(std::os::unix::net::UnixListener::bind(&path).expect("a socket"));
    let _server = start(Keys::new(), |config| {
        config.connections.listen_unix = Some(path.clone());
        config.connections.max_connections_per_address = Some(1);
    })
    .await;
    let mut socket = UnixStream::connect(&path).await.expect("a connection");
    assert_eq!(ask(&mut socket, REQUEST).await, "HTTP/1.1 200");
    // Write permission allows a proxy that runs as another user to connect.
    let mode = std::fs::metadata(&path).expect("the socket").permissions().mode();
    assert_eq!(mode & 0o777, 0o666);
}

#[tokio::test]
async fn a_request_for_the_health_has_one_host() {
    let server = start(Keys::new(), |_| {}).await;
    for path in ["/healthz", "/readyz"] {
        for (version, hosts, status) in [
            ("1.1", "Host: any.example\r\n", "HTTP/1.1 200"),
            ("1.1", "", "HTTP/1.1 400"),
            ("1.1", "Host: a\r\nHost: a\r\n", "HTTP/1.1 400"),
            ("1.0", "", "HTTP/1.0 200"),
        ] {
            let request = format!("GET {path} HTTP/{version}\r\n{hosts}\r\n");
            let mut socket = TcpStream::connect(server.address()).await.expect("a connection");
            assert_eq!(ask(&mut socket, request.as_bytes()).await, status, "{request}");
        }
    }
}

#[tokio::test]
async fn behind_a_proxy_each_client_has_its_own_limits() {
    let server = start(Keys::new(), |config| {
        config.connections.proxy_protocol = true;
        config.connections.max_connections_per_address = Some(1);
    })
    .await;
    let open = async |client: &str| {
        let mut socket = TcpStream::connect(server.address()).await.expect("a connection");
        let header = format!("PROXY TCP4 {client} 127.0.0.1 9 80\r\n");
        let answer = ask(&mut socket, &[header.as_bytes(), REQUEST].concat()).await;
        (socket, answer)
    };
    let (_one, first) = open("127.0.0.2").await;
    let (_two, other) = open("127.0.0.3").await;
    let (_three, again) = open("127.0.0.2").await;
    assert_eq!([&*first, &*other, &*again], ["HTTP/1.1 200", "HTTP/1.1 200", "HTTP/1.1 503"]);
    // A connection without a PROXY header is closed.
    let mut stranger = TcpStream::connect(server.address()).await.expect("a connection");
    stranger.write_all(REQUEST).await.expect("sent");
    let mut rest = Vec::new();
    // Closed or reset, with bytes unread.
    let _ = stranger.read_to_end(&mut rest).await;
    assert!(rest.is_empty());
}

#[tokio::test]
async fn the_proxy_protocol_hides_the_port_of_the_peer() {
    for header in ["", "PROXY TCP4 127.0.0.2 127.0.0.1 9 80\r\n"] {
        let server = start(Keys::new(), |config| {
            config.connections.proxy_protocol = !header.is_empty();
        })
        .await;
        let mut socket = TcpStream::connect(server.address()).await.expect("a connection");
        let request = format!(
            "{header}GET /healthz HTTP/1.1\r\nHost: localhost\r\nStream-Batch: live\r\n\
             Connection: close\r\n\r\n"
        );
        assert_eq!(ask(&mut socket, request.as_bytes()).await, "HTTP/1.1 200");
        let mut rest = String::new();
        socket.read_to_string(&mut rest).await.expect("an answer");
        assert_eq!(rest.contains("stream-peer-port"), header.is_empty(), "{rest}");
    }
}

#[tokio::test]
async fn clients_without_tls_are_sent_to_it() {
    let location = redirected(false, b"").await;
    assert!(location.ends_with("/v1/stream/a?offset=-1"), "{location}");
    // A proxy sends its header to both ports.
    let header = b"PROXY TCP4 127.0.0.2 127.0.0.1 9 80\r\n";
    assert_eq!(redirected(true, header).await, location);
}

/// Requests a stream from the listener without TLS; returns the path that the redirect leads to.
async fn redirected(has_proxy: bool, header: &[u8]) -> String {
    let mut config = ServerConfig::default();
    config.connections.proxy_protocol = has_proxy;
    config.auth.anonymous.push("*:*".parse().expect("a grant"));
    config.storage.storage = streamkeeper_server::config::StorageKind::Memory;
    config.connections.listen = "127.0.0.1:0".parse().expect("an address");
    config.connections.redirect_listen = Some("127.0.0.1:0".parse().expect("an address"));
    assert!(Server::start(&config).await.is_err(), "there is no TLS");
    let authority = Authority::new();
    authority.apply(&mut config);
    config.tls.tls_client_ca = None;
    let server = Server::start(&config).await.expect("the server starts");
    let (secure, plain): (SocketAddr, SocketAddr) =
        (server.addresses()[0], server.redirect_addresses()[0]);
    tokio::spawn(server.run(std::future::pending()));
    let mut socket = TcpStream::connect(plain).await.expect("a connection");
    let request =
        b"GET /v1/stream/a?offset=-1 HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n";
    socket.write_all(&[header, request].concat()).await.expect("sent");
    let mut answer = String::new();
    socket.read_to_string(&mut answer).await.expect("an answer");
    assert!(answer.starts_with("HTTP/1.1 308"), "{answer}");
    let port = format!("https://localhost:{}", secure.port());
    let location = answer.lines().find_map(|line| line.strip_prefix("location: "));
    location.and_then(|url| url.strip_prefix(&port)).expect("a URL with TLS").to_owned()
}
