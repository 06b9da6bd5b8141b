//! The failure of a writer: reports it, and resumes after it.

use std::panic::AssertUnwindSafe;

use parking_lot::MutexGuard;

use super::{Core, ReceiptSender, Shared};
use crate::AppendError;
use crate::writer::machine::Outcome;
use crate::writer::open_batch::SealedBatch;
use crate::writer::{Unwritten, WriterError};

impl Shared {
    /// Fails the writer with `why`, if it has work left.
    pub(super) fn abort(&self, why: WriterError) {
        let mut core = self.core.lock();
        if core.machine.is_idle() {
            return;
        }
        if let Outcome::Failed { error, unwritten } = core.machine.abort(why) {
            self.fail(core, &error, unwritten);
        }
    }

    /// Like [`abort`](Self::abort), when no task will ever send again.
    pub(in crate::writer) fn end(&self, why: WriterError) {
        let mut core = self.core.lock();
        core.stopped = true;
        core.is_abandoned = true;
        drop(core);
        self.ended.send_replace(Some(why.with_doubt(false)));
        self.abort(why);
    }

    /// Waits for the [end](Self::end), and returns the error for an item that was not accepted.
    pub(super) async fn until_ended(&self) -> WriterError {
        let mut ended = self.ended.subscribe();
        let error = ended.wait_for(Option::is_some).await.ok().and_then(|error| error.clone());
        error.unwrap_or(WriterError::Stopped)
    }

    /// Records the failure, and reports it after releasing the lock.
    pub(super) fn fail(
        &self,
        mut core: MutexGuard<'_, Core>,
        error: &WriterError,
        unwritten: Vec<(SealedBatch<ReceiptSender>, bool)>,
    ) {
        // The error knows only its own request, but a batch may have been sent before.
        let in_doubt = error.outcome_unknown() || unwritten.iter().any(|(_, in_doubt)| *in_doubt);
        let error = error.with_doubt(in_doubt);
        core.failure = Some(error.clone());
        drop(core);
        let stream = self.options.stream.url();
        // The program may never call the writer again, or may have dropped it. A fenced writer
        // loses nothing, because the next attempt repeats its items.
        if self.options.fence.is_none() {
            let unconfirmed: usize = unwritten.iter().map(|(batch, _)| batch.items()).sum();
            tracing::error!(stream, unconfirmed, %error, "a writer has failed");
        }
        let mut lists = Vec::new();
        for (mut batch, outcome_unknown) in unwritten {
            for sender in batch.receipts.drain(..) {
                let _ = sender.send(Err(error.with_doubt(outcome_unknown)));
            }
            if batch.items() > 0 {
                lists.push(Unwritten { items: batch.items_in_order(), outcome_unknown });
            }
        }
        self.progress.notify_waiters();
        let Some(on_error) = &self.options.on_error else { return };
        // This may run while a panic unwinds, and all receipts are already resolved.
        let called = std::panic::catch_unwind(AssertUnwindSafe(|| on_error(&error, lists)));
        if called.is_err() {
            tracing::error!(stream, "the writer's on_error panicked");
        }
    }

    pub(in crate::writer) fn resume(&self) -> Result<(), WriterError> {
        let mut core = self.core.lock();
        let Some(failure) = &core.failure else { return Ok(()) };
        if !core.can_resume() {
            return Err(failure.clone());
        }
        core.failure = None;
        core.machine.clear_failure();
        drop(core);
        self.work.notify_one();
        Ok(())
    }

    /// Waits while the writer has failed. Returns `false` if it cannot be resumed.
    pub(super) async fn until_resumed(&self) -> bool {
        loop {
            {
                let core = self.core.lock();
                if !core.can_resume() {
                    return core.failure.is_none();
                }
            }
            self.work.notified().await;
        }
    }
}

impl Core {
    /// Whether the writer has failed in a way that leaves its epoch and its batches valid.
    fn can_resume(&self) -> bool {
        let has_failed_request = matches!(
            self.failure,
            Some(WriterError::Failed { error: AppendError::Request(_), .. })
        );
        has_failed_request && !self.is_abandoned
    }
}
