//! Resolves the start of a read: times, and counts of messages, become offsets.

use futures::future::BoxFuture;
use streamkeeper_protocol::stream::Trimmed;
use streamkeeper_protocol::{ReadFrom, StreamName};

use crate::stream::Live;
use crate::{Page, ReadError, Streamkeeper};

/// The maximum number of bytes searched when counting messages back.
pub(super) const MOST_BYTES_BACK: u64 = 64 << 20;

/// The size of the first step when counting messages back. Each step is twice as long as the
/// previous one.
const FIRST_STEP_BYTES: u64 = 8 << 10;

/// The longest step. The task yields after each step of this size.
const LONGEST_STEP_BYTES: u64 = 64 << 10;

/// A page to read, with a resolved start.
#[derive(Debug, Clone, Copy)]
pub(super) struct PageRequest {
    /// Neither a time nor a count.
    pub(super) from: ReadFrom,
    /// The byte limit, with at least one message; `None` requests an empty page.
    pub(super) max_bytes: Option<u64>,
    /// The position that the page must reach, because its messages were counted back from there.
    pub(super) end: Option<u64>,
}

impl PageRequest {
    /// Number of bytes that a page lacks; `None` if it is complete.
    pub(super) fn left_after(&self, page: &Page) -> Option<u64> {
        self.end?.checked_sub(page.next_offset.position()).filter(|left| *left > 0)
    }
}

impl Streamkeeper {
    /// Resolves a time, or a count of messages before an offset, to an offset. If messages were
    /// counted back, the page ends where the count began.
    pub(super) async fn resolve(
        &self,
        name: &StreamName,
        from: ReadFrom,
        live: &Live,
        max_bytes: u64,
    ) -> Result<PageRequest, ReadError> {
        let (end, count) = match from {
            ReadFrom::Start | ReadFrom::Now | ReadFrom::At(_) => {
                return Ok(PageRequest { from, max_bytes: Some(max_bytes), end: None });
            }
            ReadFrom::Since(time) => {
                let time = self.system.runtime.clock.earliest_reading(time);
                let state = self.system.runtime.storage.load_without_producers(name).await?;
                let state = state.filter(|state| state.id == live.id).ok_or(ReadError::NotFound)?;
                let from = from_position(live, state.position_at(time).min(live.tail));
                return Ok(PageRequest { from, max_bytes: Some(max_bytes), end: None });
            }
            ReadFrom::Last(count) => (live.tail, count),
            ReadFrom::Before(end, count) => {
                live.check(from)?;
                (live.start(ReadFrom::At(end))?, count)
            }
        };
        let most = max_bytes.min(MOST_BYTES_BACK);
        let start = self.count_back(live, end, count, most).await?;
        let from = if end == live.tail {
            from_position(live, start)
        } else {
            ReadFrom::At(live.offset(start))
        };
        let bytes = end - start;
        let max_bytes = (bytes > 0 || end == live.tail).then_some(bytes.min(max_bytes));
        Ok(PageRequest { from, max_bytes, end: Some(end) })
    }

    /// Returns the start of the message at which a read begins, or the tail. Unlike a read, it
    /// counts messages back without a limit.
    pub(crate) async fn beginning(&self, live: &Live, from: ReadFrom) -> Result<u64, ReadError> {
        let (end, count) = match from {
            ReadFrom::Last(count) => (live.tail, count),
            ReadFrom::Before(end, count) => (live.start(ReadFrom::At(end))?, count),
            // The offset may be inside a message.
            from => return Ok(self.page(live, from, 1).await?.start.position()),
        };
        self.count_back(live, end, count, u64::MAX).await
    }

    /// Returns the start of the last `count` messages before a position. If these exceed `most`
    /// bytes, only the newest are included.
    fn count_back<'a>(
        &'a self,
        live: &'a Live,
        end: u64,
        count: u32,
        most: u64,
    ) -> BoxFuture<'a, Result<u64, ReadError>> {
        Box::pin(async move {
            let mut start = end;
            let mut left = count;
            let mut step = FIRST_STEP_BYTES;
            while left > 0 && start > live.earliest {
                let from = start.saturating_sub(step).max(live.earliest);
                let beginnings = self.beginnings(live, from, start).await?;
                if beginnings.is_empty() {
                    break;
                }
                for begin in beginnings.into_iter().rev() {
                    if left == 0 || (start < end && end - begin > most) {
                        return Ok(start);
                    }
                    (start, left) = (begin, left - 1);
                }
                if step == LONGEST_STEP_BYTES {
                    // Reading cached data never waits, so yield explicitly.
                    tokio::task::yield_now().await;
                }
                step = LONGEST_STEP_BYTES.min(2 * step);
            }
            Ok(start)
        })
    }

    /// Returns the start of each message between two positions, including the message that contains
    /// the first one. Empty if retention has dropped them meanwhile.
    async fn beginnings(&self, live: &Live, from: u64, until: u64) -> Result<Vec<u64>, ReadError> {
        let mut beginnings = Vec::new();
        let mut at = from;
        while at < until {
            let page = match self.page(live, ReadFrom::At(live.offset(at)), until - at).await {
                Err(ReadError::Trimmed(Trimmed { earliest })) => {
                    at = earliest.position();
                    continue;
                }
                page => page?,
            };
            let messages = page.chunks.iter().flat_map(|shared| shared.chunk.messages());
            beginnings.extend(messages.map(|(begin, _)| begin).take_while(|begin| *begin < until));
            at = page.next_offset.position();
        }
        Ok(beginnings)
    }
}

/// Converts a position. The earliest one becomes `Start`, because retention may move it meanwhile.
fn from_position(live: &Live, position: u64) -> ReadFrom {
    if position <= live.earliest { ReadFrom::Start } else { ReadFrom::At(live.offset(position)) }
}
