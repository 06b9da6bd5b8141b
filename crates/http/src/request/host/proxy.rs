//! Recognizes requests that a proxy has passed on, or that another user of the machine has sent.
//!
//! A server without credentials listens only on loopback, but a proxy on the same machine would
//! open it to everyone. A proxy need not show itself in a request, but a system's proxy runs as a
//! user of its own. Such a server therefore refuses other users, and each request that shows a proxy.

use http::request::Parts;
use http::{HeaderName, Version};

use super::{host, is_loopback};
use crate::Problem;

/// What a header that proxies add contains.
#[derive(Clone, Copy)]
enum Forwarding {
    /// A list of clients or hosts.
    Machines,
    /// The parameters of RFC 7239.
    Parameters,
    /// A list of proxies, each with its protocol (RFC 9110, section 7.6.3).
    Proxies,
    /// Nothing that locates the client.
    Other,
}

impl Forwarding {
    /// `None` for a header that does not show a proxy.
    fn of(header: &HeaderName) -> Option<Self> {
        match header.as_str() {
            "x-forwarded-for"
            | "x-forwarded-host"
            | "x-original-forwarded-for"
            | "x-real-ip"
            | "x-client-ip"
            | "x-cluster-client-ip"
            | "x-envoy-external-address"
            | "true-client-ip"
            | "cf-connecting-ip"
            | "fastly-client-ip"
            | "fly-client-ip" => Some(Self::Machines),
            "forwarded" => Some(Self::Parameters),
            "via" => Some(Self::Proxies),
            "cdn-loop" | "cf-ray" => Some(Self::Other),
            name => name.starts_with("x-forwarded-").then_some(Self::Other),
        }
    }

    /// The names and addresses in a value, with optional ports.
    fn machines(self, value: &str) -> impl Iterator<Item = &str> {
        // Quotes are ignored, so that a client's open quote cannot hide what a proxy appends.
        let machines = value.split([',', ';']).filter_map(move |element| match self {
            Self::Machines => Some(element),
            Self::Parameters => machine_in(element),
            Self::Proxies => element.split_whitespace().nth(1).filter(|name| !is_pseudonym(name)),
            Self::Other => None,
        });
        machines.map(|machine| machine.trim().trim_matches('"')).filter(|name| !name.is_empty())
    }
}

/// The extension of a request whose client may be neither the server's user nor root.
#[derive(Debug, Clone, Copy)]
pub enum Stranger {
    /// The user with this id.
    User(u32),
    /// A client that has closed its socket, which so has no owner any more.
    Closed,
}

/// The extension of a request that another node has admitted, signed and forwarded. Nodes may reach
/// each other through a proxy.
#[derive(Debug, Clone, Copy)]
pub struct FromNode;

/// Refuses a request of a [`Stranger`], or one that shows a proxy. The refusal names `grant` as the
/// way to allow it.
///
/// # Errors
///
/// The request is a stranger's, uses HTTP/1.0, or has forwarding headers that do not name loopback.
pub fn refuse_proxied(request: &Parts, grant: &str) -> Result<(), Problem> {
    match sign_of_proxy(request) {
        Some(sign) if request.extensions.get::<FromNode>().is_none() => {
            if matches!(request.extensions.get(), Some(Stranger::Closed)) {
                // Nobody reads the response.
                tracing::warn!(
                    "refused a request whose client had already closed its connection, because its \
                     user is then unknown. Let the client wait for the response, or start the \
                     server with --keys or --anonymous"
                );
            }
            Err(Problem::proxy_not_allowed(&sign, grant))
        }
        _ => Ok(()),
    }
}

/// Whether a request has a header that proxies add, whatever its value.
pub(crate) fn is_forwarded(request: &Parts) -> bool {
    request.headers.keys().any(|name| Forwarding::of(name).is_some())
}

fn sign_of_proxy(request: &Parts) -> Option<String> {
    match request.extensions.get() {
        Some(Stranger::User(user)) => Some(format!("its connection belongs to the user {user}")),
        Some(Stranger::Closed) => Some("its client has closed the connection".to_owned()),
        // Before 1.29.7, only its version of HTTP reveals an nginx with its defaults.
        None if request.version < Version::HTTP_11 => {
            Some("it uses HTTP/1.0, as older versions of nginx do".to_owned())
        }
        None => sign_in_headers(request),
    }
}

/// Forwarding headers pass if they name this machine, and no other. A development server's do.
fn sign_in_headers(request: &Parts) -> Option<String> {
    let mut found = None;
    let mut names_loopback = false;
    for (name, value) in &request.headers {
        let Some(forwarding) = Forwarding::of(name) else { continue };
        found = Some(name);
        for machine in forwarding.machines(&String::from_utf8_lossy(value.as_bytes())) {
            if is_remote(machine) {
                return Some(format!("its header {name} names another machine"));
            }
            names_loopback = true;
        }
    }
    let name = found.filter(|_| !names_loopback)?;
    Some(format!("it has the header {name}, and no forwarding header names this machine"))
}

/// Whether a proxy in `Via` has given itself a name such as `Caddy`, instead of its host's.
fn is_pseudonym(proxy: &str) -> bool {
    !proxy.contains(['.', ':']) && is_remote(proxy)
}

/// The client or the host that a parameter of `Forwarded` names (RFC 7239).
fn machine_in(parameter: &str) -> Option<&str> {
    let (name, value) = parameter.split_once('=')?;
    ["for", "host"].iter().any(|known| name.trim().eq_ignore_ascii_case(known)).then_some(value)
}

/// Whether a name or an address, with an optional port, may be that of another machine.
fn is_remote(machine: &str) -> bool {
    !is_loopback(host(machine).unwrap_or(machine))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_loopback_names_and_addresses_are_this_machine() {
        for local in ["127.0.0.1", "127.0.0.2:80", "::1", "[::1]:80", "::ffff:127.0.0.1"] {
            assert!(!is_remote(local), "{local}");
        }
        for remote in ["10.0.0.1", "203.0.113.9:80", "2001:db8::1", "::ffff:10.0.0.1", "_hidden"] {
            assert!(is_remote(remote), "{remote}");
        }
    }
}
