//! Pages at the tail that are loaded again and again, kept as they are sent.
//!
//! On Linux each page also has a copy in a file in memory. A connection sends that with `sendfile`,
//! which saves the kernel from copying the page for every reader.

use std::fs::File;
use std::sync::Arc;

use bytes::Bytes;
use streamkeeper::Page;
use streamkeeper_storage::FilePart;
use tokio::sync::OwnedSemaphorePermit;

use super::pieces::{PagePiece, PagePieces};
use crate::fairness::budget::attach_permit;
use crate::read::cache::{Key, Kind};
use crate::read::render::Renderer;

/// Maximum size of a page. Copying it delays other tasks for some 200 µs.
const MAX_PAGE_BYTES: u64 = 512 << 10;

/// The body of a response, and its copy in a file.
struct KeptPage {
    body: Bytes,
    file: Option<(Arc<File>, OwnedSemaphorePermit)>,
}

fn key(renderer: &Renderer, page: &Page) -> Option<Key> {
    let (start, end) = (page.start.position(), page.next_offset.position());
    renderer.key(page, start, Kind::Page { end }).filter(|_| end - start <= MAX_PAGE_BYTES)
}

/// Returns a page from the cache; `None` if it is not there, or if it would have to wait for
/// memory.
pub(super) fn get(renderer: &Renderer, page: &Page) -> Option<PagePieces> {
    let kept: Arc<KeptPage> = renderer.api.cache.get(&key(renderer, page)?)?;
    let length = kept.body.len() as u64;
    let permit = renderer.api.budget.try_reserve(length)?.share();
    metrics::counter!("streamkeeper_page_cache_hits_total").increment(1);
    let mut pieces = PagePieces::new(renderer, page.clone(), None, None);
    pieces.ready = [PagePiece::Memory(attach_permit(kept.body.clone(), permit.clone()))].into();
    pieces.length = Some(length);
    if let Some((file, _)) = &kept.file {
        let whole = FilePart { file: file.clone(), offset: 0, length };
        pieces.copy = Some((whole, Arc::new((permit, kept))));
    }
    Some(pieces)
}

/// Counts the load of a page, and keeps the page if it is loaded often.
pub(super) fn loaded(renderer: &Renderer, pieces: &PagePieces) {
    let cache = &renderer.api.cache;
    let key = key(renderer, &pieces.page).filter(|_| pieces.rest.is_none());
    let Some(key) = key.filter(|key| cache.is_frequent(*key)) else { return };
    let body = Bytes::from(pieces.ready.iter().map(PagePiece::data).collect::<Vec<_>>().concat());
    let permit = cache.files.clone().try_acquire_owned().ok();
    let file = permit.and_then(|permit| Some((Arc::new(file_in_memory(&body)?), permit)));
    let memory = cache.least_page_bytes().max(2 * body.len() as u64);
    cache.insert(key, Arc::new(KeptPage { body, file }), memory);
}

/// Copies bytes into a file in memory; `None` if the system has no descriptor or no memory for it.
#[cfg(target_os = "linux")]
fn file_in_memory(bytes: &[u8]) -> Option<File> {
    let file = rustix::fs::memfd_create("streamkeeper-page", rustix::fs::MemfdFlags::CLOEXEC);
    let mut file = File::from(file.ok()?);
    std::io::Write::write_all(&mut file, bytes).ok().map(|()| file)
}

#[cfg(not(target_os = "linux"))]
fn file_in_memory(_: &[u8]) -> Option<File> {
    None
}
