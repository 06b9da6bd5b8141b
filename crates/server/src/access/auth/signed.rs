//! The operation that a signed URL covers, where its method, path and query leave a choice.

use http::Method;
use http::request::Parts;
use streamkeeper::protocol::header::stream_closed;
use streamkeeper::protocol::{InvalidPrefix, Prefix};
use streamkeeper_auth::signed_url::LIVE;
use streamkeeper_http::{Access, Action, Resource};

use crate::config::routes::DEFAULT_BASE_PATHS;

/// Prefix of the parameters by which a URL prescribes a header: `ds-header-stream-closed=true`.
const HEADER: &str = "ds-header-";

/// The refusal of a request whose body selects what it does.
pub(super) const BODY: &str =
    "a signature does not cover the body of this request: send a key or a token instead";

/// Whether a request to the admin API or about a subscription has a body that selects what it does.
pub(super) fn depends_on_body(request: &Parts) -> bool {
    matches!(request.method, Method::PUT | Method::POST | Method::PATCH)
}

/// Whether a path and its [`twin`] always name the same stream: no other base path has either.
pub(super) fn has_page_paths(base_paths: &[String]) -> bool {
    let interferes = |path: &String| path.is_empty() || twin(path).is_some();
    base_paths.iter().any(|path| path == DEFAULT_BASE_PATHS[0])
        && !base_paths.iter().any(interferes)
}

/// The path of a stream for that of its web page, and the reverse. The page's script reads the
/// stream with the signature of the page.
pub(super) fn twin(path: &str) -> Option<String> {
    let [stream, page] = DEFAULT_BASE_PATHS;
    let swap = |from, to| Some(format!("{to}/{}", path.strip_prefix(from)?.strip_prefix('/')?));
    swap(stream, page).or_else(|| swap(page, stream))
}

/// The reason why the signature in the URL of a request does not cover an access; `None` if it
/// does.
pub(super) fn uncovered(access: &Access<'_>) -> Option<String> {
    let Access { request, action, resource, .. } = *access;
    // Decoded like the signed text, so that no spelling hides a parameter.
    let parameters = form_urlencoded::parse(request.uri.query().unwrap_or_default().as_bytes());
    let has = |wanted: &str| parameters.into_iter().any(|(name, _)| name == wanted);
    for (name, value) in parameters {
        let Some(header) = name.strip_prefix(HEADER) else { continue };
        if !request.headers.get_all(header).iter().map(|one| one.as_bytes()).eq([value.as_bytes()])
        {
            return Some(format!("the URL is signed for the header `{header}: {value}`"));
        }
    }
    if let Some(unbounded) = unbounded_prefix(access) {
        return Some(format!("the URL is signed for too many names: {unbounded}"));
    }
    let needs = |header: &str| {
        (!has(&format!("{HEADER}{header}"))).then(|| {
            format!("the URL is not signed for the header {header}: sign it with the parameter {HEADER}{header}=VALUE")
        })
    };
    // A live append that is aborted keeps its messages, and does not close the stream.
    let closed = request.headers.get("stream-closed").filter(|_| has("ds-header-stream-closed"));
    let may_stay_open = request.headers.contains_key("stream-append")
        && closed.is_some_and(|value| stream_closed(value.as_bytes()));
    match action {
        Action::Batch => Some(BODY.to_owned()),
        Action::Fork => needs("stream-forked-from"),
        Action::EraseInherited => Some("the URL is signed for the fork, not for its source".into()),
        Action::Create | Action::AppendAndClose if may_stay_open => needs("stream-append"),
        Action::Append | Action::AppendAndClose if request.method == Method::PUT => {
            needs("stream-append")
        }
        Action::Close | Action::AppendAndClose => needs("stream-closed"),
        Action::Delete => {
            let names = request.headers.keys().map(|name| name.as_str());
            // The incarnation only restricts.
            names
                .filter(|name| name.starts_with("stream-") && *name != "stream-incarnation")
                .find_map(needs)
        }
        // A listing refuses `stream`, so such a URL has only one use.
        Action::List if matches!(resource, Resource::Streams { .. }) && !has("stream") => {
            let follows = streamkeeper_http::server::follows_streams(request);
            let detail =
                "the URL is signed either to list streams, or with live=sse to follow them";
            (follows != has(LIVE)).then(|| detail.to_owned())
        }
        Action::ManageSubscription if depends_on_body(request) => Some(BODY.to_owned()),
        _ => None,
    }
}

/// The fault of a prefix that hands out names or messages, and does not end with `/`. Applications
/// build it from an id, so `users/1` would include `users/12`, and a missing id everything.
fn unbounded_prefix(access: &Access<'_>) -> Option<InvalidPrefix> {
    let (Action::List | Action::ListAll, Resource::Streams { prefix }) =
        (access.action, access.resource)
    else {
        return None;
    };
    let query = access.request.uri.query().unwrap_or_default();
    let given = form_urlencoded::parse(query.as_bytes()).find(|(name, _)| name == "prefix");
    Prefix::folder(given.as_ref().map_or(prefix, |(_, value)| value)).err()
}
