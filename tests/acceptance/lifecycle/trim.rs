//! Deleting the oldest messages of a stream with PATCH.

use streamkeeper_testkit::shared::{LONG_TIMEOUTS, Shared};
use streamkeeper_testkit::stream::offset;
use streamkeeper_testkit::{OffsetToken, Request, Response, Stream};

const HEADER: &str = "Stream-Earliest-Offset";

async fn trim(stream: &Stream, before: &str) -> Response {
    stream.send(&Request::new("PATCH", &stream.path).header(HEADER, before)).await
}

fn earliest(response: &Response) -> OffsetToken {
    response.header(HEADER).expect("it says where the stream begins").into()
}

/// Creates a stream of ten messages of four bytes.
async fn ten(server: &Shared) -> Stream {
    let stream = Stream::create(server.address(), "text/plain").await;
    for number in 0..10 {
        stream.append(format!("m{number}; ")).await;
    }
    stream
}

#[tokio::test]
async fn messages_before_an_offset_are_deleted() {
    let server = Shared::with(LONG_TIMEOUTS);
    for (before, messages) in [
        ("-1", 0),
        (&*offset(0), 0),
        (&*offset(12), 3),
        // Inside the fourth message, which is kept.
        (&*offset(14), 3),
        ("now-4", 6),
        ("now-99", 0),
        (&*format!("{}-2", offset(20)), 3),
        ("@2000-01-01T00:00:00Z", 0),
        ("now", 10),
        (&*offset(40), 10),
    ] {
        let stream = ten(&server).await;
        let whole = stream.text().await;
        for expected in [messages, 0] {
            let response = trim(&stream, &stream.with_epoch(before).await).await.expect(200);
            let removed = format!("{{\"messages\":{expected},\"bytes\":{}}}", 4 * expected);
            assert_eq!(response.text(), removed, "{before}");
            assert_eq!(response.header("content-type"), Some("application/json"));
            assert_eq!(earliest(&response), offset(4 * messages));
            assert_eq!(response.next_offset(), offset(40));
            assert_eq!(stream.text().await, whole[4 * messages..], "{before}");
        }
        assert_eq!(stream.append("next").await, offset(44), "offsets continue");
        // An older request that arrives late.
        assert_eq!(
            trim(&stream, &offset(0)).await.expect(200).text(),
            "{\"messages\":0,\"bytes\":0}"
        );
    }
}

#[tokio::test]
async fn readers_of_deleted_messages_learn_where_the_stream_begins() {
    let server = Shared::with(LONG_TIMEOUTS);
    let stream = ten(&server).await;
    stream.close().await;
    trim(&stream, "now-2").await.expect(200);
    for live in ["", "&live=long-poll", "&live=sse"] {
        let refused = stream.read(&format!("offset={}{live}", stream.offset(4).await)).await;
        let refused = refused.expect_problem(410, "offset_trimmed");
        assert_eq!(earliest(&refused), offset(32));
    }
    let head = stream.head().await.expect(200);
    assert_eq!(earliest(&head), offset(32));
    assert_eq!(head.header("stream-message-count"), Some("2"));
}

#[tokio::test]
async fn a_fork_keeps_what_it_has_inherited() {
    let server = Shared::with(LONG_TIMEOUTS);
    let source = ten(&server).await;
    let whole = source.text().await;
    let fork = Stream::fresh(server.address(), "text/plain");
    fork.send(&fork.put_fork(&source)).await.expect(201);
    trim(&source, "now").await.expect(200);
    assert_eq!((source.text().await, fork.text().await), (String::new(), whole.clone()));
    fork.append("own ").await;
    // Inherited messages count, too.
    trim(&fork, "now-3").await.expect(200);
    assert_eq!(fork.text().await, format!("{}own ", &whole[32..]));
}

#[tokio::test]
async fn invalid_requests_delete_nothing() {
    let server = Shared::with(LONG_TIMEOUTS);
    let stream = ten(&server).await;
    let patch = || Request::new("PATCH", &stream.path);
    stream.send(&patch()).await.expect_problem(405, "method_not_allowed");
    for (request, code) in [
        (patch().header("Stream-TTL", "5"), "earliest_offset_missing"),
        (patch().header(HEADER, "soon"), "invalid_offset"),
        (patch().header(HEADER, ""), "invalid_offset"),
        (patch().header(HEADER, "now").header("If-Match", "*"), "unsupported_condition"),
        (patch().header(HEADER, "now").header(HEADER, "-1"), "repeated_header"),
    ] {
        stream.send(&request).await.expect_problem(400, code);
    }
    let other = format!("{:016}_{:016}", 123_456, 12);
    trim(&stream, &other).await.expect_problem(410, "offset_stale");
    assert_eq!(stream.text().await.len(), 40);
    let missing = Stream::fresh(server.address(), "text/plain");
    trim(&missing, "now").await.expect_problem(404, "stream_not_found");
}

#[tokio::test]
async fn pages_of_other_origins_may_trim() {
    let server = Shared::with(LONG_TIMEOUTS);
    let stream = ten(&server).await;
    let preflight = Request::new("OPTIONS", &stream.path)
        .header("Origin", "http://localhost:5173")
        .header("Access-Control-Request-Method", "PATCH")
        .header("Access-Control-Request-Headers", "stream-earliest-offset");
    let response = stream.send(&preflight).await.expect(204);
    let lists = |name, value| response.header(name).unwrap().split(", ").any(|one| one == value);
    assert!(lists("access-control-allow-methods", "PATCH"));
    assert!(lists("access-control-allow-headers", "stream-earliest-offset"));
}

#[tokio::test]
async fn a_position_after_the_end_deletes_nothing() {
    let server = Shared::with(LONG_TIMEOUTS);
    let stream = ten(&server).await;
    for before in ["message:11", &*offset(41), "@2999-01-01T00:00:00Z"] {
        trim(&stream, &stream.with_epoch(before).await).await.expect_problem(400, "no_message");
    }
    assert_eq!(stream.text().await.len(), 40);
    trim(&stream, "message:10").await.expect(200);
    assert_eq!(stream.text().await, "");
}

#[tokio::test]
async fn a_request_that_deletes_refuses_a_filter() {
    let server = Shared::with(LONG_TIMEOUTS);
    let stream = Stream::create(server.address(), "application/json").await;
    stream.append(r#"[{"user":"ada"},{"user":"bob"}]"#).await;
    let request = |method, query| Request::new(method, format!("{}?{query}", stream.path));
    for query in [
        "where=user=ada",
        "%77here=user=ada",
        "wehre=user=ada",
        "WHERE=user=ada",
        "where%5Buser%5D=ada",
        "filter=user=ada",
        "fodl=key",
        "fold=key",
        "offset=now-1",
        "dryRun",
        "before=3",
        "tenant=acme",
    ] {
        let trim = request("PATCH", query).header("Stream-Earliest-Offset", "now");
        stream.send(&trim).await.expect_problem(400, "unknown_parameter");
    }
    for query in ["where=user=ada", "a=b&%77here=user=ada"] {
        stream.send(&request("DELETE", query)).await.expect_problem(400, "invalid_where");
    }
    assert_eq!(stream.text().await, r#"[{"user":"ada"},{"user":"bob"}]"#);
    stream.send(&request("DELETE", "tenant=acme")).await.expect(204);
}
