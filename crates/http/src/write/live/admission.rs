//! Quotas and rates of a live append: each piece counts like an append.

use std::time::Duration;

use http::request::Parts;
use http::{HeaderValue, Method};
use streamkeeper::server::ServerExt;
use streamkeeper::{LiveAppendRequest, Offset, StreamName};
use tokio::time::{Instant, timeout};

use super::body::{PIECE_BYTES, expired};
use crate::request::authorization::Authorization;
use crate::request::lease::Lease;
use crate::request::target::Target;
use crate::{Action, Api, Denied, Problem, Reservation, Resource};

/// Maximum time for which a small piece waits for its writer's rate. Then it is refused. Larger
/// pieces wait longer in proportion.
const RATE_PATIENCE: Duration = Duration::from_secs(60);

/// The sender of a live append.
pub(super) struct Admission {
    authorization: Authorization,
    name: StreamName,
    /// The request, if the authorizer looks at it.
    request: Option<Box<Parts>>,
}

impl Admission {
    pub(super) fn new(target: Target, name: StreamName) -> Self {
        let Target { request, authorization, .. } = target;
        let request = authorization.is_checked().then(|| Box::new(detached(request)));
        Self { authorization, name, request }
    }

    pub(super) fn lease(&self, api: &Api) -> Lease {
        Lease::new(api, &self.authorization)
    }

    /// Checks a piece of the body by its size. Waits if the sender is too fast.
    pub(super) async fn admit(&self, api: &Api, bytes: usize) -> Result<Reservation, Problem> {
        let Some(request) = &self.request else { return Ok(None) };
        let action = match request.method {
            Method::PUT => Action::Create,
            _ => Action::Append,
        };
        let admit = || self.authorization.admit_body(action, &self.name, request, bytes);
        let mut admitted = admit();
        let deadline = Instant::now() + RATE_PATIENCE * bytes.div_ceil(PIECE_BYTES).max(1) as u32;
        while let Err(Denied::TooMany { retry_after, .. }) = admitted
            && Instant::now() + retry_after < deadline
        {
            let retry_after = retry_after.max(Duration::from_millis(1));
            if timeout(retry_after, api.keeper.live_requests_end()).await.is_ok() {
                break;
            }
            self.authorization.check_valid(api).map_err(|_| expired())?;
            admitted = admit();
        }
        admitted?;
        let stream = Resource::Stream(&self.name);
        Ok(self.authorization.reserve(Action::Append, stream, request, bytes).await?)
    }
}

/// Limits a `PUT` to the first messages of its new stream, which ends at `tail`, unless its sender
/// may also append: another writer's message then ends the request.
pub(super) async fn limit_creator(
    request: LiveAppendRequest,
    target: &Target,
    name: &StreamName,
    tail: Offset,
) -> LiveAppendRequest {
    let action = if request.close { Action::AppendAndClose } else { Action::Append };
    if target.authorization.may(action, name, &target.request).await {
        request
    } else {
        request.if_match(tail)
    }
}

/// Copies the head of a request out of the connection's read buffer, which it would keep in memory.
fn detached(mut request: Parts) -> Parts {
    if let Ok(uri) = request.uri.to_string().parse() {
        request.uri = uri;
    }
    for value in request.headers.values_mut() {
        if let Ok(copy) = HeaderValue::from_bytes(value.as_bytes()) {
            *value = copy;
        }
    }
    request
}
