//! Sends one request `work`, and decides whether its failure is final.

use std::time::Duration;

use http::{Method, StatusCode};

use super::WorkerExit;
use super::wire::{Body, Response};
use crate::request::{Call, Repeatable};
use crate::subscriptions::support::announces_holds;
use crate::subscriptions::{Subscription, SubscriptionError, SubscriptionInfo, parse};
use crate::{RequestContext, RequestError};

/// The reason why a request has no response.
#[derive(Debug)]
pub(super) enum Failure {
    /// The next request may succeed.
    Temporary(SubscriptionError),
    Final(WorkerExit),
}

/// `None` if the server has ended the request without an answer.
pub(super) type Answer = Result<Option<Response>, Failure>;

/// Creates the request. `has_connected`: the server has answered an earlier one.
pub(super) fn call(
    subscription: &Subscription,
    body: &Body<'_>,
    timeout: Duration,
    has_connected: bool,
) -> Result<Call, RequestError> {
    let mut call = subscription.with_body(Method::POST, "/work", None, body)?;
    call.timeout = timeout;
    call.repeatable = Repeatable::IfNotExecuted;
    call.expected.member = Some("held");
    call.expected.subscription = None;
    // A proxy that has let a request pass is not refusing the credential for good.
    call.expected.is_endless = has_connected;
    Ok(call)
}

/// Sends the request once. The client of `subscription` must not retry.
pub(super) async fn send(subscription: &Subscription, call: &Call) -> Answer {
    let error = match subscription.send(call).await {
        Ok(response) if response.status == StatusCode::NO_CONTENT => return Ok(None),
        Ok(response) => return parse(call, &response).map(Some).map_err(Failure::Temporary),
        Err(error) => error,
    };
    let is_temporary = match &error {
        SubscriptionError::Conflict { code, .. } => code.as_deref() == Some("stale_request"),
        SubscriptionError::Request(RequestError::Protocol { .. }) => true,
        error => error.is_retryable(),
    };
    // Another server's refusal of an unknown request looks like that of a proxy.
    let may_be_other_server = !call.expected.is_endless
        && matches!(&error, SubscriptionError::Request(RequestError::Network { source, .. })
            if source.is_from_proxy());
    if (!is_temporary || may_be_other_server)
        && let Some(exit) = diagnose(subscription, call.context()).await
    {
        return Err(Failure::Final(exit));
    }
    Err(if is_temporary { Failure::Temporary(error) } else { Failure::Final(error.into()) })
}

/// Reads the subscription, to learn whether it can have workers at all.
async fn diagnose(subscription: &Subscription, context: RequestContext) -> Option<WorkerExit> {
    let mut call = subscription.call(Method::GET, "");
    call.expected.member = Some("id");
    let response = match subscription.send(&call).await {
        Ok(response) => response,
        Err(missing @ SubscriptionError::NotFound { .. }) => return Some(missing.into()),
        Err(_) => return None,
    };
    let info: SubscriptionInfo = parse(&call, &response).ok()?;
    if info.kind != "pull-wake" {
        return Some(WorkerExit::NotPullWake(info.id));
    }
    (!announces_holds(&response)).then_some(WorkerExit::NoHolds { context })
}
