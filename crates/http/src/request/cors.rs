//! Headers for browsers: CORS (for `fetch` from other origins) and security headers (section 12.7).

use std::sync::LazyLock;

use axum::body::Body;
use axum::response::Response;
use http::header::{
    ACCESS_CONTROL_ALLOW_CREDENTIALS, ACCESS_CONTROL_ALLOW_HEADERS, ACCESS_CONTROL_ALLOW_METHODS,
    ACCESS_CONTROL_ALLOW_ORIGIN, ACCESS_CONTROL_EXPOSE_HEADERS, ACCESS_CONTROL_MAX_AGE,
    ACCESS_CONTROL_REQUEST_HEADERS, ALLOW, HeaderMap, HeaderName, HeaderValue,
    X_CONTENT_TYPE_OPTIONS,
};
use http::request::Parts;
use http::{Method, StatusCode, Uri};

use crate::config::LOOPBACK;
use crate::request::{host, origin};
use crate::{AllowedOrigins, HttpConfig, header};

/// The request headers that every preflight allows. A new one needs no entry, because a preflight
/// also allows those that the page requests.
const ALLOWED: &str = "content-type, content-encoding, authorization, accept, cache-control, \
     if-match, if-none-match, last-event-id, \
     stream-ttl, stream-expires-at, stream-closed, stream-seq, \
     stream-retention-max-age, stream-retention-max-messages, stream-retention-max-bytes, stream-max-bytes, \
     stream-earliest-offset, stream-forked-from, stream-fork-offset, stream-fork-sub-offset, \
     stream-incarnation, producer-id, producer-epoch, producer-seq";

/// The star allows any page, or exposes every response header. Where a page may send credentials,
/// browsers treat the star as a literal name.
const ALL: HeaderValue = HeaderValue::from_static("*");

/// The response headers of HTTP that clients read.
const EXPOSED_OF_HTTP: &str = "content-type, content-length, content-encoding, etag, location, \
     retry-after, content-range, accept-ranges, www-authenticate";

/// Every response header that clients read.
static EXPOSED: LazyLock<HeaderValue> = LazyLock::new(|| {
    header::value(format_args!("{EXPOSED_OF_HTTP}, {}", header::IN_RESPONSES.join(", ")))
});

const CROSS_ORIGIN_RESOURCE_POLICY: HeaderName =
    HeaderName::from_static("cross-origin-resource-policy");

/// The relation between the origins of page and server. Browsers set it; scripts cannot.
const SEC_FETCH_SITE: HeaderName = HeaderName::from_static("sec-fetch-site");

/// Maximum length of the header list that a preflight may request, in bytes.
const MAX_ASKED_BYTES: usize = 4096;

impl AllowedOrigins {
    fn allows(&self, origin: &str, request: &Parts) -> bool {
        let is_listed = |listed: &String| match listed.as_str() {
            LOOPBACK => is_loopback(origin),
            // Some origins are not URLs, such as `null`.
            listed => listed.eq_ignore_ascii_case(origin) || origin::is_same(listed, origin),
        };
        let allows = match self {
            Self::Any => true,
            Self::Loopback => is_loopback(origin),
            Self::These(origins) => origins.iter().any(is_listed),
        };
        allows || is_own(origin, request)
    }

    /// Whether pages of these origins may send cookies.
    fn take_credentials(&self) -> bool {
        matches!(self, Self::These(origins) if !origins.iter().any(|origin| origin == LOOPBACK))
    }
}

/// The access that a response grants to pages of other origins.
#[derive(Debug, Clone)]
pub enum CorsPolicy {
    /// Every page may read it.
    AnyOrigin,
    /// The page of this origin may read it.
    Origin(HeaderValue),
    /// The page of this origin may read it, and send cookies.
    OriginWithCredentials(HeaderValue),
    /// No page of another origin may read it, or the request was not from such a page, which would
    /// get a response of its own.
    NoOrigin,
}

impl CorsPolicy {
    /// Determines the access for a request. `None` if a page of an origin that is not allowed sends
    /// a request that changes something. The browser would send it regardless of CORS.
    pub(crate) fn of(
        request: &Parts,
        origin: Option<&HeaderValue>,
        allowed: &AllowedOrigins,
        takes_cookies: bool,
    ) -> Option<Self> {
        if *allowed == AllowedOrigins::Any {
            return Some(Self::AnyOrigin);
        }
        let Some(origin) = origin else { return Some(Self::NoOrigin) };
        let allows = origin.to_str().is_ok_and(|text| allowed.allows(text, request));
        let reads = matches!(request.method, Method::GET | Method::HEAD | Method::OPTIONS);
        match (allows, reads) {
            (true, _) if takes_cookies && allowed.take_credentials() => {
                Some(Self::OriginWithCredentials(origin.clone()))
            }
            (true, _) => Some(Self::Origin(origin.clone())),
            (false, true) => Some(Self::NoOrigin),
            (false, false) => None,
        }
    }

    /// Adds the headers that every response has, errors included.
    pub fn add_headers(self, headers: &mut HeaderMap) {
        headers.insert(header::STREAM_SERVER, const { HeaderValue::from_static("streamkeeper") });
        headers.insert(X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
        headers.insert(CROSS_ORIGIN_RESOURCE_POLICY, HeaderValue::from_static("cross-origin"));
        match self {
            Self::AnyOrigin => {
                headers.insert(ACCESS_CONTROL_ALLOW_ORIGIN, ALL);
                headers.insert(ACCESS_CONTROL_EXPOSE_HEADERS, ALL);
            }
            Self::Origin(origin) => {
                headers.insert(ACCESS_CONTROL_ALLOW_ORIGIN, origin);
                headers.insert(ACCESS_CONTROL_EXPOSE_HEADERS, ALL);
                header::add_vary(headers, "Origin");
            }
            Self::OriginWithCredentials(origin) => {
                headers.insert(ACCESS_CONTROL_ALLOW_ORIGIN, origin);
                headers.insert(ACCESS_CONTROL_ALLOW_CREDENTIALS, HeaderValue::from_static("true"));
                headers.insert(ACCESS_CONTROL_EXPOSE_HEADERS, EXPOSED.clone());
                header::add_vary(headers, "Origin");
            }
            Self::NoOrigin => {
                header::add_vary(headers, "Origin");
            }
        }
    }
}

/// Answers OPTIONS, preflight or not.
pub(crate) fn preflight(request: &HeaderMap, options: &HttpConfig) -> Response {
    let mut response = Response::new(Body::empty());
    *response.status_mut() = StatusCode::NO_CONTENT;
    let headers = response.headers_mut();
    headers.insert(ALLOW, header::METHODS);
    headers.insert(ACCESS_CONTROL_ALLOW_METHODS, header::METHODS);
    headers.insert(ACCESS_CONTROL_ALLOW_HEADERS, allowed_headers(request));
    headers.insert(ACCESS_CONTROL_MAX_AGE, HeaderValue::from_static("86400"));
    headers.insert(header::STREAM_EXTENSIONS, header::extensions(options));
    response
}

/// The headers of the protocol and those that the page requests, such as `traceparent`.
fn allowed_headers(request: &HeaderMap) -> HeaderValue {
    let asked = request.get(ACCESS_CONTROL_REQUEST_HEADERS).and_then(|asked| asked.to_str().ok());
    let asked = asked.filter(|asked| asked.len() <= MAX_ASKED_BYTES).unwrap_or_default();
    let mut allowed = ALLOWED.to_owned();
    for name in asked.split(',').map(str::trim) {
        let known = ALLOWED.split(", ").any(|known| known.eq_ignore_ascii_case(name));
        if !known && HeaderName::from_bytes(name.as_bytes()).is_ok() {
            allowed.push_str(", ");
            allowed.push_str(&name.to_ascii_lowercase());
        }
    }
    header::value(allowed)
}

/// Whether a page has the server's own origin: browsers send `Origin` with every POST.
fn is_own(origin: &str, request: &Parts) -> bool {
    // Also correct behind a proxy that changes the host.
    if request.headers.get(SEC_FETCH_SITE).is_some_and(|site| site == "same-origin") {
        return true;
    }
    let called = origin::called(&request.uri, &request.headers);
    // The scheme is the client's: a proxy may terminate TLS.
    let scheme = origin_host(origin).and_then(|uri| uri.scheme().cloned());
    let own = scheme.zip(called).map(|(scheme, called)| format!("{scheme}://{called}"));
    own.is_some_and(|own| origin::is_same(origin, &own))
}

/// Whether an origin is a loopback origin.
fn is_loopback(origin: &str) -> bool {
    origin_host(origin).is_some_and(|uri| uri.host().is_some_and(host::is_loopback))
}

/// The origin as a URL, if it is one of the web.
fn origin_host(origin: &str) -> Option<Uri> {
    let uri: Uri = origin.parse().ok()?;
    let is_web = matches!(uri.scheme_str(), Some("http" | "https"));
    (is_web && uri.host().is_some()).then_some(uri)
}

#[cfg(test)]
mod tests {
    use http::header::ORIGIN;

    use super::*;

    fn shared(method: &str, origin: &str, allowed: &AllowedOrigins) -> String {
        let request =
            http::Request::builder().method(method).uri("/s/a").header("host", "own.example");
        let request = match origin {
            "" => request,
            origin => request.header("origin", origin),
        };
        decided(request, allowed)
    }

    /// The origin that may read the response, or the code of the refusal.
    fn decided(request: http::request::Builder, allowed: &AllowedOrigins) -> String {
        let parts = request.body(()).unwrap().into_parts().0;
        match CorsPolicy::of(&parts, parts.headers.get(ORIGIN), allowed, false) {
            Some(cors_policy) => {
                let mut headers = HeaderMap::new();
                cors_policy.add_headers(&mut headers);
                let origin = headers.get(ACCESS_CONTROL_ALLOW_ORIGIN);
                origin.map_or("", |origin| origin.to_str().unwrap()).to_owned()
            }
            None => "origin_not_allowed".to_owned(),
        }
    }

    #[test]
    fn on_loopback_only_pages_of_this_machine_may_use_the_server() {
        let allowed = AllowedOrigins::Loopback;
        for origin in [
            "http://localhost:3000",
            "https://localhost",
            "http://127.0.0.1:5173",
            "http://[::1]:8080",
            "http://app.localhost:1",
            "http://own.example",
        ] {
            assert_eq!(shared("POST", origin, &allowed), origin);
            assert_eq!(shared("OPTIONS", origin, &allowed), origin);
        }
        for origin in [
            "https://evil.example",
            "null",
            "http://localhost.evil.example",
            "file://localhost",
            "http://other.example:80",
            "nonsense",
        ] {
            assert_eq!(shared("GET", origin, &allowed), "", "{origin}");
            assert_eq!(shared("OPTIONS", origin, &allowed), "", "{origin}");
            for method in ["POST", "PUT", "DELETE"] {
                assert_eq!(shared(method, origin, &allowed), "origin_not_allowed", "{origin}");
            }
        }
        assert_eq!(shared("POST", "", &allowed), "");
    }

    #[test]
    fn origins_may_be_listed_or_any() {
        let listed = AllowedOrigins::these(["https://app.example"]);
        assert_eq!(shared("POST", "https://app.example", &listed), "https://app.example");
        assert_eq!(shared("POST", "https://app.example:444", &listed), "origin_not_allowed");
        assert_eq!(shared("POST", "http://localhost", &listed), "origin_not_allowed");
        assert_eq!(shared("DELETE", "https://any.example", &AllowedOrigins::Any), "*");
        assert_eq!(shared("POST", "null", &AllowedOrigins::these(["null"])), "null");
    }

    #[test]
    fn pages_of_the_server_itself_are_known_by_target_header_or_browser() {
        let page = "https://own.example";
        let post = |uri: &str| http::Request::post(uri).header("origin", page);
        for allowed in [AllowedOrigins::Loopback, AllowedOrigins::these(["https://app.example"])] {
            for request in [
                // HTTP/2 has no `Host`.
                post("https://own.example/s/a").version(http::Version::HTTP_2),
                post("/s/a").header("host", "own.example:443"),
                // A proxy in front has another name.
                post("/s/a").header("host", "inner:4437").header("sec-fetch-site", "same-origin"),
            ] {
                assert_eq!(decided(request, &allowed), page);
            }
            for request in [
                post("https://other.example/s/a").header("host", "own.example"),
                post("/s/a").header("host", "own.example:4437"),
                post("/s/a").header("host", "inner").header("sec-fetch-site", "same-site"),
            ] {
                assert_eq!(decided(request, &allowed), "origin_not_allowed");
            }
        }
    }

    #[test]
    fn a_server_of_this_machine_may_have_a_public_url() {
        let allowed = AllowedOrigins::loopback_and(["https://streams.example/base"]);
        for origin in ["https://streams.example", "http://localhost:3000", "https://127.0.0.1"] {
            assert_eq!(shared("POST", origin, &allowed), origin);
        }
        for origin in ["http://streams.example", "https://loopback", "loopback", "null"] {
            assert_eq!(shared("POST", origin, &allowed), "origin_not_allowed", "{origin}");
        }
        assert!(!allowed.take_credentials());
    }

    #[test]
    fn a_preflight_allows_the_requested_headers() {
        let mut request = HeaderMap::new();
        let asked = "traceparent, X-My-Header,stream-seq, not a header";
        request.insert(ACCESS_CONTROL_REQUEST_HEADERS, HeaderValue::from_static(asked));
        let allowed = allowed_headers(&request);
        let allowed = allowed.to_str().unwrap();
        assert!(allowed.ends_with(", traceparent, x-my-header"), "{allowed}");
        assert!(allowed.contains("if-none-match"));
    }
}
