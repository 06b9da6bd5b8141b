//! The methods of the service for the server: its limits, and checks for the pages beside the streams.

use std::sync::Arc;

use http::header::ORIGIN;
use http::request::Parts;
use streamkeeper::server::ServerExt;

use super::dispatch;
use super::mount::Mount;
use crate::read::live::LiveReaderLimits;
use crate::request::authorization::Authorization;
use crate::request::cors::CorsPolicy;
use crate::request::host::Addressing;
use crate::{Action, Api, Authorizer, Problem, Resource};

/// A view of a service, with the methods that only the server and the cluster use.
#[derive(Clone, Copy)]
pub struct Internals<'a> {
    pub(super) api: &'a Arc<Api>,
    pub(super) mount: &'a Mount,
}

impl Internals<'_> {
    /// Gives a running service and all of its clones an authorizer, unless they have one.
    pub fn ensure_authorizer(&self, authorizer: impl Authorizer) {
        self.api.late_authorizer.get_or_init(|| Arc::new(authorizer));
    }

    /// Bytes that responses hold for their clients now, out of
    /// [`outgoing_bytes`](crate::HttpConfig::outgoing_bytes).
    pub fn outgoing_bytes(&self) -> usize {
        self.api.budget.reserved()
    }

    /// Bytes that pending requests hold.
    pub fn pending_bytes(&self) -> usize {
        self.api.keeper.pending_bytes()
    }

    /// Number of open live appends.
    pub fn live_appends(&self) -> usize {
        self.api.live_appends.open()
    }

    /// Number of open live reads.
    pub fn live_readers(&self) -> usize {
        self.api.live_readers.open()
    }

    /// The limits of live readers, which can be changed at runtime.
    pub fn live_reader_limits(&self) -> LiveReaderLimits {
        self.api.live_readers.clone()
    }

    /// Changes the size of the cache of shared bytes, and reports its use.
    pub fn set_cache_bytes(&self, bytes: u64) {
        let used = self.api.cache.resize(bytes);
        metrics::gauge!("streamkeeper_response_cache_bytes").set(used as f64);
    }

    /// Whether a path is the mount or below it.
    pub fn has(&self, path: &str) -> bool {
        self.mount.length(path).is_some()
    }

    /// Checks whether a request addresses this server, for a page beside the streams.
    ///
    /// # Errors
    ///
    /// The error that a request to a stream would get.
    pub fn addressed(&self, request: &Parts) -> Result<(), Problem> {
        dispatch::admit(self.api, request, Addressing::of(&request.headers))
    }

    /// The access that web pages have to the response to a request.
    pub fn cors(&self, request: &Parts) -> CorsPolicy {
        self.api.cors(request, request.headers.get(ORIGIN)).unwrap_or(CorsPolicy::NoOrigin)
    }

    /// Identifies the sender of a request for a page, once for all calls of [`check`](Self::check).
    /// Returns its [name prefix](crate::Caller::name_prefix).
    pub async fn identify(&self, request: &mut Parts) -> Result<String, Problem> {
        let authorization = self.sender(request).await?;
        let prefix = authorization.name_prefix().to_owned();
        request.extensions.insert(authorization);
        Ok(prefix)
    }

    pub(super) async fn sender(&self, request: &Parts) -> Result<Authorization, Problem> {
        match (request.extensions.get::<Authorization>(), self.api.authorizer()) {
            (None, Some(asked)) => Authorization::authenticate(asked.clone(), request).await,
            (known, _) => Ok(known.cloned().unwrap_or_default()),
        }
    }

    /// Checks a request for a page beside the streams: it must address this server, and the
    /// authorizer must allow the action.
    ///
    /// # Errors
    ///
    /// The error that the request would get.
    pub async fn check(
        &self,
        request: &Parts,
        action: Action,
        resource: Resource<'_>,
    ) -> Result<(), Problem> {
        self.addressed(request)?;
        let mut sender = self.sender(request).await?;
        // The page of an identified visitor needs `Read`. Other actions only select what it shows.
        sender.is_filter =
            action != Action::Read && request.extensions.get::<Authorization>().is_some();
        Ok(sender.authorize(action, resource, request).await?)
    }
}

impl std::fmt::Debug for Internals<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Internals").field("mount", self.mount).finish_non_exhaustive()
    }
}
