//! Quotas and rates of a live append: each piece counts like an append.

use std::time::Duration;

use http::Method;
use streamkeeper::server::ServerExt;
use streamkeeper::{LiveAppendRequest, Offset, StreamName};
use tokio::time::{Instant, timeout};

use super::ADVICE;
use super::body::{PIECE_BYTES, expired};
use crate::request::lease::Lease;
use crate::request::target::Target;
use crate::{Action, Api, Denied, Problem, Reservation, Resource};

/// Maximum time for which a small piece waits for its writer's rate. Then it is refused. Larger
/// pieces wait longer in proportion.
const RATE_TIMEOUT: Duration = Duration::from_secs(60);

/// The sender of a live append.
pub(super) struct Admission {
    name: StreamName,
    /// The request, which a later authorizer needs too.
    target: Box<Target>,
}

impl Admission {
    pub(super) fn new(target: Target, name: StreamName) -> Self {
        Self { name, target: Box::new(target.detached()) }
    }

    pub(super) fn lease(&self, api: &Api) -> Lease {
        Lease::new(api, &self.target.authorization)
    }

    /// Checks a piece of the body by its size. Waits if the sender is too fast.
    pub(super) async fn admit(&mut self, api: &Api, bytes: usize) -> Result<Reservation, Problem> {
        let Target { request, authorization, .. } = &mut *self.target;
        if authorization.is_outdated(api) {
            *authorization = authorization.current(api, request).await?.into_owned();
        }
        if !authorization.is_checked() {
            return Ok(None);
        }
        let action = match request.method {
            Method::PUT => Action::Create,
            _ => Action::Append,
        };
        let admit = || authorization.admit_body(action, &self.name, request, bytes);
        let mut admitted = admit();
        let deadline = Instant::now() + RATE_TIMEOUT * bytes.div_ceil(PIECE_BYTES).max(1) as u32;
        while let Err(Denied::TooMany { retry_after, .. }) = admitted
            && Instant::now() + retry_after < deadline
        {
            let retry_after = retry_after.max(Duration::from_millis(1));
            if timeout(retry_after, api.keeper.live_requests_end()).await.is_ok() {
                break;
            }
            authorization.check_valid(api).map_err(|_| expired(ADVICE))?;
            admitted = admit();
        }
        admitted?;
        let stream = Resource::Stream(&self.name);
        Ok(authorization.reserve(Action::Append, stream, request, bytes).await?)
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
