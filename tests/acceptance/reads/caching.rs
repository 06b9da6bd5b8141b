//! The `Cache-Control` header of every kind of response (PROTOCOL.md section 10).

use streamkeeper_testkit::shared::{LONG_TIMEOUTS, SMALL_PAGES, Shared};
use streamkeeper_testkit::stream::answer;
use streamkeeper_testkit::{Request, Response, Stream};
use streamkeeper_testkit_http::Setup;

const PUBLIC: &str = "public, max-age=60, stale-while-revalidate=300";
const PRIVATE: &str = "private, max-age=60, stale-while-revalidate=300";
const PUBLIC_PAGES: &[&str] = &["--cache", "public", "--page-size", "1KiB"];

fn caching(response: &Response) -> &str {
    response.header("cache-control").unwrap_or("nothing")
}

/// Creates a stream with several pages of 1 KiB.
async fn long_stream(server: &Shared) -> Stream {
    let stream = Stream::create(server.address(), "text/plain").await;
    for _ in 0..4 {
        stream.append("x".repeat(700)).await;
    }
    stream
}

#[tokio::test]
async fn history_may_be_cached_and_the_tail_may_not() {
    for (flags, history) in [(SMALL_PAGES, PRIVATE), (PUBLIC_PAGES, PUBLIC)] {
        let server = Shared::with(flags);
        let stream = long_stream(&server).await;
        let pages = stream.walk("-1").await;
        let (last, before) = pages.split_last().unwrap();
        assert!(before.len() >= 3 && before.iter().all(|page| caching(page) == history));
        assert_eq!(caching(last), "no-store", "the next append makes another page of it");
        let tail = stream.tail().await;
        assert_eq!(caching(&stream.read(&format!("offset={tail}")).await), "no-store");
        assert_eq!(caching(&stream.read("offset=now").await), "no-store");
        assert_eq!(caching(&stream.head().await), "no-store");
        assert_eq!(caching(&stream.sse("-1").await.head), "no-cache, no-transform");
        stream.close().await;
        assert_eq!(caching(&stream.walk("-1").await[0]), history);
    }
}

#[tokio::test]
async fn only_private_responses_vary_by_the_credential() {
    for (flags, varies) in [(SMALL_PAGES, true), (PUBLIC_PAGES, false)] {
        let server = Shared::with(flags);
        let stream = long_stream(&server).await;
        for response in [stream.read("offset=-1").await, stream.sse("-1").await.head] {
            let vary = response.header("vary").unwrap_or_default();
            assert_eq!(vary.contains("Authorization, Cookie"), varies, "{response:?}");
        }
    }
}

#[tokio::test]
async fn a_304_is_cached_as_the_page_it_stands_for() {
    let server = Shared::with(SMALL_PAGES);
    let stream = long_stream(&server).await;
    let conditional = |query: &str| stream.get(query).header("If-None-Match", "*");
    assert_eq!(caching(&stream.send(&conditional("offset=-1")).await.expect(304)), PRIVATE);
    let tail = stream.tail().await;
    let at_tail = stream.send(&conditional(&format!("offset={tail}"))).await.expect(304);
    assert_eq!(caching(&at_tail), "no-store");
}

#[tokio::test]
async fn no_page_is_cached_for_longer_than_its_stream_lives() {
    let mut setup = Setup { manual_clock: true, ..Setup::default() };
    setup.options.page_bytes = 1024;
    let server = setup.start().await;
    for (header, value, expected) in [
        ("Stream-TTL", "30", "private, max-age=30, stale-while-revalidate=0"),
        ("Stream-TTL", "100", "private, max-age=60, stale-while-revalidate=40"),
        ("Stream-TTL", "86400", PRIVATE),
        // The clock starts in the year 2030.
        (
            "Stream-Expires-At",
            "2030-01-01T00:00:04Z",
            "private, max-age=4, stale-while-revalidate=0",
        ),
        ("Stream-Expires-At", "2030-01-01T00:00:00.900Z", "no-store"),
    ] {
        let stream = Stream::fresh(server.address, "text/plain");
        stream.send(&stream.put().header(header, value)).await.expect(201);
        for _ in 0..3 {
            stream.append("x".repeat(600)).await;
        }
        for live in ["", "&live=long-poll"] {
            let page = stream.read(&format!("offset=-1{live}")).await.expect(200);
            assert!(!page.up_to_date());
            assert_eq!(caching(&page), expected, "{header}: {value} {live}");
        }
    }
}

#[tokio::test]
async fn a_long_poll_without_news_is_not_cached() {
    let server = Shared::with(&["--long-poll-timeout", "200ms"]);
    let stream = Stream::create(server.address(), "text/plain").await;
    for at in ["-1", "now"] {
        let response = stream.read(&format!("offset={at}&live=long-poll")).await.expect(204);
        assert_eq!(caching(&response), "no-store");
        assert_eq!(response.header("etag"), None);
    }
}

#[tokio::test]
async fn a_long_poll_from_an_offset_is_shared_by_caches() {
    for (flags, history) in [(SMALL_PAGES, PRIVATE), (PUBLIC_PAGES, PUBLIC)] {
        let server = Shared::with(flags);
        let stream = Stream::create(server.address(), "text/plain").await;
        let tail = stream.append("old").await;
        let waiting = stream.long_poll(&tail).await;
        stream.append("news").await;
        let response = answer(waiting).await.expect(200);
        assert_eq!((response.text().as_str(), caching(&response)), ("news", history));
    }
}

/// All readers use this URL for their first request: from a cache, "now" would be a minute ago.
#[tokio::test]
async fn a_long_poll_from_now_is_not_cached() {
    let server = Shared::with(LONG_TIMEOUTS);
    let stream = Stream::create(server.address(), "text/plain").await;
    let waiting = stream.long_poll("now").await;
    // The server may resolve "now" after the first append.
    while !waiting.is_finished() {
        stream.append("news").await;
    }
    let response = answer(waiting).await.expect(200);
    assert!(response.text().starts_with("news"), "{response:?}");
    assert_eq!(caching(&response), "no-store");
}

#[tokio::test]
async fn errors_are_not_cached() {
    let server = Shared::with(LONG_TIMEOUTS);
    let stream = Stream::create(server.address(), "text/plain").await;
    stream.append_and_close("x").await;
    let missing = Stream::fresh(server.address(), "text/plain");
    for (stream, request) in [
        (&missing, missing.get("")),
        (&stream, stream.get("offset=nonsense")),
        (&stream, stream.post("y")),
        (&stream, Request::new("PATCH", &stream.path)),
    ] {
        let response = stream.send(&request).await;
        assert!(response.status >= 400 && caching(&response) == "no-store", "{response:?}");
    }
}
