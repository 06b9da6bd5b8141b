//! Decompresses request bodies with a `Content-Encoding` before they are stored, up to a size
//! limit.
//!
//! Streams do not store an encoding, so storing compressed bytes would change the data that readers
//! get.

mod readers;

use std::io::{self, ErrorKind, Read};

use bytes::{Bytes, BytesMut};
use futures::FutureExt;
use http::header::{
    ACCEPT_ENCODING, CONTENT_ENCODING, CONTENT_RANGE, HeaderMap, TRANSFER_ENCODING,
};
use streamkeeper::server::Permit;
use streamkeeper_scheduling::OthersFirst;
use tokio::sync::Semaphore;

use self::readers::{BrotliReader, ZstdReader, gzip};
use crate::Problem;

/// The supported encodings.
const SUPPORTED: &str = "gzip, zstd, br";

/// Size of the parts in which data is decompressed.
const PART_BYTES: usize = 64 << 10;

/// Number of decompression steps after which other tasks may run, even if they produced little
/// data.
const STEPS_PER_TURN: usize = 8;

/// An encoding other than `identity`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Coding {
    Gzip,
    Zstd,
    Brotli,
}

/// Returns the encoding of a request body.
///
/// # Errors
///
/// 415 for an unsupported encoding, and for several encodings. 400 for a partial body. 501 for a
/// transfer coding other than `chunked`, because the connection has only removed `chunked`.
pub(crate) fn of(headers: &HeaderMap) -> Result<Option<Coding>, Problem> {
    let mut found = None;
    // A single pass over the few headers is faster than looking up each one.
    for (name, value) in headers {
        if *name == TRANSFER_ENCODING {
            if !value.as_bytes().eq_ignore_ascii_case(b"chunked") {
                return Err(Problem::unsupported_transfer_encoding());
            }
        } else if *name == CONTENT_ENCODING {
            add(&mut found, value.to_str().unwrap_or("?"))?;
        } else if *name == CONTENT_RANGE {
            let detail =
                "a body with Content-Range is a part of something; streams take whole ones";
            return Err(Problem::invalid("unsupported_content_range", detail));
        }
    }
    Ok(found)
}

/// Adds the encodings of a header. Only one encoding is allowed in total.
fn add(found: &mut Option<Coding>, list: &str) -> Result<(), Problem> {
    for name in list.split(',').map(str::trim) {
        let coding = match name.to_ascii_lowercase().as_str() {
            "" | "identity" => continue,
            "gzip" | "x-gzip" => Coding::Gzip,
            "zstd" => Coding::Zstd,
            "br" => Coding::Brotli,
            _ => return Err(unsupported(name)),
        };
        if found.replace(coding).is_some() {
            return Err(unsupported("a list of encodings"));
        }
    }
    Ok(())
}

fn unsupported(name: &str) -> Problem {
    let detail = format!("Content-Encoding is one of {SUPPORTED}, not {}", name.escape_debug());
    Problem::unsupported_content_encoding(detail).with(ACCEPT_ENCODING, SUPPORTED)
}

/// Decompresses a body. Extends the permit by the additional bytes.
///
/// A decoder of zstd or brotli fills a window of up to 16 MiB before its output can be counted. So
/// it needs a permit of `windows`, unless it ends in its first turn, as it does for a small body.
pub(crate) async fn decode(
    coding: Coding,
    body: Bytes,
    limit: usize,
    permit: &mut Permit,
    windows: &Semaphore,
) -> Result<Bytes, Problem> {
    let mut counted = 0;
    let mut count = |decoded: usize| {
        permit.grow(decoded.saturating_sub(counted))?;
        counted = counted.max(decoded);
        Ok(())
    };
    let _window = if coding == Coding::Gzip {
        None
    } else if let Ok(window) = windows.try_acquire() {
        Some(window)
    } else if let Some(decoded) = decompress(coding, &body, limit, &mut count).now_or_never() {
        return decoded;
    } else {
        windows.acquire().await.ok()
    };
    decompress(coding, &body, limit, &mut count).await
}

/// Decompresses a body, and passes the number of bytes so far to `count`.
async fn decompress(
    coding: Coding,
    body: &[u8],
    limit: usize,
    mut count: impl FnMut(usize) -> Result<(), Problem>,
) -> Result<Bytes, Problem> {
    let mut decoder = decoder(coding, body);
    // Decompress into separate parts, because growing a single buffer would copy the data, which
    // takes milliseconds.
    let mut parts = Vec::new();
    let mut part = vec![0; PART_BYTES];
    let mut filled = 0;
    for steps in 1_usize.. {
        let length = match decoder.read(&mut part[filled..]) {
            Ok(0) => break,
            Ok(length) => length,
            // The reader has consumed a portion of input without producing output.
            Err(error) if error.kind() == ErrorKind::WouldBlock => {
                OthersFirst::default().await;
                continue;
            }
            Err(error) => return Err(invalid(coding, &error)),
        };
        filled += length;
        let decoded = parts.len() * PART_BYTES + filled;
        if decoded > limit {
            return Err(Problem::body_too_large(limit));
        }
        count(decoded)?;
        if filled == PART_BYTES {
            parts.push(std::mem::replace(&mut part, vec![0; PART_BYTES]));
            filled = 0;
        }
        if filled == 0 || steps.is_multiple_of(STEPS_PER_TURN) {
            OthersFirst::default().await;
        }
    }
    drop(decoder);
    let mut decoded = BytesMut::with_capacity(parts.len() * PART_BYTES + filled);
    for whole in parts {
        decoded.extend_from_slice(&whole);
        OthersFirst::default().await;
    }
    decoded.extend_from_slice(&part[..filled]);
    Ok(decoded.freeze())
}

fn invalid(coding: Coding, error: &io::Error) -> Problem {
    let name = match coding {
        Coding::Gzip => "gzip",
        Coding::Zstd => "zstd",
        Coding::Brotli => "brotli",
    };
    Problem::invalid("invalid_content_encoding", format!("the body is not {name}: {error}"))
}

/// Returns a decompressor for a body.
fn decoder(coding: Coding, body: &[u8]) -> Box<dyn Read + Send + '_> {
    match coding {
        Coding::Gzip => Box::new(gzip(body)),
        Coding::Zstd => Box::new(ZstdReader::new(body)),
        Coding::Brotli => Box::new(BrotliReader::new(body)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::Write;

    use flate2::Compression;
    use flate2::write::GzEncoder;
    use http::HeaderValue;

    fn gzip(data: &[u8]) -> Vec<u8> {
        let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
        encoder.write_all(data).unwrap();
        encoder.finish().unwrap()
    }

    fn zstd(data: &[u8]) -> Vec<u8> {
        ruzstd::encoding::compress_to_vec(data, ruzstd::encoding::CompressionLevel::Fastest)
    }

    /// `hello hello hello hello`, compressed by the reference encoder.
    const BROTLI: &[u8] = &[
        0x1b, 0x16, 0x00, 0xf8, 0x8d, 0x94, 0x6e, 0xde, 0x44, 0x55, 0x86, 0x96, 0x6c, 0x20, 0x6f,
        0x21, 0x4f, 0x1c, 0xe0, 0x38,
    ];

    async fn decoded(coding: Coding, body: &[u8], limit: usize) -> Result<Bytes, &'static str> {
        let keeper = streamkeeper::Streamkeeper::builder().memory().start().await.unwrap();
        let mut permit = streamkeeper::server::ServerExt::permit(&keeper, body.len()).unwrap();
        let body = Bytes::copy_from_slice(body);
        let decoded = decode(coding, body, limit, &mut permit, &Semaphore::new(1)).await;
        decoded.map_err(|problem| problem.code())
    }

    #[tokio::test]
    async fn bodies_are_decompressed() {
        let text = b"hello hello hello hello".repeat(10_000);
        assert_eq!(decoded(Coding::Gzip, &gzip(&text), text.len()).await.unwrap(), text);
        assert_eq!(decoded(Coding::Zstd, &zstd(&text), text.len()).await.unwrap(), text);
        assert_eq!(decoded(Coding::Brotli, BROTLI, 99).await.unwrap(), "hello hello hello hello");
        let twice = [gzip(b"one "), gzip(b"two")].concat();
        assert_eq!(decoded(Coding::Gzip, &twice, 99).await.unwrap(), "one two");
        let skipped = b"\x5a\x2a\x4d\x18\x02\0\0\0xx";
        let twice = [skipped, &*zstd(b"one "), skipped, &zstd(b"two"), skipped].concat();
        assert_eq!(decoded(Coding::Zstd, &twice, 99).await.unwrap(), "one two");
    }

    #[tokio::test]
    async fn only_large_bodies_wait_for_a_window() {
        let keeper = streamkeeper::Streamkeeper::builder().memory().start().await.unwrap();
        let mut permit = streamkeeper::server::ServerExt::permit(&keeper, 0).unwrap();
        let windows = Semaphore::new(0);
        let small = decode(Coding::Zstd, zstd(b"small").into(), 99, &mut permit, &windows);
        assert_eq!(small.await.unwrap(), "small");
        let text = vec![7; 1 << 20];
        let large = decode(Coding::Zstd, zstd(&text).into(), text.len(), &mut permit, &windows);
        let mut large = Box::pin(large);
        assert!((0..1000).all(|_| large.as_mut().now_or_never().is_none()));
        windows.add_permits(1);
        assert_eq!(large.await.unwrap(), text);
    }

    #[tokio::test]
    async fn a_bomb_is_refused_at_the_limit() {
        let zeros = vec![0; 8 << 20];
        let too_large = Err("body_too_large");
        assert_eq!(decoded(Coding::Gzip, &gzip(&zeros), 1 << 20).await, too_large);
        assert_eq!(decoded(Coding::Zstd, &zstd(&zeros), 1 << 20).await, too_large);
    }

    #[tokio::test]
    async fn damaged_and_truncated_bodies_are_rejected() {
        let invalid = Err("invalid_content_encoding");
        for coding in [Coding::Gzip, Coding::Zstd, Coding::Brotli] {
            assert_eq!(decoded(coding, b"plain text", 99).await, invalid, "{coding:?}");
        }
        for (coding, whole) in [
            (Coding::Gzip, gzip(b"whole")),
            (Coding::Zstd, zstd(b"whole")),
            (Coding::Brotli, BROTLI.to_vec()),
        ] {
            let cut = &whole[..whole.len() - 3];
            assert_eq!(decoded(coding, cut, 99).await, invalid, "{coding:?}");
        }
    }

    #[tokio::test]
    async fn no_part_of_a_body_is_left_out_or_changed() {
        let invalid = Err("invalid_content_encoding");
        let text = b"not to be changed on the way";
        for (coding, whole) in [(Coding::Gzip, gzip(text)), (Coding::Zstd, zstd(text))] {
            let mut flipped = whole.clone();
            flipped[whole.len() / 2] ^= 1;
            assert_eq!(decoded(coding, &flipped, 99).await, invalid, "{coding:?}");
        }
        for (coding, whole) in [
            (Coding::Gzip, gzip(text)),
            (Coding::Zstd, zstd(text)),
            (Coding::Brotli, BROTLI.to_vec()),
        ] {
            let more = [&*whole, b"and more"].concat();
            assert_eq!(decoded(coding, &more, 99).await, invalid, "{coding:?}");
        }
        assert_eq!(decoded(Coding::Brotli, &BROTLI.repeat(2), 99).await, invalid);
        let within_a_frame = [&*zstd(text), b"\x50\x2a\x4d\x18\xff\xff\xff\xff"].concat();
        assert_eq!(decoded(Coding::Zstd, &within_a_frame, 99).await, invalid);
    }

    /// Large bodies that decompress to almost nothing.
    #[tokio::test]
    async fn other_tasks_run_while_nothing_is_decompressed() {
        const COUNT: usize = 50_000;
        let skipped = b"\x50\x2a\x4d\x18\0\0\0\0";
        let empty_blocks = [&zstd(b"")[..6], &[0; 3 * COUNT], &zstd(b"")[6..]].concat();
        let empty_metadata = [&[0x0c][..], &[0x06; COUNT], &[0x03]].concat();
        for (what, coding, body) in [
            ("members", Coding::Gzip, gzip(b"").repeat(COUNT)),
            ("frames", Coding::Zstd, zstd(b"").repeat(COUNT)),
            ("skipped frames", Coding::Zstd, [&skipped.repeat(COUNT), &*zstd(b"")].concat()),
            ("blocks", Coding::Zstd, empty_blocks),
            ("metadata", Coding::Brotli, empty_metadata),
        ] {
            let decoded = decoded(coding, &body, 99);
            let turns = std::cell::Cell::new(0);
            let others = async {
                loop {
                    turns.set(turns.get() + 1);
                    tokio::task::yield_now().await;
                }
            };
            tokio::select! {
                biased;
                decoded = decoded => assert_eq!(decoded.as_deref(), Ok(&b""[..]), "{what}"),
                () = others => {}
            }
            assert!(turns.get() > 2, "{what}: {} turns", turns.get());
        }
    }

    /// A brotli extension allows windows of up to a gigabyte, which a body of a few bytes could
    /// request.
    #[tokio::test]
    async fn large_windows_are_refused() {
        let large = [0x11, 0x5e, 0x8c, 0x01, 0xe0, 0x97, 0x0a, 0x13, 0x0b, 0xc8, 0xc2, 0x00, 0x5c];
        assert_eq!(decoded(Coding::Brotli, &large, 999).await, Err("invalid_content_encoding"));
    }

    #[test]
    fn the_encoding_is_read_strictly() {
        let coding = |values: &[&'static str]| {
            let mut headers = HeaderMap::new();
            for value in values {
                headers.append(CONTENT_ENCODING, HeaderValue::from_static(value));
            }
            of(&headers).map_err(|problem| problem.code())
        };
        assert_eq!(coding(&[]), Ok(None));
        assert_eq!(coding(&["identity"]), Ok(None));
        assert_eq!(coding(&["GZip"]), Ok(Some(Coding::Gzip)));
        assert_eq!(coding(&["identity, br"]), Ok(Some(Coding::Brotli)));
        let unsupported = Err("unsupported_content_encoding");
        for values in
            [&["deflate"][..], &["gzip, br"], &["gzip", "gzip"], &["gzip;q=1"], &["aes128gcm"]]
        {
            assert_eq!(coding(values), unsupported, "{values:?}");
        }
    }

    #[test]
    fn a_body_whose_transfer_coding_is_left_is_refused() {
        let mut headers = HeaderMap::new();
        headers.insert(TRANSFER_ENCODING, HeaderValue::from_static("gzip, chunked"));
        assert_eq!(of(&headers).unwrap_err().code(), "unsupported_transfer_encoding");
        headers.insert(TRANSFER_ENCODING, HeaderValue::from_static("Chunked"));
        assert!(of(&headers).is_ok());
    }
}
