//! Authorizes requests. All routes go through this module.

use crate::access::{Action, Resource};
use crate::request::target::{Destination, Target};
use crate::write::put;
use crate::{Api, Closure, Operation, Problem};

/// Whether a request is certainly allowed, as most are, so that the async [`check`] is not needed.
pub(crate) fn allows(target: &Target, destination: &Destination) -> bool {
    let Target { request, authorization, .. } = target;
    let action = action(target.operation);
    match destination {
        _ if !authorization.is_checked() => true,
        // A creation can need several permissions.
        Destination::Stream(name) if action != Action::Create => {
            authorization.allows(action, Resource::Stream(name), request)
        }
        _ => false,
    }
}

/// Authorizes a request as far as its head determines the action.
pub(crate) async fn check(
    api: &Api,
    target: &Target,
    destination: &Destination,
) -> Result<(), Problem> {
    let Target { request, authorization, .. } = target;
    match destination {
        Destination::Stream(name) => {
            let action = action(target.operation);
            authorization.authorize(action, Resource::Stream(name), request).await?;
            if action != Action::Create {
                return Ok(());
            }
            // The fork makes the data of its source readable.
            let Some(source) = put::fork_source(target, &api.options)? else { return Ok(()) };
            Ok(authorization.authorize(Action::Fork, Resource::Stream(&source), request).await?)
        }
        Destination::Listing(query) => {
            let Some(prefix) = &query.prefix else {
                return check_any(target, &query.streams).await;
            };
            let prefix = format!("{}{prefix}", target.prefix);
            Ok(authorization
                .authorize(Action::List, Resource::Streams { prefix: &prefix }, request)
                .await?)
        }
        Destination::Deleted(scope) => {
            let prefix = scope.prefix(target);
            let streams = Resource::Streams { prefix: &prefix };
            Ok(authorization.authorize(action(target.operation), streams, request).await?)
        }
        Destination::Batch => {
            let streams = Resource::Streams { prefix: &target.prefix };
            Ok(authorization.authorize(Action::Batch, streams, request).await?)
        }
        Destination::Control(route) => {
            let action = route.access(&request.method);
            Ok(authorization.authorize(action, Resource::Subscription(route.id()), request).await?)
        }
    }
}

/// Checks whether the caller may read any of the streams. Each of them is checked again when it is
/// read.
async fn check_any(target: &Target, streams: &[String]) -> Result<(), Problem> {
    let mut refused = None;
    for stream in streams {
        let name = target.full_name(stream)?;
        let stream = Resource::Stream(&name);
        match target.authorization.authorize(Action::Read, stream, &target.request).await {
            Ok(()) => return Ok(()),
            Err(denied) => refused = Some(denied),
        }
    }
    refused.map_or(Ok(()), |denied| Err(denied.into()))
}

/// The action of an operation on one stream.
pub(super) fn action(operation: Operation) -> Action {
    match operation {
        Operation::Read | Operation::LongPoll | Operation::Sse | Operation::Raw => Action::Read,
        Operation::Head => Action::Inspect,
        Operation::Create { .. } => Action::Create,
        Operation::Append { closure: Closure::None, .. } => Action::Append,
        Operation::Append { closure: Closure::After, .. } => Action::AppendAndClose,
        Operation::Append { closure: Closure::Only, .. } => Action::Close,
        Operation::Trim | Operation::Erase | Operation::ErasePrefix | Operation::Delete => {
            Action::Delete
        }
        Operation::List | Operation::Follow => Action::List,
        Operation::Preflight | Operation::Control | Operation::Unknown => Action::Unknown,
    }
}
