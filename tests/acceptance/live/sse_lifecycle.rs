//! Server-sent events over time: idle connections, reconnecting browsers, the end of a stream.

use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use streamkeeper_testkit::shared::{LONG_TIMEOUTS, Shared};
use streamkeeper_testkit::stream::offset;
use streamkeeper_testkit::{Connection, EventReader, Stream};
use streamkeeper_testkit_http::Setup;

/// Connects like an `EventSource` that reconnects.
async fn reconnect(stream: &Stream, last_event_id: &str) -> EventReader {
    let request = stream.get("offset=-1&live=sse").header("Last-Event-ID", last_event_id);
    let mut connection = Connection::open(stream.address).await;
    connection.write(&request.encode()).await;
    EventReader::begin(connection).await
}

#[tokio::test]
async fn an_idle_connection_gets_comments() {
    let mut setup = Setup::default();
    setup.options.sse_keep_alive = Duration::from_millis(20);
    let server = setup.start().await;
    let stream = Stream::create(server.address, "text/plain").await;
    let mut connection = Connection::open(stream.address).await;
    connection.write(&stream.get("offset=-1&live=sse").encode()).await;
    connection.head().await.unwrap();
    let first = connection.chunk().await.unwrap().unwrap();
    assert!(first.starts_with(b"event: control\n"), "{}", first.escape_ascii());
    for _ in 0..3 {
        assert_eq!(connection.chunk().await.unwrap().unwrap(), b": keep-alive\n\n");
    }
    stream.append("hello").await;
    loop {
        let chunk = connection.chunk().await.unwrap().unwrap();
        if chunk != b": keep-alive\n\n" {
            assert!(chunk.starts_with(b"event: data\ndata:hello\n\n"), "{}", chunk.escape_ascii());
            break;
        }
    }
}

#[tokio::test]
async fn a_browser_goes_on_after_the_last_event_that_it_got() {
    let server = Shared::with(LONG_TIMEOUTS);
    let stream = Stream::create(server.address(), "text/plain").await;
    let first = stream.append("one").await;
    stream.append("two").await;
    let mut reader = reconnect(&stream, &first).await;
    assert_eq!(reader.head.status, 200);
    let (data, control) = reader.step().await.unwrap();
    assert_eq!((data.as_deref(), control.next_offset), (Some("two"), offset(6)));
    // Without an earlier event, the URL determines the start.
    let (data, _) = reconnect(&stream, "").await.step().await.unwrap();
    assert_eq!(data.as_deref(), Some("onetwo"));
    let refused = stream.get("offset=-1&live=sse").header("Last-Event-ID", "nonsense");
    stream.send(&refused).await.expect_problem(400, "invalid_offset");
}

/// All that the server sends on one connection.
async fn whole_text(stream: &Stream, last_event_id: Option<&str>) -> String {
    let request = stream.get("offset=-1&live=sse");
    let request = match last_event_id {
        Some(id) => request.header("Last-Event-ID", id),
        None => request,
    };
    let mut connection = Connection::open(stream.address).await;
    connection.write(&request.encode()).await;
    connection.head().await.unwrap();
    let mut text = Vec::new();
    while let Some(Some(chunk)) = connection.chunk().await {
        text.extend(chunk);
    }
    String::from_utf8(text).unwrap()
}

#[tokio::test]
async fn a_browser_comes_back_at_once_when_its_connection_is_recycled() {
    let mut setup = Setup::default();
    setup.options.sse_lifetime = Duration::from_millis(50);
    let server = setup.start().await;
    let stream = Stream::create(server.address, "text/plain").await;
    let tail = stream.append("x").await;
    let first = whole_text(&stream, None).await;
    assert_eq!(first.matches("retry:").count(), 1, "{first}");
    assert!(first.ends_with("\nretry: 100\n\n"), "{first}");
    // The next connection restores the usual delay.
    let second = whole_text(&stream, Some(&tail)).await;
    assert!(second.contains("\nretry: 3000\n\nevent: control\n"), "{second}");
    stream.append_and_close("y").await;
    let last = whole_text(&stream, None).await;
    assert!(!last.contains("retry:"), "{last}");
}

#[tokio::test]
async fn a_browser_that_has_all_of_a_closed_stream_is_told_to_stop() {
    let server = Shared::with(LONG_TIMEOUTS);
    let stream = Stream::create(server.address(), "text/plain").await;
    let middle = stream.append("one").await;
    let end = stream.append_and_close("two").await.next_offset();
    let request = stream.get("offset=-1&live=sse");
    let stopped = stream.send(&request.clone().header("Last-Event-ID", &end)).await.expect(204);
    assert!(stopped.closed() && stopped.up_to_date());
    assert_eq!(stopped.next_offset(), end);
    // A client with missing data gets it; a new client gets the closing event.
    let (data, control) = reconnect(&stream, &middle).await.step().await.unwrap();
    assert!(control.closed);
    assert_eq!(data.as_deref(), Some("two"));
    let (data, last) = stream.sse(&end).await.to_end().await;
    assert!(data.is_empty() && last.unwrap().closed);
}

#[tokio::test]
async fn text_in_another_charset_arrives() {
    let server = Shared::with(LONG_TIMEOUTS);
    let latin = Stream::create(server.address(), "text/plain; charset=ISO-8859-1").await;
    latin.append_and_close(b"caf\xe9".to_vec()).await;
    assert_eq!(latin.read("").await.body, b"caf\xe9");
    let mut reader = latin.sse("-1").await;
    assert_eq!(reader.head.header("stream-sse-data-encoding"), None);
    assert_eq!(reader.step().await.unwrap().0.as_deref(), Some("caf\u{e9}"));

    let bytes = b"\x83\x65\x83\x58\x83\x67";
    let japanese = Stream::create(server.address(), "text/plain; charset=Shift_JIS").await;
    japanese.append_and_close(bytes.to_vec()).await;
    let mut reader = japanese.sse("-1").await;
    assert_eq!(reader.head.header("stream-sse-data-encoding"), Some("base64"));
    let data = reader.step().await.unwrap().0.unwrap();
    assert_eq!(STANDARD.decode(data).unwrap(), bytes);
}
