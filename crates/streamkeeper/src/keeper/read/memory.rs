//! The rule for the memory of a server's reads: no reader keeps a large page without a reservation.
//!
//! A page has at least one message, so its size is known only after the read. The storage limits
//! the large blocks that it loads at once, until the read returns. In the same turn,
//! [`reader_page`](Streamkeeper::reader_page) reserves memory for the page. If there is none, it
//! drops the page, waits for that much, and reads again.
//!
//! * A reader holds nothing while it waits for memory. It may hold its reservation while it waits
//!   for the storage, whose loads never wait for a reader.
//! * The page carries its [`Reservation`], so no caller can keep one without the other.
//! * Readers of one large message share its read, its encoding and its reservation (see `shared`).
//!
//! The rule applies to a handle with an [account](crate::server::ServerExt::charged_to). The reads of an
//! embedding program have none, because it may keep its pages for any time.

mod shared;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures::FutureExt;
use streamkeeper_protocol::{ReadFrom, StreamName};
use streamkeeper_storage::memory::{MemoryPermit, MemoryPool};

use self::shared::SharedReads;
use crate::keeper::ServerExt;
use crate::reservation::{Encodings, Reservation};
use crate::runtime::timers::timeout;
use crate::stream::Live;
use crate::{Page, ReadError, SharedChunk, Streamkeeper, Unavailable};

/// Pages of at most this many bytes need no reservation. The limit of connections bounds their
/// number.
pub const SMALL_PAGE_BYTES: u64 = 64 << 10;

/// The memory for the pages of one server.
#[derive(Debug)]
pub struct ReadMemory {
    pool: MemoryPool,
    shared: SharedReads,
}

impl ReadMemory {
    /// Takes the memory for pages from a pool.
    pub fn new(pool: MemoryPool) -> Arc<Self> {
        Arc::new(Self { pool, shared: SharedReads::default() })
    }
}

/// The way in which a reader gets the memory for its large pages.
#[derive(Debug)]
pub struct ReadAccount(Terms);

#[derive(Debug)]
enum Terms {
    Waiting(Waiting),
    Prepaid {
        bytes: u64,
        /// The size of the last page that was refused, or zero.
        refused: AtomicU64,
    },
}

#[derive(Debug, Clone)]
struct Waiting {
    memory: Arc<ReadMemory>,
    form: u8,
    patience: Option<Duration>,
    /// Whether the read is that of [`Streamkeeper::first_page`].
    is_first: bool,
}

impl ReadAccount {
    /// Creates an account whose reads wait for memory. After `patience` they fail with
    /// [`Unavailable::Overloaded`]. Without it, they wait until live reads end.
    ///
    /// Readers with the same `form` must encode a message alike, because they share the result.
    pub fn waiting(memory: &Arc<ReadMemory>, form: u8, patience: Option<Duration>) -> Arc<Self> {
        let terms = Waiting { memory: memory.clone(), form, patience, is_first: false };
        Arc::new(Self(Terms::Waiting(terms)))
    }

    /// Creates the account of a reader that holds memory for pages of `bytes`, and so must not wait
    /// for more. The read of a larger page fails with [`Unavailable::Overloaded`].
    pub fn prepaid(bytes: u64) -> Arc<Self> {
        Arc::new(Self(Terms::Prepaid { bytes, refused: AtomicU64::new(0) }))
    }

    /// The size of a page that has exceeded a [prepaid](Self::prepaid) account.
    pub fn refused(&self) -> Option<u64> {
        let Terms::Prepaid { refused, .. } = &self.0 else { return None };
        Some(refused.load(Ordering::Relaxed)).filter(|bytes| *bytes > 0)
    }
}

/// A read of one page, with its resolved start.
#[derive(Clone, Copy)]
struct Request {
    from: ReadFrom,
    start: u64,
    max_bytes: u64,
}

impl Streamkeeper {
    /// Reads a page that a reader will keep, within the memory of this handle's account.
    pub(super) async fn reader_page(
        &self,
        live: &Live,
        from: ReadFrom,
        max_bytes: u64,
    ) -> Result<Page, ReadError> {
        let start = live.start(from)?;
        let Some(account) = &self.account else { return self.page(live, from, max_bytes).await };
        if live.tail - start <= SMALL_PAGE_BYTES {
            let page = self.page(live, from, max_bytes).await?;
            // It may be large all the same, if `start` is inside a message.
            if is_small(&page) {
                return Ok(page);
            }
        }
        // Boxed, because the future of every follower stays in memory.
        Box::pin(self.charged_page(account, live, Request { from, start, max_bytes })).await
    }

    /// Reads the first page of a follower. If its message has to wait long for memory, returns an
    /// empty page at the start of that message. A server can then send the head of its response,
    /// before a proxy answers with an error.
    pub(super) async fn first_page(
        &self,
        name: &StreamName,
        live: &Live,
        from: ReadFrom,
        max_bytes: u64,
    ) -> Result<Page, ReadError> {
        let Some(ReadAccount(Terms::Waiting(terms))) = self.account.as_deref() else {
            return self.current_page(name, live, from, max_bytes).await;
        };
        let account = ReadAccount(Terms::Waiting(Waiting { is_first: true, ..terms.clone() }));
        self.charged_to(Arc::new(account)).current_page(name, live, from, max_bytes).await
    }

    async fn charged_page(
        &self,
        account: &ReadAccount,
        live: &Live,
        request: Request,
    ) -> Result<Page, ReadError> {
        match &account.0 {
            Terms::Waiting(terms) if request.max_bytes <= SMALL_PAGE_BYTES => {
                self.shared_page(terms, live, request).await
            }
            Terms::Waiting(Waiting { memory, patience, .. }) => {
                let patience = patience.unwrap_or(Duration::MAX);
                let wait =
                    |_, bytes| timeout(patience, memory.pool.reserve(bytes, 1)).map(Result::ok);
                let take = |bytes| memory.pool.try_reserve(bytes, 1);
                let (page, permit) = self.reserved_page(live, request, 1, take, wait).await?;
                Ok(carrying(page, permit, None))
            }
            Terms::Prepaid { bytes, refused } => {
                let page = self.page(live, request.from, request.max_bytes).await?;
                if is_small(&page) || page.size() as u64 <= *bytes {
                    return Ok(page);
                }
                refused.store(page.size() as u64, Ordering::Relaxed);
                Err(Unavailable::Overloaded.into())
            }
        }
    }

    /// Reads a page, with a permit for `copies` of it unless it is small. `take` returns the
    /// permit for a page of some size if it need not wait. `wait` waits for the permit of a page
    /// with some start and size, or gives up.
    async fn reserved_page<F: Future<Output = Option<MemoryPermit>>>(
        &self,
        live: &Live,
        Request { from, mut start, max_bytes }: Request,
        copies: u64,
        take: impl Fn(u64) -> Option<MemoryPermit>,
        wait: impl Fn(u64, u64) -> F,
    ) -> Result<(Page, Option<MemoryPermit>), ReadError> {
        let mut bytes = max_bytes.min(live.tail - start);
        loop {
            let mut permit = None;
            if bytes > SMALL_PAGE_BYTES {
                permit = Some(wait(start, bytes).await.ok_or(Unavailable::Overloaded)?);
            }
            let page = self.page(live, from, max_bytes).await?;
            if is_small(&page) {
                return Ok((page, None));
            }
            start = page.start.position();
            bytes = page.size() as u64;
            let permit = permit.filter(|permit| permit.is_for(bytes * copies));
            if let Some(permit) = permit.or_else(|| take(bytes)) {
                return Ok((page, Some(permit)));
            }
        }
    }
}

fn is_small(page: &Page) -> bool {
    page.size() as u64 <= SMALL_PAGE_BYTES
}

/// Makes a page carry its permit. With `encodings`, readers share the page.
fn carrying(
    mut page: Page,
    permit: Option<MemoryPermit>,
    encodings: Option<Arc<Encodings>>,
) -> Page {
    if let Some((permit, first)) = permit.zip(page.chunks.first_mut()) {
        let reservation = Reservation::new(permit, first, encodings);
        *first = SharedChunk::reserved(first.chunk.clone(), reservation);
    }
    page
}
