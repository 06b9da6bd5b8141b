//! Reads with `live=raw`: the data as it was written, until the stream is closed.

use std::process::Command;
use std::time::Duration;

use axum::body::Body;
use http_body_util::BodyExt;
use hyper::Request as HttpRequest;
use hyper::client::conn::http2;
use hyper_util::rt::{TokioExecutor, TokioIo};
use streamkeeper_testkit::rig::{self, Tool};
use streamkeeper_testkit::shared::{LONG_TIMEOUTS, Shared, start};
use streamkeeper_testkit::{Connection, Request, Response, Stream, spawn, within};
use tokio::net::TcpStream;

const EVENTS: &str = "text/event-stream";

/// A raw read over HTTP/1.1.
struct Reader {
    connection: Connection,
    head: Response,
    text: String,
}

impl Reader {
    async fn begin(stream: &Stream, request: &Request) -> Self {
        let mut connection = Connection::open(stream.address).await;
        connection.write(&request.encode()).await;
        let head = connection.head().await.unwrap();
        assert_eq!(head.header("stream-live"), Some("raw"), "{head:?}");
        Self { connection, head, text: String::new() }
    }

    async fn from_start(stream: &Stream) -> Self {
        Self::begin(stream, &stream.get("offset=-1&live=raw")).await
    }

    /// Reads until there is this text.
    async fn until(&mut self, text: &str) {
        while self.text.len() < text.len() {
            let chunk = self.connection.chunk().await.expect("the connection is open");
            let chunk = chunk.expect("the stream is open");
            self.text += std::str::from_utf8(&chunk).unwrap();
        }
        assert_eq!(self.text, text);
    }

    /// Reads to the end. Returns whether it was a proper one.
    async fn ends_properly(&mut self) -> bool {
        loop {
            match self.connection.chunk().await {
                None => return false,
                Some(None) => return true,
                Some(Some(chunk)) => self.text += std::str::from_utf8(&chunk).unwrap(),
            }
        }
    }
}

#[tokio::test]
async fn data_comes_as_it_was_written_until_the_stream_is_closed() {
    let server = Shared::with(LONG_TIMEOUTS);
    for content_type in [EVENTS, "text/plain"] {
        let stream = Stream::create(server.address(), content_type).await;
        stream.append("data: 1\n\n").await;
        let mut reader = Reader::from_start(&stream).await;
        assert_eq!(reader.head.status, 200);
        assert_eq!(reader.head.header("content-type"), Some(content_type));
        assert_eq!(reader.head.header("cache-control"), Some("no-store, no-transform"));
        assert_eq!(reader.head.header("x-accel-buffering"), Some("no"));
        reader.until("data: 1\n\n").await;
        stream.append("data: 2\n\n").await;
        reader.until("data: 1\n\ndata: 2\n\n").await;
        stream.append_and_close("end").await;
        assert!(reader.ends_properly().await);
        assert_eq!(reader.text, "data: 1\n\ndata: 2\n\nend");
        let whole = stream.read("offset=-1&live=raw").await.expect(200);
        assert_eq!((whole.text(), whole.header("content-length")), (reader.text, Some("21")));
    }
}

#[tokio::test]
async fn json_comes_as_lines() {
    let server = Shared::with(LONG_TIMEOUTS);
    let stream = Stream::create(server.address(), "application/json").await;
    stream.append(r#"[{"a": 1}, [2, ","]]"#).await;
    let mut reader = Reader::from_start(&stream).await;
    assert_eq!(reader.head.header("content-type"), Some("application/x-ndjson"));
    reader.until("{\"a\":1}\n[2,\",\"]\n").await;
    stream.append_and_close("3").await;
    assert!(reader.ends_properly().await);
    assert_eq!(reader.text, "{\"a\":1}\n[2,\",\"]\n3\n");
    let request = stream.get("offset=-1&live=raw").header("Range", "bytes=2-");
    stream.send(&request).await.expect(200);
}

#[tokio::test]
async fn every_other_end_is_an_error() {
    let server = start(&["--shutdown-timeout", "5s"]);
    let deleted = Stream::create(server.address(), EVENTS).await;
    let open = Stream::create(server.address(), "text/plain").await;
    let mut readers = Vec::new();
    for stream in [&deleted, &open] {
        stream.append("x").await;
        let mut reader = Reader::from_start(stream).await;
        reader.until("x").await;
        readers.push(reader);
    }
    deleted.delete().await.expect(204);
    assert!(!readers[0].ends_properly().await);
    let ended = tokio::task::spawn_blocking(move || server.terminate(Duration::from_secs(4)));
    assert!(!readers[1].ends_properly().await);
    within("the end", ended).await.unwrap().unwrap();
}

#[tokio::test]
async fn a_reader_outlives_the_lifetime_of_event_connections() {
    let server = start(&[
        "--sse-lifetime",
        "100ms",
        "--long-poll-timeout",
        "100ms",
        "--write-timeout",
        "200ms",
    ]);
    let stream = Stream::create(server.address(), EVENTS).await;
    let mut reader = Reader::from_start(&stream).await;
    tokio::time::sleep(Duration::from_millis(1500)).await;
    stream.append_and_close("late").await;
    assert!(reader.ends_properly().await);
    assert_eq!(reader.text, "late");
}

#[tokio::test]
async fn a_download_is_resumed_by_its_length() {
    let server = Shared::with(LONG_TIMEOUTS);
    let stream = Stream::create(server.address(), "text/plain").await;
    stream.append("0123456789").await;
    stream.append("abc").await;
    let request = |range: &str| stream.get("offset=-1&live=raw").header("Range", range);
    let mut reader = Reader::begin(&stream, &request("bytes=4-")).await;
    assert_eq!(reader.head.status, 206);
    let range = reader.head.header("content-range");
    assert_eq!(range, Some("bytes 4-9007199254740991/*"));
    let etag = reader.head.header("etag").unwrap().to_owned();
    reader.until("456789abc").await;
    let beyond = stream.send(&request("bytes=14-")).await;
    beyond.expect_problem(416, "range_not_satisfiable");
    let mut at_tail = Reader::begin(&stream, &request("bytes=13-")).await;
    assert_eq!(at_tail.head.status, 206);
    stream.append_and_close("d").await;
    for (reader, text) in [(&mut reader, "456789abcd"), (&mut at_tail, "d")] {
        assert!(reader.ends_properly().await);
        assert_eq!(reader.text, text);
    }
    let closed = stream.send(&request("bytes=11-")).await.expect(206);
    assert_eq!(closed.header("content-range"), Some("bytes 11-13/14"));
    assert_eq!((closed.text().as_str(), closed.header("content-length")), ("bcd", Some("3")));
    let complete = stream.send(&request("bytes=14-")).await;
    let complete = complete.expect_problem(416, "range_not_satisfiable");
    assert_eq!(complete.header("content-range"), Some("bytes */14"));
    let same = request("bytes=11-").header("If-Range", &etag);
    assert_eq!(stream.send(&same).await.expect(206).text(), "bcd");
    let other = request("bytes=11-").header("If-Range", "\"other\"");
    assert_eq!(stream.send(&other).await.expect(200).text(), "0123456789abcd");
}

#[tokio::test]
async fn curl_resumes_a_download() {
    if !rig::require(Tool::Program("curl")) {
        return;
    }
    let server = Shared::with(LONG_TIMEOUTS);
    let stream = Stream::create(server.address(), "text/plain").await;
    stream.append("0123456789").await;
    stream.append_and_close("abc").await;
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("download");
    std::fs::write(&file, "01234").unwrap();
    let url = format!("http://{}{}?offset=-1&live=raw", stream.address, stream.path);
    let mut curl = Command::new("curl");
    curl.args(["-sSf", "-C", "-", "-o"]).arg(&file).arg(&url);
    let run = tokio::task::spawn_blocking(move || curl.output()).await.unwrap().unwrap();
    assert!(run.status.success(), "{run:?}");
    assert_eq!(std::fs::read_to_string(&file).unwrap(), "0123456789abc");
}

#[tokio::test]
async fn nothing_to_resume_can_be_204() {
    let server = Shared::with(LONG_TIMEOUTS);
    let missing = Stream::fresh(server.address(), EVENTS);
    missing.read("offset=-1&live=raw").await.expect_problem(404, "stream_not_found");
    missing.read("offset=-1&live=raw&missing=204").await.expect(204);
    let stream = Stream::create(server.address(), EVENTS).await;
    stream.append_and_close("data: 1\n\n").await;
    stream.read("offset=-1&live=raw").await.expect(200);
    assert!(stream.read("offset=-1&live=raw&closed=204").await.expect(204).closed());
    let wrong = stream.read("offset=-1&live=raw&closed=404").await;
    wrong.expect_problem(400, "invalid_raw_parameter");
    stream.read("live=raw").await.expect_problem(400, "offset_required");
}

#[tokio::test]
async fn idle_event_streams_get_comments_between_events_only() {
    let server = Shared::with(LONG_TIMEOUTS);
    let stream = Stream::create(server.address(), EVENTS).await;
    stream.append("data: 1\n\n").await;
    let request = stream.get("offset=-1&live=raw&keep-alive=1");
    let mut reader = Reader::begin(&stream, &request).await;
    reader.until("data: 1\n\n: keep-alive\n").await;
    stream.append("data: ").await;
    reader.until("data: 1\n\n: keep-alive\ndata: ").await;
    tokio::time::sleep(Duration::from_millis(1500)).await;
    stream.append_and_close("2\n\n").await;
    assert!(reader.ends_properly().await);
    assert_eq!(reader.text, "data: 1\n\n: keep-alive\ndata: 2\n\n");
    let text = Stream::create(server.address(), "text/plain").await;
    let refused = text.read("offset=-1&live=raw&keep-alive=1").await;
    refused.expect_problem(400, "invalid_raw_parameter");
}

#[tokio::test]
async fn a_resumed_read_gets_comments_only_if_it_begins_between_events() {
    let server = Shared::with(LONG_TIMEOUTS);
    let mut readers = Vec::new();
    for appends in [&["data: Hel"][..], &["data: 1", "\n"], &["data: 1\r\n", "\r", "\n"], &[]] {
        let stream = Stream::create(server.address(), EVENTS).await;
        for text in appends {
            stream.append(*text).await;
        }
        let request = stream.get(&format!("offset={}&live=raw&keep-alive=1", stream.tail().await));
        readers.push((Reader::begin(&stream, &request).await, stream));
    }
    for (mut between, _) in readers.split_off(2) {
        between.until(": keep-alive\n").await;
    }
    for (mut within, stream) in readers {
        stream.append_and_close("\n\n").await;
        assert!(within.ends_properly().await);
        assert_eq!(within.text, "\n\n");
    }
}

#[tokio::test]
async fn a_read_from_the_start_of_a_trimmed_stream_gets_comments() {
    let server = Shared::with(LONG_TIMEOUTS);
    let stream = Stream::create(server.address(), EVENTS).await;
    stream.append("data: 1\n\n").await;
    let trim = Request::new("PATCH", &stream.path).header("Stream-Earliest-Offset", "now");
    stream.send(&trim).await.expect(200);
    let request = stream.get(&format!("offset={}&live=raw&keep-alive=1", stream.tail().await));
    Reader::begin(&stream, &request).await.until(": keep-alive\n").await;
}

#[tokio::test]
async fn http_1_0_is_refused_while_the_end_could_not_be_seen() {
    let server = Shared::with(&["--anonymous", "*:*"]);
    let stream = Stream::create(server.address(), "text/plain").await;
    let old = async || {
        let mut connection = Connection::open(stream.address).await;
        let request =
            format!("GET {}?offset=-1&live=raw HTTP/1.0\r\nHost: localhost\r\n\r\n", stream.path);
        connection.write(request.as_bytes()).await;
        connection.response("GET").await
    };
    old().await.expect_problem(426, "http_version_too_old");
    stream.append_and_close("all").await;
    let whole = old().await.expect(200);
    assert_eq!((whole.text().as_str(), whole.header("content-length")), ("all", Some("3")));
}

#[tokio::test(flavor = "multi_thread")]
async fn an_end_over_http_2_tells_whether_the_stream_is_closed() {
    let server = Shared::with(LONG_TIMEOUTS);
    for is_deleted in [false, true] {
        let stream = Stream::create(server.address(), EVENTS).await;
        stream.append("data: 1\n\n").await;
        let socket = TcpStream::connect(stream.address).await.unwrap();
        let (mut client, connection) =
            http2::handshake(TokioExecutor::new(), TokioIo::new(socket)).await.unwrap();
        spawn(connection);
        let uri = format!("http://{}{}?offset=-1&live=raw", stream.address, stream.path);
        let request = HttpRequest::get(uri).body(Body::empty()).unwrap();
        let mut body = within("a head", client.send_request(request)).await.unwrap().into_body();
        let first = within("data", body.frame()).await.unwrap().unwrap();
        assert_eq!(first.into_data().unwrap(), "data: 1\n\n");
        if is_deleted {
            stream.delete().await.expect(204);
        } else {
            stream.close().await;
        }
        assert_eq!(within("the end", body.collect()).await.is_err(), is_deleted);
    }
}
