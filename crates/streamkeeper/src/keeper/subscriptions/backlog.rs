//! What operators see of a subscription's pending work, and what they can do about it.

use streamkeeper_protocol::subscription::{
    Backlog, BacklogPage, BacklogQuery, SeekRequest, SubscriptionId,
};

use super::{DeleteSubscriptionError, SeekError, SubscriptionError, Subscriptions};
use crate::subscription::message::{Refusal, Request};

impl Subscriptions {
    /// Returns the summary of the work that a subscription has not processed yet. Its cost does not
    /// depend on the number of streams.
    pub async fn backlog(&self, id: &SubscriptionId) -> Result<Backlog, SubscriptionError> {
        let query = BacklogQuery { limit: 1, ..BacklogQuery::default() };
        Ok(self.backlog_page(id, query).await?.backlog)
    }

    /// Returns the summary, and a page of the pending streams, oldest first. A stream that is
    /// acknowledged between two pages may be on both.
    ///
    /// An error on the page may quote a message. Show it only to those who may read its stream.
    pub async fn backlog_page(
        &self,
        id: &SubscriptionId,
        query: BacklogQuery,
    ) -> Result<BacklogPage, SubscriptionError> {
        let request = |reply| Request::Backlog { query: query.clone(), reply };
        let mut page = self.ask(id, false, request).await?;
        if let Some(failure) = self.last_webhook_failure(id) {
            let cause = failure.into_public_cause();
            for stream in page.streams.iter_mut().filter(|stream| stream.failures > 0) {
                stream.error = Some(cause.clone());
            }
        }
        Ok(page)
    }

    /// Returns the ids of the subscriptions that run in this system, in no order. Unlike
    /// [`list`](Self::list), it does not read storage, and so omits those that are not loaded yet.
    pub fn running(&self) -> Vec<SubscriptionId> {
        self.system.running()
    }

    /// Retries a pending stream at once, or skips some of its data, if its cursor is still at
    /// `from`. Removes no data.
    ///
    /// It ends the stream's hold and pause, and clears its failures. It also ends the lease of a
    /// claim or a webhook, and a webhook's backoff.
    ///
    /// To skip one message, read it at the stream's `acked_offset`, and pass the next offset as `to`.
    pub async fn seek(&self, id: &SubscriptionId, request: SeekRequest) -> Result<(), SeekError> {
        Ok(self.ask(id, false, |reply| Request::Seek { request: request.clone(), reply }).await?)
    }

    /// Like [`delete`](Self::delete), but only if the subscription has acknowledged every append
    /// that was confirmed before this call.
    pub async fn delete_if_idle(
        &self,
        id: &SubscriptionId,
    ) -> Result<bool, DeleteSubscriptionError> {
        match self.ask(id, false, |reply| Request::DeleteIfIdle { reply }).await {
            Ok(()) => Ok(true),
            Err(Refusal::NotFound) => Ok(false),
            Err(Refusal::Rejected(backlog)) => Err(DeleteSubscriptionError::Pending(backlog)),
            Err(Refusal::Unavailable(why)) => Err(why.into()),
        }
    }
}
