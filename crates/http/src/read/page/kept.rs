//! Pages at the tail that are loaded again and again, kept as they are sent. A page grows with its
//! stream.
//!
//! On Linux each page also has a copy in a file in memory. A connection sends that with `sendfile`,
//! which saves the kernel from copying the page for every reader. Sockets may still refer to the
//! file's bytes, so they never change.

use std::fs::File;
use std::io::{IoSlice, Write};
use std::sync::{Arc, Weak};

use bytes::Bytes;
use parking_lot::Mutex;
use streamkeeper::server::ServerExt;
use streamkeeper::{Page, ReadFrom, StreamName};
use streamkeeper_storage::FilePart;
use tokio::sync::OwnedSemaphorePermit;

use super::pieces::PagePieces;
use crate::fairness::budget::attach_permit;
use crate::platform::file_in_memory;
use crate::read::cache::{Key, Kind};
use crate::read::render::Renderer;

/// Minimum size of a page. For a smaller one, the file saves too little copying.
pub(super) const MIN_PAGE_BYTES: u64 = 32 << 10;

/// Maximum size of a page. Copying it delays other tasks for some 200 µs.
const MAX_PAGE_BYTES: u64 = 512 << 10;

/// New messages are joined with the last block while it is smaller than this.
const BLOCK_BYTES: usize = 16 << 10;

type KeptPage = Mutex<Body>;

/// The body of a response. A JSON array has a comma in the place of its last bracket.
#[derive(Debug)]
struct Body {
    /// The position after the last message.
    end: u64,
    blocks: Vec<Bytes>,
    file: Option<(Arc<File>, OwnedSemaphorePermit)>,
}

impl Body {
    fn length(&self) -> u64 {
        self.blocks.iter().map(|block| block.len() as u64).sum()
    }

    /// The position of a buffer that is part of a block. It is recognized by its address.
    fn position(&self, buffer: &[u8]) -> Option<u64> {
        let is_around = |block: &Bytes| block.as_ptr_range().contains(&buffer.as_ptr());
        let index = self.blocks.iter().position(is_around)?;
        let before: usize = self.blocks[..index].iter().map(Bytes::len).sum();
        Some((before + (buffer.as_ptr().addr() - self.blocks[index].as_ptr().addr())) as u64)
    }

    fn extend(&mut self, data: Vec<u8>) {
        self.file.take_if(|(file, _)| (&**file).write_all(&data).is_err());
        let last = self.blocks.pop_if(|last| last.len() < BLOCK_BYTES);
        self.blocks.push(last.map(|last| [&last[..], &data].concat()).unwrap_or(data).into());
    }
}

fn key(renderer: &Renderer, page: &Page) -> Option<Key> {
    let start = page.start.position();
    let end = page.next_offset.position();
    let fits = (MIN_PAGE_BYTES..=MAX_PAGE_BYTES).contains(&(end - start));
    renderer.key(page, start, Kind::Page).filter(|_| fits)
}

fn keep(renderer: &Renderer, key: Key, kept: Arc<KeptPage>, length: u64) {
    let cache = &renderer.api.cache;
    cache.insert(key, kept, cache.least_page_bytes().max(2 * length));
}

/// Returns a page from the cache; `None` if it is not there, or if it would have to wait for
/// memory or for storage.
pub(super) fn get(renderer: &Renderer, name: &StreamName, page: &Page) -> Option<PagePieces> {
    let key = key(renderer, page)?;
    let api = &renderer.api;
    let kept: Arc<KeptPage> = api.cache.get(&key)?;
    let mut body = kept.lock();
    let end = page.next_offset.position();
    if body.end != end {
        let from = page.offset(body.end);
        let missing = end.checked_sub(body.end)?;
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
    pieces.copy = Some(FileCopy(Arc::downgrade(&kept)));
    Some(pieces)
}

/// Counts the load of a whole, rendered page, and keeps the page if it is loaded often.
pub(super) fn loaded(renderer: &Renderer, page: &Page) {
    let cache = &renderer.api.cache;
    let key = key(renderer, page).filter(|_| page.up_to_date && !page.chunks.is_empty());
    let Some(key) = key.filter(|key| cache.is_frequent(*key)) else { return };
    let bracket = page.content_type.is_json().then(|| Bytes::from("["));
    let data = bracket.into_iter().chain(page.stored()).collect::<Vec<_>>().concat();
    let length = data.len() as u64;
    let permit = cache.files.clone().try_acquire_owned().ok();
    let file = permit.and_then(|permit| Some((Arc::new(file_in_memory()?), permit)));
    let mut body = Body { end: page.next_offset.position(), blocks: Vec::new(), file };
    body.extend(data);
    keep(renderer, key, Arc::new(Mutex::new(body)), length);
}

/// The copy of a kept page in a file, in the extensions of its response. It is gone when the cache
/// drops the page, so slow clients hold no file descriptors.
///
/// Taking such a small page away from hyper, as a [`FilePage`](super::FilePage), costs a tenth.
#[derive(Debug, Clone)]
pub struct FileCopy(Weak<KeptPage>);

impl FileCopy {
    /// Returns the part of the file that equals the first buffers; `None` if the first buffer is no
    /// part of the page.
    pub fn find(&self, buffers: &[IoSlice<'_>]) -> Option<FilePart> {
        let kept = self.0.upgrade()?;
        let body = kept.lock();
        let offset = body.position(buffers.first()?)?;
        let mut length = 0;
        for buffer in buffers {
            if body.position(buffer) != Some(offset + length) {
                break;
            }
            length += buffer.len() as u64;
        }
        let (file, _) = body.file.as_ref().filter(|_| length > 0)?;
        Some(FilePart { file: file.clone(), offset, length })
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::FileExt;

    use tokio::sync::Semaphore;

    use super::*;

    #[test]
    fn only_buffers_of_the_page_are_found_in_its_file() {
        let permit = Arc::new(Semaphore::new(1)).try_acquire_owned().unwrap();
        let file = Some((Arc::new(tempfile::tempfile().unwrap()), permit));
        let kept = Arc::new(Mutex::new(Body { end: 0, blocks: Vec::new(), file }));
        kept.lock().extend((0..BLOCK_BYTES).map(|index| (index % 251) as u8).collect());
        kept.lock().extend(b"last".to_vec());
        let copy = FileCopy(Arc::downgrade(&kept));
        let blocks = kept.lock().blocks.clone();
        let find = |buffers: &[&[u8]]| {
            let buffers: Vec<_> = buffers.iter().map(|buffer| IoSlice::new(buffer)).collect();
            let part = copy.find(&buffers)?;
            let mut found = vec![0; part.length as usize];
            part.file.read_exact_at(&mut found, part.offset).unwrap();
            Some(found)
        };
        let first = &blocks[0][..];
        let last = &blocks[1][..];
        assert_eq!(find(&[&first[..10], &first[10..], last, b"]"]), Some(blocks.concat()));
        assert_eq!(find(&[&first[5..10], &first[11..]]), Some(first[5..10].to_vec()));
        assert_eq!(find(&[&last[1..]]), Some(b"ast".to_vec()));
        assert_eq!([find(&[b"head", first]), find(&[b"last"]), find(&[])], [None, None, None]);
        kept.lock().extend(b" but one".to_vec());
        assert_eq!(find(&[first, last]), Some(first.to_vec()), "the last block is replaced");
        drop(kept);
        assert_eq!(find(&[first]), None);
    }
}
