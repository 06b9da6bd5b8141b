//! Recognizes requests that a proxy has passed on.
//!
//! A server without credentials listens only on loopback, but a proxy on the same machine would
//! open it to everyone. Such a server therefore refuses each request that shows a proxy.

use http::request::Parts;
use http::{HeaderName, HeaderValue, Version};

use super::{host, is_loopback};
use crate::Problem;

/// The headers that proxies add to a request.
const FORWARDING_HEADERS: &[&str] =
    &["forwarded", "x-forwarded-for", "x-forwarded-host", "x-real-ip"];

/// The extension of a request that another node has admitted, signed and forwarded. Nodes may reach
/// each other through a proxy.
#[derive(Debug, Clone, Copy)]
pub struct FromNode;

/// Refuses a request that shows a proxy. The refusal names `grant` as the way to allow it.
///
/// # Errors
///
/// The request uses HTTP/1.0, or a forwarding header names another machine.
pub fn refuse_proxied(request: &Parts, grant: &str) -> Result<(), Problem> {
    match sign_of_proxy(request) {
        Some(sign) if request.extensions.get::<FromNode>().is_none() => {
            Err(Problem::proxy_not_allowed(&sign, grant))
        }
        _ => Ok(()),
    }
}

/// Whether a request has a header that proxies add, whatever its value.
pub(crate) fn is_forwarded(request: &Parts) -> bool {
    forwarding_headers(request).next().is_some()
}

fn forwarding_headers(request: &Parts) -> impl Iterator<Item = (&HeaderName, &HeaderValue)> {
    request.headers.iter().filter(|(name, _)| FORWARDING_HEADERS.contains(&name.as_str()))
}

fn sign_of_proxy(request: &Parts) -> Option<String> {
    // With its defaults, nginx adds no header, and only its version of HTTP reveals it.
    if request.version < Version::HTTP_11 {
        return Some("it uses HTTP/1.0, as nginx does".to_owned());
    }
    let (name, _) = forwarding_headers(request).find(|(name, value)| {
        let text = || String::from_utf8_lossy(value.as_bytes());
        match name.as_str() {
            // Quotes are ignored, so that a client's open quote cannot hide what a proxy appends.
            "forwarded" => text().split([',', ';']).filter_map(machine_in).any(is_remote),
            _ => text().split(',').any(is_remote),
        }
    })?;
    Some(format!("its header {name} names another machine"))
}

/// The client or the host that a parameter of `Forwarded` names (RFC 7239).
fn machine_in(parameter: &str) -> Option<&str> {
    let (name, value) = parameter.split_once('=')?;
    ["for", "host"].iter().any(|known| name.trim().eq_ignore_ascii_case(known)).then_some(value)
}

/// Whether a name or an address, with an optional port, may be that of another machine.
fn is_remote(machine: &str) -> bool {
    let machine = machine.trim().trim_matches('"');
    !machine.is_empty() && !is_loopback(host(machine).unwrap_or(machine))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_loopback_names_and_addresses_are_this_machine() {
        for local in ["127.0.0.1", " 127.0.0.2:80", "::1", "\"[::1]:80\"", "::ffff:127.0.0.1", ""] {
            assert!(!is_remote(local), "{local}");
        }
        for remote in ["10.0.0.1", "203.0.113.9:80", "2001:db8::1", "::ffff:10.0.0.1", "_hidden"] {
            assert!(is_remote(remote), "{remote}");
        }
    }
}
