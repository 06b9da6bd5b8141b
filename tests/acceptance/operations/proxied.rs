//! A server without credentials serves only its own machine, also if a proxy runs there.

use std::net::SocketAddr;

use streamkeeper_testkit::shared::start;
use streamkeeper_testkit::{Connection, DEADLINE, Request, Response, Server, Stream, until};

pub(super) const ADMIN: [&str; 2] = ["--admin-listen", "127.0.0.1:0"];

/// The ends of request lines, with the headers after them, that show a proxy.
const PROXIED: [&str; 22] = [
    "HTTP/1.0",
    "HTTP/1.1\r\nX-Forwarded-For: client.example",
    "HTTP/1.1\r\nX-Forwarded-For: 127.0.0.1, client.example",
    "HTTP/1.1\r\nX-Forwarded-For: client.example, 127.0.0.1",
    "HTTP/1.1\r\nX-Forwarded-For: ::1\r\nX-Forwarded-For: 0.0.0.0",
    "HTTP/1.1\r\nX-Forwarded-For: 127.0.0.1.example",
    "HTTP/1.1\r\nX-Forwarded-For: \u{e9}, client.example",
    "HTTP/1.1\r\nX-Real-IP: client.example",
    "HTTP/1.1\r\nX-Forwarded-Host: streams.example",
    "HTTP/1.1\r\nForwarded: proto=https; For=\"[::]:80\"",
    "HTTP/1.1\r\nForwarded: for=unknown",
    "HTTP/1.1\r\nForwarded: by=\", for=client.example",
    "HTTP/1.1\r\nForwarded: host=streams.example",
    "HTTP/1.1\r\nForwarded: proto=https",
    "HTTP/1.1\r\nX-Forwarded-Proto: https",
    "HTTP/1.1\r\nX-Forwarded-Port: 443",
    "HTTP/1.1\r\nX-Forwarded-For:",
    "HTTP/1.1\r\nVia: 1.1 varnish",
    "HTTP/1.1\r\nVia: 1.1 localhost, 1.1 proxy.example (Apache)",
    "HTTP/1.1\r\nVia: 1.1 proxy.example\r\nX-Forwarded-For: 127.0.0.1",
    "HTTP/1.1\r\nCF-Connecting-IP: client.example",
    "HTTP/1.1\r\nX-Forwarded-For: ::1\r\nTrue-Client-IP: client.example",
];

/// The same for clients on this machine, such as those of a development server's proxy.
const LOCAL: [&str; 8] = [
    "HTTP/1.1",
    "HTTP/1.1\r\nX-Forwarded-For: 127.0.0.1, ::1, ::ffff:127.0.0.1, 127.0.0.2:5000",
    "HTTP/1.1\r\nX-Real-IP: ::1\r\nX-Forwarded-Host: localhost:3000",
    "HTTP/1.1\r\nForwarded: for=\"[::1]:5000\";by=_proxy;host=app.localhost;proto=https",
    "HTTP/1.1\r\nX-Forwarded-Proto: https\r\nX-Forwarded-Port: 3000\r\nX-Forwarded-For: ::1",
    "HTTP/1.1\r\nVia: 1.1 Caddy\r\nX-Forwarded-For: 127.0.0.1",
    "HTTP/1.1\r\nVia: 1.1 localhost, HTTP/1.1 127.0.0.1:8080 (Apache)",
    "HTTP/1.1\r\nCF-Connecting-IP: 127.0.0.1",
];

async fn get(address: SocketAddr, path: &str, rest: &str) -> Response {
    let mut connection = Connection::open(address).await;
    let head = format!("GET {path} {rest}\r\nHost: localhost\r\nAccept: text/html\r\n\r\n");
    connection.write(head.as_bytes()).await;
    connection.response("GET").await
}

/// Creates a stream. Returns the paths for clients, and those for operators, with their addresses.
pub(super) async fn paths(server: &Server) -> [(SocketAddr, [&'static str; 4]); 2] {
    let stream = Stream::at(server.address(), "/v1/stream/notes", "text/plain");
    stream.send(&stream.put().body("secret")).await.expect(201);
    let admin = until(DEADLINE, "the address for operators", async || {
        server.log().split("operators at http://").nth(1)?.split('/').next()?.parse().ok()
    });
    [
        (server.address(), ["/v1/stream/notes", "/v1/stream/", "/", "/streams/notes"]),
        (admin.await, ["/observer/", "/v1/admin/processes", "/v1/admin/disk-usage", "/metrics"]),
    ]
}

#[tokio::test]
async fn by_default_the_clients_of_a_proxy_reach_only_the_health_checks() {
    let server = start(&ADMIN);
    for ((address, paths), grant) in paths(&server).await.into_iter().zip(["'*:*'", "'admin:*'"]) {
        for rest in PROXIED {
            for path in paths {
                let refused = get(address, path, rest).await;
                assert_eq!(refused.status, 403, "{path} {rest}");
                let text = refused.text();
                assert_eq!(refused.code(), "proxy_not_allowed");
                assert!(text.contains("--keys") && text.contains(grant), "{text}");
            }
            for path in ["/healthz", "/readyz"] {
                get(address, path, rest).await.expect(200);
            }
        }
        for rest in LOCAL {
            for path in paths {
                assert_eq!(get(address, path, rest).await.status, 200, "{path} {rest}");
            }
        }
    }
}

/// After some appends, a connection takes a faster path.
#[tokio::test]
async fn a_proxy_cannot_write_on_a_connection_that_a_local_client_has_used() {
    let server = start(&[]);
    let stream = Stream::create(server.address(), "text/plain").await;
    let mut connection = Connection::open(server.address()).await;
    for _ in 0..20 {
        connection.send(&stream.post("a")).await.expect(204);
    }
    let proxied = |request: Request| request.header("X-Forwarded-For", "client.example");
    connection.send(&proxied(stream.post("b"))).await.expect_problem(403, "proxy_not_allowed");
    stream.send(&proxied(Request::new("DELETE", &stream.path))).await.expect(403);
    assert_eq!(stream.text().await, "a".repeat(20));
}

#[tokio::test]
async fn an_anonymous_grant_opens_its_own_listener_to_a_proxy() {
    for (grant, statuses) in [("*:*", [200, 403]), ("admin:*", [403, 200])] {
        let server = start(&[&ADMIN[..], &["--anonymous", grant]].concat());
        for ((address, paths), status) in paths(&server).await.into_iter().zip(statuses) {
            for (path, rest) in paths.into_iter().zip(PROXIED) {
                assert_eq!(get(address, path, rest).await.status, status, "{grant} {path} {rest}");
            }
        }
    }
}

#[test]
fn the_flags_for_a_proxy_need_a_setting_that_says_who_may_use_the_server() {
    for flag in ["--trust-forwarded", "--proxy-protocol"] {
        let said = Server::start(&["--storage", "memory", flag]).unwrap_err().to_string();
        for way_out in ["--keys keys.json", "--anonymous '*:*'"] {
            assert!(said.contains(&format!("streamkeeper {flag} {way_out}")), "{said}");
        }
        start(&[flag, "--anonymous", "*:*"]);
    }
}
