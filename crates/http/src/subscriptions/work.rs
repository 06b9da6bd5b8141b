//! The request `work`, with which workers share a subscription.

use std::sync::Arc;
use std::time::Duration;

use axum::response::Response;
use streamkeeper::StreamName;
use streamkeeper::protocol::subscription::{SubscriptionId, WorkRequest};
use streamkeeper::server::SubscriptionScope;

use super::Call;
use super::failure::Failure;
use crate::read::page::granted::add_batches;
use crate::request::body::ReadBody;
use crate::request::lease::Lease;
use crate::{LiveEnd, Problem, response};

/// Maximum size of the body in bytes. It suffices for 1,000 errors that consist of escapes.
const MAX_BODY_BYTES: usize = 2 << 20;

/// The reads for a response may take this fraction of the worker's lease.
const READS_IN_LEASE: u32 = 20;

impl Call<'_> {
    pub(super) async fn work(&self, body: ReadBody) -> Result<Response, Failure> {
        if body.bytes.len() > MAX_BODY_BYTES {
            return Err(Problem::body_too_large(MAX_BODY_BYTES).into());
        }
        let request = WorkRequest::from_json(&body.bytes)?;
        // An open request must not occupy the memory for bodies.
        drop(body);
        let page_size = request.page_size;
        let id = self.id()?;
        let scope = self.check_scope(&id).await?;
        let lease = Lease::new(self.api, self.authorization);
        let end = LiveEnd::of(self.request);
        let waits = request.wait;
        let response = tokio::select! {
            biased;
            response = self.subscriptions.work_within(&id, request, scope) => response?,
            () = lease.ended() => None,
            () = LiveEnd::wait(end.as_deref()), if waits => None,
        };
        let Some(mut response) = response else { return Ok(response::no_content()) };
        let mut batches = None;
        if let Some(page_size) = page_size {
            let time = Duration::from_millis(response.lease_ms) / READS_IN_LEASE;
            let granted = &mut response.granted;
            let Self { api, authorization, request, .. } = *self;
            batches =
                Some(add_batches(api, authorization, request, granted, page_size, time).await);
        }
        if lease.has_ended() {
            return Ok(response::no_content());
        }
        self.check_streams(response.granted.iter().map(|hold| &hold.stream).collect()).await?;
        drop(batches);
        // The lease is renewed, so the response cannot be refused. The next one has the other grants.
        if self.api.budget.is_full() {
            self.shorten(&mut response.granted, |hold| &hold.stream);
            response.granted.iter_mut().for_each(|hold| hold.batch = None);
        }
        Ok(self.confirm(response.to_json()))
    }

    /// Authorizes the caller for all streams that the subscription can link. The linked streams are
    /// too many to check in each request.
    pub(super) async fn check_scope(
        &self,
        id: &SubscriptionId,
    ) -> Result<Option<Arc<SubscriptionScope>>, Failure> {
        if !self.authorization.is_checked() && self.api.options.listing {
            return Ok(None);
        }
        let scope = self.subscriptions.scope(id).await?;
        let added = scope.added.iter().collect();
        let checked = self.authorization.check_existing(Some(&scope.config), added, self.request);
        Failure::hide(checked.await)?;
        self.check_pattern(&scope.config)?;
        Ok(Some(scope))
    }

    /// An authorizer may allow a prefix, and still deny a stream below it.
    pub(super) async fn check_streams(&self, streams: Vec<&StreamName>) -> Result<(), Failure> {
        Failure::hide(self.authorization.check_existing(None, streams, self.request).await)
    }
}
