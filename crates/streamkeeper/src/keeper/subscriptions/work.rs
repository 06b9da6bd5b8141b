//! The request with which workers share a subscription.

use std::sync::Arc;

use streamkeeper_protocol::StreamName;
use streamkeeper_protocol::subscription::{SubscriptionId, WorkRequest, WorkResponse};
use streamkeeper_storage::{Feature, StorageError};

use super::{SubscriptionError, Subscriptions, WorkError};
use crate::Unavailable;
use crate::subscription::message::Request;
use crate::subscription::{SubscriptionScope, WorkCall};

impl Subscriptions {
    /// Applies a worker's results, extends its lease, and returns its holds. The manual's reference
    /// page "Holds" describes the exchange.
    ///
    /// Returns `None` if the request has ended without a response, as when a later one of the worker
    /// replaces it. Repeat its results then. Cancel safe in the same way.
    pub async fn work(
        &self,
        id: &SubscriptionId,
        request: WorkRequest,
    ) -> Result<Option<WorkResponse>, WorkError> {
        self.work_within(id, request, None).await
    }

    /// Like [`work`](Self::work), but ends without a response if `scope` is no longer current.
    #[doc(hidden)]
    pub async fn work_within(
        &self,
        id: &SubscriptionId,
        request: WorkRequest,
        scope: Option<Arc<SubscriptionScope>>,
    ) -> Result<Option<WorkResponse>, WorkError> {
        request.check()?;
        let runtime = &self.system.runtime;
        if runtime.storage.refuses(Feature::Holds) {
            // A request for a missing subscription must not end the way back to the last release.
            self.scope(id).await?;
            self.allow_holds().await?;
        }
        if request.wait && runtime.closing.has_begun() {
            // An empty response would make the worker ask again at once.
            return Err(Unavailable::ShuttingDown.into());
        }
        let work = |reply| {
            let call = WorkCall { request: request.clone(), scope: scope.clone() };
            Request::Work { call, reply }
        };
        tokio::select! {
            biased;
            response = self.ask(id, false, work) => Ok(response?),
            () = runtime.closing.begun(), if request.wait => Ok(None),
        }
    }

    /// Returns the streams that a subscription can link. Does not wait for a commit.
    #[doc(hidden)]
    pub async fn scope(
        &self,
        id: &SubscriptionId,
    ) -> Result<Arc<SubscriptionScope>, SubscriptionError> {
        Ok(self.ask(id, false, |reply| Request::Scope { reply }).await?)
    }

    /// Whether this system certainly serves a stream that one of its subscriptions links.
    #[doc(hidden)]
    pub fn is_local(&self, stream: &StreamName) -> bool {
        self.system.is_alone() || self.system.registry.running(stream).is_some()
    }

    /// Raises the stored format, if older releases could misread the events of holds.
    pub(super) async fn allow_holds(&self) -> Result<(), Unavailable> {
        let storage = &self.system.runtime.storage;
        if storage.refuses(Feature::Holds) && !storage.allow(Feature::Holds).await? {
            let why = "the cluster cannot store holds until all its nodes are upgraded";
            return Err(StorageError::NotReady(why.to_owned()).into());
        }
        Ok(())
    }
}
