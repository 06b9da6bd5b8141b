//! Pages that are loaded again and again, kept as they are sent.
//!
//! On Linux each page also has a copy in a file in memory. A connection sends that with `sendfile`,
//! which saves the kernel from copying the page for every reader.

use std::fs::File;
use std::io::IoSlice;
use std::ops::Range;
use std::sync::{Arc, Weak};

use bytes::Bytes;
use quick_cache::sync::Cache;
use quick_cache::{OptionsBuilder, UnitWeighter, Weighter};
use streamkeeper::{Page, Streamkeeper};
use streamkeeper_protocol::stream::StreamId;
use streamkeeper_storage::{FilePart, Revision};

use crate::read::erasable_cache::ErasableCache;

/// Maximum size of a page. Copying it delays other tasks for some 200 µs.
const MAX_PAGE_BYTES: u64 = 512 << 10;

/// Maximum number of pages. Each has a file descriptor.
const MAX_PAGES: usize = 64;

/// Number of loads after which a page is kept. Keeping it costs as much as several hits save.
const LOADS: u8 = 4;

/// Divisor: the cache is an eighth as large as the memory for responses.
const OUTGOING_PART: u64 = 8;

/// The identity of a response body.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) struct PageKey {
    /// The revision from before the page was read.
    revision: Revision,
    id: StreamId,
    positions: Range<u64>,
    with_offsets: bool,
}

impl PageKey {
    /// The key of a page; `None` if the page is too large for the cache.
    pub(crate) fn of(page: &Page, with_offsets: bool, revision: Revision) -> Option<Self> {
        let positions = page.start.position()..page.next_offset.position();
        let fits = positions.end - positions.start <= MAX_PAGE_BYTES;
        fits.then_some(Self { revision, id: page.id, positions, with_offsets })
    }
}

/// The body of a response, and its copy in a file.
#[derive(Debug)]
pub(crate) struct KeptPage {
    pub(crate) body: Bytes,
    file: Option<Arc<File>>,
}

/// The cache of pages.
pub(crate) struct PageCache {
    pages: Arc<ErasableCache<PageKey, Arc<KeptPage>, Memory>>,
    /// The capacity of `pages`.
    bytes: u64,
    /// The number of loads of the latest pages that are not kept.
    loads: Cache<PageKey, u8>,
}

impl PageCache {
    /// Creates the cache of a service with `outgoing_bytes` for its responses.
    pub(crate) fn new(outgoing_bytes: usize, keeper: Option<&Streamkeeper>) -> Self {
        let bytes = outgoing_bytes as u64 / OUTGOING_PART;
        let memory = Memory { least: bytes.div_ceil(MAX_PAGES as u64) };
        let pages = ErasableCache::new(cache(bytes, memory), keeper);
        Self { pages, bytes, loads: cache(MAX_PAGES as u64, UnitWeighter) }
    }

    pub(crate) fn get(&self, key: &PageKey) -> Option<Arc<KeptPage>> {
        let kept = self.pages.get(key)?;
        metrics::counter!("streamkeeper_page_cache_hits_total").increment(1);
        Some(kept)
    }

    /// Counts the load of a page with this body, and keeps the page if it is loaded often.
    pub(crate) fn loaded<'a>(&self, key: PageKey, body: impl Iterator<Item = &'a Bytes>) {
        let loads = self.loads.get(&key).unwrap_or(0) + 1;
        if loads < LOADS {
            return self.loads.insert(key, loads);
        }
        self.loads.remove(&key);
        if 2 * (key.positions.end - key.positions.start) < self.bytes {
            let body = Bytes::from(body.map(|piece| &piece[..]).collect::<Vec<_>>().concat());
            let file = file_in_memory(&body).map(Arc::new);
            self.pages.insert(key.revision, key, Arc::new(KeptPage { body, file }));
        }
    }
}

/// Creates a cache with one shard, because a small capacity cannot be divided.
fn cache<V: Clone, W: Weighter<PageKey, V> + Clone>(most: u64, weigh: W) -> Cache<PageKey, V, W> {
    let options = OptionsBuilder::new()
        .estimated_items_capacity(MAX_PAGES)
        .weight_capacity(most)
        .shards(1)
        .build()
        .expect("all options are set");
    let (hashes, cycle) = Default::default();
    Cache::with_options(options, weigh, hashes, cycle)
}

/// Computes the memory of a page and its copy. The minimum limits the number of pages.
#[derive(Clone)]
struct Memory {
    least: u64,
}

impl Weighter<PageKey, Arc<KeptPage>> for Memory {
    fn weight(&self, _: &PageKey, page: &Arc<KeptPage>) -> u64 {
        self.least.max(2 * page.body.len() as u64)
    }
}

/// Copies bytes into a file in memory; `None` if the system has no descriptor or no memory for it.
#[cfg(target_os = "linux")]
fn file_in_memory(bytes: &[u8]) -> Option<File> {
    use std::io::Write;
    let file = rustix::fs::memfd_create("streamkeeper-page", rustix::fs::MemfdFlags::CLOEXEC);
    let mut file = File::from(file.ok()?);
    file.write_all(bytes).ok().map(|()| file)
}

#[cfg(not(target_os = "linux"))]
fn file_in_memory(_: &[u8]) -> Option<File> {
    None
}

/// The copy of a response body in a file, in the extensions of the response. It is gone when the
/// cache drops the page, so slow clients hold no file descriptors.
#[doc(hidden)]
#[derive(Debug, Clone)]
pub struct FileCopy(Weak<KeptPage>);

impl FileCopy {
    pub(crate) fn of(page: &Arc<KeptPage>) -> Self {
        Self(Arc::downgrade(page))
    }

    /// Returns the part of the file that equals the first buffers; `None` if the first buffer is no
    /// part of the body. Buffers are recognized by their addresses, so nothing is compared.
    pub fn find(&self, buffers: &[IoSlice<'_>]) -> Option<FilePart> {
        let page = self.0.upgrade()?;
        let addresses = |bytes: &[u8]| bytes.as_ptr().addr()..bytes.as_ptr().addr() + bytes.len();
        let body = addresses(&page.body);
        let start = Some(addresses(buffers.first()?).start).filter(|start| body.contains(start))?;
        let mut end = start;
        for next in buffers.iter().map(|buffer| addresses(buffer)) {
            if next.start != end || next.end > body.end {
                break;
            }
            end = next.end;
        }
        let (offset, length) = ((start - body.start) as u64, (end - start) as u64);
        page.file.clone().filter(|_| length > 0).map(|file| FilePart { file, offset, length })
    }
}

#[cfg(test)]
mod tests {
    use uuid::Uuid;

    use super::*;

    const SIZE: usize = 100_000;

    fn key(stream: u128) -> PageKey {
        let (revision, id) = (Revision::new(0, false), StreamId::new(Uuid::from_u128(stream)));
        PageKey { revision, id, positions: 0..SIZE as u64, with_offsets: false }
    }

    fn load(cache: &PageCache, stream: u128, times: u8) {
        let body = [Bytes::from(vec![1; SIZE / 2]), Bytes::from(vec![2; SIZE / 2])];
        (0..times).for_each(|_| cache.loaded(key(stream), body.iter()));
    }

    #[test]
    fn a_page_is_kept_after_several_loads() {
        let cache = PageCache::new(256 << 20, None);
        load(&cache, 1, LOADS - 1);
        assert!(cache.get(&key(1)).is_none());
        load(&cache, 1, 1);
        let kept = cache.get(&key(1)).unwrap();
        assert_eq!((kept.body.len(), kept.body[0], kept.body[SIZE - 1]), (SIZE, 1, 2));
    }

    #[test]
    fn pages_are_limited_in_number_and_in_size() {
        for (outgoing, most) in [(1 << 30, MAX_PAGES), (8 << 20, 5), (1 << 20, 0), (0, 0)] {
            let cache = PageCache::new(outgoing, None);
            (0..100).for_each(|stream| load(&cache, stream, LOADS));
            let kept = cache.pages.len();
            assert!(kept <= most && kept >= most / 2, "{kept} pages for {outgoing} bytes");
        }
    }

    #[cfg(target_os = "linux")]
    #[test]
    fn only_buffers_of_the_body_are_found_in_the_file() {
        let cache = PageCache::new(256 << 20, None);
        load(&cache, 1, LOADS);
        let kept = cache.get(&key(1)).unwrap();
        let (copy, body, equal) = (FileCopy::of(&kept), kept.body.clone(), kept.body.to_vec());
        let find = |buffers: &[&[u8]]| {
            let buffers: Vec<_> = buffers.iter().map(|buffer| IoSlice::new(buffer)).collect();
            copy.find(&buffers).map(|part| (part.offset, part.length))
        };
        assert_eq!(find(&[&body[..10], &body[10..], b"next"]), Some((0, SIZE as u64)));
        assert_eq!(find(&[&body[5..10], &body[11..]]), Some((5, 5)));
        assert_eq!([find(&[b"head", &body]), find(&[&equal]), find(&[])], [None; 3]);
        drop((kept, cache));
        assert_eq!(find(&[&body]), None);
    }
}
