//! The guard against server-side request forgery: checks the targets of deliveries (PROTOCOL.md
//! section 12.8).
//!
//! Clients that may create a subscription choose the URL that the server requests. So the URL is
//! checked when it is given. At every delivery the server resolves the host name itself and checks
//! *every* address. It then connects to one of the checked addresses; a second resolution could
//! return a different one.

mod address;
mod resolve;
mod url;

use std::net::{IpAddr, SocketAddr};

pub use self::resolve::{Resolve, SystemResolver};
pub use self::url::{UrlPolicy, UrlRejection};

pub(crate) use self::url::{Reach, WebhookUrl};

/// Reason why a name has no usable address.
#[derive(Debug, thiserror::Error)]
pub(crate) enum TargetError {
    #[error("the host name cannot be resolved: {0}")]
    Unresolved(#[from] std::io::Error),
    #[error("the host name has no address")]
    NoAddress,
    #[error("the host name resolves to {0}, {1}")]
    Forbidden(IpAddr, &'static str),
}

/// Returns the addresses to connect to for a URL. All of them are checked.
///
/// # Errors
///
/// The name has no address, or *any* of its addresses is forbidden.
pub(crate) async fn target(
    url: &WebhookUrl,
    resolver: &dyn Resolve,
) -> Result<Vec<SocketAddr>, TargetError> {
    let addresses = match url.literal() {
        Some(address) => vec![address],
        None => resolver.resolve(&url.host(), url.port()).await?,
    };
    if addresses.is_empty() {
        return Err(TargetError::NoAddress);
    }
    let forbidden = |address: &IpAddr| Some((*address, url.reach().forbids(*address)?));
    if let Some((address, why)) = addresses.iter().find_map(forbidden) {
        return Err(TargetError::Forbidden(address, why));
    }
    Ok(addresses.into_iter().map(|address| SocketAddr::new(address, url.port())).collect())
}

#[cfg(test)]
mod tests;
