//! Refuses a server that other machines could use although no setting says who may. Pure.

use std::net::SocketAddr;

use super::{ContradictoryConfig, ServerConfig};

/// The addresses on which a server is about to listen.
#[derive(Debug, Default)]
pub(crate) struct Exposure {
    pub(crate) clients: Vec<SocketAddr>,
    /// Whether a service manager has opened the sockets for clients, instead of `--listen`.
    pub(crate) is_inherited: bool,
    pub(crate) operators: Vec<SocketAddr>,
}

/// Whether other machines can reach an address.
pub(crate) fn is_public(address: &SocketAddr) -> bool {
    !address.ip().to_canonical().is_loopback()
}

impl Exposure {
    pub(crate) fn check(&self, config: &ServerConfig) -> Result<(), ContradictoryConfig> {
        let refusal = self.open_streams(config).or_else(|| self.open_administration(config));
        refusal.map_or(Ok(()), |message| Err(ContradictoryConfig { message }))
    }

    fn open_streams(&self, config: &ServerConfig) -> Option<String> {
        if config.auth.is_on() {
            return None;
        }
        let public = self.clients.iter().find(|address| is_public(address));
        let flag = match (public, &config.operation.public_url, config.web.allow_host.first()) {
            (Some(address), ..) if self.is_inherited => {
                return Some(ways_out(
                    &format!("the socket unit's address {address}"),
                    "",
                    STREAMS,
                ));
            }
            (Some(_), ..) => format!("--listen '{}'", config.connections.listen),
            (None, Some(url), _) => format!("--public-url '{url}'"),
            (None, None, Some(host)) => format!("--allow-host '{host}'"),
            _ if config.operation.trust_forwarded => "--trust-forwarded".to_owned(),
            _ if config.connections.proxy_protocol => "--proxy-protocol".to_owned(),
            _ => return None,
        };
        Some(ways_out(&flag, &format!(" {flag}"), STREAMS))
    }

    fn open_administration(&self, config: &ServerConfig) -> Option<String> {
        if config.auth.decides_operators() || !self.operators.iter().any(is_public) {
            return None;
        }
        let flag = format!("--admin-listen '{}'", config.connections.admin_listen.as_ref()?);
        Some(ways_out(&flag, &format!(" {flag}"), ADMINISTRATION))
    }
}

/// What a listener offers, and the grant that allows all of it.
struct Offer {
    rights: &'static str,
    grant: &'static str,
}

const STREAMS: Offer = Offer { rights: "read, write and delete all streams", grant: "*:*" };

const ADMINISTRATION: Offer =
    Offer { rights: "see all streams and download backups", grant: "admin:*" };

/// The message for a `cause` of exposure, with two commands that repeat its `flags`.
fn ways_out(cause: &str, flags: &str, Offer { rights, grant }: Offer) -> String {
    format!(
        "with {cause}, other machines could {rights}, so the server has not started.\n\
         To require a key:\n    \
         streamkeeper key create --keys keys.json --grant '{grant}'\n    \
         streamkeeper{flags} --keys keys.json\n\
         To allow that to everyone who can reach the server:\n    \
         streamkeeper{flags} --anonymous '{grant}'\n\
         Keep your other flags, such as --data-dir."
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_loopback_addresses_are_private() {
        for (address, expected) in [
            ("127.0.0.1:1", false),
            ("127.8.0.1:1", false),
            ("[::1]:1", false),
            ("[::ffff:127.0.0.1]:1", false),
            ("0.0.0.0:1", true),
            ("[::]:1", true),
            ("10.0.0.1:1", true),
            ("[::ffff:10.0.0.1]:1", true),
        ] {
            assert_eq!(is_public(&address.parse().expect(address)), expected, "{address}");
        }
    }
}
