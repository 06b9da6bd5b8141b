//! The origin of the URLs that the server returns: the part before the path.

use http::Uri;
use http::header::{FORWARDED, HOST, HeaderMap, HeaderName};

use crate::HttpConfig;
use crate::request::host;

static X_FORWARDED_PROTO: HeaderName = HeaderName::from_static("x-forwarded-proto");
static X_FORWARDED_HOST: HeaderName = HeaderName::from_static("x-forwarded-host");

/// The public URL if one is configured, otherwise the scheme and host that the client used. `None`
/// if the client sent neither.
pub(crate) fn of(uri: &Uri, headers: &HeaderMap, options: &HttpConfig) -> Option<String> {
    if let Some(public) = &options.public_url {
        return Some(public.clone());
    }
    let forwarded =
        if options.trust_forwarded { Forwarded::of(headers) } else { Forwarded::default() };
    let scheme = forwarded.scheme.or(options.https.then_some("https")).or(uri.scheme_str());
    let scheme = scheme.unwrap_or("http");
    let host = forwarded.host.as_deref().or(called(uri, headers))?;
    Some([scheme, "://", host].concat())
}

/// The host and port of a request. The authority of the request target overrides `Host` (RFC 9112,
/// section 3.2.2). HTTP/2 has only the authority.
pub(crate) fn called<'a>(uri: &'a Uri, headers: &'a HeaderMap) -> Option<&'a str> {
    let target = uri.authority().map(|authority| authority.as_str());
    // Without user information.
    let target = target.and_then(|authority| authority.rsplit('@').next());
    target.or_else(|| text(headers, &HOST))
}

/// The path of a URL that begins with an origin. A missing port means the default port of the
/// scheme.
pub(crate) fn path_on<'a>(url: &'a str, origin: &str) -> Option<&'a str> {
    // A public URL may have a path of its own.
    let (_, own_path) = split(origin)?;
    let (_, path) = split(url)?;
    path.strip_prefix(own_path).filter(|path| is_same(url, origin) && !path.is_empty())
}

/// Whether two URLs have the same scheme, host and port.
pub(crate) fn is_same(url: &str, other: &str) -> bool {
    split(url).zip(split(other)).is_some_and(|((one, _), (other, _))| one == other)
}

/// The normalized origin of a URL, and its path.
fn split(url: &str) -> Option<(String, &str)> {
    let (scheme, rest) = url.split_once("://")?;
    let (authority, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
    let default = if scheme.eq_ignore_ascii_case("https") { ":443" } else { ":80" };
    let authority = authority.trim_suffix(default);
    Some((format!("{scheme}://{authority}").to_ascii_lowercase(), path))
}

/// The original scheme and host of a request, as reported by a proxy. The first element of each
/// list counts: it was written by the proxy nearest to the client. Values other than `http`,
/// `https` and valid hosts are ignored.
#[derive(Debug, Default, PartialEq, Eq)]
struct Forwarded {
    scheme: Option<&'static str>,
    host: Option<String>,
}

impl Forwarded {
    fn of(headers: &HeaderMap) -> Self {
        let standard = text(headers, &FORWARDED).map_or_default(Self::standard);
        let first = |name| text(headers, name).and_then(|list| list.split(',').next());
        Self {
            scheme: standard.scheme.or_else(|| first(&X_FORWARDED_PROTO).and_then(scheme)),
            host: standard.host.or_else(|| first(&X_FORWARDED_HOST).and_then(checked_host)),
        }
    }

    /// Reads `Forwarded` (RFC 7239).
    fn standard(list: &str) -> Self {
        let mut forwarded = Self::default();
        let first = unquoted(list, ',').next().unwrap_or_default();
        for (name, value) in unquoted(first, ';').filter_map(|pair| pair.split_once('=')) {
            let value = value.trim().trim_matches('"');
            match name.trim().to_ascii_lowercase().as_str() {
                "proto" => forwarded.scheme = scheme(value),
                "host" => forwarded.host = checked_host(value),
                _ => {}
            }
        }
        forwarded
    }
}

/// Splits a list at its separators, except for those in quoted strings.
fn unquoted(text: &str, separator: char) -> impl Iterator<Item = &str> {
    let mut is_quoted = false;
    let mut is_escaped = false;
    text.split(move |c| {
        let ends_or_begins = c == '"' && !is_escaped;
        is_escaped = is_quoted && c == '\\' && !is_escaped;
        is_quoted ^= ends_or_begins;
        c == separator && !is_quoted
    })
}

fn text<'a>(headers: &'a HeaderMap, name: &HeaderName) -> Option<&'a str> {
    headers.get(name).and_then(|value| value.to_str().ok())
}

fn scheme(text: &str) -> Option<&'static str> {
    match text.trim().to_ascii_lowercase().as_str() {
        "http" => Some("http"),
        "https" => Some("https"),
        _ => None,
    }
}

fn checked_host(text: &str) -> Option<String> {
    let authority = text.trim();
    host::host(authority).map(|_| authority.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;
    use http::HeaderValue;

    fn origin(headers: &[(&'static str, &'static str)], options: &HttpConfig) -> String {
        let mut map = HeaderMap::new();
        map.insert(HOST, HeaderValue::from_static("inner:4437"));
        for (name, value) in headers {
            map.append(*name, HeaderValue::from_static(value));
        }
        of(&Uri::from_static("/s/a"), &map, options).unwrap()
    }

    #[test]
    fn the_first_proxy_counts_and_its_words_are_checked() {
        let trusting = HttpConfig::default().trust_forwarded(true);
        for (headers, expected) in [
            (&[][..], "http://inner:4437"),
            (&[("x-forwarded-proto", "https")], "https://inner:4437"),
            (&[("x-forwarded-proto", "https, http")], "https://inner:4437"),
            (&[("x-forwarded-proto", "HTTPS")], "https://inner:4437"),
            (&[("x-forwarded-proto", "javascript")], "http://inner:4437"),
            (&[("x-forwarded-host", "a.example, b.example")], "http://a.example"),
            (&[("x-forwarded-host", "a b")], "http://inner:4437"),
            (&[("x-forwarded-host", "user@a")], "http://inner:4437"),
            (&[("x-forwarded-host", "a/b")], "http://inner:4437"),
            (&[("x-forwarded-host", "")], "http://inner:4437"),
            (&[("forwarded", "for=1.2.3.4;proto=https;host=a.example")], "https://a.example"),
            (
                &[("forwarded", "Proto=https; Host=\"a.example:8443\", proto=http;host=b")],
                "https://a.example:8443",
            ),
            (&[("forwarded", "proto=gopher;host=a<b")], "http://inner:4437"),
            (
                &[("forwarded", r#"for="_a\",b;proto=x";proto=https;host=a.example, host=b"#)],
                "https://a.example",
            ),
            (
                &[("forwarded", "proto=https"), ("x-forwarded-host", "a.example")],
                "https://a.example",
            ),
        ] {
            assert_eq!(origin(headers, &trusting), expected, "{headers:?}");
        }
        let untrusting = origin(&[("forwarded", "proto=https;host=a")], &HttpConfig::default());
        assert_eq!(untrusting, "http://inner:4437");
    }

    #[test]
    fn the_target_names_the_host_before_the_header() {
        let headers = HeaderMap::from_iter([(HOST, HeaderValue::from_static("b.example"))]);
        for (target, expected) in [
            ("http://a.example:1/s/a", "http://a.example:1"),
            ("http://user@a.example/s/a", "http://a.example"),
            ("/s/a", "http://b.example"),
        ] {
            let origin = of(&Uri::from_static(target), &headers, &HttpConfig::default());
            assert_eq!(origin.as_deref(), Some(expected), "{target}");
        }
    }

    #[test]
    fn a_url_of_this_server_is_its_path() {
        for (url, own, path) in [
            ("http://a:1/s/x", "http://a:1", Some("/s/x")),
            ("HTTP://A:1/s/x", "http://a:1", Some("/s/x")),
            ("https://a/s/x", "https://a:443", Some("/s/x")),
            ("https://a/base/s/x", "https://a/base", Some("/s/x")),
            ("http://b:1/s/x", "http://a:1", None),
            ("https://a:1/s/x", "http://a:1", None),
            ("http://a:1", "http://a:1", None),
            ("s/x", "http://a:1", None),
        ] {
            assert_eq!(path_on(url, own), path, "{url} on {own}");
        }
    }
}
