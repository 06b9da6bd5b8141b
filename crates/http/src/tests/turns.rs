//! Long requests let other tasks run, however fast their clients are, but take no needless turns.

use std::cell::Cell;
use std::convert::Infallible;
use std::io::Write;

use axum::body::Body;
use bytes::Bytes;
use flate2::Compression;
use flate2::write::GzEncoder;
use futures::stream;
use http::Request;
use http_body_util::BodyExt;
use streamkeeper::Streamkeeper;
use tower::ServiceExt;

use crate::{HttpConfig, StreamService};

/// Maximum number of body bytes that are processed without a pause.
const SHARE_BYTES: usize = 256 << 10;

/// Sends a request and reads its response as fast as possible. Returns the length of the response
/// and the number of turns for other tasks.
async fn exchange(streams: &StreamService, request: Request<Body>) -> (usize, usize) {
    let answer = async {
        let response = streams.clone().oneshot(request).await.unwrap();
        assert!(response.status().is_success(), "{response:?}");
        response.into_body().collect().await.unwrap().to_bytes().len()
    };
    let turns = Cell::new(0);
    let others = async {
        loop {
            turns.set(turns.get() + 1);
            tokio::task::yield_now().await;
        }
    };
    tokio::select! {
        biased;
        length = answer => (length, turns.get()),
        () = others => unreachable!("they never end"),
    }
}

fn request(method: &str, path: &str, body: Body) -> Request<Body> {
    let request = Request::builder().method(method).uri(path).header("host", "localhost");
    request.header("content-type", "application/json").body(body).unwrap()
}

/// A State Protocol change, to which the server adds its offset.
fn change(row: usize) -> String {
    let text = "word ".repeat(30);
    format!(r#"{{"type":"row","key":"{row}","value":"{text}","headers":{{"operation":"insert"}}}}"#)
}

#[tokio::test]
async fn other_requests_proceed_during_large_reads_and_writes() {
    let keeper = Streamkeeper::builder().memory().start().await.unwrap();
    let streams = StreamService::open(keeper, HttpConfig::default()).at("/s");
    exchange(&streams, request("PUT", "/s/table", Body::empty())).await;
    let rows: Vec<String> = (0..20_000).map(change).collect();
    for rows in rows.chunks(100) {
        let rows = format!("[{}]", rows.join(","));
        exchange(&streams, request("POST", "/s/table", Body::from(rows))).await;
    }
    let size: usize = rows.iter().map(String::len).sum();

    // The body arrives as fast as the server reads it.
    let text = Bytes::from(format!("[\"{}\"]", "x".repeat(size)));
    let pieces: Vec<Bytes> = text.chunks(64 << 10).map(Bytes::copy_from_slice).collect();
    let pieces = stream::iter(pieces.into_iter().map(Ok::<_, Infallible>));
    exchange(&streams, request("PUT", "/s/large", Body::empty())).await;
    let (_, turns) =
        exchange(&streams, request("POST", "/s/large", Body::from_stream(pieces))).await;
    assert!(turns >= size / SHARE_BYTES, "an append of {size} bytes: {turns} turns");

    let mut zipped = GzEncoder::new(Vec::new(), Compression::fast());
    zipped.write_all(&text).unwrap();
    let mut append = request("POST", "/s/large", Body::from(zipped.finish().unwrap()));
    append.headers_mut().insert("content-encoding", "gzip".parse().unwrap());
    let (_, turns) = exchange(&streams, append).await;
    assert!(turns >= size / SHARE_BYTES, "a compressed append: {turns} turns");

    let mut close = request("POST", "/s/table", Body::empty());
    close.headers_mut().insert("stream-closed", "true".parse().unwrap());
    exchange(&streams, close).await;
    for (query, coding, most) in [
        ("", "identity", usize::MAX),
        ("", "gzip", usize::MAX),
        ("&live=sse", "identity", usize::MAX),
        ("&live=long-poll", "identity", 1 << 20),
    ] {
        let mut read = request("GET", &format!("/s/table?offset=-1{query}"), Body::empty());
        read.headers_mut().insert("accept-encoding", coding.parse().unwrap());
        let (length, turns) = exchange(&streams, read).await;
        assert!(length > 100_000, "{query} {coding}: {length} bytes");
        let least = size.min(most) / SHARE_BYTES;
        assert!(turns >= least, "{query} {coding}: {turns} turns, not {least}");
    }
}

/// A service with the stream `/s/rows`, which has this number of messages.
async fn with_rows(count: usize, row: fn(usize) -> String) -> StreamService {
    let keeper = Streamkeeper::builder().memory().start().await.unwrap();
    let streams = StreamService::open(keeper, HttpConfig::default()).at("/s");
    exchange(&streams, request("PUT", "/s/rows", Body::empty())).await;
    for rows in Vec::from_iter((0..count).map(row)).chunks(100) {
        let rows = format!("[{}]", rows.join(","));
        exchange(&streams, request("POST", "/s/rows", Body::from(rows))).await;
    }
    streams
}

#[tokio::test]
async fn only_the_first_load_of_a_table_pauses_for_parsing() {
    let streams = with_rows(5000, change).await;
    let load = async || {
        let mut read = request("GET", "/s/rows?offset=-1", Body::empty());
        read.headers_mut().insert("accept-encoding", "gzip".parse().unwrap());
        exchange(&streams, read).await.1
    };
    let blocks = 5000 * change(0).len() / (64 << 10);
    let first = load().await;
    assert!(first >= blocks, "{first} turns for {blocks} new blocks");
    load().await;
    let cached = load().await;
    assert!(cached < blocks, "{cached} turns for {blocks} cached blocks");
}

#[tokio::test]
async fn a_large_json_page_needs_no_write_for_a_comma_alone() {
    let streams = with_rows(4000, |row| format!("\"{row:1000}\"")).await;
    let read = request("GET", "/s/rows?offset=-1", Body::empty());
    let mut body = streams.oneshot(read).await.unwrap().into_body();
    let mut page = Vec::new();
    while let Some(frame) = body.frame().await {
        let data = frame.unwrap().into_data().unwrap();
        assert_ne!(data, ",", "after {} bytes", page.len());
        page.extend(data);
    }
    assert_eq!(serde_json::from_slice::<Vec<String>>(&page).unwrap().len(), 4000);
}
