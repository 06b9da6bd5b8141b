//! Tells subscriptions of erasures, so that no running handler stores erased data again.

use futures::future::join_all;
use streamkeeper_protocol::subscription::{Erasure, SubscriptionId};
use streamkeeper_storage::StorageError;

use super::Subscriptions;
use crate::Unavailable;
use crate::subscription::message::{Refusal, Request};

/// Number of subscriptions that are told at once.
const AT_ONCE: usize = 64;

impl Subscriptions {
    /// Tells the subscriptions of all systems, and returns once they have stored the effect.
    pub(crate) async fn erased(&self, erasure: Erasure) -> Result<(), Unavailable> {
        match self.system.remote_streams() {
            Some(streams) => Ok(streams.erased(&erasure).await?),
            None => self.erased_here(&erasure).await,
        }
    }

    /// Tells this system's subscriptions of an erasure, for implementations of
    /// [`SubscribedStreams`](crate::server::SubscribedStreams). If one fails, the others are told
    /// nevertheless. Idempotent.
    pub async fn erased_here(&self, erasure: &Erasure) -> Result<(), Unavailable> {
        let mut outcome = Ok(());
        let mut after = None;
        loop {
            // The storage also knows those that are not loaded yet, and they may have holds.
            let mut ids = self.system.list("", after.as_ref(), AT_ONCE).await?;
            let told = join_all(ids.iter().map(|id| self.erased_for(id, erasure))).await;
            outcome = told.into_iter().fold(outcome, Result::and);
            after = ids.pop();
            if after.is_none() {
                return outcome;
            }
        }
    }

    async fn erased_for(&self, id: &SubscriptionId, erasure: &Erasure) -> Result<(), Unavailable> {
        let request = |reply| Request::Erased { erasure: erasure.clone(), reply };
        match self.ask(id, false, request).await {
            // A subscription that cannot be loaded extends no lease, so its handlers end anyway.
            Ok(())
            | Err(
                Refusal::NotFound
                | Refusal::Unavailable(Unavailable::Storage(StorageError::Corrupt(_))),
            ) => Ok(()),
            Err(Refusal::Unavailable(why)) => Err(why),
        }
    }
}
