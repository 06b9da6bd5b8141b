//! Tells a client that looks for the base path how the server has read its URL.
//!
//! Only the server knows where a name begins. And only its id shows whether a proxy sends two URLs
//! to the same server, so that the listing at one of them covers the streams at the other.

use futures::FutureExt;
use http::{Method, Request};
use streamkeeper::server::ServerExt;

use super::ResponseFuture;
use crate::{Api, header};

/// Whether a request is the probe for a base path.
pub(super) fn is_probe<B>(request: &Request<B>) -> bool {
    request.uri().query() == Some("limit=0") && request.method() == Method::GET
}

/// The value of `Stream-Route` for a path whose name begins after `mount` bytes.
pub(super) fn route(api: &Api, mount: usize, path: &str) -> String {
    let id = api.id.get_or_init(|| api.keeper.random());
    let (base_path, rest) = path.split_at(mount);
    format!("{id:016x} {base_path}/ /{}", rest.strip_prefix('/').unwrap_or(rest))
}

/// Adds `Stream-Route` to a response, whatever its status.
pub(super) fn with_route(response: ResponseFuture, route: String) -> ResponseFuture {
    ResponseFuture::later(response.map(|response| {
        let Ok(mut response) = response;
        response.headers_mut().insert(header::STREAM_ROUTE, header::value(route));
        response
    }))
}
