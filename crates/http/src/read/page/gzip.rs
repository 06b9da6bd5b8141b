//! Compresses text pages for clients that accept gzip (RFC 1952). A chat of LLM tokens shrinks to a
//! tenth.
//!
//! Pages are compressed in independent blocks, so that readers of the same history share the work.

use std::cell::RefCell;
use std::sync::Arc;

use bytes::Bytes;
use flate2::{Compress, Compression, Crc, FlushCompress};
use http::header::{ACCEPT_ENCODING, HeaderMap};
use streamkeeper::{ContentType, Page};

use crate::HttpConfig;
use crate::read::cache::{DerivedCache, Key, Kind};
use crate::read::render::Renderer;

/// The name of the coding in headers and entity tags.
pub(super) const GZIP: &str = "gzip";

/// Pages up to this size are not compressed, because they fit into one packet.
const PACKET_BYTES: u64 = 1 << 10;

/// Size of the independently compressed blocks. Larger blocks reduce the output by 5 %, but occupy
/// the thread for longer.
const BLOCK_BYTES: usize = 16 << 10;

/// Compression level. The fastest level takes half the time, but its output is a third larger. The
/// default level takes twice the time for 5 % less output.
const LEVEL: u32 = 2;

/// The gzip header: DEFLATE, no name, no time, unknown system.
const HEADER: [u8; 10] = [0x1f, 0x8b, 8, 0, 0, 0, 0, 0, 0, 255];

/// An empty DEFLATE block that is marked as the last.
const END: [u8; 2] = [3, 0];

/// Whether a client accepts gzip (RFC 9110, section 12.5.3). Malformed values count as "no",
/// because uncompressed data is always correct.
pub(super) fn is_accepted(request: &HeaderMap) -> bool {
    let values =
        request.get_all(ACCEPT_ENCODING).into_iter().filter_map(|value| value.to_str().ok());
    let mut any = false;
    for coding in values.flat_map(|value| value.split(',')) {
        let (name, parameters) = coding.split_once(';').unwrap_or((coding, ""));
        match name.trim() {
            // A named coding takes precedence over `*`.
            name if name.eq_ignore_ascii_case(GZIP) => return is_wanted(parameters),
            "*" => any = is_wanted(parameters),
            _ => {}
        }
    }
    any
}

/// Whether the weight of a coding (`q=0.5`) is not zero.
fn is_wanted(parameters: &str) -> bool {
    match parameters.trim().split_once('=') {
        None => parameters.trim().is_empty(),
        Some((name, weight)) => {
            let weight =
                weight.trim().parse().is_ok_and(|weight: f32| weight > 0.0 && weight <= 1.0);
            name.trim().eq_ignore_ascii_case("q") && weight
        }
    }
}

/// Whether to compress a page of this size for clients that accept it.
pub(super) fn may_apply(options: &HttpConfig, content_type: &ContentType, bytes: u64) -> bool {
    bytes > PACKET_BYTES && bytes <= options.compressed_page_bytes && is_text(content_type)
}

/// Whether data of this type compresses well. Images, archives and similar types are already
/// compressed.
fn is_text(content_type: &ContentType) -> bool {
    const ENDINGS: [&str; 4] = ["json", "xml", "javascript", "yaml"];
    // Fast path: common types need no parsing.
    if let Some(common) = content_type.as_static() {
        return common != "application/octet-stream";
    }
    let essence = content_type.essence();
    essence.starts_with("text/") || ENDINGS.iter().any(|ending| essence.ends_with(ending))
}

/// Compresses a page that arrives in pieces.
#[derive(Default)]
pub(super) struct Gzip {
    /// The cache and the key of the page, if other readers get the same blocks.
    shared: Option<(Arc<DerivedCache>, Key)>,
    /// The index, the data and the length of the current block. The data of a cached block is never
    /// touched.
    index: u32,
    input: Vec<Bytes>,
    length: usize,
    /// Compressed data that was not taken yet.
    pub(super) output: Vec<u8>,
    /// Length and checksum of all data before the current block.
    sum: Crc,
    /// Number of compressed bytes produced so far.
    sent: u64,
}

/// A compressed block of a page.
struct Block {
    /// DEFLATE blocks (RFC 1951) that end at a byte boundary and do not refer to earlier data. None
    /// of them is marked as the last.
    deflated: Box<[u8]>,
    /// Length and checksum of the uncompressed data.
    sum: Crc,
}

impl Gzip {
    pub(super) fn new(renderer: &Renderer, page: &Page) -> Self {
        let first = Kind::Block { index: 0, length: 0, is_last: false };
        let key = renderer.key(page, page.start.position(), first);
        Self { shared: key.map(|key| (renderer.api.cache.clone(), key)), ..Self::default() }
    }

    /// Takes up to one block from the start of `data`. Returns the number of bytes that had to be
    /// compressed, because they were not in the cache.
    pub(super) fn push(&mut self, data: &mut Bytes) -> usize {
        // Only when more data follows, because the last block has another key.
        let compressed = if self.length == BLOCK_BYTES { self.compress(false) } else { 0 };
        let fits = data.split_to(data.len().min(BLOCK_BYTES - self.length));
        self.length += fits.len();
        self.input.push(fits);
        compressed
    }

    /// Copies the current block, so that the memory of its pieces returns to the budget.
    pub(super) fn release(&mut self) {
        self.input = vec![self.input.concat().into()];
    }

    /// Compresses a complete page.
    pub(super) fn whole(mut self, mut page: Bytes) -> Bytes {
        while !page.is_empty() {
            self.push(&mut page);
        }
        self.finish()
    }

    /// Ends the page and returns the remaining compressed data.
    pub(super) fn finish(mut self) -> Bytes {
        self.compress(true);
        let bytes =
            |form| metrics::counter!("streamkeeper_compression_bytes_total", "form" => form);
        bytes("plain").increment(u64::from(self.sum.amount()));
        bytes("compressed").increment(self.sent);
        self.output.extend(END);
        self.output.extend([self.sum.sum(), self.sum.amount()].map(u32::to_le_bytes).concat());
        self.output.into()
    }

    fn compress(&mut self, is_last: bool) -> usize {
        if self.index == 0 {
            self.output.extend(HEADER);
        }
        let kind = Kind::Block { index: self.index, length: self.length as u32, is_last };
        let shared = self.shared.as_ref().map(|(cache, key)| (cache, Key { kind, ..*key }));
        let kept = shared.and_then(|(cache, key)| cache.get(&key));
        let compressed = if kept.is_none() { self.length } else { 0 };
        let block = kept.unwrap_or_else(|| {
            let data = self.input.concat();
            let mut sum = Crc::new();
            sum.update(&data);
            let block = Arc::new(Block { deflated: deflate(&data), sum });
            shared.inspect(|(cache, key)| {
                cache.insert(*key, block.clone(), block.deflated.len() as u64)
            });
            block
        });
        self.output.extend_from_slice(&block.deflated);
        self.sum.combine(&block.sum);
        self.sent += block.deflated.len() as u64;
        (self.index, self.length) = (self.index + 1, 0);
        self.input.clear();
        compressed
    }
}

thread_local! {
    /// The compressor's tables occupy 300 KB, so each thread reuses one.
    static COMPRESS: RefCell<Compress> = RefCell::new(Compress::new(Compression::new(LEVEL), false));
}

fn deflate(data: &[u8]) -> Box<[u8]> {
    let mut deflated = Vec::with_capacity(data.len());
    let is_whole = COMPRESS.with_borrow_mut(|compress| {
        compress.reset();
        let done = compress.compress_vec(data, &mut deflated, FlushCompress::Sync);
        // If the buffer is full, the output may be incomplete.
        done.is_ok() && deflated.len() < deflated.capacity()
    });
    if is_whole {
        return deflated[..].into();
    }
    // Data that does not shrink becomes a stored block, which holds up to 64 KiB.
    let length = data.len() as u16;
    [&[0][..], &length.to_le_bytes(), &(!length).to_le_bytes(), data].concat().into()
}

#[cfg(test)]
mod tests {
    use std::io::Read;

    use flate2::read::GzDecoder;
    use http::HeaderValue;
    use proptest::prelude::*;
    use streamkeeper_protocol::stream::StreamId;
    use uuid::Uuid;

    use super::*;

    /// Length of the test stream.
    const MOST: usize = 5 * BLOCK_BYTES;

    fn compressed(cache: Option<&Arc<DerivedCache>>, start: u64, pieces: &[&[u8]]) -> Vec<u8> {
        let revision = Default::default();
        let stream = StreamId::new(Uuid::nil());
        let key = Key { revision, stream, start, offsets: false, kind: Kind::Table };
        let mut gzip = Gzip { shared: cache.map(|cache| (cache.clone(), key)), ..Gzip::default() };
        let mut compressed = Vec::new();
        for mut piece in pieces.iter().copied().map(Bytes::copy_from_slice) {
            while !piece.is_empty() {
                gzip.push(&mut piece);
            }
            gzip.release();
            compressed.append(&mut gzip.output);
        }
        compressed.extend(gzip.finish());
        compressed
    }

    #[test]
    fn text_is_compressed_and_what_may_be_anything_is_not() {
        let is_text = |text: &str| super::is_text(&ContentType::parse(text).unwrap());
        for text in [
            "text/plain",
            "Text/Markdown; charset=utf-8",
            "application/json",
            "application/x-ndjson",
            "application/ld+json",
            "image/svg+xml",
        ] {
            assert!(is_text(text), "{text}");
        }
        for other in ["application/octet-stream", "image/png", "application/zip", "video/mp4"] {
            assert!(!is_text(other), "{other}");
        }
    }

    fn decompressed(mut compressed: &[u8]) -> Vec<u8> {
        let mut data = Vec::new();
        GzDecoder::new(&mut compressed).read_to_end(&mut data).unwrap();
        assert!(compressed.is_empty(), "something follows");
        data
    }

    /// The test stream. From each position on, all readers get the same data.
    fn stream(noise: usize) -> Vec<u8> {
        let mut random = 1_u32;
        let mut byte = |index: usize| {
            random = random.wrapping_mul(1_664_525).wrapping_add(1_013_904_223);
            if index % 100 < noise { (random >> 24) as u8 } else { b'a' + (index % 7) as u8 }
        };
        (0..MOST).map(&mut byte).collect()
    }

    proptest! {
        /// Readers request pages with various starts and ends, and receive them in pieces of
        /// various sizes.
        #[test]
        fn all_readers_get_what_they_asked_for(
            pages in prop::collection::vec((0..3_usize, 0..MOST, 1..40_000_usize), 1..8),
            noise in prop::sample::select(vec![0, 10, 100]),
        ) {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
            let keeper = runtime.block_on(streamkeeper::Streamkeeper::builder().memory().start()).unwrap();
            let cache = DerivedCache::new(1 << 20, &keeper);
            let stream = stream(noise);
            for (start, length, piece_bytes) in pages {
                let start = start * 100;
                // Like on a JSON page, the last byte differs if more data follows.
                let mut page = stream[start..(start + length).min(stream.len())].to_vec();
                page.push(b']');
                let pieces: Vec<&[u8]> = page.chunks(piece_bytes).collect();
                let compressed = compressed(Some(&cache), start as u64, &pieces);
                prop_assert_eq!(decompressed(&compressed), page);
            }
        }
    }

    #[test]
    fn incompressible_data_grows_by_a_few_bytes() {
        let noise = stream(100);
        let compressed = compressed(None, 0, &[&noise]);
        assert!(compressed.len() < noise.len() + 64, "{}", compressed.len());
        let text = stream(0);
        let compressed = self::compressed(None, 0, &[&text]);
        assert!(compressed.len() < text.len() / 20, "{}", compressed.len());
    }

    fn accepts(values: &[&'static str]) -> bool {
        let mut headers = HeaderMap::new();
        for value in values {
            headers.append(ACCEPT_ENCODING, HeaderValue::from_static(value));
        }
        is_accepted(&headers)
    }

    #[test]
    fn headers_of_browsers_and_libraries_accept_gzip() {
        for value in [
            "gzip",
            "gzip, deflate, br, zstd",
            "br;q=1.0, GZip ; q=0.5",
            "*",
            "*;q=0,gzip",
            "*;q=0.1",
        ] {
            assert!(accepts(&[value]), "{value}");
        }
        assert!(accepts(&["br", "deflate, gzip"]));
    }

    #[test]
    fn other_headers_do_not_accept_gzip() {
        for value in
            ["", "br", "identity", "gzip;q=0", "*, gzip;q=0.000", "gzip;q", "gzip;q=x", "gzip;x=1"]
        {
            assert!(!accepts(&[value]), "{value}");
        }
        assert!(!accepts(&[]));
    }
}
