//! Compresses text pages for clients that accept gzip. A chat of LLM tokens shrinks to a tenth.
//!
//! Pages are compressed in independent blocks, so that readers of the same history share the work.

mod accepted;
mod blocks;
mod gzip;
mod page;

use std::sync::Arc;

use streamkeeper::{Page, Streamkeeper};
use streamkeeper_protocol::ContentType;
use streamkeeper_storage::Revision;

use self::blocks::{BlockKey, Blocks};

pub(crate) use self::accepted::is_accepted;
pub(crate) use self::gzip::Gzip;
pub(crate) use self::page::GzipBody;

/// The name of the coding in headers and entity tags.
pub(crate) const GZIP: &str = "gzip";

/// Pages up to this size are not compressed, because they fit into one packet.
const PACKET_BYTES: u64 = 1 << 10;

/// Compresses pages up to a maximum size.
#[derive(Clone)]
pub(crate) struct Compression {
    most_bytes: u64,
    blocks: Arc<Blocks>,
}

impl Compression {
    /// `most_bytes` is the maximum page size. Larger pages are sent uncompressed.
    pub(crate) fn new(most_bytes: u64, keeper: &Streamkeeper) -> Self {
        Self { most_bytes, blocks: Arc::new(Blocks::new(Some(keeper))) }
    }

    /// Whether to compress a page of this size for clients that accept it.
    pub(crate) fn may_apply(&self, content_type: &ContentType, bytes: u64) -> bool {
        bytes > PACKET_BYTES && bytes <= self.most_bytes && is_text(content_type)
    }

    /// Starts to compress a page. `with_offsets`: whether State Protocol messages contain their
    /// offsets. `revision` is that from before the page was read.
    pub(crate) fn begin(
        &self,
        page: &Page,
        with_offsets: bool,
        revision: Revision,
        keeper: &Streamkeeper,
    ) -> Gzip {
        let first = BlockKey { with_offsets, revision, ..BlockKey::first(page) };
        Gzip::new(self.blocks.clone(), first).until_erasure(keeper.clone())
    }

    /// Starts to compress a page with some of the messages. Other readers may select others, so its
    /// blocks are not shared.
    pub(crate) fn begin_selected(&self, page: &Page) -> Gzip {
        Gzip::new(Arc::default(), BlockKey::first(page))
    }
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

#[cfg(test)]
mod tests {
    use super::*;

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
}
