//! The items that a writer's name has stored before: counts them, and skips them.

use super::{Core, Shared};
use crate::writer::WriterError;
use crate::writer::fence::Continuation;
use crate::writer::notes::{Progress, Replay};

impl Shared {
    pub(in crate::writer) async fn count(&self) -> Result<Option<u64>, WriterError> {
        self.continue_by(Continuation::Count)?;
        let stored = self.claim_for_handle().await?.stored;
        Ok(stored.map(|stored| stored.items.saturating_add(self.core.lock().machine.settled())))
    }

    /// Keeps the first choice of a fenced writer's handler, and refuses the other one.
    pub(in crate::writer) fn continue_by(&self, way: Continuation) -> Result<(), WriterError> {
        if self.options.fence.is_some() && *self.continuation.get_or_init(|| way) != way {
            return Err(WriterError::CountOrReplay { has_both: true });
        }
        Ok(())
    }

    pub(super) fn replay(&self) -> Replay {
        match self.continuation.get() {
            Some(Continuation::Replay) => Replay::Unchecked,
            Some(Continuation::Count) | None => self.options.replay,
        }
    }

    /// The stored items that the writer receives again.
    pub(super) async fn replayed(&self) -> Result<Progress, WriterError> {
        if self.options.fence.is_some() && self.continuation.get().is_none() {
            return Err(WriterError::CountOrReplay { has_both: false });
        }
        let claim = match (self.replay(), self.claim.get()) {
            (Replay::Nothing, _) => return Ok(Progress::default()),
            (_, Some(claim)) => *claim,
            (Replay::Strict, None) => {
                let uncompared = self.core.lock().uncompared()?;
                return match uncompared {
                    Some(offered) => Ok(offered),
                    // Boxed, because the future of a request would enlarge that of every append.
                    None => Box::pin(self.claim_if_compared()).await,
                };
            }
            (_, None) => self.claim_for_handle().await?,
        };
        Ok(claim.stored.unwrap_or_default())
    }

    /// Fails if the input has ended within the stored items, which then cannot be compared.
    pub(super) async fn expect_whole_replay(&self) -> Result<(), WriterError> {
        if matches!(self.options.replay, Replay::Nothing | Replay::Unchecked) {
            return Ok(());
        }
        let replayed = self.replayed().await?;
        let mut core = self.core.lock();
        if replayed.digest.is_some() && core.machine.received().items < replayed.items {
            return Err(core.refuse_input(replayed));
        }
        Ok(())
    }
}

impl Core {
    /// The offered progress, unless the input has reached it. A running job may have stored more
    /// by then.
    fn uncompared(&self) -> Result<Option<Progress>, WriterError> {
        if let Some(failure) = &self.failure {
            return Err(failure.clone());
        }
        Ok((self.machine.received().items < self.offered.items).then_some(self.offered))
    }

    /// Continues the comparison up to `stored`. Fails if the skipped items cannot be its beginning.
    pub(super) fn compare_with(&mut self, stored: Progress) -> Result<Progress, WriterError> {
        let received = self.machine.received();
        if stored.items <= received.items && stored != received {
            return Err(self.refuse_input(stored));
        }
        self.offered = stored;
        Ok(stored)
    }

    /// Skips an item that is stored. Fails at the last one if they differ from the stored ones.
    pub(super) fn skip(&mut self, item: &[u8], replayed: Progress) -> Result<(), WriterError> {
        self.machine.skip(item);
        let received = self.machine.received();
        let compares = replayed.digest.is_some();
        if compares && received.items == replayed.items && received != replayed {
            return Err(self.refuse_input(replayed));
        }
        // With a digest, only the last item shows that the others are stored.
        if !compares || received == replayed {
            self.stats.skipped = received.items;
        }
        Ok(())
    }

    fn refuse_input(&mut self, replayed: Progress) -> WriterError {
        self.stats.skipped = 0;
        self.failure.get_or_insert(WriterError::OtherInput { stored: replayed.items }).clone()
    }
}
