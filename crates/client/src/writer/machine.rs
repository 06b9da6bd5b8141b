//! The state machine of a writer: decides what to send next, and interprets responses. Pure,
//! without clock, network or locks.
//!
//! Batches get their sequence numbers in order when they are first sent. Up to `max_in_flight` are
//! sent at a time, but only one until the server has confirmed the epoch. A batch that arrived
//! before an earlier one is sent again when those before it are done. So is one that has failed,
//! because the end of the writer would drop the earlier ones. Anything that cannot be repaired by
//! sending the same batches again ends the writer.

mod epoch;
mod failure;

use std::collections::VecDeque;

use bytes::Bytes;

pub(crate) use self::epoch::Epoch;
use super::notes::{Progress, Replay};
use super::open_batch::{Encoding, OpenBatch, SealedBatch};

/// The largest epoch and sequence number (PROTOCOL.md section 5.2.1).
pub(crate) const MAX_NUMBER: u64 = (1 << 53) - 1;

/// The limits of batches.
#[derive(Debug, Clone, Copy)]
pub(crate) struct BatchLimits {
    pub(crate) max_items: usize,
    pub(crate) max_bytes: usize,
    pub(crate) max_in_flight: usize,
}

/// A batch to send now.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct SendOrder {
    pub(crate) epoch: u64,
    pub(crate) seq: u64,
    pub(crate) body: Bytes,
    pub(crate) close: bool,
    /// The input up to the end of the batch.
    pub(crate) received: Progress,
}

impl SendOrder {
    fn of<R>(epoch: u64, seq: u64, batch: &SealedBatch<R>) -> Self {
        Self { epoch, seq, body: batch.body.clone(), close: batch.close, received: batch.received }
    }
}

/// The outcome of an order. The driver repeats an attempt with an unknown outcome; `in_doubt`
/// reports that there was one.
#[derive(Debug)]
pub(crate) struct BatchResult<E> {
    pub(crate) epoch: u64,
    pub(crate) seq: u64,
    pub(crate) kind: BatchOutcome<E>,
    pub(crate) in_doubt: bool,
}

#[derive(Debug)]
pub(crate) enum BatchOutcome<E> {
    /// The batch is in the stream.
    Written,
    /// The server has a batch with this number already, and `last_seq` is the last one that it has.
    /// `error` is the one to report if that is a batch of another writer. `is_bound`: the request
    /// cannot have reached a later stream of the name.
    Repeated { last_seq: u64, is_bound: bool, error: E },
    /// The server misses batches before it.
    Gap { expected: u64, error: E },
    /// The server knows a later epoch.
    Stale { current: u64, error: E },
    /// The batch is in a later stream of the name, so it must not be sent again.
    Misplaced(E),
    /// Anything else. The last attempt may have been executed if `in_doubt` says so.
    Failed(E),
}

/// The action for the caller after the result of a batch.
#[derive(Debug)]
pub(crate) enum Outcome<R, E> {
    Nothing,
    Written(SealedBatch<R>),
    /// The writer has failed. All batches that are not confirmed, in order, and whether they may
    /// have been written.
    Failed {
        error: E,
        unwritten: Vec<(SealedBatch<R>, bool)>,
    },
}

#[derive(Debug)]
struct InFlight<R> {
    seq: u64,
    /// `None`: confirmed, but one before it is not.
    batch: Option<SealedBatch<R>>,
    items: usize,
    status: Status,
    in_doubt: bool,
    /// Nothing before it was missing when it was last sent.
    sent_in_front: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Status {
    ToSend,
    Sent,
    /// It waits for the batches before it.
    Early,
    Done,
}

/// The state of a writer.
#[derive(Debug)]
pub(crate) struct Machine<R> {
    limits: BatchLimits,
    epoch: Epoch,
    next_seq: u64,
    /// The server has confirmed the claim or a batch of this epoch.
    claimed: bool,
    open: OpenBatch<R>,
    /// The open batch is to be sent as soon as there is room.
    due: bool,
    sealed: VecDeque<SealedBatch<R>>,
    in_flight: VecDeque<InFlight<R>>,
    /// All items so far, including the skipped ones.
    received: Progress,
    appended: u64,
    /// Items confirmed, without a gap.
    settled: u64,
    stopping: bool,
    failed: bool,
}

impl<R> Machine<R> {
    /// Creates a machine with a chosen epoch, which [`begin`](Self::begin) may replace.
    pub(crate) fn new(limits: BatchLimits, epoch: u64, replay: Replay) -> Self {
        Self {
            limits,
            epoch: Epoch::Chosen(epoch),
            next_seq: 0,
            received: replay.start(),
            claimed: false,
            open: OpenBatch::new(Encoding::Bytes),
            due: false,
            sealed: VecDeque::new(),
            in_flight: VecDeque::new(),
            appended: 0,
            settled: 0,
            stopping: false,
            failed: false,
        }
    }

    /// Sets the encoding of bodies, before the first item.
    pub(crate) fn encode_as(&mut self, encoding: Encoding) {
        self.open.encode_as(encoding);
    }

    /// Accepts an item. Returns `false` if the writer is stopped.
    pub(crate) fn push(&mut self, item: &[u8], receipt: Option<R>) -> bool {
        if self.stopping || self.failed {
            return false;
        }
        let full = self.open.body_bytes_with(item.len()) > self.limits.max_bytes;
        if full && self.open.items() > 0 {
            self.seal();
        }
        self.open.push(item, receipt);
        self.received.add(item);
        self.appended += 1;
        if self.open.items() >= self.limits.max_items
            || self.open.body_bytes_with(1) > self.limits.max_bytes
        {
            self.seal();
        }
        true
    }

    /// Counts an item that is stored already.
    pub(crate) fn skip(&mut self, item: &[u8]) {
        self.received.add(item);
    }

    fn seal(&mut self) {
        self.due = false;
        self.sealed.push_back(self.open.seal(self.received));
    }

    /// Ends the linger time: the open batch is sent without more items.
    pub(crate) fn linger_expired(&mut self) {
        self.due = self.open.items() > 0;
    }

    /// Accepts no more items.
    pub(crate) fn stop(&mut self) {
        self.stopping = true;
        self.linger_expired();
    }

    /// Accepts no more items, and closes the stream with the last batch. Returns `false` if the
    /// writer was already stopped.
    pub(crate) fn close(&mut self) -> bool {
        if self.stopping || self.failed {
            return false;
        }
        if self.open.items() > 0 {
            self.seal();
        }
        match self.sealed.back_mut() {
            Some(last) => last.close = true,
            None => self.sealed.push_back(SealedBatch::closing()),
        }
        self.stopping = true;
        true
    }

    /// The next batch to send now, if any.
    pub(crate) fn next_order(&mut self) -> Option<SendOrder> {
        if self.failed {
            return None;
        }
        let front = self.in_flight.front().map(|first| first.seq);
        let again = self.in_flight.iter_mut().find(|batch| batch.status == Status::ToSend);
        if let Some(batch) = again {
            batch.status = Status::Sent;
            batch.sent_in_front = Some(batch.seq) == front;
            return Some(SendOrder::of(self.epoch.number(), batch.seq, batch.batch.as_ref()?));
        }
        let capacity = if self.claimed { self.limits.max_in_flight } else { 1 };
        // While a batch waits for earlier ones, the server would accept no later one.
        let early = self.in_flight.iter().any(|batch| batch.status == Status::Early);
        if early || self.in_flight.len() >= capacity || self.next_seq > MAX_NUMBER {
            return None;
        }
        if self.sealed.is_empty() && self.due {
            self.seal();
        }
        let batch = self.sealed.pop_front()?;
        let seq = self.next_seq;
        self.next_seq += 1;
        let order = SendOrder::of(self.epoch.number(), seq, &batch);
        self.in_flight.push_back(InFlight {
            seq,
            items: batch.items(),
            batch: Some(batch),
            status: Status::Sent,
            in_doubt: false,
            sent_in_front: self.in_flight.is_empty(),
        });
        Some(order)
    }

    /// The items of an order; `None` if it is confirmed.
    pub(crate) fn items_of(&self, order: &SendOrder) -> Option<Vec<Bytes>> {
        let sent = self.in_flight.iter().find(|batch| batch.seq == order.seq)?;
        sent.batch.as_ref().map(SealedBatch::items_in_order)
    }

    /// Processes the outcome of an order.
    pub(crate) fn complete<E>(&mut self, result: BatchResult<E>) -> Outcome<R, E> {
        let BatchResult { epoch, seq, kind, in_doubt } = result;
        let Some(at) = self.in_flight.iter().position(|batch| batch.seq == seq) else {
            return Outcome::Nothing;
        };
        if self.failed || epoch != self.epoch.number() {
            return Outcome::Nothing;
        }
        self.in_flight[at].in_doubt |= in_doubt;
        if at > 0 && matches!(kind, BatchOutcome::Stale { .. } | BatchOutcome::Failed(_)) {
            self.in_flight[at].status = Status::Early;
            return Outcome::Nothing;
        }
        if let BatchOutcome::Stale { current, .. } = kind
            && self.can_renew(current)
        {
            self.renew(current);
            return Outcome::Nothing;
        }
        let is_own = self.claimed || matches!(self.epoch, Epoch::Offered(_));
        let batch = &mut self.in_flight[at];
        match kind {
            // Another writer has used the epoch: the server has batches that this one has not sent.
            // Only in a stream where the epoch is this writer's own can a duplicate of a batch that
            // was sent once come from a proxy that repeats requests.
            BatchOutcome::Repeated { last_seq, is_bound, error }
                if last_seq >= self.next_seq || !(batch.in_doubt || (is_own && is_bound)) =>
            {
                batch.status = Status::ToSend;
                self.fail(error)
            }
            BatchOutcome::Repeated { .. } | BatchOutcome::Written => self.written(at),
            // It was sent before an earlier one was done. The server has not executed it.
            BatchOutcome::Gap { expected, .. } if expected < seq && !batch.sent_in_front => {
                batch.status = Status::Early;
                self.release();
                Outcome::Nothing
            }
            BatchOutcome::Gap { error, .. }
            | BatchOutcome::Stale { error, .. }
            | BatchOutcome::Misplaced(error)
            | BatchOutcome::Failed(error) => {
                // The outcome of this attempt is known. Only earlier ones may be in doubt.
                batch.status = Status::ToSend;
                self.fail(error)
            }
        }
    }

    fn written<E>(&mut self, at: usize) -> Outcome<R, E> {
        self.claimed = true;
        let batch = &mut self.in_flight[at];
        batch.status = Status::Done;
        let written = batch.batch.take();
        self.settle();
        written.map_or(Outcome::Nothing, Outcome::Written)
    }

    fn settle(&mut self) {
        while self.in_flight.front().is_some_and(|batch| batch.status == Status::Done) {
            if let Some(done) = self.in_flight.pop_front() {
                self.settled += done.items as u64;
            }
        }
        self.release();
    }

    /// Early batches are sent again when the result of those before them is not "early".
    fn release(&mut self) {
        let Some(first) = self.in_flight.front() else { return };
        if first.status == Status::Early {
            let early = self.in_flight.iter_mut().filter(|batch| batch.status == Status::Early);
            early.for_each(|batch| batch.status = Status::ToSend);
        }
    }

    pub(crate) fn epoch(&self) -> u64 {
        self.epoch.number()
    }

    pub(crate) fn received(&self) -> Progress {
        self.received
    }

    /// Whether there is something to send, and no batch has a sequence number yet.
    pub(crate) fn waits_for_first_order(&self) -> bool {
        self.in_flight.is_empty() && !self.is_idle()
    }

    /// Items taken so far.
    pub(crate) fn appended(&self) -> u64 {
        self.appended
    }

    /// Items confirmed, without a gap.
    pub(crate) fn settled(&self) -> u64 {
        self.settled
    }

    /// Items that wait for the end of the linger time.
    pub(crate) fn lingers(&self) -> bool {
        self.open.items() > 0 && !self.due
    }

    /// Whether the last item has completed a batch, or did not fit into it.
    pub(crate) fn completed_batch(&self) -> bool {
        self.open.items() <= 1 && !self.sealed.is_empty()
    }

    /// Whether all sequence numbers are used.
    pub(crate) fn is_exhausted(&self) -> bool {
        self.next_seq > MAX_NUMBER && self.in_flight.is_empty()
    }

    /// Whether there is nothing left to send or to wait for.
    pub(crate) fn is_idle(&self) -> bool {
        self.failed
            || (self.open.items() == 0 && self.sealed.is_empty() && self.in_flight.is_empty())
    }
}
