//! Pages at the tail that are loaded again and again, kept as they are sent. A page grows with its
//! stream.
//!
//! On Linux each page also has a copy in a file in memory. A connection sends that with `sendfile`,
//! which saves the kernel from copying the page for every reader. Sockets may still refer to the
//! file's bytes, so they never change.

use std::fs::File;
use std::io::Write;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use streamkeeper::server::ServerExt;
use streamkeeper::{Page, ReadFrom, StreamName};
use streamkeeper_storage::FilePart;
use tokio::sync::OwnedSemaphorePermit;

use super::pieces::{PagePiece, PagePieces};
use crate::fairness::budget::attach_permit;
use crate::read::cache::{Key, Kind};
use crate::read::render::Renderer;

/// Maximum size of a page. Copying it delays other tasks for some 200 µs.
const MAX_PAGE_BYTES: u64 = 512 << 10;

/// New messages are joined with the last block while it is smaller than this.
const BLOCK_BYTES: usize = 16 << 10;

type KeptPage = Mutex<Body>;

/// The body of a response. A JSON array has a comma in the place of its last bracket.
struct Body {
    /// The position after the last message.
    end: u64,
    blocks: Vec<Bytes>,
    file: Option<(Arc<File>, Arc<OwnedSemaphorePermit>)>,
}

impl Body {
    fn length(&self) -> u64 {
        self.blocks.iter().map(|block| block.len() as u64).sum()
    }

    fn extend(&mut self, data: Vec<u8>) {
        self.file.take_if(|(file, _)| (&**file).write_all(&data).is_err());
        let last = self.blocks.pop_if(|last| last.len() < BLOCK_BYTES);
        self.blocks.push(last.map(|last| [&last[..], &data].concat()).unwrap_or(data).into());
    }
}

fn key(renderer: &Renderer, page: &Page) -> Option<Key> {
    let (start, end) = (page.start.position(), page.next_offset.position());
    renderer.key(page, start, Kind::Page).filter(|_| end - start <= MAX_PAGE_BYTES)
}

fn keep(renderer: &Renderer, key: Key, kept: Arc<KeptPage>, length: u64) {
    let cache = &renderer.api.cache;
    cache.insert(key, kept, cache.least_page_bytes().max(2 * length));
}

/// Returns a page from the cache; `None` if it is not there, or if it would have to wait for
/// memory or for storage.
pub(super) fn get(renderer: &Renderer, name: &StreamName, page: &Page) -> Option<PagePieces> {
    let (key, api) = (key(renderer, page)?, &renderer.api);
    let kept: Arc<KeptPage> = api.cache.get(&key)?;
    let (mut body, end) = (kept.lock(), page.next_offset.position());
    if body.end != end {
        let (from, missing) = (page.offset(body.end), end.checked_sub(body.end)?);
        let new = api.keeper.page_at_hand(name, ReadFrom::At(from), missing)?.ok()?;
        if (new.id, new.start, new.next_offset) != (page.id, from, page.next_offset) {
            return None;
        }
        body.extend(renderer.page(new).stored().concat());
        body.end = end;
        keep(renderer, key, kept.clone(), body.length());
    }
    let permit = api.budget.try_reserve(body.length())?.share();
    metrics::counter!("streamkeeper_page_cache_hits_total").increment(1);
    let blocks = body.blocks.iter().map(|block| attach_permit(block.clone(), permit.clone()));
    let mut pieces = PagePieces::whole(renderer, page.clone(), blocks.collect());
    if let Some((file, is_open)) = &body.file {
        let length = body.length() - u64::from(page.content_type.is_json());
        let messages = FilePart { file: file.clone(), offset: 0, length };
        pieces.copy = Some((messages, Arc::new((permit, is_open.clone()))));
    }
    Some(pieces)
}

/// Counts the load of a page, and keeps the page if it is loaded often.
pub(super) fn loaded(renderer: &Renderer, pieces: &PagePieces) {
    let (cache, page) = (&renderer.api.cache, &pieces.page);
    let key = key(renderer, page).filter(|_| pieces.rest.is_none() && !pieces.is_empty());
    let Some(key) = key.filter(|key| cache.is_frequent(*key)) else { return };
    let mut data = pieces.ready.iter().map(PagePiece::data).collect::<Vec<_>>().concat();
    if let Some(bracket) = data.last_mut().filter(|_| page.content_type.is_json()) {
        *bracket = b',';
    }
    let permit = cache.files.clone().try_acquire_owned().ok();
    let file = permit.and_then(|permit| Some((Arc::new(file_in_memory()?), Arc::new(permit))));
    let mut body = Body { end: page.next_offset.position(), blocks: Vec::new(), file };
    body.extend(data);
    keep(renderer, key, Arc::new(Mutex::new(body)), pieces.length());
}

/// Creates a file in memory; `None` if the system has no descriptor or no memory for it.
#[cfg(target_os = "linux")]
fn file_in_memory() -> Option<File> {
    let file = rustix::fs::memfd_create("streamkeeper-page", rustix::fs::MemfdFlags::CLOEXEC);
    file.ok().map(File::from)
}

#[cfg(not(target_os = "linux"))]
fn file_in_memory() -> Option<File> {
    None
}

/// No response has this extension any longer: [`FilePage`](super::FilePage) offers kept pages, too.
#[doc(hidden)]
#[deprecated = "use `FilePage`"]
#[derive(Debug, Clone)]
pub struct FileCopy(());

#[expect(deprecated, reason = "its own methods")]
impl FileCopy {
    /// Returns `None`, so the caller sends its buffers.
    pub fn find(&self, _: &[std::io::IoSlice<'_>]) -> Option<FilePart> {
        None
    }
}
