//! Compression of pages for clients that accept it: smaller in transit, with the same content.

use std::io::Read;
use std::time::Duration;

use flate2::read::GzDecoder;
use streamkeeper_testkit::shared::{LONG_TIMEOUTS, SMALL_PAGES, Shared};
use streamkeeper_testkit::{Request, Response, Stream};
use streamkeeper_testkit_http::Setup;

/// The `Accept-Encoding` of browsers.
const BROWSER: &str = "gzip, deflate, br, zstd";

/// Decompresses the body, which must be complete.
fn decompressed(response: &Response) -> String {
    assert_eq!(response.header("content-encoding"), Some("gzip"));
    let mut text = String::new();
    let mut rest = &response.body[..];
    GzDecoder::new(&mut rest).read_to_string(&mut text).unwrap();
    assert!(rest.is_empty(), "something follows");
    text
}

fn accepting(stream: &Stream, query: &str) -> Request {
    stream.get(query).header("Accept-Encoding", BROWSER)
}

/// Appends the tokens of an answer, each as a message.
async fn answer(stream: &Stream, tokens: usize, padding: usize) {
    for i in 0..tokens {
        let text = format!("{i} {}", "once upon a time ".repeat(padding));
        let token = format!("{{\"type\":\"text-delta\",\"id\":\"{i}\",\"delta\":\"{text}\"}}");
        stream.append(token).await;
    }
}

#[tokio::test]
async fn pages_of_any_size_arrive_whole() {
    let server = Shared::with(LONG_TIMEOUTS);
    for content_type in ["text/plain", "application/json"] {
        for (tokens, padding) in [(20, 1), (300, 10), (60, 1500)] {
            let stream = Stream::create(server.address(), content_type).await;
            answer(&stream, tokens, padding).await;
            // From the beginning, from the middle, repeatedly, and after the stream has grown.
            let middle = stream.walk("-1").await[0].next_offset().to_string();
            for query in ["", "offset=-1", &format!("offset={middle}"), "message-offsets=false"] {
                let plain = stream.read(query).await.expect(200);
                let compressed = stream.send(&accepting(&stream, query)).await.expect(200);
                if plain.body.len() > 1024 {
                    assert!(compressed.body.len() < plain.body.len() / 3);
                    assert!(decompressed(&compressed) == plain.text());
                } else {
                    assert_eq!(compressed.header("content-encoding"), None);
                }
                assert_eq!(plain.header("content-encoding"), None);
                assert_eq!(compressed.next_offset(), plain.next_offset());
                assert_eq!(compressed.up_to_date(), plain.up_to_date());
            }
            answer(&stream, 3, padding).await;
            let grown = stream.send(&accepting(&stream, "")).await;
            assert!(decompressed(&grown) == stream.text().await);
        }
    }
}

/// Messages of the State Protocol include their offsets unless a query disables this: these are two
/// different pages.
#[tokio::test]
async fn offsets_in_messages_are_those_that_were_asked_for() {
    let server = Shared::with(LONG_TIMEOUTS);
    let stream = Stream::create(server.address(), "application/json").await;
    for i in 0..40 {
        let change = format!(
            "{{\"type\":\"todo\",\"key\":\"{i}\",\"value\":{{}},\"headers\":{{\"operation\":\"insert\"}}}}"
        );
        stream.append(change).await;
    }
    for query in ["", "message-offsets=false", "", "message-offsets=false"] {
        let compressed = stream.send(&accepting(&stream, query)).await;
        let text = decompressed(&compressed);
        assert_eq!(text.contains("\"offset\":"), query.is_empty());
        assert_eq!(text, stream.read(query).await.text());
    }
}

#[tokio::test]
async fn incompressible_and_live_data_is_sent_uncompressed() {
    let server = Shared::with(LONG_TIMEOUTS);
    let text = "once upon a time ".repeat(200);
    let stream = Stream::create(server.address(), "text/plain").await;
    stream.append(text.clone()).await;
    let octets = Stream::create(server.address(), "application/octet-stream").await;
    octets.append(text.clone()).await;
    for request in [
        stream.get("").header("Accept-Encoding", "br, gzip;q=0"),
        accepting(&stream, "offset=-1&live=long-poll"),
        accepting(&octets, ""),
    ] {
        let response = stream.send(&request).await.expect(200);
        assert_eq!(response.header("content-encoding"), None);
        assert_eq!(response.text(), text);
    }
}

#[tokio::test]
async fn it_can_be_switched_off() {
    let server = Shared::with(&["--max-compressed-page", "1KiB"]);
    let stream = Stream::create(server.address(), "text/plain").await;
    stream.append("once upon a time ".repeat(200)).await;
    let response = stream.send(&accepting(&stream, "")).await.expect(200);
    assert_eq!(response.header("content-encoding"), None);
}

/// Compressed data that waits to be sent must not use up the memory that the rest of the page
/// needs.
#[tokio::test]
async fn a_large_page_needs_no_more_room_than_there_is() {
    let mut setup = Setup::default();
    setup.options.outgoing_bytes = 1 << 20;
    setup.options.outgoing_patience = Duration::from_secs(3);
    let server = setup.start().await;
    let stream = Stream::create(server.address, "text/plain").await;
    let chapter = "All work and no play makes a long page. ".repeat(10_000);
    for _ in 0..12 {
        stream.append(chapter.clone()).await;
    }
    let compressed = stream.send(&accepting(&stream, "")).await.expect(200);
    assert!(decompressed(&compressed) == chapter.repeat(12));
}

/// The compressed page has a different tag, and `Vary` lists the headers on which it depends.
#[tokio::test]
async fn caches_keep_both_forms_apart() {
    let server = Shared::with(SMALL_PAGES);
    let stream = Stream::create(server.address(), "text/plain").await;
    for _ in 0..3 {
        stream.append("once upon a time ".repeat(100)).await;
    }
    let plain = stream.read("").await;
    let compressed = stream.send(&accepting(&stream, "")).await;
    let tags = [&plain, &compressed].map(|page| page.header("etag").unwrap().to_owned());
    assert_ne!(tags[0], tags[1]);
    for page in [&plain, &compressed] {
        assert_eq!(page.header("vary"), Some("Authorization, Cookie, Accept-Encoding, Origin"));
    }
    let known = accepting(&stream, "").header("If-None-Match", &tags[1]);
    let unchanged = stream.send(&known).await.expect(304);
    assert_eq!(unchanged.header("etag"), Some(&*tags[1]));
    assert_eq!(unchanged.header("vary"), Some("Authorization, Cookie, Accept-Encoding, Origin"));
    stream.send(&stream.get("").header("If-None-Match", &tags[1])).await.expect(200);
}

/// The tag of a read that reached the tail can be a condition for appends, compressed or not.
#[tokio::test]
async fn the_tag_of_a_compressed_read_is_a_condition_for_appends() {
    let server = Shared::with(LONG_TIMEOUTS);
    let stream = Stream::create(server.address(), "text/plain").await;
    stream.append("once upon a time ".repeat(200)).await;
    let read = stream.send(&accepting(&stream, "")).await;
    let tag = read.header("etag").unwrap();
    assert_eq!(read.header("content-encoding"), Some("gzip"));
    stream.send(&stream.post("next").header("If-Match", tag)).await.expect(204);
    stream.send(&stream.post("next").header("If-Match", tag)).await.expect(412);
}
