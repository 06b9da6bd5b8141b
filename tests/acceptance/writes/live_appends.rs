//! Appends with `Stream-Append: live`: each message is visible as soon as it has arrived, and stays
//! whatever becomes of its connection.

use std::time::Duration;

use axum::body::Body;
use bytes::Bytes;
use futures::channel::mpsc;
use http_body_util::BodyExt;
use hyper::Request as HttpRequest;
use hyper::client::conn::http2;
use hyper_util::rt::{TokioExecutor, TokioIo};
use streamkeeper_testkit::request::chunk_of;
use streamkeeper_testkit::shared::{LONG_TIMEOUTS, Shared, start};
use streamkeeper_testkit::{
    Connection, Request, Response, Server, Stream, eventually, spawn, within,
};
use streamkeeper_testkit_embedded::faulty::Pace;
use streamkeeper_testkit_http::{InProcess, Setup};
use tokio::net::TcpStream;
use tokio::time::sleep;

const EVENTS: &str = "text/event-stream";

/// A live append over HTTP/1.1 with chunked coding.
struct Writer {
    connection: Connection,
    method: String,
}

impl Writer {
    async fn begin(stream: &Stream, request: &Request) -> Self {
        let mut connection = Connection::open(stream.address).await;
        let request = request.clone().header("Stream-Append", "live");
        connection.write(&request.head("Transfer-Encoding: chunked\r\n")).await;
        Self { connection, method: request.method().to_owned() }
    }

    async fn post(stream: &Stream) -> Self {
        Self::begin(stream, &stream.post("")).await
    }

    async fn write(&mut self, text: impl AsRef<[u8]>) {
        self.connection.write(&chunk_of(text.as_ref())).await;
    }

    /// Ends the body properly.
    async fn finish(mut self) -> Response {
        self.connection.write(b"0\r\n\r\n").await;
        self.response().await
    }

    async fn response(&mut self) -> Response {
        let response = self.connection.response(&self.method).await;
        assert_eq!(response.header("stream-append"), Some("live"), "{response:?}");
        response
    }
}

async fn becomes(stream: &Stream, text: &str) {
    eventually(&format!("the stream is {text:?}"), async || stream.text().await == text).await;
}

#[tokio::test]
async fn each_event_is_visible_before_the_next_one_is_written() {
    let server = Shared::with(LONG_TIMEOUTS);
    let stream = Stream::create(server.address(), EVENTS).await;
    let mut writer = Writer::post(&stream).await;
    writer.write("data: on").await;
    writer.write("e\n\ndata: t").await;
    becomes(&stream, "data: one\n\n").await;
    writer.write("wo\n\n").await;
    becomes(&stream, "data: one\n\ndata: two\n\n").await;
    writer.write("data: rest").await;
    let response = writer.finish().await.expect(204);
    let start = response.header("stream-start-offset").unwrap();
    assert!(start.ends_with("_0000000000000000"), "{response:?}");
    assert!(!response.closed());
    assert_eq!(response.next_offset(), stream.tail().await);
    assert_eq!(stream.text().await, "data: one\n\ndata: two\n\ndata: rest");
    assert_eq!(stream.head().await.header("stream-message-count"), Some("3"));
}

#[tokio::test]
async fn lines_of_json_are_messages() {
    let server = Shared::with(LONG_TIMEOUTS);
    let stream = Stream::create(server.address(), "application/json").await;
    let mut writer = Writer::post(&stream).await;
    writer.write("{\"a\": 1}\n[2, 3]\n\n{\"b\"").await;
    eventually("two messages", async || stream.text().await == r#"[{"a":1},[2,3]]"#).await;
    writer.write(": 4}").await;
    writer.finish().await.expect(204);
    assert_eq!(stream.text().await, r#"[{"a":1},[2,3],{"b":4}]"#);
    let mut writer = Writer::begin(&stream, &Request::new("POST", &stream.path)).await;
    writer.write("5\n6 7\n8\n").await;
    let response = writer.response().await.expect_problem(400, "invalid_json");
    assert_eq!(response.next_offset(), stream.tail().await);
    assert_eq!(stream.text().await, r#"[{"a":1},[2,3],{"b":4},5]"#);
}

#[tokio::test]
async fn a_character_of_text_is_never_split() {
    let server = Shared::with(LONG_TIMEOUTS);
    let stream = Stream::create(server.address(), "text/plain").await;
    let mut writer = Writer::post(&stream).await;
    let crab = "🦀".as_bytes();
    writer.write([b"a", &crab[..2]].concat()).await;
    becomes(&stream, "a").await;
    writer.write([&crab[2..], b"b"].concat()).await;
    becomes(&stream, "a🦀b").await;
    writer.write("é".as_bytes()).await;
    becomes(&stream, "a🦀bé").await;
    writer.finish().await.expect(204);
}

#[tokio::test]
async fn the_stream_is_closed_only_by_a_proper_end() {
    let server = Shared::with(LONG_TIMEOUTS);
    let stream = Stream::create(server.address(), EVENTS).await;
    let closing = stream.post("").header("Stream-Closed", "true");
    let mut lost = Writer::begin(&stream, &closing).await;
    lost.write("data: one\n\ndata: tw").await;
    becomes(&stream, "data: one\n\n").await;
    drop(lost);
    // The rest is sent again from the tail, by a writer that must be the only one.
    let head = stream.head().await;
    assert!(!head.closed());
    let tail = head.next_offset();
    let request = closing.header("If-Match", &*tail);
    let mut writer = Writer::begin(&stream, &request).await;
    writer.write("data: two\n\n").await;
    becomes(&stream, "data: one\n\ndata: two\n\n").await;
    assert!(!stream.head().await.closed());
    let response = writer.finish().await.expect(204);
    assert!(response.closed());
    assert_eq!(response.header("stream-start-offset"), Some(&*tail));
    assert!(stream.head().await.closed());
}

#[tokio::test]
async fn a_foreign_append_ends_a_conditional_one_midway() {
    let server = Shared::with(LONG_TIMEOUTS);
    let stream = Stream::create(server.address(), EVENTS).await;
    let tail = stream.append("data: 0\n\n").await;
    let request = stream.post("").header("If-Match", &*tail).header("Stream-Closed", "true");
    let mut writer = Writer::begin(&stream, &request).await;
    writer.write("data: 1\n\n").await;
    becomes(&stream, "data: 0\n\ndata: 1\n\n").await;
    let mine = stream.tail().await;
    stream.append("data: other\n\n").await;
    writer.write("data: 2\n\n").await;
    let response = writer.response().await.expect_problem(412, "tail_mismatch");
    assert_eq!(response.header("stream-start-offset"), Some(&*tail));
    assert_eq!(response.next_offset(), mine, "the end of what was stored of this body");
    assert_eq!(response.header("connection"), Some("close"));
    assert_eq!(writer.connection.until_end().await, b"");
    assert_eq!(stream.text().await, "data: 0\n\ndata: 1\n\ndata: other\n\n");
    assert!(!stream.head().await.closed());
    // Without the condition, others may come between two messages.
    let mut writer = Writer::post(&stream).await;
    writer.write("data: 3\n\n").await;
    eventually("it is stored", async || stream.text().await.ends_with("3\n\n")).await;
    stream.append("data: other\n\n").await;
    writer.write("data: 4\n\n").await;
    writer.finish().await.expect(204);
    assert!(stream.text().await.ends_with("data: 3\n\ndata: other\n\ndata: 4\n\n"));
}

#[tokio::test]
async fn a_live_put_creates_a_stream_and_never_loses_a_body() {
    let server = Shared::with(LONG_TIMEOUTS);
    let stream = Stream::fresh(server.address(), EVENTS);
    let request = stream.put().header("Stream-Closed", "true");
    let mut writer = Writer::begin(&stream, &request).await;
    writer.write("data: one\n\n").await;
    eventually("it exists", async || stream.read("").await.text() == "data: one\n\n").await;
    let response = writer.finish().await.expect(201);
    assert!(response.closed() && response.header("location").is_some());
    assert_eq!(response.header("content-type"), Some(EVENTS));
    assert_eq!(response.next_offset(), stream.tail().await);
    let mut again = Writer::begin(&stream, &stream.put()).await;
    again.response().await.expect_problem(409, "stream_exists");
    let mut again = Writer::begin(&stream, &stream.put().header("If-None-Match", "*")).await;
    again.response().await.expect_problem(412, "stream_exists");
}

#[tokio::test]
async fn a_rejected_live_append_gets_an_immediate_response() {
    let server = Shared::with(LONG_TIMEOUTS);
    let stream = Stream::create(server.address(), EVENTS).await;
    let other = Stream { content_type: "text/plain".into(), ..stream.clone() };
    let missing = Stream::fresh(server.address(), EVENTS);
    let post = || stream.post("");
    let late = streamkeeper_testkit::stream::offset(7);
    let cases = [
        (missing.post(""), 404, "stream_not_found"),
        (other.post(""), 409, "content_type_mismatch"),
        (post().header("If-Match", &*late), 412, "tail_mismatch"),
        (post().producer("p", 0, 0), 400, "live_append_with_number"),
        (post().header("Host", "elsewhere.example"), 421, "host_not_allowed"),
        (post().header("Stream-Seq", "1"), 400, "live_append_with_number"),
        (post().header("Content-Encoding", "gzip"), 415, "unsupported_content_encoding"),
    ];
    for (request, status, code) in cases {
        for expect in ["", "Expect: 100-continue\r\n"] {
            let mut connection = Connection::open(stream.address).await;
            let request = request.clone().header("Stream-Append", "live");
            let more = format!("Transfer-Encoding: chunked\r\n{expect}");
            connection.write(&request.head(&more)).await;
            let head = connection.head().await.unwrap();
            assert_eq!(head.status, status, "{code}: not even 100 comes first");
            assert_eq!(head.header("connection"), Some("close"), "{code}");
        }
        let mut writer = Writer::begin(&stream, &request).await;
        writer.response().await.expect_problem(status, code);
    }
    let unknown = stream.send(&post().header("Stream-Append", "later")).await;
    unknown.expect_problem(400, "invalid_stream_append");
    stream.close().await;
    let mut writer = Writer::post(&stream).await;
    assert!(writer.response().await.expect_problem(409, "stream_closed").closed());
}

#[tokio::test]
async fn a_client_that_only_sends_gets_the_answer_all_the_same() {
    let server = Shared::with(LONG_TIMEOUTS);
    let stream = Stream::fresh(server.address(), EVENTS);
    let mut writer = Writer::post(&stream).await;
    for _ in 0..100 {
        writer.write([b'x'; 10_000]).await;
    }
    writer.response().await.expect_problem(404, "stream_not_found");
}

#[tokio::test]
async fn the_limits_of_whole_bodies_do_not_end_a_live_one() {
    let server =
        start(&["--body-timeout", "100ms", "--max-body-time", "300ms", "--max-body", "1KiB"]);
    let stream = Stream::create(server.address(), EVENTS).await;
    let mut writer = Writer::post(&stream).await;
    let mut text = String::new();
    for number in 0..6 {
        let event = format!("data: {number}{}\n\n", "x".repeat(500));
        writer.write(&event).await;
        text += &event;
        sleep(Duration::from_millis(200)).await;
    }
    writer.write([b'x'; 1100]).await;
    let response = writer.response().await.expect_problem(413, "body_too_large");
    assert_eq!(response.next_offset(), stream.tail().await);
    assert_eq!(stream.text().await, text);
}

#[tokio::test]
async fn the_number_of_writers_is_limited() {
    let server = start(&["--max-live-appends", "1"]);
    let stream = Stream::create(server.address(), EVENTS).await;
    let mut writer = Writer::post(&stream).await;
    writer.write("data: 1\n\n").await;
    becomes(&stream, "data: 1\n\n").await;
    let mut second = Writer::post(&stream).await;
    second.response().await.expect_problem(503, "too_many_live_appends");
    writer.finish().await.expect(204);
}

#[tokio::test]
async fn an_idle_writer_is_ended_and_frees_its_place() {
    let server = start(&["--live-append-idle", "5s", "--max-live-appends", "1"]);
    let stream = Stream::create(server.address(), EVENTS).await;
    let mut writer = Writer::post(&stream).await;
    writer.write("data: 1\n\n").await;
    becomes(&stream, "data: 1\n\n").await;
    let response = writer.response().await.expect_problem(408, "body_timeout");
    assert_eq!(response.next_offset(), stream.tail().await);
    Writer::post(&stream).await.finish().await.expect(204);
}

#[tokio::test]
async fn paused_writers_take_nothing_from_others() {
    // Room for a few requests only.
    let server = start(&["--max-body", "20KiB", "--max-pending", "50KiB"]);
    let address = server.address();
    let mut paused = Vec::new();
    for _ in 0..100 {
        let stream = Stream::create(address, EVENTS).await;
        let mut writer = Writer::post(&stream).await;
        writer.write("data: 1\n\ndata: ").await;
        becomes(&stream, "data: 1\n\n").await;
        paused.push((stream, writer));
    }
    let stream = Stream::create(address, "text/plain").await;
    for _ in 0..50 {
        stream.append("x".repeat(10_000)).await;
    }
    for (stream, mut writer) in paused {
        writer.write("2\n\n").await;
        writer.finish().await.expect(204);
        assert_eq!(stream.text().await, "data: 1\n\ndata: 2\n\n");
    }
}

#[tokio::test]
async fn a_shutdown_answers_with_what_is_stored() {
    let server = start(&["--shutdown-timeout", "10s"]);
    let stream = Stream::create(server.address(), EVENTS).await;
    let mut writer = Writer::post(&stream).await;
    writer.write("data: 1\n\ndata: 2").await;
    becomes(&stream, "data: 1\n\n").await;
    let tail = stream.tail().await;
    let ended = tokio::task::spawn_blocking(move || server.terminate(Duration::from_secs(3)));
    let response = writer.response().await.expect_problem(503, "shutting_down");
    assert_eq!(response.next_offset(), tail);
    assert_eq!(within("the end", ended).await.unwrap().unwrap().code(), Some(0));
}

#[tokio::test]
async fn a_restart_loses_and_doubles_nothing_that_was_readable() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path().to_str().unwrap();
    let run = || Server::start(&["--data-dir", folder]).unwrap();
    let server = run();
    let before = Stream::create(server.address(), EVENTS).await;
    let mut writer = Writer::post(&before).await;
    let event = |number: usize| format!("data: {number}\n\n");
    for number in 0..50 {
        writer.write(event(number)).await;
    }
    eventually("some are readable", async || !before.text().await.is_empty()).await;
    let readable = before.text().await;
    server.kill().unwrap();
    drop(writer);
    let server = run();
    let stream = Stream { address: server.address(), ..before };
    let stored = stream.text().await;
    assert!(stored.starts_with(&readable), "{readable:?} {stored:?}");
    let all: String = (0..60).map(event).collect();
    let rest = all.strip_prefix(&stored).expect("whole events in order");
    let request = stream.post("").header("If-Match", &*stream.tail().await);
    let mut writer = Writer::begin(&stream, &request).await;
    writer.write(rest).await;
    writer.finish().await.expect(204);
    assert_eq!(stream.text().await, all);
}

#[tokio::test(flavor = "multi_thread")]
async fn live_appends_work_over_http_2_and_hold_up_no_other_request() {
    let server = Shared::with(LONG_TIMEOUTS);
    let stream = Stream::create(server.address(), EVENTS).await;
    let socket = TcpStream::connect(stream.address).await.unwrap();
    let (mut client, connection) =
        http2::handshake(TokioExecutor::new(), TokioIo::new(socket)).await.unwrap();
    spawn(connection);
    let (body, pieces) = mpsc::unbounded::<Result<Bytes, std::io::Error>>();
    let request = |method: &str, body: Body| {
        let uri = format!("http://{}{}", stream.address, stream.path);
        let request = HttpRequest::builder().method(method).uri(uri);
        request.header("content-type", EVENTS).header("x-test", "1").body(body).unwrap()
    };
    let mut live = request("POST", Body::from_stream(pieces));
    live.headers_mut().insert("stream-append", "live".parse().unwrap());
    let answer = spawn(client.send_request(live));
    body.unbounded_send(Ok("data: 1\n\nda".into())).unwrap();
    becomes(&stream, "data: 1\n\n").await;
    let other = client.send_request(request("POST", Body::from("data: other\n\n")));
    assert_eq!(within("another append", other).await.unwrap().status(), 204);
    let read = client.send_request(request("GET", Body::empty()));
    let read = within("a read", read).await.unwrap().into_body().collect().await.unwrap();
    assert_eq!(read.to_bytes(), "data: 1\n\ndata: other\n\n");
    body.unbounded_send(Ok("ta: 2\n\n".into())).unwrap();
    drop(body);
    let response = within("the answer", answer).await.unwrap().unwrap();
    assert_eq!(response.status(), 204);
    assert_eq!(stream.text().await, "data: 1\n\ndata: other\n\ndata: 2\n\n");
    // A failure is answered while the body still arrives.
    stream.close().await;
    let (_body, pieces) = mpsc::unbounded::<Result<Bytes, std::io::Error>>();
    let mut late = request("POST", Body::from_stream(pieces));
    late.headers_mut().insert("stream-append", "live".parse().unwrap());
    let response = within("a refusal", client.send_request(late)).await.unwrap();
    assert_eq!(response.status(), 409);
}

/// Starts a live append of 500 events, each in a chunk of its own, to a storage with slow commits.
async fn many_chunks(server: &InProcess) -> (Stream, Writer, String) {
    let stream = Stream::create(server.address, EVENTS).await;
    server.storage.pace(Pace::After(Duration::from_millis(50)));
    let events: Vec<String> = (0..500).map(|i| format!("data: {i}\n\n")).collect();
    let mut writer = Writer::post(&stream).await;
    let chunks: Vec<u8> = events.iter().flat_map(|event| chunk_of(event.as_bytes())).collect();
    writer.connection.write(&chunks).await;
    (stream, writer, events.concat())
}

#[tokio::test]
async fn chunks_that_arrive_during_a_commit_share_the_next_one() {
    let server = Setup::default().start().await;
    server.storage.keep_journal(|_| true);
    let (stream, writer, events) = many_chunks(&server).await;
    writer.finish().await.expect(204);
    assert_eq!(stream.text().await, events);
    assert_eq!(stream.head().await.header("stream-message-count"), Some("500"));
    let commits = server.storage.journal().len();
    assert!((1..100).contains(&commits), "{commits} commits");
}

#[tokio::test]
async fn chunks_that_arrived_before_a_lost_connection_are_stored() {
    let server = Setup::default().start().await;
    let (stream, writer, events) = many_chunks(&server).await;
    drop(writer);
    becomes(&stream, &events).await;
}

#[tokio::test]
async fn a_silent_writer_learns_that_its_stream_is_closed_or_deleted() {
    let server = Shared::with(LONG_TIMEOUTS);
    for (method, status, code) in
        [("POST", 409, "stream_closed"), ("DELETE", 404, "stream_not_found")]
    {
        let stream = Stream::create(server.address(), EVENTS).await;
        let mut writer = Writer::post(&stream).await;
        writer.write("data: one\n\n").await;
        becomes(&stream, "data: one\n\n").await;
        let tail = stream.tail().await;
        stream.append("data: of another writer\n\n").await;
        let end =
            if method == "POST" { stream.post_close() } else { Request::new(method, &stream.path) };
        stream.send(&end).await.expect(204);
        assert_eq!(writer.response().await.expect_problem(status, code).next_offset(), tail);
    }
}

#[tokio::test]
async fn a_silent_writer_does_not_keep_its_stream_from_expiring() {
    let server = Shared::with(LONG_TIMEOUTS);
    let stream = Stream::fresh(server.address(), EVENTS);
    let mut writer = Writer::begin(&stream, &stream.put().header("Stream-TTL", "1")).await;
    writer.response().await.expect_problem(404, "stream_not_found");
}

/// Among many live appends, tokens wait for each other.
#[tokio::test]
async fn many_answers_at_once_arrive_whole_and_one_of_them_also_alone() {
    let server = Shared::with(LONG_TIMEOUTS);
    let mut answers = Vec::new();
    for _ in 0..40 {
        let stream = Stream::create(server.address(), EVENTS).await;
        answers.push((Writer::post(&stream).await, stream));
    }
    let tokens: Vec<_> = (0..30).map(|number| format!("data: {number}\n\n")).collect();
    for token in &tokens {
        for (writer, _) in &mut answers {
            writer.write(token).await;
        }
    }
    let all = tokens.concat();
    for (_, stream) in &answers {
        becomes(stream, &all).await;
    }
    let (mut writer, stream) = answers.pop().unwrap();
    writer.write("data: alone\n\n").await;
    becomes(&stream, &format!("{all}data: alone\n\n")).await;
    stream.close().await;
    assert!(writer.response().await.expect(409).closed());
    for (writer, stream) in answers {
        assert_eq!(writer.finish().await.expect(204).next_offset(), stream.tail().await);
    }
}
