//! The memory budget of responses: data that is ready but not yet sent to its clients.
//!
//! Large pages wait for their memory before they are read. A response that is built in one piece is
//! counted when it is complete: with [`Budget::try_keep`] if it can be refused, and otherwise with
//! [`Budget::keep`]. All of those belong to the pool's first class, so stalled readers of large
//! pages cannot take all of their room, nor the reverse.

use std::num::NonZeroUsize;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::Version;
use streamkeeper::Streamkeeper;
use streamkeeper::server::{ReadAccount, ReadMemory, SMALL_PAGE_BYTES, ServerExt};
use streamkeeper_scheduling::{OthersFirst, yield_once};
use streamkeeper_storage::memory::MemoryPool;
pub(crate) use streamkeeper_storage::memory::{MemoryPermit, attach_permit};
use tokio::sync::Semaphore;
use tokio::time::timeout;

use crate::config::MAX_WAIT;

/// Reads of at most this many bytes never wait for memory.
pub(crate) const SMALL_BYTES: u64 = SMALL_PAGE_BYTES;

/// Responses of at most this many bytes are not counted. Their requests take as much memory.
pub(crate) const TINY_BYTES: u64 = 4 << 10;

/// The size of a response that is sent even if the budget is full. The limit of connections bounds
/// the number of such responses, but an HTTP/2 connection can have hundreds.
pub(crate) fn assured_bytes(version: Version) -> u64 {
    if version < Version::HTTP_2 { SMALL_BYTES } else { TINY_BYTES }
}

/// Divisor: the part of the free memory that is a fair share.
const SHARE_PART: u64 = 16;

/// One decoder at a time may fill its window for each such part of the budget. It is twice the
/// largest window.
const BYTES_PER_WINDOW: usize = 32 << 20;

/// Limits the total number of buffered response bytes.
#[derive(Debug, Clone)]
pub(crate) struct Budget {
    memory: MemoryPool,
    /// The same memory, for the pages of streams.
    reads: Arc<ReadMemory>,
    /// Maximum time that a response waits for memory.
    max_wait: Duration,
    /// One permit per core.
    core_permits: Arc<Semaphore>,
    /// One permit for each decoder of a request body that may fill its window.
    pub(crate) windows: Arc<Semaphore>,
}

/// The form in which a response sends messages.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Form {
    Page,
    Events,
    Raw,
    GroupEvents,
}

/// No memory became available in time.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the memory for responses is used up by clients that have not received theirs yet")]
pub(crate) struct BudgetExhausted;

impl Budget {
    pub(crate) fn new(bytes: usize, max_wait: Duration) -> Self {
        let cores = std::thread::available_parallelism().map_or(1, NonZeroUsize::get);
        let memory = MemoryPool::new(bytes as u64);
        Self {
            reads: ReadMemory::new(memory.clone()),
            memory,
            max_wait: max_wait.min(MAX_WAIT),
            core_permits: Arc::new(Semaphore::new(cores)),
            windows: Arc::new(Semaphore::new((bytes / BYTES_PER_WINDOW).max(1))),
        }
    }

    /// Returns the handle with which a response reads its messages. Large pages then wait for
    /// memory, and carry it. `offsets` says whether the messages get their offsets.
    ///
    /// Only pages give up waiting. The other forms are endless responses, which wait for their turn.
    pub(crate) fn reader(&self, keeper: &Streamkeeper, form: Form, offsets: bool) -> Streamkeeper {
        let patience = (form == Form::Page).then_some(self.max_wait);
        let form = 2 * form as u8 + u8::from(offsets);
        keeper.charged_to(ReadAccount::waiting(&self.reads, form, patience))
    }

    /// Lets other tasks run before the next piece of a large response is sent. At most one piece
    /// per core proceeds each time that all ready tasks have run. So small requests are never
    /// queued behind many large responses.
    pub(crate) async fn yield_now(&self) {
        before_queueing().await;
        // Released before the piece is sent, because sending to a slow client takes time.
        let _core_permit = self.core_permits.acquire().await;
        OthersFirst::default().await;
    }

    /// Number of bytes that are currently reserved.
    pub(crate) fn reserved(&self) -> usize {
        self.memory.reserved() as usize
    }

    /// Number of bytes that a response should buffer at most, if it has the choice. It falls as the
    /// memory fills, so that stalled readers leave some to others.
    pub(crate) fn fair_share(&self) -> u64 {
        (self.memory.free() / SHARE_PART).max(SMALL_BYTES)
    }

    /// Whether the permits of all cores are taken, so that other responses may be waiting.
    pub(crate) fn is_contended(&self) -> bool {
        self.core_permits.available_permits() == 0
    }

    /// Reserves memory if it is available immediately.
    pub(crate) fn try_reserve(&self, bytes: u64) -> Option<MemoryPermit> {
        self.memory.try_reserve(bytes, 1)
    }

    /// Waits for memory. Cancel safe.
    pub(crate) async fn reserve(&self, bytes: u64) -> Result<MemoryPermit, BudgetExhausted> {
        self.wait(bytes, 1).await
    }

    async fn wait(&self, bytes: u64, copies: u64) -> Result<MemoryPermit, BudgetExhausted> {
        if let Some(permit) = self.memory.try_reserve(bytes, copies) {
            return Ok(permit);
        }
        before_queueing().await;
        let permit = timeout(self.max_wait, self.memory.reserve(bytes, copies));
        permit.await.map_err(|_| BudgetExhausted)
    }

    /// Whether there is room for data that only saves its client a request. Such data takes at most
    /// half of the memory, so clients that do not read it cannot block others.
    pub(crate) fn has_plenty(&self) -> bool {
        self.memory.reserved() < self.memory.free()
    }

    /// Whether responses should omit what is optional.
    pub(crate) fn is_full(&self) -> bool {
        self.memory.free() == 0
    }

    /// Counts memory for a response in one piece, even beyond the limit.
    pub(crate) fn count(&self, bytes: u64) -> MemoryPermit {
        self.memory.reserve_now(1, bytes)
    }

    /// Like [`count`](Self::count), but fails without room, unless the size is assured. `None` if
    /// the response is too small to count.
    pub(crate) fn try_count(
        &self,
        version: Version,
        bytes: u64,
    ) -> Result<Option<MemoryPermit>, BudgetExhausted> {
        if bytes <= assured_bytes(version) {
            return Ok((bytes > TINY_BYTES).then(|| self.count(bytes)));
        }
        self.memory.try_reserve(1, bytes).map(Some).ok_or(BudgetExhausted)
    }

    /// Like [`count`](Self::count), but waits for room. Cancel safe.
    pub(crate) async fn count_in_turn(&self, bytes: u64) -> Result<MemoryPermit, BudgetExhausted> {
        self.wait(1, bytes).await
    }

    /// Counts a body that must be sent, until its client has received it.
    pub(crate) fn keep(&self, body: Vec<u8>) -> Bytes {
        let bytes = body.len() as u64;
        if bytes <= TINY_BYTES {
            return body.into();
        }
        attach_permit(body.into_boxed_slice().into(), self.count(bytes).share())
    }

    /// Counts a body until its client has received it, or refuses it.
    pub(crate) fn try_keep(&self, version: Version, body: Bytes) -> Result<Bytes, BudgetExhausted> {
        Ok(match self.try_count(version, body.len() as u64)? {
            Some(permit) => attach_permit(body, permit.share()),
            None => body,
        })
    }
}

/// Is pending once. A connection that has data polls its body for more, then sends what it has, and
/// does not poll again while its client stalls. In a queue, such a body would block all behind it.
async fn before_queueing() {
    yield_once().await;
}

/// A kind of work, with its cost per byte.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Work {
    /// Receiving a body, or sending a file.
    Move = 1,
    /// Copying data into a socket.
    Send = 4,
    /// Looking at each message.
    Parse = 8,
    Compress = 16,
}

/// Divides long work into turns of some 100 µs, between which other tasks run.
#[derive(Debug, Default)]
pub(crate) struct Pacer(usize);

impl Pacer {
    /// The cost of one turn.
    const TURN: usize = 256 << 10;

    /// Counts work, and pauses at the end of a turn.
    pub(crate) async fn spend(&mut self, budget: &Budget, work: Work, bytes: usize) {
        self.0 += bytes * work as usize;
        if self.0 >= Self::TURN {
            self.0 = 0;
            // Boxed, so that it takes no memory in small requests.
            Box::pin(budget.yield_now()).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn memory_is_reserved_until_the_last_buffer_is_dropped() {
        let budget = Budget::new(100, Duration::from_millis(1));
        let permit = budget.reserve(100).await.unwrap();
        assert_eq!(budget.reserve(1).await.unwrap_err(), BudgetExhausted);
        let buffers =
            permit.attach_to(vec![Bytes::from_static(b"one"), Bytes::from_static(b"two")]);
        let other = budget.reserve(94).await.unwrap();
        let last = buffers[1].slice(2..);
        drop((buffers, other));
        assert_eq!(budget.reserved(), 6);
        drop(last);
        assert_eq!(budget.reserved(), 0);
    }

    #[tokio::test(start_paused = true)]
    async fn responses_that_are_polled_only_once_block_nobody() {
        let budget = Budget::new(100, Duration::from_secs(1));
        let all = budget.reserve(100).await.unwrap();
        let mut stalled = Vec::new();
        for _ in 0..budget.core_permits.available_permits() {
            let mut both = Box::pin(futures::future::join(budget.yield_now(), budget.reserve(100)));
            assert!(futures::poll!(&mut both).is_pending());
            stalled.push(both);
        }
        drop(all);
        timeout(Duration::from_secs(1), budget.yield_now()).await.unwrap();
        budget.reserve(100).await.unwrap();
    }

    #[tokio::test]
    async fn a_reservation_above_the_total_gets_the_whole_budget() {
        let budget = Budget::new(100, Duration::from_millis(1));
        let mut permit = budget.reserve(u64::MAX).await.unwrap();
        permit.resize(u64::MAX);
        drop(permit);
        budget.reserve(100).await.unwrap();
        let unlimited = Budget::new(usize::MAX, Duration::MAX);
        unlimited.reserve(u64::MAX).await.unwrap();
    }
}
