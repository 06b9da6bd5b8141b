//! Checks the host name of requests (`Host`), which prevents DNS rebinding.

pub(crate) mod proxy;

use std::net::{IpAddr, Ipv6Addr};

use http::header::{HOST, HeaderMap, HeaderValue, ORIGIN};
use http::request::Parts;
use http::{Uri, Version};

use crate::program::Program;
use crate::{AllowedHosts, Problem};

impl AllowedHosts {
    /// Checks that a request addresses the server by an allowed name, or by the host of
    /// `public_url`. For routes of other services on the same server.
    ///
    /// # Errors
    ///
    /// `Host` is missing, repeated, malformed, or not an allowed name.
    #[doc(hidden)]
    pub fn check(&self, request: &Parts, public_url: Option<&str>) -> Result<(), Problem> {
        let given = Addressing::of(&request.headers);
        addressed(&request.uri, request.version, given, self, public_url, Program::Binary)
    }

    fn allows(&self, host: &str) -> bool {
        match self {
            Self::Any => true,
            Self::Loopback(more) => {
                let host = host.trim_suffix('.');
                is_local_name(host)
                    || ip(host).is_some()
                    || more.iter().any(|name| covers(name, host))
            }
        }
    }
}

/// The headers that identify the addressed host and the origin of the request.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Addressing<'a> {
    host: Option<&'a HeaderValue>,
    has_more_hosts: bool,
    pub(crate) origin: Option<&'a HeaderValue>,
}

impl<'a> Addressing<'a> {
    /// Collects the headers. A single pass over the few headers is faster than looking up each one.
    pub(crate) fn of(headers: &'a HeaderMap) -> Self {
        let mut found = Self::default();
        for (name, value) in headers {
            if *name == HOST {
                found.has_more_hosts |= found.host.replace(value).is_some();
            } else if *name == ORIGIN {
                found.origin = found.origin.or(Some(value));
            }
        }
        found
    }
}

/// Checks that a request addresses an allowed host. HTTP/1.0 requests need not name a host.
///
/// # Errors
///
/// `Host` is missing, repeated, malformed, or not an allowed name.
pub(crate) fn addressed(
    uri: &Uri,
    version: Version,
    given: Addressing<'_>,
    allowed: &AllowedHosts,
    public_url: Option<&str>,
    program: Program,
) -> Result<(), Problem> {
    let invalid = |detail: &'static str| Err(Problem::invalid("invalid_host", detail));
    if given.has_more_hosts {
        return invalid("the request has more than one Host header");
    }
    if given.host.is_some_and(is_loopback_literal) && uri.authority().is_none() {
        return Ok(());
    }
    let header = match given.host {
        // An absolute URL also names the host. HTTP/2 and HTTP/3 may omit `Host`.
        None if uri.authority().is_some() && version > Version::HTTP_11 => None,
        None if version < Version::HTTP_11 => return Ok(()),
        None => return invalid("the request has no Host header"),
        Some(value) => match std::str::from_utf8(value.as_bytes()).ok().and_then(host) {
            Some(host) => Some(host),
            None => return invalid("the Host header is not a host with an optional port"),
        },
    };
    if *allowed == AllowedHosts::Any {
        return Ok(());
    }
    let Some(host) = uri.host().or(header) else { return Ok(()) };
    let is_own = || public_url.is_some_and(|url| host_of(url) == Some(host.to_ascii_lowercase()));
    if allowed.allows(host) || is_own() {
        Ok(())
    } else {
        Err(Problem::host_not_allowed(host, program))
    }
}

/// Fast path: recognizes the usual names of this machine without parsing, because every request has
/// this header.
fn is_loopback_literal(header: &HeaderValue) -> bool {
    let host = match header.as_bytes() {
        // Ports from 60000 on may exceed the valid range, so the parser checks them.
        [host @ .., b':', b'1'..=b'5', b'0'..=b'9', b'0'..=b'9', b'0'..=b'9', b'0'..=b'9']
        | [host @ .., b':', b'1'..=b'9', b'0'..=b'9', b'0'..=b'9', b'0'..=b'9'] => host,
        host => host,
    };
    host == b"localhost" || host == b"127.0.0.1"
}

/// Extracts the host from `host` or `host:port`; `None` for anything else. Does not allocate,
/// because every request has this header.
pub(crate) fn host(authority: &str) -> Option<&str> {
    let end = match authority.strip_prefix('[') {
        Some(rest) => {
            let bare = &rest[..rest.find(']')?];
            bare.parse::<Ipv6Addr>().ok()?;
            bare.len() + 2
        }
        None => authority.bytes().position(|byte| !is_name_byte(byte)).unwrap_or(authority.len()),
    };
    let (host, port) = authority.split_at(end);
    let is_port = || {
        let digits = port.strip_prefix(':')?;
        digits.bytes().all(|byte| byte.is_ascii_digit()).then(|| digits.parse::<u16>().ok())?
    };
    (!host.is_empty() && (port.is_empty() || is_port().is_some())).then_some(host)
}

/// Whether a host is a loopback name or address.
pub(crate) fn is_loopback(host: &str) -> bool {
    is_local_name(host) || ip(host).is_some_and(|ip| ip.to_canonical().is_loopback())
}

fn is_local_name(host: &str) -> bool {
    covers("localhost", host) || covers("*.localhost", host)
}

fn is_name_byte(byte: u8) -> bool {
    matches!(byte, b'a'..=b'z' | b'A'..=b'Z' | b'0'..=b'9' | b'-' | b'.' | b'_' | b'~')
}

fn ip(host: &str) -> Option<IpAddr> {
    let bare = host.strip_prefix('[').and_then(|host| host.strip_suffix(']')).unwrap_or(host);
    bare.parse().ok()
}

/// Whether a pattern equals the name, or starts with `*.` and the name is below the rest.
fn covers(pattern: &str, host: &str) -> bool {
    let Some(parent) = pattern.strip_prefix('*') else { return pattern.eq_ignore_ascii_case(host) };
    let Some(at) = host.len().checked_sub(parent.len()) else { return false };
    at > 0 && host.is_char_boundary(at) && host[at..].eq_ignore_ascii_case(parent)
}

fn host_of(url: &str) -> Option<String> {
    let uri: Uri = url.parse().ok()?;
    uri.host().map(str::to_ascii_lowercase)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn code(version: Version, uri: &str, hosts: &[&str], allowed: &AllowedHosts) -> &'static str {
        let mut headers = HeaderMap::new();
        for host in hosts {
            headers.append(HOST, HeaderValue::from_str(host).unwrap());
        }
        let uri = uri.parse().unwrap();
        let given = Addressing::of(&headers);
        addressed(&uri, version, given, allowed, Some("https://Streams.example"), Program::Binary)
            .map_or_else(|problem| problem.code(), |()| "ok")
    }

    #[test]
    fn a_request_names_one_host() {
        let any = AllowedHosts::Any;
        for (hosts, expected) in [
            (&["a.example"][..], "ok"),
            (&["a.example:8080"], "ok"),
            (&["[::1]:1"], "ok"),
            (&["[::1]"], "ok"),
            (&["[::1"], "invalid_host"),
            (&["[::1]1"], "invalid_host"),
            (&["[::x]:1"], "invalid_host"),
            (&["a:"], "invalid_host"),
            (&["a:+1"], "invalid_host"),
            (&["a:1:2"], "invalid_host"),
            (&["under_score"], "ok"),
            (&[], "invalid_host"),
            (&["a", "a"], "invalid_host"),
            (&["a", "a", "a"], "invalid_host"),
            (&[""], "invalid_host"),
            (&["a b"], "invalid_host"),
            (&["user@a"], "invalid_host"),
            (&["a:port"], "invalid_host"),
            (&["a:99999"], "invalid_host"),
            (&["localhost:99999"], "invalid_host"),
            (&["localhost:65536"], "invalid_host"),
            (&["localhost:65535"], "ok"),
            (&["127.0.0.1:54321"], "ok"),
            (&["localhost:"], "invalid_host"),
            (&["localhost:4437", "localhost:4437"], "invalid_host"),
            (&["a/b"], "invalid_host"),
            (&["<script>"], "invalid_host"),
            (&["a,b"], "invalid_host"),
            (&[":80"], "invalid_host"),
        ] {
            assert_eq!(code(Version::HTTP_11, "/x", hosts, &any), expected, "{hosts:?}");
        }
        assert_eq!(code(Version::HTTP_10, "/x", &[], &any), "ok");
        assert_eq!(code(Version::HTTP_2, "http://a/x", &[], &any), "ok");
        assert_eq!(code(Version::HTTP_11, "http://a/x", &[], &any), "invalid_host");
    }

    #[test]
    fn without_authentication_only_names_that_cannot_be_rebound_are_served() {
        let allowed = AllowedHosts::loopback_and(["streams.test", "*.lan"]);
        for (host, expected) in [
            ("localhost", "ok"),
            ("LOCALHOST:4437", "ok"),
            ("a.localhost:1", "ok"),
            ("localhost.:1", "ok"),
            ("127.0.0.1:4437", "ok"),
            ("127.1.2.3", "ok"),
            ("[::1]:4437", "ok"),
            ("10.0.0.7:4437", "ok"),
            ("streams.test", "ok"),
            ("Streams.Test:80", "ok"),
            ("streams.example", "ok"),
            ("a.lan", "ok"),
            ("lan", "host_not_allowed"),
            ("evil.example", "host_not_allowed"),
            ("localhost.evil.example", "host_not_allowed"),
            ("notlocalhost", "host_not_allowed"),
            ("127.0.0.1.evil.example", "host_not_allowed"),
        ] {
            assert_eq!(code(Version::HTTP_11, "/x", &[host], &allowed), expected, "{host}");
        }
        assert_eq!(
            code(Version::HTTP_2, "http://evil.example/", &[], &allowed),
            "host_not_allowed"
        );
        let absolute = code(Version::HTTP_11, "http://evil.example/", &["localhost"], &allowed);
        assert_eq!(absolute, "host_not_allowed");
    }
}
