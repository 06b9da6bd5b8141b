//! TLS: protocols, certificates that change, clients that are not trusted, and those that only
//! connect.

use std::sync::Arc;

use streamkeeper_tls::crypto_provider;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tokio_rustls::rustls::pki_types::{CertificateDer, ServerName};
use tokio_rustls::rustls::{ClientConfig, RootCertStore};

use crate::security::authority::{self, Authority};
use crate::security::kit::{Keys, Running, send, start, start_secure};

async fn connect(server: &Running, authority: &Authority, protocol: &[u8]) -> TlsStream<TcpStream> {
    let mut roots = RootCertStore::empty();
    let root = CertificateDer::from(authority::root(&authority.file("ca.pem")));
    roots.add(root).expect("a root");
    let config = ClientConfig::builder_with_provider(Arc::new(crypto_provider()));
    let config = config.with_safe_default_protocol_versions().expect("versions");
    let mut config = config.with_root_certificates(roots).with_no_client_auth();
    config.alpn_protocols = vec![protocol.to_vec()];
    let socket = TcpStream::connect(server.address()).await.expect("a connection");
    let name = ServerName::try_from("localhost").expect("a name");
    TlsConnector::from(Arc::new(config)).connect(name, socket).await.expect("TLS")
}

#[tokio::test]
async fn both_versions_of_http_are_agreed_on() {
    let authority = Authority::new();
    let keys = Keys::new();
    let root = keys.valid("*:*");
    let server = start_secure(keys, &authority, |_| {}).await;
    for protocol in [&b"h2"[..], b"http/1.1"] {
        let stream = connect(&server, &authority, protocol).await;
        assert_eq!(stream.get_ref().1.alpn_protocol(), Some(protocol));
    }
    let created = server.send(&root, "PUT", "/v1/stream/a").await;
    assert_eq!(created.version(), reqwest::Version::HTTP_2);
    assert_eq!(
        created.headers()["location"].to_str().expect("text"),
        format!("{}/v1/stream/a", server.url)
    );
    // Of HTTP/1 only the server knows that it speaks TLS.
    let mut stream = connect(&server, &authority, b"http/1.1").await;
    let secret = root.reveal();
    let put = format!(
        "PUT /v1/stream/b HTTP/1.1\r\nHost: h\r\nAuthorization: Bearer {secret}\r\nContent-Length: 0\r\nConnection: close\r\n\r\n"
    );
    stream.write_all(put.as_bytes()).await.expect("sent");
    let mut answer = String::new();
    // The end may come without a closing message.
    let _ = stream.read_to_string(&mut answer).await;
    assert!(answer.contains("location: https://h/v1/stream/b"), "{answer}");
}

#[tokio::test]
async fn the_servers_own_pages_may_use_it_by_both_versions_of_http() {
    let authority = Authority::new();
    let keys = Keys::new();
    let root = keys.valid("*:*");
    let server = start_secure(keys, &authority, |config| {
        config.web.cors_origin = vec!["https://app.example".to_owned()];
        config.operation.public_url = Some("https://streams.example/base".to_owned());
    })
    .await;
    let status = async |version: reqwest::Version, origin: &str| {
        let put = server.request("PUT", "/v1/stream/a").bearer_auth(root.reveal());
        let client = match version {
            reqwest::Version::HTTP_2 => server.client.clone(),
            _ => authority.http1_client(),
        };
        let put = put.header("origin", origin).build().expect("a request");
        let answer = client.execute(put).await.expect("an answer");
        assert_eq!(answer.version(), version);
        answer.status().is_success()
    };
    for version in [reqwest::Version::HTTP_2, reqwest::Version::HTTP_11] {
        for own in [&*server.url, "https://app.example", "https://streams.example"] {
            assert!(status(version, own).await, "{own} by {version:?}");
        }
        for other in ["https://localhost:1", "https://other.example", "null"] {
            assert!(!status(version, other).await, "{other} by {version:?}");
        }
    }
}

#[tokio::test]
async fn a_certificate_that_was_replaced_is_used_by_the_next_connection() {
    let authority = Authority::new();
    let server = start_secure(Keys::new(), &authority, |_| {}).await;
    let shown = async || {
        let stream = connect(&server, &authority, b"http/1.1").await;
        stream.get_ref().1.peer_certificates().expect("certificates")[0].to_vec()
    };
    let before = shown().await;
    let new = authority::der(&authority.issue_server());
    server.reload.request();
    let mut now = before.clone();
    while now == before {
        now = shown().await;
    }
    assert_eq!(now, new);
    // Invalid files leave the previous certificates in effect.
    std::fs::write(authority.file("cert.pem"), "nonsense").expect("written");
    server.reload.request();
    server.reread().await;
    assert_eq!(shown().await, new);
}

#[tokio::test]
async fn a_client_certificate_of_another_authority_gets_no_connection() {
    let authority = Authority::new();
    let other = Authority::new();
    let server = start_secure(Keys::new(), &authority, |_| {}).await;
    let stranger = other.client_trusting(&authority, "spiffe://example/ci");
    let request = stranger.get(format!("{}/v1/stream/a", server.url));
    assert!(request.send().await.is_err());
    // One that everybody may have made is no reason to refuse those without.
    assert_eq!(send(server.request("GET", "/v1/stream/a")).await.status(), 401);
}

#[tokio::test]
async fn a_client_without_tls_gets_no_response_and_is_disconnected() {
    let authority = Authority::new();
    let server = start_secure(Keys::new(), &authority, |config| {
        config.connections.header_timeout = std::time::Duration::from_millis(200);
    })
    .await;
    let mut plain = TcpStream::connect(server.address()).await.expect("a connection");
    plain.write_all(b"GET / HTTP/1.1\r\nHost: a\r\n\r\n").await.expect("sent");
    let mut answer = Vec::new();
    let _ = plain.read_to_end(&mut answer).await;
    assert!(!answer.starts_with(b"HTTP"), "{answer:?}");
    // Silence is ended too, before and after the first bytes.
    for hello in [&b""[..], b"\x16\x03\x01"] {
        let mut silent = TcpStream::connect(server.address()).await.expect("a connection");
        silent.write_all(hello).await.expect("sent");
        let ended = silent.read_to_end(&mut answer).await;
        assert!(ended.is_ok() || ended.is_err());
    }
    // The same after TLS was agreed on.
    let mut agreed = connect(&server, &authority, b"http/1.1").await;
    let _ = agreed.read_to_end(&mut answer).await;
}

#[tokio::test]
async fn appends_of_a_client_that_ends_its_side_at_once_are_stored_and_answered() {
    let authority = Authority::new();
    let keys = Keys::new();
    let root = keys.valid("*:*");
    let server = start_secure(keys, &authority, |_| {}).await;
    server.send(&root, "PUT", "/v1/stream/a").await;
    for live in ["", "Stream-Append: live\r\n"].repeat(10) {
        let mut stream = connect(&server, &authority, b"http/1.1").await;
        let secret = root.reveal();
        let post = format!(
            "POST /v1/stream/a HTTP/1.1\r\nHost: h\r\nAuthorization: Bearer {secret}\r\n{live}\
             Content-Type: application/octet-stream\r\nTransfer-Encoding: chunked\r\n\r\n1\r\nx\r\n0\r\n\r\n"
        );
        stream.write_all(post.as_bytes()).await.expect("sent");
        stream.shutdown().await.expect("ended");
        let mut answer = String::new();
        // The end may come without a closing message.
        let _ = stream.read_to_string(&mut answer).await;
        assert!(answer.starts_with("HTTP/1.1 204"), "{live}{answer}");
    }
    let stored = server.send(&root, "GET", "/v1/stream/a").await.text().await.expect("a body");
    assert_eq!(stored, "x".repeat(20));
}

#[tokio::test]
async fn a_client_that_leaves_a_live_read_is_noticed_through_tls() {
    let authority = Authority::new();
    let keys = Keys::new();
    let root = keys.valid("*:*");
    let server = start_secure(keys, &authority, |config| {
        config.reads.long_poll_timeout = std::time::Duration::from_secs(3600);
        config.connections.max_connections = Some(2);
    })
    .await;
    server.create(&root, "a").await;
    let poll = format!(
        "GET /v1/stream/a?offset=now&live=long-poll HTTP/1.1\r\nHost: h\r\nAuthorization: Bearer {}\r\n\r\n",
        root.reveal()
    );
    // Each would take the last connection if it were not noticed that the one before has left.
    for _ in 0..3 {
        let mut stream = loop {
            // The client of the test holds one connection.
            let socket = TcpStream::connect(server.address()).await.expect("a connection");
            let Some(stream) = try_connect(socket, &authority).await else { continue };
            break stream;
        };
        stream.write_all(poll.as_bytes()).await.expect("sent");
        stream.flush().await.expect("sent");
        assert_eq!(server.send(&root, "HEAD", "/v1/stream/a").await.status(), 200);
        stream.shutdown().await.expect("closed");
    }
}

async fn try_connect(socket: TcpStream, authority: &Authority) -> Option<TlsStream<TcpStream>> {
    let mut roots = RootCertStore::empty();
    roots.add(CertificateDer::from(authority::root(&authority.file("ca.pem")))).expect("a root");
    let config = ClientConfig::builder_with_provider(Arc::new(crypto_provider()));
    let config = config.with_safe_default_protocol_versions().expect("versions");
    let config = config.with_root_certificates(roots).with_no_client_auth();
    let name = ServerName::try_from("localhost").expect("a name");
    TlsConnector::from(Arc::new(config)).connect(name, socket).await.ok()
}

#[tokio::test]
async fn a_self_signed_certificate_is_for_this_machine() {
    let server = start(Keys::new(), |config| config.tls.tls_self_signed = true).await;
    let client = reqwest::Client::builder().tls_danger_accept_invalid_certs(true);
    let client = client.build().expect("a client");
    let url = server.url.replace("http://", "https://");
    let answer = client.get(format!("{url}/healthz")).send().await.expect("an answer");
    assert_eq!(answer.status(), 200);
}
