//! Authorizes requests. All routes go through this module.

use http::Method;
use http::header::{CONTENT_LENGTH, TRANSFER_ENCODING};
use http::request::Parts;
use streamkeeper::StreamName;

use crate::access::{Action, Resource};
use crate::request::list_query::{GroupQuery, ListQuery};
use crate::request::target::{Destination, Target};
use crate::write::{post, put, trim};
use crate::{Api, Problem};

/// Whether a request is certainly allowed, as most are, so that the async [`check`] is not needed.
pub(crate) fn allows(target: &Target, destination: &Destination) -> bool {
    let Target { request, authorization, .. } = target;
    match destination {
        _ if !authorization.is_checked() => true,
        // A creation can need several permissions.
        Destination::Stream(name) if request.method != Method::PUT => {
            authorization.allows(stream_action(request), Resource::Stream(name), request)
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
            let action = stream_action(request);
            authorization.authorize(action, Resource::Stream(name), request).await?;
            if action != Action::Create {
                return Ok(());
            }
            // The fork makes the data of its source readable.
            let Some(source) = put::fork_source(target, &api.options)? else { return Ok(()) };
            Ok(authorization.authorize(Action::Fork, Resource::Stream(&source), request).await?)
        }
        Destination::Listing(ListQuery {
            group: Some(GroupQuery { prefix: None, streams, .. }),
            ..
        }) => check_any(target, streams).await,
        Destination::Listing(query) => {
            let prefix = format!("{}{}", target.prefix, query.prefix);
            Ok(authorization
                .authorize(Action::List, Resource::Streams { prefix: &prefix }, request)
                .await?)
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
        let name = StreamName::new(&format!("{}{stream}", target.prefix))?;
        let stream = Resource::Stream(&name);
        match target.authorization.authorize(Action::Read, stream, &target.request).await {
            Ok(()) => return Ok(()),
            Err(denied) => refused = Some(denied),
        }
    }
    refused.map_or(Ok(()), |denied| Err(denied.into()))
}

fn stream_action(request: &Parts) -> Action {
    match request.method {
        Method::GET => Action::Read,
        Method::HEAD => Action::Inspect,
        Method::PUT => Action::Create,
        Method::POST if !post::is_closed(&request.headers) => Action::Append,
        Method::POST if has_no_body(request) => Action::Close,
        Method::POST => Action::AppendAndClose,
        Method::DELETE => Action::Delete,
        _ if trim::is_asked(&request.method, &request.headers) => Action::Delete,
        _ => Action::Unknown,
    }
}

/// Whether the headers exclude a body. Without a `Content-Length`, a body may follow.
fn has_no_body(request: &Parts) -> bool {
    let length = request.headers.get(CONTENT_LENGTH);
    length.is_some_and(|length| length == "0") && !request.headers.contains_key(TRANSFER_ENCODING)
}
