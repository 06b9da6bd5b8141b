//! Continues a temporary producer that the server has forgotten.
//!
//! The server rejects the epoch of such a producer as stale. No other writer has its id, so the
//! writer takes the next epoch and numbers its unconfirmed batches from zero. That is safe only if
//! no attempt can have written them. So after a pause the writer first asks whether its epoch is
//! still valid: unlike a batch, that question may lose its response.

use std::time::Duration;

use super::{MAX_NUMBER, Machine, Outcome, Status};

/// Pause after which a temporary producer checks its epoch. The server remembers it for an hour.
pub(crate) const CHECK_EPOCH_AFTER: Duration = Duration::from_secs(10 * 60);

impl<R> Machine<R> {
    /// Declares that the producer is temporary.
    pub(crate) fn set_temporary(&mut self) {
        self.is_temporary = true;
    }

    /// Lets the next batch of a temporary producer ask whether the epoch is still valid. Does
    /// nothing while batches are in flight.
    pub(crate) fn check_epoch(&mut self) {
        if self.is_temporary && self.claimed && self.in_flight.is_empty() {
            self.resume_at = Some(self.next_seq);
            self.claim_from = Some(self.epoch + 1);
            self.next_seq = MAX_NUMBER;
            self.claimed = false;
        }
    }

    /// Continues in the checked epoch, with the batch that has asked.
    pub(super) fn resume<E>(&mut self, seq: u64) -> Outcome<R, E> {
        if let Some(batch) = self.in_flight.front_mut() {
            batch.seq = seq;
            batch.status = Status::ToSend;
        }
        self.claim_from = None;
        self.next_seq = seq + 1;
        self.claimed = true;
        Outcome::Nothing
    }

    /// Whether the writer can continue although the server has rejected the epoch of a batch.
    pub(super) fn can_renew(&self, at: usize, current: u64) -> bool {
        let is_first_in_doubt = at == 0 && self.in_flight[at].in_doubt;
        self.is_temporary && (self.epoch..MAX_NUMBER).contains(&current) && !is_first_in_doubt
    }

    /// Takes the epoch after `current`. Only the first unconfirmed batch decides that: if it is not
    /// written, then none of the later ones is.
    pub(super) fn renew<E>(&mut self, at: usize, current: u64) -> Outcome<R, E> {
        if at > 0 {
            self.in_flight[at].status = Status::Early;
            return Outcome::Nothing;
        }
        while let Some(unconfirmed) = self.in_flight.pop_back() {
            if let Some(batch) = unconfirmed.batch {
                self.sealed.push_front(batch);
            }
        }
        self.epoch = current + 1;
        self.next_seq = 0;
        self.claimed = false;
        Outcome::Nothing
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::writer::machine::{BatchLimits, BatchOutcome, BatchResult};

    /// A temporary producer whose first batch of epoch 5 is confirmed, after a pause.
    fn paused() -> Machine<()> {
        let limits = BatchLimits { max_items: 1, max_bytes: 100, max_in_flight: 5 };
        let mut machine = Machine::new(limits, 5, false);
        machine.set_temporary();
        machine.push(b"first", None);
        assert_eq!(answer_next(&mut machine, BatchOutcome::Written), (5, 0));
        machine.check_epoch();
        machine.push(b"second", None);
        machine
    }

    /// Answers the next order after a lost response. Returns its epoch and sequence number.
    fn answer_next(machine: &mut Machine<()>, kind: BatchOutcome<()>) -> (u64, u64) {
        let order = machine.next_order().unwrap();
        machine.complete(BatchResult { epoch: order.epoch, seq: order.seq, kind, in_doubt: true });
        (order.epoch, order.seq)
    }

    #[test]
    fn after_a_pause_a_lost_response_leaves_no_doubt() {
        let remembered = BatchOutcome::Gap { expected: 1, error: () };
        let forgotten = BatchOutcome::Stale { current: 9, error: () };
        for (answer, next) in [(remembered, (5, 1)), (forgotten, (10, 0))] {
            let mut machine = paused();
            assert_eq!(answer_next(&mut machine, answer), (5, MAX_NUMBER));
            assert_eq!(answer_next(&mut machine, BatchOutcome::Written), next);
            assert_eq!(machine.settled(), 2);
        }
    }
}
