//! The items that a writer's name has stored before: counts them, and skips them.

use super::{Core, Shared};
use crate::AppendError;
use crate::writer::WriterError;
use crate::writer::notes::{Progress, Replay};

impl Shared {
    pub(in crate::writer) async fn count(&self) -> Result<Option<u64>, WriterError> {
        let stored = self.claim_for_handle().await?.stored;
        Ok(stored.map(|stored| stored.items.saturating_add(self.core.lock().machine.settled())))
    }

    /// The stored items that the writer receives again.
    pub(super) async fn replayed(&self) -> Result<Progress, WriterError> {
        let claim = match (self.options.replay, self.claim.get()) {
            (Replay::Nothing, _) => return Ok(Progress::default()),
            (_, Some(claim)) => *claim,
            (_, None) => self.claim_for_handle().await?,
        };
        Ok(claim.stored.unwrap_or_default())
    }

    /// Fails if the input has ended within the items of an unfinished run.
    pub(super) async fn expect_whole_run(&self) -> Result<(), WriterError> {
        if self.options.replay != Replay::UnfinishedRun {
            return Ok(());
        }
        let replayed = self.replayed().await?;
        let mut core = self.core.lock();
        if core.machine.received().items < replayed.items {
            return Err(core.refuse_input(replayed));
        }
        Ok(())
    }

    pub(in crate::writer) async fn finish(&self) -> Result<(), WriterError> {
        self.expect_whole_run().await?;
        // The mark follows the confirmations. If it came with the last batch, a lost response would
        // fail a run that counts as finished, and the next one would store everything again.
        self.flush().await?;
        let has_notes = self.options.replay == Replay::UnfinishedRun
            && self.claim.get().is_some_and(|claim| claim.stored.is_some());
        if has_notes {
            self.core.lock().machine.mark_finished();
        }
        self.stop_taking();
        match self.wait_until(|core| core.machine.is_idle()).await {
            // No run can follow on a closed stream.
            Err(WriterError::Failed { error: AppendError::Closed { .. }, .. }) if has_notes => {
                Ok(())
            }
            finished => finished,
        }
    }
}

impl Core {
    /// Skips an item that is stored. Fails at the last one if they differ from the stored ones.
    pub(super) fn skip(&mut self, item: &[u8], replayed: Progress) -> Result<(), WriterError> {
        self.machine.skip(item);
        self.stats.skipped += 1;
        let received = self.machine.received();
        if received.items == replayed.items && received != replayed {
            return Err(self.refuse_input(replayed));
        }
        Ok(())
    }

    fn refuse_input(&mut self, replayed: Progress) -> WriterError {
        self.stats.skipped = 0;
        self.failure.get_or_insert(WriterError::OtherInput { stored: replayed.items }).clone()
    }
}
