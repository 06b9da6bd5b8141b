//! Pages that are loaded again and again come from a cache. Clients cannot see a difference.

use streamkeeper_testkit::shared::{LONG_TIMEOUTS, Shared};
use streamkeeper_testkit::{Connection, Request, Response, Stream};

/// Enough loads for a page to be kept and served from the cache.
const LOADS: usize = 8;

/// Sizes of messages. Three or four of them are a small page, which is read whole, or a large one.
const SMALL: usize = 15_000;
const LARGE: usize = 50_000;

/// Creates a text stream with one message for each letter.
async fn letters(server: &Shared, letters: &str, size: usize) -> Stream {
    let stream = Stream::create(server.address(), "text/plain").await;
    for letter in letters.chars() {
        stream.append(letter.to_string().repeat(size)).await;
    }
    stream
}

/// Loads a page several times, and checks that the responses agree. Returns the last one.
async fn load(stream: &Stream, query: &str) -> Response {
    let mut last = stream.read(query).await.expect(200);
    for _ in 1..LOADS {
        let next = stream.read(query).await.expect(200);
        assert!(next.body == last.body, "the body of ?{query} has changed");
        for name in ["etag", "stream-next-offset", "stream-up-to-date", "stream-closed"] {
            assert_eq!(next.header(name), last.header(name), "{name} of ?{query}");
        }
        last = next;
    }
    last
}

/// Loads a page several times, and returns the first letter of each message.
async fn initials(stream: &Stream, query: &str, size: usize) -> String {
    load(stream, query).await.text().chars().step_by(size).collect()
}

#[tokio::test]
async fn every_change_of_the_stream_is_seen() {
    load_after_changes(SMALL).await;
    load_after_changes(LARGE).await;
}

async fn load_after_changes(size: usize) {
    // Its own server: an erasure changes the entity tags of all streams.
    let server = Shared::with(&["--long-poll-timeout", "12m"]);
    let stream = letters(&server, "abc", size).await;
    let patch = async |name, value| {
        stream.send(&Request::new("PATCH", &stream.path).header(name, value)).await.expect(200)
    };
    assert_eq!(initials(&stream, "", size).await, "abc");
    stream.append("d".repeat(size)).await;
    assert_eq!(initials(&stream, "", size).await, "abcd");
    patch("Stream-Erase", "message:2").await;
    assert_eq!(initials(&stream, "", size).await, "ab d");
    patch("Stream-Earliest-Offset", "message:1").await;
    assert_eq!(initials(&stream, "", size).await, "b d");
    stream.close().await;
    assert_eq!(load(&stream, "").await.header("stream-closed"), Some("true"));
    stream.delete().await;
    stream.send(&stream.put()).await.expect(201);
    stream.append("e".repeat(4 * size)).await;
    assert_eq!(initials(&stream, "", size).await, "eeee");
}

#[tokio::test]
async fn each_query_gets_its_own_page() {
    load_with_queries(SMALL).await;
    load_with_queries(LARGE).await;
}

async fn load_with_queries(size: usize) {
    let server = Shared::with(LONG_TIMEOUTS);
    let stream = letters(&server, "abcd", size).await;
    for _ in 0..2 {
        for (query, expected) in [
            (String::new(), "abcd"),
            (format!("offset={}", stream.offset(size).await), "bcd"),
            (format!("offset={}", stream.offset(size + 7).await), "bcd"),
            ("offset=now-2".to_owned(), "cd"),
            (format!("page-size={}", 3 * size), "abc"),
        ] {
            assert_eq!(initials(&stream, &query, size).await, expected, "{query}");
        }
    }
    let compressed = stream.send(&stream.get("").header("accept-encoding", "gzip")).await;
    assert_eq!(compressed.expect(200).header("content-encoding"), Some("gzip"));
}

#[tokio::test]
async fn messages_have_offsets_only_for_clients_that_want_them() {
    let server = Shared::with(LONG_TIMEOUTS);
    let stream = Stream::create(server.address(), "application/json").await;
    let change = |key| {
        let value = "v".repeat(LARGE);
        format!(
            r#"{{"type":"t","key":"{key}","value":"{value}","headers":{{"operation":"insert"}}}}"#
        )
    };
    let changes = format!("[{},{}]", change(1), change(2));
    stream.append(changes.clone()).await;
    for _ in 0..2 {
        assert_eq!(load(&stream, "").await.text().matches("\"offset\"").count(), 2);
        assert!(load(&stream, "message-offsets=false").await.text() == changes);
    }
}

/// The responses exceed the buffers of the sockets, so writes end in the middle of a page.
#[tokio::test]
async fn a_client_that_reads_late_gets_whole_pages() {
    let server = Shared::with(LONG_TIMEOUTS);
    let streams =
        [letters(&server, "abcdefghij", LARGE).await, letters(&server, "klmnopq", LARGE).await];
    let pages = [load(&streams[0], "").await.body, load(&streams[1], "").await.body];
    let mut connection = Connection::open(server.address()).await;
    let both = streams.each_ref().map(|stream| stream.get("").encode()).concat();
    connection.write(&both.repeat(30)).await;
    load(&streams[0], "").await;
    for page in pages.iter().cycle().take(60) {
        assert!(connection.response("GET").await.expect(200).body == *page);
    }
}

/// The page is kept, and is then extended beyond the limits of small pages and of the tail cache.
#[tokio::test]
async fn a_page_grows_with_its_stream() {
    let server = Shared::with(LONG_TIMEOUTS);
    let text = |number: usize| format!("\"{number:0700}\"");
    let change = |number: usize| {
        let value = text(number);
        format!(r#"{{"type":"t","key":"k","value":{value},"headers":{{"operation":"insert"}}}}"#)
    };
    for content_type in ["text/plain", "application/json"] {
        let stream = Stream::create(server.address(), content_type).await;
        let mut stored = Vec::new();
        let mut sent = Vec::new();
        for number in 0..150 {
            let message = if number % 3 == 0 { change(number) } else { text(number) };
            let tail = stream.append(message.clone()).await;
            let with_offset = format!(r#""headers":{{"offset":"{tail}","#);
            sent.push(message.replace(r#""headers":{"#, &with_offset));
            stored.push(message);
            // Some appends follow each other without a load.
            if number % 20 >= 14 {
                continue;
            }
            let array = |messages: &[String]| format!("[{}]", messages.join(","));
            let pages = match content_type {
                "text/plain" => vec![("", stored.concat())],
                _ => vec![("", array(&sent)), ("message-offsets=false", array(&stored))],
            };
            for (query, expected) in pages {
                for _ in 0..if number % 50 == 0 { LOADS } else { 1 } {
                    let page = stream.read(query).await.expect(200);
                    assert!(page.text() == expected, "{content_type} ?{query} at {number}");
                    assert_eq!(page.next_offset(), tail);
                }
            }
        }
    }
}
