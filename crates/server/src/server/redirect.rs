//! The listener of --redirect-listen: sends clients without TLS to the one with it.

use std::sync::Arc;

use axum::Router;
use axum::extract::State;
use axum::response::{IntoResponse, Response};
use http::header::{CACHE_CONTROL, HOST, LOCATION};
use http::uri::Authority;
use http::{HeaderMap, HeaderValue, StatusCode, Uri};

/// The server that clients are redirected to.
struct Target {
    /// The port of the listener with TLS.
    port: u16,
    /// The URL that clients know the server by, if it is configured.
    public_url: Option<String>,
}

/// Redirects every request to the listener with TLS.
pub(crate) fn router(port: u16, public_url: Option<String>) -> Router {
    Router::new().fallback(redirect).with_state(Arc::new(Target { port, public_url }))
}

async fn redirect(State(target): State<Arc<Target>>, uri: Uri, headers: HeaderMap) -> Response {
    // The authority of the target overrides `Host` (RFC 9112, section 3.2.2).
    let host = uri.authority().map(Authority::as_str);
    let host = host.or_else(|| headers.get(HOST).and_then(|host| host.to_str().ok()));
    let location =
        target.location(&uri, host).and_then(|url| HeaderValue::try_from(url.into_bytes()).ok());
    let Some(location) = location else { return StatusCode::BAD_REQUEST.into_response() };
    // Status 308 preserves the method. A cached redirect could outlive the configuration.
    let headers = [(LOCATION, location), (CACHE_CONTROL, HeaderValue::from_static("no-store"))];
    (StatusCode::PERMANENT_REDIRECT, headers).into_response()
}

impl Target {
    fn location(&self, uri: &Uri, host: Option<&str>) -> Option<String> {
        let path = uri.path_and_query().map_or("/", |path| path.as_str());
        if let Some(url) = &self.public_url {
            return Some(format!("{url}{path}"));
        }
        let host: Authority = host?.parse().ok()?;
        let port = if self.port == 443 { String::new() } else { format!(":{}", self.port) };
        Some(format!("https://{}{port}{path}", host.host()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_way_leads_to_the_same_path_of_the_same_host() {
        let location = |port, url: Option<&str>, host| {
            let target = Target { port, public_url: url.map(str::to_owned) };
            target.location(&Uri::from_static("/v1/stream/a?offset=-1"), host)
        };
        let to = |begin: &str| Some(format!("{begin}/v1/stream/a?offset=-1"));
        assert_eq!(location(443, None, Some("a.example:80")), to("https://a.example"));
        assert_eq!(location(4437, None, Some("[::1]")), to("https://[::1]:4437"));
        assert_eq!(location(4437, Some("https://b.example"), None), to("https://b.example"));
        assert_eq!(location(443, None, Some("a b")), None);
        assert_eq!(location(443, None, None), None);
    }
}
