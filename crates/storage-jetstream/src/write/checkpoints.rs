//! The checkpoints of a shard, as its writer sees them: decides when one is due, and prepares its
//! messages. Pure: the caller passes the time.
//!
//! A checkpoint lists all streams with the places of their groups, so that a new owner reads only
//! the headers of later messages. It is written in steps between rounds. An entry may therefore
//! include messages that follow the checkpoint's *begin*, and a reader skips those.
//!
//! Until a checkpoint is complete, a new owner would start from the previous one. So all that the
//! previous one needs is deleted only afterwards: its messages, the index pages that it refers to,
//! and the last group of each ended stream.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::time::Instant;

use crate::format::checkpoint::Summary;
use crate::format::limits::reading_cost;
use crate::format::places::Stretch;
use crate::format::{UNVERIFIED, VERIFIED};
use crate::streams::index::Incarnation;
use crate::streams::listing::{Listing, StoredCheckpoint};

/// A checkpoint is due when reading the later messages costs this many bytes, and this many times
/// its own size.
const MIN_TAIL_BYTES: u64 = 8 << 20;
const TAIL_FACTOR: u64 = 16;
/// If messages can be deleted only after a checkpoint, one is also due when the last one is
/// `MIN_AGE` old. Each `BYTES_PER_SECOND` of the last one's size add a second to that.
const MIN_AGE: Duration = Duration::from_secs(5);
const BYTES_PER_SECOND: u64 = 4 << 10;
/// Pause after JetStream has refused a message of a checkpoint. Each attempt delays commits.
const PAUSE: Duration = Duration::from_secs(10);
/// Pause while a checkpoint is due only for streams whose groups are not deleted yet.
const RECHECK: Duration = Duration::from_secs(1);
/// Maximum number of streams in which one step looks for places to fold.
const STEP_STREAMS: usize = 4096;

/// The checkpoints of one shard in one term.
pub(crate) struct Checkpoints {
    /// All streams that have messages, except those that a draft has yet to list.
    streams: Vec<Arc<Incarnation>>,
    stored: StoredCheckpoint,
    stored_at: Instant,
    /// The cost of reading the messages that follow the begin of the stored checkpoint.
    tail_cost: u64,
    /// Messages that can be deleted after the next checkpoint.
    garbage: Vec<u64>,
    /// Whether one of the streams has ended.
    has_ended: bool,
    /// Whether the takeover has kept a stream that may be purged.
    has_doubtful: bool,
    draft: Option<Draft>,
    /// The end of the pause after a refusal.
    paused_until: Instant,
}

/// A checkpoint that is being written.
#[derive(Default)]
struct Draft {
    begin: u64,
    /// The cost of reading the messages between the stored checkpoint and `begin`.
    covered_cost: u64,
    /// The streams that are not listed yet, and how many of them have no places left to fold.
    unlisted: Vec<Arc<Incarnation>>,
    folded: usize,
    /// The part of its body that is not written yet, and whether that includes the summary.
    body: Vec<u8>,
    has_summary: bool,
    written: StoredCheckpoint,
    garbage: Vec<u64>,
    /// The listed streams that have index pages.
    paged: Vec<Arc<Incarnation>>,
}

/// A checkpoint that was just completed.
pub(crate) struct Completed {
    /// The sequence number of its first message.
    pub(crate) first: u64,
    /// The messages that can be deleted now.
    pub(crate) garbage: Vec<u64>,
    /// The streams for which it refers to index pages.
    pub(crate) paged: Vec<Arc<Incarnation>>,
}

/// The next step of a checkpoint.
pub(crate) enum Step {
    /// Nothing can be done yet.
    Wait,
    Begin,
    /// Stores index pages, of which there may be none.
    Fold(Vec<(Arc<Incarnation>, Stretch)>),
    /// Stores the next message of its body, which follows the message `previous`.
    Write {
        body: Bytes,
        previous: u64,
        is_last: bool,
    },
}

/// The input for one step of a checkpoint: the time, the limits on what the step may write, and a
/// function that supplies the data for the checkpoint's summary.
pub(crate) struct StepContext<F> {
    pub(crate) now: Instant,
    /// Maximum number of index pages; 0 for a shard that must have none.
    pub(crate) max_pages: usize,
    /// Maximum size of one message of the body.
    pub(crate) max_bytes: usize,
    /// Returns the keys of the journal, and the discarded messages that are not deleted yet.
    pub(crate) pending: F,
}

impl Checkpoints {
    /// Continues with the content that a takeover has found.
    pub(crate) fn new(listing: Listing, now: Instant) -> Self {
        let streams: Vec<_> = listing.streams.into_values().collect();
        Self {
            has_ended: streams.iter().any(|incarnation| incarnation.has_ended()),
            streams,
            has_doubtful: !listing.doubtful.is_empty(),
            stored: listing.checkpoint,
            stored_at: now,
            tail_cost: listing.cost,
            garbage: listing.garbage,
            draft: None,
            paused_until: now,
        }
    }

    /// The sequence number at which the last complete checkpoint ends, or 0.
    pub(crate) fn last(&self) -> u64 {
        self.stored.last()
    }

    /// The name in the label of each checkpoint message. It says whether the checkpoint is
    /// verified.
    pub(crate) fn label_name(&self) -> &'static str {
        if self.has_doubtful { UNVERIFIED } else { VERIFIED }
    }

    /// Records a stored message with a body of `bytes`.
    pub(crate) fn add_message(&mut self, bytes: u64) {
        self.tail_cost += reading_cost(bytes);
    }

    /// Records messages that can be deleted after the next checkpoint.
    pub(crate) fn add_garbage(&mut self, messages: impl IntoIterator<Item = u64>) {
        self.garbage.extend(messages);
    }

    /// Records a stream whose first group is stored.
    pub(crate) fn add_stream(&mut self, incarnation: Arc<Incarnation>) {
        self.streams.push(incarnation);
    }

    /// Records that a stream has ended.
    pub(crate) fn note_end(&mut self) {
        self.has_ended = true;
    }

    /// The time for the next step; `None` if no checkpoint is needed.
    pub(crate) fn due_at(&self) -> Option<Instant> {
        let bytes = self.stored.bytes;
        if self.draft.is_some() || self.has_long_tail() {
            return Some(self.paused_until);
        }
        let age = MIN_AGE + Duration::from_secs(bytes / BYTES_PER_SECOND);
        let is_needed = self.has_ended || !self.garbage.is_empty();
        is_needed.then(|| self.paused_until.max(self.stored_at + age))
    }

    fn has_long_tail(&self) -> bool {
        self.tail_cost >= MIN_TAIL_BYTES.max(TAIL_FACTOR * self.stored.bytes)
    }

    /// Whether a checkpoint would shorten a takeover, or free anything. An ended stream stays in it
    /// until its groups are deleted.
    fn is_useful(&self) -> bool {
        let is_swept = |it: &Arc<Incarnation>| it.has_ended() && it.layout().remains().is_some();
        self.has_long_tail() || !self.garbage.is_empty() || self.streams.iter().any(is_swept)
    }

    /// Begins a checkpoint that includes all messages before a sequence number.
    pub(crate) fn begin(&mut self, begin: u64) {
        debug_assert!(self.draft.is_none(), "a second draft would drop the streams of the first");
        debug_assert!(begin > self.stored.last(), "a checkpoint begins after the previous one");
        self.has_ended = false;
        self.draft = Some(Draft {
            begin,
            covered_cost: self.tail_cost,
            unlisted: std::mem::take(&mut self.streams),
            garbage: std::mem::take(&mut self.garbage),
            ..Draft::default()
        });
    }

    /// Prepares the next step. After it, call [`page_written`](Self::page_written) for each index
    /// page, [`written`](Self::written) for a message of the body, or [`abandon`](Self::abandon).
    pub(crate) fn next_step(
        &mut self,
        context: StepContext<impl FnOnce() -> (Vec<u64>, Vec<u64>)>,
    ) -> Step {
        let Some(draft) = &mut self.draft else {
            if self.is_useful() {
                return Step::Begin;
            }
            self.paused_until = context.now + RECHECK;
            return Step::Wait;
        };
        if context.max_pages > 0 && draft.folded < draft.unlisted.len() {
            return Step::Fold(draft.next_stretches(context.max_pages));
        }
        while draft.body.len() < context.max_bytes
            && let Some(incarnation) = draft.unlisted.pop()
        {
            if draft.list(&incarnation) {
                self.has_ended |= incarnation.has_ended();
                self.streams.push(incarnation);
            }
        }
        if draft.unlisted.is_empty() && !draft.has_summary {
            let (keys, discarded) = (context.pending)();
            let mut garbage = [&draft.garbage[..], &self.stored.messages, &discarded].concat();
            garbage.sort_unstable();
            Summary { begin: draft.begin, keys, garbage }.encode(&mut draft.body);
            draft.has_summary = true;
        }
        let rest = draft.body.split_off(draft.body.len().min(context.max_bytes));
        let body = Bytes::from(std::mem::replace(&mut draft.body, rest));
        draft.written.bytes += body.len() as u64;
        let is_last = draft.has_summary && draft.body.is_empty();
        Step::Write { body, previous: draft.written.last(), is_last }
    }

    /// Records a stored index page, which replaces a stretch of places.
    ///
    /// If the sweeper has changed the stretch meanwhile, nothing refers to the page. This
    /// checkpoint must then list it as garbage, because a new owner does not look for unused pages
    /// that precede a checkpoint.
    pub(crate) fn page_written(
        &mut self,
        incarnation: &Incarnation,
        stretch: &Stretch,
        sequence: u64,
    ) {
        let is_used = stretch.fold(&mut incarnation.layout().places, sequence);
        if !is_used && let Some(draft) = &mut self.draft {
            draft.garbage.push(sequence);
        }
    }

    /// Records a stored message of the body. Returns the checkpoint after its last one.
    pub(crate) fn written(&mut self, sequence: u64, now: Instant) -> Option<Completed> {
        self.draft.iter_mut().for_each(|draft| draft.written.messages.push(sequence));
        let draft = self.draft.take_if(|draft| draft.has_summary && draft.body.is_empty())?;
        self.tail_cost -= draft.covered_cost;
        self.stored_at = now;
        let first = draft.written.messages[0];
        let previous = std::mem::replace(&mut self.stored, draft.written);
        let garbage = [draft.garbage, previous.messages].concat();
        Some(Completed { first, garbage, paged: draft.paged })
    }

    /// Gives up the checkpoint that JetStream has refused. Returns its messages, which can be
    /// deleted now.
    pub(crate) fn abandon(&mut self, now: Instant) -> Vec<u64> {
        self.paused_until = now + PAUSE;
        let Some(draft) = self.draft.take() else { return Vec::new() };
        self.has_ended |= draft.unlisted.iter().any(|incarnation| incarnation.has_ended());
        self.streams.extend(draft.unlisted);
        self.garbage.extend(draft.garbage);
        draft.written.messages
    }
}

impl Draft {
    /// Finds up to `count` stretches of places that become index pages.
    fn next_stretches(&mut self, count: usize) -> Vec<(Arc<Incarnation>, Stretch)> {
        let mut stretches = Vec::new();
        let mut is_folded = true;
        for incarnation in self.unlisted[self.folded..].iter().take(STEP_STREAMS) {
            let layout = incarnation.layout();
            let found = layout.places.stretches().take(count - stretches.len());
            stretches.extend(found.map(|stretch| (incarnation.clone(), stretch)));
            // The new pages of a stream may form a stretch themselves, so it is looked at again.
            is_folded &= stretches.is_empty();
            self.folded += usize::from(is_folded);
            if stretches.len() >= count {
                break;
            }
        }
        stretches
    }

    /// Adds a stream to the body. Returns `false` if nothing remains of it after this checkpoint.
    fn list(&mut self, incarnation: &Arc<Incarnation>) -> bool {
        let has_ended_before = incarnation.has_ended() && incarnation.last() < self.begin;
        if has_ended_before && let Some(remains) = incarnation.layout().remains() {
            self.garbage.extend(remains);
            return false;
        }
        let (entry, unused) = incarnation.to_entry();
        if entry.places.has_pages() {
            self.paged.push(incarnation.clone());
        }
        entry.encode(&mut self.body);
        self.garbage.extend(unused);
        true
    }
}

#[cfg(test)]
mod tests;
