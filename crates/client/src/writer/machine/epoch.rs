//! The epoch of a writer, and the cases in which it takes a later one.
//!
//! The server rejects the epoch of a temporary producer that it has forgotten. No other writer has
//! that id, so the writer takes the next epoch and numbers its unconfirmed batches from zero. That
//! is safe only if no attempt can have written them.

use super::{MAX_NUMBER, Machine};

/// An epoch, and its origin.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Epoch {
    /// By the caller.
    Chosen(u64),
    /// By a claim with this sequence number.
    Taken { epoch: u64, seq: u64 },
    /// To a temporary producer.
    Offered(u64),
    /// For a server without claims. It rises until the server accepts a batch.
    Guessed(u64),
}

impl Epoch {
    pub(super) fn number(self) -> u64 {
        match self {
            Self::Chosen(epoch)
            | Self::Taken { epoch, .. }
            | Self::Offered(epoch)
            | Self::Guessed(epoch) => epoch,
        }
    }
}

impl<R> Machine<R> {
    /// Begins an epoch. No batch may be in flight.
    pub(crate) fn begin(&mut self, epoch: Epoch) {
        self.epoch = epoch;
        self.claimed = matches!(epoch, Epoch::Taken { .. });
        self.next_seq = if let Epoch::Taken { seq, .. } = epoch { seq + 1 } else { 0 };
    }

    /// Whether the writer can continue although the server has rejected the epoch of the first
    /// unconfirmed batch.
    pub(super) fn can_renew(&self, current: u64) -> bool {
        let may_rise = match self.epoch {
            Epoch::Offered(_) => true,
            Epoch::Guessed(_) => !self.claimed,
            Epoch::Chosen(_) | Epoch::Taken { .. } => false,
        };
        let is_first_in_doubt = self.in_flight[0].in_doubt;
        may_rise && (self.epoch.number()..MAX_NUMBER).contains(&current) && !is_first_in_doubt
    }

    /// Takes the epoch after `current`. Only the first unconfirmed batch decides that: if it is not
    /// written, then none of the later ones is.
    pub(super) fn renew(&mut self, current: u64) {
        while let Some(unconfirmed) = self.in_flight.pop_back() {
            if let Some(batch) = unconfirmed.batch {
                self.sealed.push_front(batch);
            }
        }
        self.begin(match self.epoch {
            Epoch::Offered(_) => Epoch::Offered(current + 1),
            _ => Epoch::Guessed(current + 1),
        });
    }
}
