//! Checks webhook URLs before their names are resolved (PROTOCOL.md sections 6.2 and 12.8).

use std::net::{IpAddr, Ipv4Addr};

use ::url::{Host, Url};
use streamkeeper::protocol::subscription::MAX_URL_BYTES;

use super::address;

/// URLs that are allowed in addition to `https` to public hosts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct UrlPolicy {
    /// Also allows `http://localhost` and `http://127.0.0.0/8`, for development. Default: `false`.
    pub allow_localhost: bool,
}

/// Reason why a URL is rejected.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum UrlRejection {
    /// The URL is too long.
    #[error("webhook.url is longer than {MAX_URL_BYTES} bytes")]
    TooLong,
    /// The text is not an absolute URL.
    #[error("webhook.url is not a URL: {0}")]
    Malformed(String),
    /// The scheme is not allowed.
    #[error("webhook.url must begin with https://")]
    NotHttps,
    /// The URL needs development mode, which is off.
    #[error(
        "webhook.url must begin with https://; http://localhost needs --webhook-allow-localhost"
    )]
    LocalhostNotAllowed,
    /// User names and passwords would end up in logs.
    #[error("webhook.url must hold no user name or password")]
    Credentials,
    /// The host is missing, or is not a public name.
    #[error("webhook.url must name a public host")]
    NoPublicHost,
    /// The port is invalid.
    #[error("webhook.url has no port that can be connected to")]
    NoPort,
    /// The address does not belong to the public internet.
    #[error("webhook.url points to {0}, {1}")]
    Forbidden(IpAddr, &'static str),
}

/// The set of addresses to which a URL may lead.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Reach {
    /// Addresses of the public internet.
    Public,
    /// Loopback addresses only.
    Loopback,
    /// Addresses outside the public internet. Never for webhooks.
    Private,
    /// All addresses. Never for webhooks.
    Any,
}

/// A URL that the policy allows. The addresses of its host name are not checked yet.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct WebhookUrl {
    url: Url,
    host: Host,
    reach: Reach,
}

impl Reach {
    /// Returns the reason why an address is forbidden, if it is.
    pub(crate) fn forbids(self, address: IpAddr) -> Option<&'static str> {
        match self {
            Self::Public => address::not_public(address),
            Self::Loopback => address::not_loopback(address),
            Self::Private => address::not_private(address),
            Self::Any => None,
        }
    }
}

impl UrlPolicy {
    /// Parses and checks a URL. Spellings are normalized first, as in browsers: `0x7f.1` is
    /// 127.0.0.1.
    pub(crate) fn judge(self, text: &str) -> Result<WebhookUrl, UrlRejection> {
        if text.len() > MAX_URL_BYTES {
            return Err(UrlRejection::TooLong);
        }
        let url = Url::parse(text).map_err(|error| UrlRejection::Malformed(error.to_string()))?;
        if !url.username().is_empty() || url.password().is_some() {
            return Err(UrlRejection::Credentials);
        }
        let host = url.host().ok_or(UrlRejection::NoPublicHost)?.to_owned();
        if url.port_or_known_default() == Some(0) {
            return Err(UrlRejection::NoPort);
        }
        let reach = match url.scheme() {
            "https" => Reach::Public,
            "http" if is_localhost(&host) => Reach::Loopback,
            _ => return Err(UrlRejection::NotHttps),
        };
        if reach == Reach::Public {
            judge_public(&host)?;
        } else if !self.allow_localhost {
            return Err(UrlRejection::LocalhostNotAllowed);
        }
        Ok(WebhookUrl { url, host, reach })
    }
}

impl WebhookUrl {
    /// Parses a URL from the server's own configuration. It may lead to any address with `https`,
    /// and to private addresses with `http`. Errors do not quote it, because it may have a password.
    pub(crate) fn of_operator(text: &str) -> Result<Self, String> {
        let url = Url::parse(text).map_err(|error| format!("the URL is malformed: {error}"))?;
        let (host, reach) = match (url.host().map(|host| host.to_owned()), url.scheme()) {
            (Some(host), "https") => (host, Reach::Any),
            (Some(host), "http") if is_localhost(&host) => (host, Reach::Loopback),
            (Some(host), "http") => (host, Reach::Private),
            _ => return Err("the URL must begin with https:// or http://".to_owned()),
        };
        if !url.username().is_empty() || url.password().is_some() {
            return Err("the URL must not contain a user name or password".to_owned());
        }
        if url.port() == Some(0) {
            return Err("the URL must not have the port 0".to_owned());
        }
        let url = Self { url, host, reach };
        match url.literal().and_then(|address| Some((address, reach.forbids(address)?))) {
            Some((address, why)) => Err(format!("the URL points to {address}, {why}")),
            None => Ok(url),
        }
    }

    pub(crate) fn reach(&self) -> Reach {
        self.reach
    }

    pub(crate) fn is_https(&self) -> bool {
        self.url.scheme() == "https"
    }

    /// The IP address, if the URL has one instead of a name.
    pub(crate) fn literal(&self) -> Option<IpAddr> {
        match self.host {
            Host::Domain(_) => None,
            Host::Ipv4(address) => Some(address.into()),
            Host::Ipv6(address) => Some(address.into()),
        }
    }

    /// The host without the brackets of IPv6, as used for resolution and certificate checks.
    pub(crate) fn host(&self) -> String {
        match &self.host {
            Host::Domain(name) => without_dot(name).to_owned(),
            Host::Ipv4(address) => address.to_string(),
            Host::Ipv6(address) => address.to_string(),
        }
    }

    pub(crate) fn port(&self) -> u16 {
        self.url.port_or_known_default().unwrap_or_default()
    }

    /// The value of the `Host` header.
    pub(crate) fn authority(&self) -> String {
        match self.url.port() {
            Some(port) => format!("{}:{port}", self.host),
            None => self.host.to_string(),
        }
    }

    /// The target of the request: path and query.
    pub(crate) fn path_and_query(&self) -> String {
        match self.url.query() {
            Some(query) => format!("{}?{query}", self.url.path()),
            None => self.url.path().to_owned(),
        }
    }
}

fn is_localhost(host: &Host) -> bool {
    match host {
        Host::Domain(name) => without_dot(name) == "localhost",
        Host::Ipv4(address) => address.is_loopback(),
        // PROTOCOL.md allows only `localhost` and 127.0.0.0/8.
        Host::Ipv6(_) => false,
    }
}

/// Checks a host before it is resolved.
fn judge_public(host: &Host) -> Result<(), UrlRejection> {
    let address: IpAddr = match host {
        Host::Ipv4(address) => (*address).into(),
        Host::Ipv6(address) => (*address).into(),
        Host::Domain(name) => return judge_name(without_dot(name)),
    };
    match Reach::Public.forbids(address) {
        Some(why) => Err(UrlRejection::Forbidden(address, why)),
        None => Ok(()),
    }
}

/// Checks a host name. Names without a dot belong to the local network, where search domains apply.
fn judge_name(name: &str) -> Result<(), UrlRejection> {
    if name.ends_with(".localhost") || name == "localhost" {
        return Err(UrlRejection::Forbidden(Ipv4Addr::LOCALHOST.into(), "a loopback address"));
    }
    if name.contains('.') && !name.ends_with('.') {
        Ok(())
    } else {
        Err(UrlRejection::NoPublicHost)
    }
}

/// Removes the trailing dot of an absolute name, which does not change its meaning.
fn without_dot(name: &str) -> &str {
    name.trim_suffix('.')
}
