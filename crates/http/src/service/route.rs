//! Finds the operation and the resource of a request.

use http::request::Parts;
use streamkeeper::StreamName;
use streamkeeper_protocol::batch_request::BATCH_PATH;

use crate::api::AccessKind;
use crate::request::authorization::Authorization;
use crate::request::control_route::ControlRoute;
use crate::request::idempotency_key;
use crate::request::query::Query;
use crate::request::target::{Destination, ErasureScope, Target};
use crate::write::erase;
use crate::{Api, Operation, Problem};

/// Classifies a request, and finds its resource. The stream name starts `mount` bytes into the
/// path. The target is boxed, because it is passed through many functions.
pub(super) fn route(
    api: &Api,
    request: Parts,
    mount: usize,
    authorization: Authorization,
) -> (Box<Target>, Result<Destination, Problem>) {
    let operation = Operation::Unknown;
    let prefix = String::new();
    let mut target = Box::new(Target { request, operation, mount, prefix, authorization });
    let destination = classify(api, &mut target);
    (target, destination)
}

/// Sets the operation and the prefix of a target from its request, and finds its resource.
pub(super) fn classify(api: &Api, target: &mut Target) -> Result<Destination, Problem> {
    let request = &target.request;
    target.operation = Operation::of(&request.method, &request.uri, &request.headers);
    target.authorization.is_confined = api.kind == AccessKind::Confined;
    target.prefix = api.names.of(request, target.authorization.name_prefix())?;
    let destination = destination(api, target)?;
    idempotency_key::check(&target.request.method, target.operation, target.headers())?;
    Ok(destination)
}

fn destination(api: &Api, target: &mut Target) -> Result<Destination, Problem> {
    let Parts { uri, headers, .. } = &target.request;
    let below = &uri.path()[target.mount..];
    if let Some(route) = ControlRoute::of(uri, target.mount) {
        target.operation = Operation::Control;
        check_confinement(api, target.operation)?;
        if api.options.batch && below == BATCH_PATH {
            return Ok(Destination::Batch);
        }
        // Subscriptions use full stream names and could match streams with other prefixes.
        let route = target.prefix.is_empty().then_some(route);
        return route.map(Destination::Control).ok_or_else(Problem::nothing_here);
    }
    let path = below.trim_prefix('/');
    // `a/` is also the name of a stream, so a request for a folder has to say so. Erasing what is
    // deleted need not, because the folder includes that stream.
    match target.operation.of_folder() {
        Operation::ErasePrefix if erase::is_of_folder(headers, path)? => {
            check_confinement(api, Operation::ErasePrefix)?;
            target.operation = Operation::ErasePrefix;
            return Ok(Destination::Deleted(ErasureScope::Folder(folder(path)?)));
        }
        Operation::ErasePrefix if path.is_empty() => {
            check_confinement(api, Operation::ErasePrefix)?;
            target.operation = Operation::ErasePrefix;
            // A final star only marks the end, so the grant must cover the text before it.
            let prefix = Query::prefix_of(uri).trim_end_matches('*').to_owned();
            return Ok(Destination::Deleted(ErasureScope::Query(prefix)));
        }
        operation @ (Operation::List | Operation::Follow)
            if path.is_empty() || Query::is_of_folder(uri) =>
        {
            check_confinement(api, operation)?;
            let query = Query::parse(operation, uri)?;
            // Following streams by name lists nothing.
            if api.options.listing || query.prefix.is_none() {
                target.operation = operation;
                target.prefix.push_str(&folder(path)?);
                return Ok(Destination::Listing(Box::new(query)));
            }
            if Query::is_of_folder(uri) {
                return Err(Problem::no_listing(api.program));
            }
        }
        _ => {}
    }
    check_confinement(api, target.operation)?;
    target.name(path).map(Destination::Stream)
}

/// The beginning of the names in the folder at a path. Some gateways drop its last slash.
fn folder(path: &str) -> Result<String, Problem> {
    if path.is_empty() {
        return Ok(String::new());
    }
    let name = StreamName::from_path(path)?;
    let name = name.as_str();
    Ok(format!("{}/", name.trim_suffix('/')))
}

fn check_confinement(api: &Api, operation: Operation) -> Result<(), Problem> {
    match operation.beyond_path() {
        Some(refused) if api.kind == AccessKind::Confined => {
            Err(Problem::confined_to_path(refused, api.program))
        }
        _ => Ok(()),
    }
}
