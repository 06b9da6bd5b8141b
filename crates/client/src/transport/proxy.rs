//! The proxy settings of the environment.

use hyper_util::client::proxy::matcher::Matcher;
use url::{Host, Url};

/// Returns the default proxy for a URL: that of `http_proxy`, `https_proxy` or `all_proxy`, unless
/// `no_proxy` contains the host.
///
/// Requests to this machine use no proxy: a remote one could not reach it, and would see the
/// credentials.
///
/// ```
/// use streamkeeper_client::transport::environment_proxy;
///
/// assert_eq!(environment_proxy("http://localhost:4437/v1/stream"), None);
/// ```
pub fn environment_proxy(url: &str) -> Option<String> {
    let parsed = Url::parse(url).ok().filter(|_| !is_local(url))?;
    let proxy = Matcher::from_system().intercept(&parsed.as_str().parse().ok()?)?;
    Some(proxy.uri().to_string())
}

/// Whether the host of a URL is this machine.
pub fn is_local(url: &str) -> bool {
    let Ok(url) = Url::parse(url) else { return false };
    match url.host() {
        Some(Host::Domain(name)) => {
            let name = name.trim_end_matches('.');
            name == "localhost" || name.ends_with(".localhost")
        }
        Some(Host::Ipv4(address)) => address.is_loopback() || address.is_unspecified(),
        Some(Host::Ipv6(address)) => {
            address.to_canonical().is_loopback() || address.is_unspecified()
        }
        None => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn this_machine_has_many_names() {
        for url in [
            "http://localhost:4437/v1/stream",
            "http://LOCALHOST./",
            "http://app.localhost",
            "https://127.0.0.1",
            "http://127.8.9.10:1",
            "http://0.0.0.0:4437",
            "http://[::1]:4437",
            "http://[::ffff:127.0.0.1]",
        ] {
            assert!(is_local(url), "{url}");
        }
        for url in ["http://localhost.example", "http://10.0.0.1", "http://[2001:db8::1]"] {
            assert!(!is_local(url), "{url}");
        }
    }
}
