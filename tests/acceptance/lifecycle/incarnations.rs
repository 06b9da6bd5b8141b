//! A deleted and recreated stream is a new incarnation: offsets and tags of the old one are not
//! valid for it.

use streamkeeper_testkit::shared::{LONG_TIMEOUTS, Shared, start};
use streamkeeper_testkit::stream::offset;
use streamkeeper_testkit::{Request, Stream};

/// A stream that was created again, and the tail of its predecessor.
async fn again(server: &Shared) -> (Stream, String) {
    let stream = Stream::create(server.address(), "text/plain").await;
    let stale = stream.append("old").await.to_string();
    stream.delete().await.expect(204);
    stream.send(&stream.put()).await.expect(201);
    stream.append("new data").await;
    (stream, stale)
}

#[tokio::test]
async fn no_read_goes_on_in_the_successor() {
    let server = Shared::with(LONG_TIMEOUTS);
    let (stream, stale) = again(&server).await;
    for query in ["", "&live=long-poll", "&live=sse"] {
        let read = stream.read(&format!("offset={stale}{query}")).await;
        read.expect_problem(410, "offset_stale");
    }
    let browser = stream.get("offset=-1&live=sse").header("Last-Event-ID", &stale);
    stream.send(&browser).await.expect_problem(410, "offset_stale");
    assert_eq!(stream.read("offset=-1").await.expect(200).text(), "new data");
}

#[tokio::test]
async fn the_offset_of_another_server_or_stream_is_refused_everywhere() {
    let server = Shared::with(LONG_TIMEOUTS);
    let stream = Stream::create(server.address(), "text/plain").await;
    let other = Stream::create(server.address(), "text/plain").await;
    stream.append("one").await;
    let foreign =
        [other.append("one").await, offset(3), "9999999999999999_0000000000000003".into()];
    for at in &foreign {
        let post = stream.post("x").header("If-Match", at);
        stream.send(&post).await.expect_problem(412, "tail_mismatch");
    }
    stream.append("two").await;
    for at in &foreign {
        let patch = |name, value: &str| Request::new("PATCH", &stream.path).header(name, value);
        let fork = Stream::fresh(server.address(), "text/plain").put_fork(&stream);
        for request in [
            stream.get(&format!("offset={at}")),
            stream.get(&format!("offset={at}-1")),
            stream.get(&format!("offset={at}&live=sse")),
            stream.get(&format!("offset={at}&live=raw")),
            patch("Stream-Earliest-Offset", at),
            patch("Stream-Erase", &format!("{at}+1")),
            fork.header("Stream-Fork-Offset", at),
        ] {
            stream.send(&request).await.expect_problem(410, "offset_stale");
        }
    }
    assert_eq!(stream.read(&format!("offset={}", offset(0))).await.text(), "onetwo");
}

#[tokio::test]
async fn no_write_takes_the_successor_for_the_stream_that_was_read() {
    let server = Shared::with(LONG_TIMEOUTS);
    let stream = Stream::create(server.address(), "text/plain").await;
    let stale = stream.append("old").await;
    stream.delete().await.expect(204);
    stream.send(&stream.put()).await.expect(201);
    let tail = stream.append("new").await;
    let after = |tail: &str| stream.post("more").header("If-Match", tail);
    stream.send(&after(&stale)).await.expect_problem(412, "tail_mismatch");
    stream.send(&after(&tail)).await.expect(204);
    let fork = Stream::fresh(server.address(), "text/plain");
    let from = |at: &str| fork.put_fork(&stream).header("Stream-Fork-Offset", at);
    fork.send(&from(&stale)).await.expect_problem(410, "offset_stale");
    fork.send(&from(&tail)).await.expect(201);
    assert_eq!(fork.text().await, "new");
}

#[tokio::test]
async fn a_fork_shares_the_offsets_of_what_it_inherits_only() {
    let server = Shared::with(LONG_TIMEOUTS);
    let source = Stream::create(server.address(), "text/plain").await;
    let first = source.append("one ").await;
    let point = source.append("two ").await;
    let fork = Stream::fresh(server.address(), "text/plain");
    fork.send(&fork.put_fork(&source)).await.expect(201);
    let own = fork.append("own").await;
    let other = source.append("three").await;
    assert!(first < point && point < own, "{first} {point} {own}");
    assert_eq!(fork.read(&format!("offset={first}")).await.expect(200).text(), "two own");
    assert_eq!(fork.read(&format!("offset={point}")).await.expect(200).text(), "own");
    fork.read(&format!("offset={other}")).await.expect_problem(410, "offset_stale");
    source.read(&format!("offset={own}")).await.expect_problem(410, "offset_stale");
    fork.delete().await.expect(204);
    fork.send(&fork.put_fork(&source)).await.expect(201);
    fork.read(&format!("offset={own}")).await.expect_problem(410, "offset_stale");
}

#[tokio::test]
async fn an_expired_stream_has_a_successor_too() {
    let server = Shared::with(LONG_TIMEOUTS);
    let stream = Stream::fresh(server.address(), "text/plain");
    let brief = stream.put().header("Stream-TTL", "0");
    let stale = stream.send(&brief).await.expect(201).next_offset();
    stream.send(&Request::new("GET", &stream.path)).await.expect(404);
    stream.send(&stream.put()).await.expect(201);
    stream.read(&format!("offset={stale}")).await.expect_problem(410, "offset_stale");
}

const INCARNATION: &str = "Stream-Incarnation";

async fn incarnation(stream: &Stream) -> String {
    stream.head().await.header("stream-incarnation").expect("an incarnation").to_owned()
}

/// One request of each kind that changes a stream. The last one deletes it.
fn writes(stream: &Stream) -> [Request; 7] {
    let patch = |name, value| Request::new("PATCH", &stream.path).header(name, value);
    [
        stream.post("1"),
        stream.post("2").producer("writer", 0, 0),
        stream.post("3\n").header("Stream-Append", "live"),
        patch("Stream-Erase", "message:0"),
        patch("Stream-Earliest-Offset", "message:1"),
        stream.post_close(),
        Request::new("DELETE", &stream.path),
    ]
}

#[tokio::test]
async fn a_bound_write_never_changes_a_successor() {
    let server = Shared::with(LONG_TIMEOUTS);
    let source = Stream::create(server.address(), "application/json").await;
    source.append("0").await;
    // Both forks have the same offsets, so only the id distinguishes them.
    let stream = Stream::fresh(server.address(), "application/json");
    let created = stream.send(&stream.put_fork(&source)).await.expect(201);
    let old = incarnation(&stream).await;
    assert_eq!(created.header("stream-incarnation"), Some(&*old));
    stream.delete().await.expect(204);
    for write in writes(&stream) {
        stream.send(&write.header(INCARNATION, &old)).await.expect_problem(404, "stream_not_found");
    }

    stream.send(&stream.put_fork(&source)).await.expect(201);
    stream.send(&stream.post("7").producer("writer", 0, 0)).await.expect(200);
    for is_closed in [false, true] {
        for write in writes(&stream).into_iter().chain([stream.post("{not json")]) {
            let answer = stream.send(&write.header(INCARNATION, &old)).await;
            answer.expect_problem(412, "stream_replaced");
        }
        let page = stream.read("").await.expect(200);
        assert_eq!((&*page.text(), page.closed()), ("[0,7]", is_closed));
        stream.close().await;
    }
}

#[tokio::test]
async fn a_bound_write_changes_its_own_stream() {
    // An erasure changes the entity tags of all streams of a server.
    let server = start(&[]);
    let stream = Stream::create(server.address(), "application/json").await;
    let first = stream.send(&stream.post("10").producer("first", 0, 0)).await.expect(200);
    let id = incarnation(&stream).await;
    assert_eq!(first.header("stream-incarnation"), Some(&*id), "for keys that may only append");
    let tag = stream.read("").await.header("etag").expect("a tag").to_owned();
    let statuses = [204, 200, 204, 200, 200, 204, 204];
    for (nth, (write, status)) in writes(&stream).into_iter().zip(statuses).enumerate() {
        stream.send(&write.header(INCARNATION, [&id, &tag][nth % 2])).await.expect(status);
    }
    stream.head().await.expect(404);
}

#[tokio::test]
async fn a_binding_is_applied_or_refused() {
    let server = Shared::with(LONG_TIMEOUTS);
    let stream = Stream::create(server.address(), "application/json").await;
    let tail = stream.append("0").await;
    for value in ["", "*", "undefined", &tail] {
        for write in writes(&stream) {
            let answer = stream.send(&write.header(INCARNATION, value)).await;
            answer.expect_problem(400, "invalid_incarnation");
        }
    }
    let put = stream.put().header(INCARNATION, incarnation(&stream).await);
    stream.send(&put).await.expect_problem(400, "unsupported_condition");
    assert_eq!(stream.text().await, "[0]");
}
