//! Paths below `__ds`, and the URLs for them in responses.

use http::header::HeaderValue;
use http::request::Parts;
use http::{Method, Uri};
use streamkeeper_protocol::{RESERVED_SEGMENT, StreamName};

use crate::HttpConfig;
use crate::access::Action;
use crate::request::origin;

/// A path below `__ds`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ControlRoute {
    /// The path up to and including `__ds`, as sent by the client.
    control: String,
    /// The id of the subscription, as sent by the client. Empty if the route has none.
    pub(crate) id: String,
    /// The action of the path; `None` for unknown paths.
    pub(crate) action: Option<ControlAction>,
}

/// The action of a control route.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum ControlAction {
    /// The public keys (section 6.5).
    Keys,
    /// All subscriptions. An extension, which only knows `GET`.
    Subscriptions,
    /// The subscription itself (sections 6.2 and 6.3).
    Subscription,
    /// Its explicit links (section 6.4).
    Streams,
    /// One explicit link, percent-encoded.
    Stream(String),
    /// The callback of a worker that a webhook has woken (section 7.1).
    Callback,
    /// The requests of a worker of a pull-wake subscription (section 7.2).
    Claim,
    Ack,
    Release,
    /// The request of a worker that uses holds. An extension.
    Work,
    /// The pending work. An extension.
    Backlog,
    /// An operator's retry or skip. An extension.
    Seek,
}

impl ControlRoute {
    /// Parses the control route of a URL; `None` if the first segment after the mount point is not
    /// `__ds`.
    pub(crate) fn of(uri: &Uri, mount: usize) -> Option<Self> {
        let below = uri.path().get(mount..)?.strip_prefix('/')?;
        let (first, rest) = below.split_once('/').unwrap_or((below, ""));
        if !is_reserved(first) {
            return None;
        }
        let control = uri.path()[..mount + 1 + first.len()].to_owned();
        let (id, action) = action(rest).map_or(("", None), |(id, action)| (id, Some(action)));
        Some(Self { control, id: id.to_owned(), action })
    }

    /// The id of the subscription, as sent by the client. Empty if the route has none.
    pub(crate) fn id(&self) -> &str {
        &self.id
    }

    /// The action to authorize for a request.
    pub(crate) fn access(&self, method: &Method) -> Action {
        let reads = matches!(*method, Method::GET | Method::HEAD);
        match self.action {
            Some(ControlAction::Keys) => Action::ReadKeys,
            Some(ControlAction::Subscription | ControlAction::Subscriptions) if reads => {
                Action::InspectSubscription
            }
            Some(ControlAction::Backlog) => Action::InspectSubscription,
            Some(
                ControlAction::Subscription
                | ControlAction::Streams
                | ControlAction::Stream(_)
                | ControlAction::Seek,
            ) => Action::ManageSubscription,
            Some(ControlAction::Claim | ControlAction::Work) => Action::Claim,
            Some(ControlAction::Callback | ControlAction::Ack | ControlAction::Release) => {
                Action::Acknowledge
            }
            Some(ControlAction::Subscriptions) | None => Action::Unknown,
        }
    }

    /// The URL for callbacks of workers that a webhook has woken.
    pub(crate) fn callback_url(&self, request: &Parts, options: &HttpConfig) -> String {
        self.url(request, options, &format!("subscriptions/{}/callback", self.id))
    }

    /// The URL of the public keys.
    pub(crate) fn jwks_url(&self, request: &Parts, options: &HttpConfig) -> String {
        self.url(request, options, "jwks.json")
    }

    fn url(&self, request: &Parts, options: &HttpConfig, rest: &str) -> String {
        let origin = origin::of(&request.uri, &request.headers, options).unwrap_or_default();
        format!("{origin}{}/{rest}", self.control)
    }
}

impl ControlAction {
    /// The allowed methods.
    pub(crate) fn methods(&self) -> HeaderValue {
        HeaderValue::from_static(match self {
            Self::Keys | Self::Backlog => "GET, HEAD, OPTIONS",
            Self::Subscriptions => "GET, OPTIONS",
            Self::Subscription => "GET, HEAD, PUT, DELETE, OPTIONS",
            Self::Stream(_) => "DELETE, OPTIONS",
            Self::Streams
            | Self::Callback
            | Self::Claim
            | Self::Ack
            | Self::Release
            | Self::Work
            | Self::Seek => "POST, OPTIONS",
        })
    }
}

/// Whether a segment is the reserved one, possibly percent-encoded.
fn is_reserved(segment: &str) -> bool {
    if segment.starts_with(['_', '%']) {
        let named = StreamName::from_path(segment);
        segment == RESERVED_SEGMENT || named == Err(streamkeeper_protocol::InvalidName::Reserved)
    } else {
        false
    }
}

/// Splits the path below `__ds` into the subscription id and the action.
fn action(path: &str) -> Option<(&str, ControlAction)> {
    if path == "jwks.json" {
        return Some(("", ControlAction::Keys));
    }
    if path == "subscriptions" {
        return Some(("", ControlAction::Subscriptions));
    }
    let rest = path.strip_prefix("subscriptions/")?;
    let (id, rest) = rest.split_once('/').map_or((rest, None), |(id, rest)| (id, Some(rest)));
    let action = match rest {
        _ if id.is_empty() => return None,
        None => ControlAction::Subscription,
        Some("streams") => ControlAction::Streams,
        Some("callback") => ControlAction::Callback,
        Some("claim") => ControlAction::Claim,
        Some("ack") => ControlAction::Ack,
        Some("release") => ControlAction::Release,
        Some("work") => ControlAction::Work,
        Some("backlog") => ControlAction::Backlog,
        Some("seek") => ControlAction::Seek,
        Some(rest) => match rest.strip_prefix("streams/") {
            Some(stream) if !stream.is_empty() => ControlAction::Stream(stream.to_owned()),
            _ => return None,
        },
    };
    Some((id, action))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn route(path: &'static str) -> Option<ControlRoute> {
        ControlRoute::of(&Uri::from_static(path), "/v1/stream".len())
    }

    #[test]
    fn everything_below_the_reserved_segment_is_a_control_route() {
        for path in [
            "/v1/stream/__ds",
            "/v1/stream/__ds/",
            "/v1/stream/__ds/x",
            "/v1/stream/__ds/subscriptions/",
            "/v1/stream/__ds/subscriptions//claim",
            "/v1/stream/__ds/subscriptions/a/x",
            "/v1/stream/__ds/subscriptions/a/streams/",
            "/v1/stream/__ds/jwks.json/",
            "/v1/stream/%5F_ds/x",
            "/v1/stream/__ds%2Fsubscriptions%2Fa",
        ] {
            assert_eq!(route(path).unwrap_or_else(|| panic!("{path}")).action, None, "{path}");
        }
        for path in ["/v1/stream/a", "/v1/stream/__dsx", "/v1/stream/_a/__ds", "/v1/stream//__ds/x"]
        {
            assert_eq!(route(path), None, "{path}");
        }
    }

    #[test]
    fn actions_are_read() {
        for (path, id, action) in [
            ("/v1/stream/__ds/jwks.json", "", ControlAction::Keys),
            ("/v1/stream/__ds/subscriptions", "", ControlAction::Subscriptions),
            ("/v1/stream/__ds/subscriptions/a%20b", "a%20b", ControlAction::Subscription),
            ("/v1/stream/%5f%5fds/subscriptions/a", "a", ControlAction::Subscription),
            ("/v1/stream/__ds/subscriptions/a/streams", "a", ControlAction::Streams),
            (
                "/v1/stream/__ds/subscriptions/a/streams/b/c",
                "a",
                ControlAction::Stream("b/c".into()),
            ),
            (
                "/v1/stream/__ds/subscriptions/a/streams/b%2Fc",
                "a",
                ControlAction::Stream("b%2Fc".into()),
            ),
            ("/v1/stream/__ds/subscriptions/a/callback", "a", ControlAction::Callback),
            ("/v1/stream/__ds/subscriptions/a/claim", "a", ControlAction::Claim),
            ("/v1/stream/__ds/subscriptions/a/ack", "a", ControlAction::Ack),
            ("/v1/stream/__ds/subscriptions/a/release", "a", ControlAction::Release),
        ] {
            let found = route(path).unwrap();
            assert_eq!((found.id.as_str(), found.action), (id, Some(action)), "{path}");
        }
    }

    #[test]
    fn urls_are_those_that_the_client_used_unless_configured() {
        let uri = Uri::from_static("/deep/v1/__ds/subscriptions/a%20b");
        let route = ControlRoute::of(&uri, "/deep/v1".len()).unwrap();
        let request =
            http::Request::put(uri).header("host", "h:1").body(()).unwrap().into_parts().0;
        let mut options = HttpConfig::default();
        assert_eq!(
            route.callback_url(&request, &options),
            "http://h:1/deep/v1/__ds/subscriptions/a%20b/callback"
        );
        options.public_url = Some("https://streams.example/x".to_owned());
        assert_eq!(
            route.jwks_url(&request, &options),
            "https://streams.example/x/deep/v1/__ds/jwks.json"
        );
    }
}
