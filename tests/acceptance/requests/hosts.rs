//! The allowed host names of a server, and the web pages that may use it.

use streamkeeper_http::AllowedHosts;
use streamkeeper_testkit::shared::{self, LONG_TIMEOUTS, Shared};
use streamkeeper_testkit::stream::fresh_name;
use streamkeeper_testkit::{Connection, Request, Stream};
use streamkeeper_testkit_http::{InProcess, Setup};

/// A server without authentication on the loopback interface.
async fn guarded() -> InProcess {
    let mut setup = Setup::default();
    setup.options.allowed_hosts = Some(AllowedHosts::loopback_and(["streams.test"]));
    setup.start().await
}

#[tokio::test]
async fn a_request_has_one_host() {
    let server = Shared::with(LONG_TIMEOUTS);
    let path = format!("/v1/stream/{}", fresh_name());
    for host in [
        "",
        "Host: a\r\nHost: a\r\n",
        "Host: a\r\nHost: b\r\n",
        "Host: \r\n",
        "Host: a b\r\n",
        "Host: user@a\r\n",
        "Host: http://a\r\n",
        "Host: a/b\r\n",
        "Host: a:b\r\n",
        "Host: a, b\r\n",
        "Host: a\"><script>\r\n",
    ] {
        let head = format!("PUT {path} HTTP/1.1\r\n{host}Content-Length: 0\r\n\r\n");
        let mut connection = Connection::open(server.address()).await;
        connection.write(head.as_bytes()).await;
        let refused = connection.response("PUT").await;
        refused.expect_problem(400, "invalid_host");
    }
    let stream = Stream::at(server.address(), &path, "text/plain");
    assert_eq!(stream.head().await.status, 404);
}

#[tokio::test]
async fn a_name_that_was_rebound_to_this_machine_is_not_served() {
    let server = guarded().await;
    let stream = Stream::fresh(server.address, "text/plain");
    for host in ["evil.example", "evil.example:4437", "localhost.evil.example"] {
        for request in [stream.put(), stream.get(""), Request::new("OPTIONS", &stream.path)] {
            let refused = stream.send(&request.header("Host", host)).await;
            assert_eq!(refused.status, 421, "{host}: {refused:?}");
            assert!(refused.text().contains("\"host_not_allowed\""), "{refused:?}");
        }
    }
    let put = |host: &str| stream.put().header("Host", host);
    stream.send(&put("localhost:4437")).await.expect(201);
    for host in ["127.0.0.1", "[::1]:1", "app.localhost", "streams.test:80", "LOCALHOST"] {
        stream.send(&put(host)).await.expect(200);
    }
}

#[tokio::test]
async fn only_pages_of_this_machine_may_use_a_server_of_this_machine() {
    let server = guarded().await;
    let stream = Stream::fresh(server.address, "text/plain");
    let local = |request: Request| request.header("Host", "localhost");
    let from = |request: Request, origin: &str| local(request).header("Origin", origin);
    stream.send(&local(stream.put())).await.expect(201);
    for origin in ["https://evil.example", "null", "http://localhost.evil.example"] {
        for request in [stream.post("x"), stream.put(), Request::new("DELETE", &stream.path)] {
            let refused = stream.send(&from(request, origin)).await;
            assert_eq!(refused.status, 403, "{origin}: {refused:?}");
            assert!(refused.text().contains("\"origin_not_allowed\""), "{refused:?}");
        }
        let read = stream.send(&from(stream.get(""), origin)).await.expect(200);
        assert_eq!(read.header("access-control-allow-origin"), None, "{read:?}");
        assert_eq!(read.header("vary"), Some("Origin"));
        let preflight = from(Request::new("OPTIONS", &stream.path), origin);
        let preflight = stream.send(&preflight).await.expect(204);
        assert_eq!(preflight.header("access-control-allow-origin"), None, "{preflight:?}");
    }
    for origin in ["http://localhost:3000", "http://127.0.0.1:5173", "https://[::1]"] {
        let append = stream.send(&from(stream.post("x"), origin)).await.expect(204);
        let refused = Request::new("POST", &stream.path).header("Content-Type", "application/json");
        let refused = refused.body("1");
        let refused = stream.send(&from(refused, origin)).await.expect(409);
        for answer in [append, refused] {
            assert_eq!(answer.header("access-control-allow-origin"), Some(origin));
            assert_eq!(answer.header("access-control-expose-headers"), Some("*"));
            assert_eq!(answer.header("vary"), Some("Origin"));
        }
    }
    assert_eq!(stream.send(&local(stream.get(""))).await.expect(200).text(), "xxx");
}

#[tokio::test]
async fn the_binary_is_guarded_from_the_start() {
    let server = Shared::with(LONG_TIMEOUTS);
    let stream = Stream::create(server.address(), "text/plain").await;
    let rebound = stream.get("").header("Host", "evil.example");
    assert_eq!(stream.send(&rebound).await.status, 421);
    let foreign = stream.post("x").header("Origin", "https://evil.example");
    assert_eq!(stream.send(&foreign).await.status, 403);
    let own = stream.post("x").header("Origin", "http://localhost:3000");
    let own = stream.send(&own).await.expect(204);
    assert_eq!(own.header("access-control-allow-origin"), Some("http://localhost:3000"));
}

#[tokio::test]
async fn names_and_origins_are_allowed_by_flags() {
    let server = shared::start(&[
        "--anonymous=*:*",
        "--allow-host",
        "streams.test",
        "--cors-origin",
        "https://app.example,https://b.example",
        "--no-listing",
    ]);
    let stream = Stream::create(server.address(), "text/plain").await;
    let named = stream.get("").header("Host", "streams.test:4437");
    stream.send(&named).await.expect(200);
    let listed = stream.post("x").header("Origin", "https://b.example");
    stream.send(&listed).await.expect(204);
    let local = stream.post("x").header("Origin", "http://localhost:3000");
    assert_eq!(stream.send(&local).await.status, 403);
    let root = Request::new("GET", "/v1/stream/");
    stream.send(&root).await.expect_problem(404, "stream_name_missing");
}

#[tokio::test]
async fn pages_of_the_public_url_may_use_a_server_behind_a_proxy() {
    let server = shared::start(&["--anonymous=*:*", "--public-url", "https://streams.test"]);
    let stream = Stream::create(server.address(), "text/plain").await;
    // The proxy forwards neither the host nor the scheme.
    let from = |origin: &str| stream.post("x").header("Host", "localhost").header("Origin", origin);
    for origin in ["https://streams.test", "http://localhost:3000"] {
        stream.send(&from(origin)).await.expect(204);
    }
    for origin in ["http://streams.test", "https://evil.example"] {
        stream.send(&from(origin)).await.expect_problem(403, "origin_not_allowed");
    }
    // Browsers mark requests of the same origin.
    let own = from("https://other.test").header("Sec-Fetch-Site", "same-origin");
    stream.send(&own).await.expect(204);
}

#[tokio::test]
async fn an_absolute_target_comes_before_the_host() {
    let server = Shared::with(LONG_TIMEOUTS);
    let path = format!("/v1/stream/{}", fresh_name());
    let head = format!(
        "PUT http://localhost:1{path} HTTP/1.1\r\nHost: other.example\r\nContent-Length: 0\r\n\r\n"
    );
    let mut connection = Connection::open(server.address()).await;
    connection.write(head.as_bytes()).await;
    let created = connection.response("PUT").await.expect(201);
    assert_eq!(created.header("location"), Some(&*format!("http://localhost:1{path}")));
}

#[tokio::test]
async fn a_preflight_allows_the_headers_that_are_asked_for() {
    let server = Setup::default().start().await;
    let stream = Stream::fresh(server.address, "text/plain");
    let preflight = Request::new("OPTIONS", &stream.path)
        .header("Origin", "https://app.example")
        .header("Access-Control-Request-Method", "POST")
        .header("Access-Control-Request-Headers", "traceparent,x-tenant,producer-id");
    let allowed = stream.send(&preflight).await.expect(204).expect_browser_headers();
    let headers = allowed.header("access-control-allow-headers").unwrap();
    for name in ["traceparent", "x-tenant", "producer-id", "if-none-match", "if-match"] {
        assert!(headers.split(", ").any(|header| header == name), "{name} in {headers}");
    }
    let extensions = allowed.header("stream-extensions").unwrap();
    assert!(extensions.split(", ").any(|extension| extension == "listing"), "{extensions}");
}
