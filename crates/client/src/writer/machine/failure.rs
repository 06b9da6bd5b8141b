//! Interruptions of a writer. The machine keeps its batches and their numbers, so that it can send
//! them again.

use super::{Machine, Outcome, Status};

impl<R> Machine<R> {
    /// Fails the writer with an error from outside.
    pub(crate) fn abort<E>(&mut self, error: E) -> Outcome<R, E> {
        if self.failed { Outcome::Nothing } else { self.fail(error) }
    }

    pub(super) fn fail<E>(&mut self, error: E) -> Outcome<R, E> {
        self.failed = true;
        if self.open.items() > 0 {
            self.seal();
        }
        let mut missing = false;
        let mut unwritten = Vec::new();
        for batch in &mut self.in_flight {
            // A batch without a response may have been executed, unless an earlier one was not.
            let doubt = !missing && (batch.in_doubt || batch.status == Status::Sent);
            missing |= !doubt && batch.status != Status::Done;
            if let Some(sealed) = &mut batch.batch {
                unwritten.push((sealed.copy_with_receipts(), doubt));
            }
        }
        unwritten.extend(self.sealed.iter_mut().map(|sealed| (sealed.copy_with_receipts(), false)));
        Outcome::Failed { error, unwritten }
    }

    /// Accepts items again. The driver must call [`resend`](Self::resend) before the next order.
    pub(crate) fn clear_failure(&mut self) {
        self.failed = false;
    }

    /// Orders all unconfirmed batches again, because the driver has dropped their requests.
    pub(crate) fn resend(&mut self) {
        for batch in self.in_flight.iter_mut().filter(|batch| batch.status != Status::Done) {
            batch.in_doubt |= batch.status == Status::Sent;
            batch.status = Status::ToSend;
        }
    }
}
