//! The pieces of a large page. They are read from storage at the speed at which the connection
//! sends them.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;

use bytes::{Buf, Bytes};
use http::Version;
use streamkeeper::server::{PageReader, Reservation};
use streamkeeper::{Page, SharedChunk};
use streamkeeper_storage::FilePart;
use streamkeeper_storage::memory::MEDIUM_BYTES;
use tokio::task::JoinSet;

use super::kept::FileCopy;
use crate::fairness::budget::{BudgetExhausted, Pacer, SMALL_BYTES, Work, attach_permit};
use crate::read::render::Renderer;
use crate::request::authorization::lapsed;
use crate::request::lease::Lease;
use crate::{Api, Problem};

/// Number of bytes per read.
const PIECE_BYTES: u64 = 1 << 20;

/// Maximum size of the pieces in memory and in files that a connection gets.
const MEMORY_SHARE_BYTES: usize = 64 << 10;
const FILE_SHARE_BYTES: u64 = 256 << 10;

/// A piece of a page.
#[derive(Debug, Clone)]
pub enum PagePiece {
    /// Data in memory.
    Memory(Bytes),
    /// Data in a file.
    File(FilePart),
}

/// The pieces of a page: data that was already read, parts of files, and the rest of the body.
pub struct PagePieces {
    pub(super) renderer: Renderer,
    /// The page without its messages.
    pub(super) page: Page,
    /// The length of the body. It is unknown while unread messages may change on their way.
    pub(super) length: Option<u64>,
    /// The body is aborted when this ends.
    pub(super) lease: Lease,
    /// Data that was read but not sent.
    pub(super) ready: VecDeque<PagePiece>,
    pub(super) rest: Option<PageReader>,
    pub(super) copy: Option<FileCopy>,
    /// The text before the next JSON message: the array's bracket, or a comma that was held back.
    separator: Option<&'static str>,
    /// The number of bytes of the last message that lie after the page.
    excess: u64,
    sends_files: bool,
    pacer: Pacer,
}

/// Reads the beginning of a large page, before its head is sent.
pub(super) async fn begin(api: &Api, reader: &mut PageReader) -> Result<Page, Problem> {
    let budget = &api.budget;
    let has_pieces = reader.left() > PIECE_BYTES;
    if has_pieces {
        // Without room for the later pieces, a refusal is better than an aborted body.
        drop(budget.reserve(PIECE_BYTES).await?);
        if lacks_room_for_message(api, reader).await? {
            drop(budget.reserve(MEDIUM_BYTES + 1).await?);
        }
    }
    budget.yield_now().await;
    // The rest of a page with several pieces may be sent from files.
    Ok(reader.begin(if has_pieces { SMALL_BYTES } else { PIECE_BYTES }).await?)
}

/// Whether a later message of a page may be of the largest class, and that class has no room.
async fn lacks_room_for_message(api: &Api, reader: &PageReader) -> Result<bool, Problem> {
    if reader.left() <= MEDIUM_BYTES || api.budget.try_reserve(MEDIUM_BYTES + 1).is_some() {
        return Ok(false);
    }
    // The search through a whole stream would delay the head for too long.
    let is_unpaged = reader.left() > api.options.page_bytes;
    Ok(is_unpaged || reader.has_later_message_above(MEDIUM_BYTES).await?)
}

/// Reads and renders the next piece of a page. Also returns its memory, if it is large.
pub(super) async fn read(
    renderer: &Renderer,
    page: &Page,
    reader: &mut PageReader,
) -> Result<(Vec<Arc<SharedChunk>>, Option<Arc<Reservation>>), Problem> {
    // A filter examines a chunk without a pause.
    let most = if renderer.selects() { SMALL_BYTES } else { PIECE_BYTES };
    let mut chunks = reader.next(most).await?.unwrap_or_default();
    let reservation = Reservation::take(&mut chunks);
    Ok((renderer.piece(page, reader, chunks).await, reservation))
}

/// The data of rendered chunks, which holds its memory until it is sent.
pub(super) fn reserved(
    chunks: Vec<Arc<SharedChunk>>,
    reservation: Option<Arc<Reservation>>,
) -> Vec<Bytes> {
    let data = chunks.iter().map(|shared| shared.chunk.batch.payload().clone()).collect();
    match reservation {
        Some(reservation) => reservation.attach_to(data),
        None => data,
    }
}

async fn read_in_turn(
    renderer: &Renderer,
    page: &Page,
    reader: &mut PageReader,
) -> Result<Vec<PagePiece>, Problem> {
    // Give other tasks a turn even if the data is in memory, because a fast client could otherwise
    // read all of it without a pause.
    renderer.api.budget.yield_now().await;
    let (chunks, reservation) = read(renderer, page, reader).await?;
    Ok(reserved(chunks, reservation).into_iter().map(PagePiece::Memory).collect())
}

impl PagePieces {
    /// Begins with the `first` rendered messages of `page`, and continues with those that `rest`
    /// has.
    pub(super) fn new(
        renderer: &Renderer,
        page: Page,
        first: Vec<Bytes>,
        rest: Option<PageReader>,
    ) -> Self {
        let range = page.start.position()..page.next_offset.position();
        let is_stored = rest.as_ref().is_some_and(|rest| renderer.is_identity(&page, rest, &range));
        // An array has two brackets instead of the last comma.
        let length = range.end - range.start + u64::from(page.content_type.is_json());
        let mut pieces = Self {
            renderer: renderer.clone(),
            page,
            length: is_stored.then_some(length),
            lease: Lease::default(),
            ready: VecDeque::new(),
            rest,
            copy: None,
            separator: Some("["),
            excess: 0,
            sends_files: false,
            pacer: Pacer::default(),
        };
        pieces.push(first.into_iter().map(PagePiece::Memory).collect());
        if pieces.rest.is_none() {
            pieces.length = Some(pieces.ready.iter().map(PagePiece::length).sum());
        }
        pieces
    }

    /// Counts data that was too small for a reservation of its own, or refuses the page.
    pub(super) fn count_if_small(&mut self, version: Version) -> Result<(), BudgetExhausted> {
        let bytes: u64 = self.ready.iter().map(PagePiece::length).sum();
        // A page with a copy comes from the cache, which has counted it.
        if bytes > SMALL_BYTES || self.copy.is_some() {
            return Ok(());
        }
        let Some(permit) = self.renderer.api.budget.try_count(version, bytes)? else {
            return Ok(());
        };
        let permit = permit.share();
        for piece in &mut self.ready {
            if let PagePiece::Memory(data) = piece {
                *data = attach_permit(std::mem::take(data), permit.clone());
            }
        }
        Ok(())
    }

    /// Omits the bytes of the messages at these positions that lie before or after the page.
    pub(super) fn cut_from(mut self, messages: Range<u64>) -> Self {
        let page = self.page.start.position()..self.page.next_offset.position();
        if let Some(PagePiece::Memory(first)) = self.ready.front_mut() {
            // The page begins inside the first message, which is in memory.
            first.advance((page.start - messages.start) as usize);
        }
        self.length = Some(page.end - page.start);
        self.excess = messages.end - page.end;
        self.drop_excess();
        self
    }

    /// Omits the bytes after the page, once its last message is read.
    fn drop_excess(&mut self) {
        while self.excess > 0
            && self.rest.is_none()
            && let Some(mut last) = self.ready.pop_back()
        {
            let kept = last.length().saturating_sub(self.excess);
            self.excess -= last.length() - kept;
            match &mut last {
                PagePiece::Memory(bytes) => bytes.truncate(kept as usize),
                PagePiece::File(part) => part.length = kept,
            }
            self.ready.extend((kept > 0).then_some(last));
        }
    }

    /// Takes the blocks of a whole body, in which a JSON array ends with a comma.
    pub(super) fn whole(renderer: &Renderer, page: Page, mut blocks: Vec<Bytes>) -> Self {
        let mut pieces = Self::new(renderer, page, Vec::new(), None);
        pieces.length = Some(blocks.iter().map(|block| block.len() as u64).sum());
        if let Some(last) = blocks.last_mut().filter(|_| pieces.page.content_type.is_json()) {
            last.truncate(last.len() - 1);
            blocks.push("]".into());
        }
        pieces.ready = blocks.into_iter().map(PagePiece::Memory).collect();
        pieces
    }

    /// The length of the whole page in bytes, for `Content-Length`.
    pub fn length(&self) -> u64 {
        self.length.unwrap_or_default()
    }

    /// Whether the page is known to have no messages.
    pub(super) fn is_empty(&self) -> bool {
        self.length == Some(if self.page.content_type.is_json() { 2 } else { 0 })
    }

    /// Whether the next piece is not read yet.
    pub(super) fn must_read(&self) -> bool {
        self.ready.is_empty() && self.rest.is_some()
    }

    /// Returns the next piece; `None` at the end. Not cancel safe.
    ///
    /// After an error the rest of the page cannot be read, so the connection must be closed.
    pub async fn next(&mut self) -> Option<Result<PagePiece, axum::Error>> {
        self.next_share(Work::Send).await.map_err(Problem::abort).transpose()
    }

    /// Like [`next`](Self::next), for a piece that is compressed instead of sent.
    pub(super) async fn next_to_compress(&mut self) -> Result<Option<PagePiece>, axum::Error> {
        self.next_share(Work::Move).await.map_err(Problem::abort)
    }

    /// `work` is the kind of work that the pacer charges for a piece in memory.
    async fn next_share(&mut self, work: Work) -> Result<Option<PagePiece>, Problem> {
        while self.must_read() {
            if !self.sends_files || !self.find_files() {
                self.read_next().await?;
            }
        }
        let (share, work) = match self.ready.front_mut() {
            None => return Ok(None),
            Some(_) if self.lease.has_ended() => return Err(lapsed()),
            Some(PagePiece::File(part)) => {
                (PagePiece::File(part.split_to(FILE_SHARE_BYTES)), Work::Move)
            }
            Some(PagePiece::Memory(bytes)) => {
                (PagePiece::Memory(bytes.split_to(bytes.len().min(MEMORY_SHARE_BYTES))), work)
            }
        };
        if self.ready[0].length() == 0 {
            self.ready.pop_front();
        }
        let budget = &self.renderer.api.budget;
        if budget.is_contended() {
            self.pacer.spend(budget, work, share.length() as usize).await;
        }
        Ok(Some(share))
    }

    /// Reads in a task, because a stalled connection may stop polling its body. It would then keep a
    /// turn, or memory that it was granted for a larger piece.
    async fn read_next(&mut self) -> Result<(), Problem> {
        let Some(mut reader) = self.rest.take() else { return Ok(()) };
        let renderer = self.renderer.clone();
        let page = self.page.clone();
        // The set aborts the task when it is dropped, and passes on a panic.
        let mut task = JoinSet::new();
        task.spawn(async move { (read_in_turn(&renderer, &page, &mut reader).await, reader) });
        for (pieces, reader) in task.join_all().await {
            self.rest = Some(reader);
            self.push(pieces?);
        }
        Ok(())
    }

    /// Sends the page from files from now on, if its next unread data is in one.
    pub(super) fn use_files(&mut self) -> bool {
        self.sends_files = self.find_files();
        self.sends_files
    }

    fn find_files(&mut self) -> bool {
        let parts = self.rest.as_mut().map(|reader| reader.next_in_files(PIECE_BYTES));
        let Some(parts) = parts.filter(|parts| !parts.is_empty()) else { return false };
        self.push(parts.into_iter().map(PagePiece::File).collect());
        true
    }

    /// Adds messages. In stored JSON a comma follows each of them; the response is one array.
    fn push(&mut self, mut pieces: Vec<PagePiece>) {
        let text = |text: &'static str| PagePiece::Memory(text.into());
        let is_json = self.page.content_type.is_json();
        self.rest.take_if(|reader| reader.left() == 0);
        if let Some(last) = pieces.last_mut().filter(|_| is_json) {
            self.ready.extend(self.separator.take().map(text));
            // Hold the last comma back, unless another message is certain to follow. In that case
            // send it now, because sending it later can cost a separate write.
            if !self.rest.as_ref().is_some_and(|rest| self.renderer.sends_all(rest)) {
                match last {
                    PagePiece::Memory(bytes) => bytes.truncate(bytes.len() - 1),
                    PagePiece::File(part) => part.length -= 1,
                }
                self.separator = Some(",");
            }
        }
        self.ready.extend(pieces);
        self.drop_excess();
        if is_json && self.rest.is_none() {
            self.ready.push_back(text(if self.separator == Some("[") { "[]" } else { "]" }));
        }
    }
}

impl PagePiece {
    /// The size in bytes.
    pub fn length(&self) -> u64 {
        match self {
            Self::Memory(bytes) => bytes.len() as u64,
            Self::File(part) => part.length,
        }
    }

    /// The data of a piece that is not sent from a file.
    pub(super) fn data(&self) -> Bytes {
        let Self::Memory(bytes) = self else { unreachable!("only `use_files` leads to files") };
        bytes.clone()
    }
}

impl std::fmt::Debug for PagePieces {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("PagePieces").field("length", &self.length).finish_non_exhaustive()
    }
}
