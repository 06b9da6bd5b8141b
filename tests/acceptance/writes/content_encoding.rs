//! `Content-Encoding` of request bodies: readers get the decoded data.

use std::io::Write;

use flate2::Compression;
use flate2::write::GzEncoder;
use streamkeeper_testkit::shared::{LONG_TIMEOUTS, Shared};
use streamkeeper_testkit::{Connection, Request, Stream};
use streamkeeper_testkit_http::Setup;

/// `hello zstd`, by the reference encoder.
const ZSTD: &[u8] = &[
    0x28, 0xb5, 0x2f, 0xfd, 0x04, 0x58, 0x51, 0x00, 0x00, b'h', b'e', b'l', b'l', b'o', b' ', b'z',
    b's', b't', b'd', 0xcf, 0xdb, 0x60, 0x9c,
];

/// `hello brotli`, uncompressed in a brotli frame.
const BROTLI: &[u8] = &[
    0x8b, 0x05, 0x80, b'h', b'e', b'l', b'l', b'o', b' ', b'b', b'r', b'o', b't', b'l', b'i', 0x03,
];

fn gzip(data: &[u8]) -> Vec<u8> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::default());
    encoder.write_all(data).unwrap();
    encoder.finish().unwrap()
}

#[tokio::test]
async fn a_compressed_body_is_stored_as_what_it_says() {
    let server = Shared::with(LONG_TIMEOUTS);
    let stream = Stream::create(server.address(), "text/plain").await;
    for (encoding, body) in [
        ("gzip", gzip(b"hello gzip")),
        ("X-GZIP", gzip(b", again")),
        ("identity", b", ".to_vec()),
        ("zstd", ZSTD.to_vec()),
        ("identity, br", BROTLI.to_vec()),
    ] {
        let append = stream.post(body).header("Content-Encoding", encoding);
        stream.send(&append).await.expect(204);
    }
    let read = stream.read("").await;
    assert_eq!(read.text(), "hello gzip, again, hello zstdhello brotli");
    assert_eq!(read.header("content-encoding"), None);
    // A request that only closes the stream has no body to decode.
    stream.send(&stream.post_close().header("Content-Encoding", "gzip")).await.expect(204);
}

#[tokio::test]
async fn json_and_creations_are_decompressed_before_they_are_read() {
    let server = Shared::with(LONG_TIMEOUTS);
    let stream = Stream::fresh(server.address(), "application/json");
    let put = stream.put().header("Content-Encoding", "gzip").body(gzip(b"[1, 2]"));
    stream.send(&put).await.expect(201);
    stream
        .send(&stream.post(gzip(b"{\"a\": 3}")).header("Content-Encoding", "gzip"))
        .await
        .expect(204);
    assert_eq!(stream.text().await, "[1,2,{\"a\":3}]");
}

#[tokio::test]
async fn an_encoding_that_is_not_known_is_refused_and_nothing_is_stored() {
    let server = Shared::with(LONG_TIMEOUTS);
    let stream = Stream::create(server.address(), "text/plain").await;
    for encoding in ["deflate", "compress", "gzip, gzip", "aes128gcm", "nonsense"] {
        let append = stream.post(gzip(b"x")).header("Content-Encoding", encoding);
        let refused = stream.send(&append).await;
        let refused = refused.expect_problem(415, "unsupported_content_encoding");
        assert_eq!(refused.header("accept-encoding"), Some("gzip, zstd, br"));
    }
    for encoding in ["gzip", "zstd", "br"] {
        let append = stream.post("this is no such thing").header("Content-Encoding", encoding);
        stream.send(&append).await.expect_problem(400, "invalid_content_encoding");
        let whole = gzip(b"cut off");
        let append = stream.post(&whole[..whole.len() / 2]).header("Content-Encoding", encoding);
        stream.send(&append).await.expect_problem(400, "invalid_content_encoding");
    }
    assert_eq!(stream.text().await, "");
}

#[tokio::test]
async fn the_body_limit_applies_to_decompressed_data() {
    let mut setup = Setup::default();
    setup.options.max_body_bytes = 100_000;
    let server = setup.start().await;
    let stream = Stream::create(server.address, "text/plain").await;
    let fits = stream.post(gzip(&vec![b'x'; 100_000])).header("Content-Encoding", "gzip");
    stream.send(&fits).await.expect(204);
    let bomb = stream.post(gzip(&vec![b'x'; 50_000_000])).header("Content-Encoding", "gzip");
    stream.send(&bomb).await.expect_problem(413, "body_too_large");
    assert_eq!(stream.text().await.len(), 100_000);
}

#[tokio::test]
async fn a_transfer_coding_besides_chunked_is_refused() {
    let server = Shared::with(LONG_TIMEOUTS);
    let stream = Stream::create(server.address(), "text/plain").await;
    for coding in ["gzip, chunked", "deflate,chunked"] {
        let request = Request::new("POST", &stream.path).header("Content-Type", "text/plain");
        let mut bytes = request.head(&format!("Transfer-Encoding: {coding}\r\n"));
        bytes.extend_from_slice(b"5\r\nhello\r\n0\r\n\r\n");
        let mut connection = Connection::open(stream.address).await;
        connection.write(&bytes).await;
        let refused = connection.response("POST").await;
        refused.expect_problem(501, "unsupported_transfer_encoding");
    }
    assert_eq!(stream.text().await, "");
}
