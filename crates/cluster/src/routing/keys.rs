//! Idempotency keys during a rolling upgrade. Nodes up to 0.3.0 ignore the header, so they would
//! store a repeated append again.

use axum::response::Response;
use http::request::Parts;
use streamkeeper_http::server::{has_idempotency_key, withdraw_idempotency_keys};

use crate::node::Node;

impl Node {
    /// Whether a request has a key that another node would ignore.
    pub(super) fn would_lose_key(&self, request: &Parts, receiver: &str) -> bool {
        has_idempotency_key(&request.headers)
            && self.state(|state, now| state.roster.ignoring_keys(now).any(|node| node == receiver))
    }

    /// Removes the extension from a response while an older node runs. The client's next request
    /// may reach that node directly.
    pub(super) fn correct_extensions(&self, response: &mut Response) {
        withdraw_idempotency_keys(response.headers_mut(), || {
            self.state(|state, now| state.roster.ignoring_keys(now).next().is_some())
        });
    }
}
