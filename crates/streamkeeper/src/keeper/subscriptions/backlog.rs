//! What operators see of a subscription's pending work, and what they can do about it.

use streamkeeper_protocol::subscription::{
    Backlog, BacklogPage, BacklogQuery, SeekRequest, SubscriptionId,
};

use super::{DeleteSubscriptionError, SeekError, SubscriptionError, Subscriptions};
use crate::runtime::timers;
use crate::subscription::message::{NotIdle, Refusal, Request};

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
    /// Without `force`, that message must be JSON, and must have failed alone or be alone with a
    /// handler.
    pub async fn seek(&self, id: &SubscriptionId, request: SeekRequest) -> Result<(), SeekError> {
        Ok(self.ask(id, false, |reply| Request::Seek { request: request.clone(), reply }).await?)
    }

    /// Like [`delete`](Self::delete), but only if the subscription has acknowledged every append
    /// that was confirmed before this call, and has no living worker. A worker that is restarted
    /// would create the subscription again, and repeat its work.
    ///
    /// Idle workers are unknown after a start of the subscription in this system, until they ask
    /// again. So the call waits until 11 s after that start, or 2 s after a worker's broken connection.
    pub async fn delete_if_idle(
        &self,
        id: &SubscriptionId,
    ) -> Result<bool, DeleteSubscriptionError> {
        let mut has_waited = false;
        loop {
            let request = move |reply| Request::DeleteIfIdle { has_waited, reply };
            let busy = match self.ask(id, false, request).await {
                Ok(()) => return Ok(true),
                Err(Refusal::NotFound) => return Ok(false),
                Err(Refusal::Unavailable(why)) => return Err(why.into()),
                Err(Refusal::Rejected(busy)) => busy,
            };
            match busy {
                NotIdle::Pending(backlog) => return Err(DeleteSubscriptionError::Pending(backlog)),
                NotIdle::Workers(count) => return Err(DeleteSubscriptionError::Workers(count)),
                NotIdle::UnknownWorkers(wait) => timers::sleep(wait).await,
            }
            has_waited = true;
        }
    }
}
