//! The connection to NATS: servers, credentials, TLS.

pub(crate) mod answer;
pub(crate) mod confirmations;
pub(crate) mod credentials;
pub(crate) mod direct;
pub(crate) mod errors;
pub(crate) mod hedging;
pub(crate) mod limit;
pub(crate) mod link;
pub(crate) mod options;
pub(crate) mod retry;
pub(crate) mod scan;
pub(crate) mod settings;
pub(crate) mod version;

use std::fmt;
use std::future::{Ready, ready};
use std::net::IpAddr;
use std::path::PathBuf;
use std::time::Duration;

use async_nats::ConnectErrorKind::TimedOut;
use async_nats::{
    Client, ConnectOptions, Event, ReconnectToServer, Server, ServerAddr, ServerError, ServerInfo,
};
use parking_lot::Mutex;
use tokio::sync::broadcast;
use tokio::time::Instant;

use crate::nats::credentials::{Credentials, UrlCredentials};
use crate::nats::options::ConnectError;
use crate::nats::settings::with_cure;

/// Interval of pings. A server that does not answer three of them is considered dead.
const PING: Duration = Duration::from_millis(500);
/// Timeout for one server to accept a connection. Then the next server is tried.
const ACCEPT: Duration = Duration::from_secs(1);
/// Maximum time to retry the first connection.
const TIMEOUT: Duration = Duration::from_secs(10);
const MAX_RECONNECT_DELAY: Duration = Duration::from_secs(1);

/// The servers of NATS and the credentials for them.
///
/// Files of certificates and credentials are read for each connection, so that new ones need no
/// restart.
#[derive(Clone)]
pub struct NatsOptions {
    /// URLs of NATS servers, as `nats://host:4222` or `tls://host:4222`. One server of a cluster is
    /// enough; the client discovers the others. The first URL with a user and a password, or with a
    /// token, sets the credentials for all servers: `nats://user:password@host`,
    /// `nats://token@host`.
    pub servers: Vec<String>,
    /// A file with credentials as `nsc` creates it (`.creds`), or with the seed of an NKey.
    pub credentials: Option<PathBuf>,
    /// The certificates that must have signed those of the servers (PEM). Default: the certificates
    /// that the system trusts. If set, TLS is required.
    pub ca: Option<PathBuf>,
    /// The client certificate for the servers (PEM). It requires `key`. If set, TLS is required.
    pub certificate: Option<PathBuf>,
    /// The private key of the certificate (PEM).
    pub key: Option<PathBuf>,
}

impl Default for NatsOptions {
    /// A server on this machine without access control.
    fn default() -> Self {
        let servers = vec!["nats://127.0.0.1:4222".to_owned()];
        Self { servers, credentials: None, ca: None, certificate: None, key: None }
    }
}

impl fmt::Debug for NatsOptions {
    /// Omits passwords.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("NatsOptions").field("servers", &self.places()).finish_non_exhaustive()
    }
}

impl NatsOptions {
    /// Connects under the connection name `name`.
    ///
    /// # Errors
    ///
    /// No server can be reached, none accepts the credentials, or a file cannot be used.
    pub async fn connect(&self, name: &str) -> Result<Client, ConnectError> {
        self.connect_reporting(name, broadcast::Sender::new(1)).await
    }

    /// Like [`connect`](Self::connect), and sends the server's errors to `refusals`.
    async fn connect_reporting(
        &self,
        name: &str,
        refusals: broadcast::Sender<String>,
    ) -> Result<Client, ConnectError> {
        let credentials = Credentials {
            url: self.servers.iter().find_map(|url| UrlCredentials::of(url)),
            file: self.credentials.clone(),
        };
        let mut connect = if credentials.is_some() {
            let credentials = credentials.clone();
            ConnectOptions::with_auth_callback(move |nonce| credentials.clone().answer(nonce))
        } else {
            ConnectOptions::new()
        };
        connect = connect
            .name(name)
            .ping_interval(PING)
            .connection_timeout(ACCEPT)
            .event_callback(report_refusals(refusals))
            .reconnect_to_server_callback(another_server())
            .reconnect_delay_callback(|attempt| {
                let attempt = u32::try_from(attempt).unwrap_or(u32::MAX);
                Duration::from_millis(50).saturating_mul(attempt).min(MAX_RECONNECT_DELAY)
            });
        if let Some(path) = &self.credentials {
            let failed = |source| ConnectError::Credentials { path: path.clone(), source };
            credentials.check().await.map_err(failed)?;
        }
        if let Some(ca) = &self.ca {
            connect = connect.add_root_certificates(ca.clone()).require_tls(true);
            // Servers announce each other by their addresses, and are verified against the name of
            // the announcing one. If that has no name, the operator's CA vouches for the addresses.
            if self.has_addresses() {
                connect = connect.verify_discovered_servers_by_ip();
            }
        }
        connect = match (&self.certificate, &self.key) {
            (Some(certificate), Some(key)) => {
                connect.add_client_certificate(certificate.clone(), key.clone()).require_tls(true)
            }
            (None, None) => connect,
            _ => {
                let text = "a client certificate for NATS and its key belong together";
                return Err(ConnectError::Option(text.to_owned()));
            }
        };
        self.open(connect).await
    }

    /// Connects with these options, and tries again after a timeout.
    async fn open(&self, connect: ConnectOptions) -> Result<Client, ConnectError> {
        let places = self.places();
        let deadline = Instant::now() + TIMEOUT;
        loop {
            match connect.clone().connect(&places[..]).await {
                Ok(client) => return Ok(client),
                Err(error) if error.kind() == TimedOut && Instant::now() < deadline => {}
                Err(error) => {
                    let servers = places.join(", ");
                    let reason = with_cure(error.to_string());
                    return Err(ConnectError::Connect { servers, reason });
                }
            }
        }
    }

    /// Whether any server is given by its IP address.
    fn has_addresses(&self) -> bool {
        let mut servers = self.places().into_iter().filter_map(|url| url.parse().ok());
        servers.any(|server: ServerAddr| server.host().parse::<IpAddr>().is_ok())
    }

    /// The URLs without their secrets, for the log.
    fn places(&self) -> Vec<String> {
        let place = |url: &String| match (url.split_once("://"), url.rsplit_once('@')) {
            (_, None) => url.clone(),
            (None, Some((_, host))) => host.to_owned(),
            (Some((scheme, _)), Some((_, host))) => format!("{scheme}://{host}"),
        };
        self.servers.iter().map(place).collect()
    }
}

/// Sends the errors of a connection to `refusals`, and logs those that differ from the previous
/// one. NATS reports a missing permission only by such an error: the request itself times out.
fn report_refusals(refusals: broadcast::Sender<String>) -> impl Fn(Event) -> Ready<()> {
    let previous = Mutex::new(String::new());
    move |event| {
        if let Event::ServerError(ServerError::Other(error)) = event {
            if std::mem::replace(&mut *previous.lock(), error.clone()) != error {
                let error = with_cure(error.clone());
                tracing::warn!(error, "the NATS server reports an error");
            }
            // Usually there is no receiver.
            _ = refusals.send(error);
        }
        ready(())
    }
}

/// Chooses the server for a reconnect: the next one in the list. The previous one may accept
/// connections although it is frozen, or cut off from the others.
fn another_server() -> impl Fn(Vec<Server>, ServerInfo) -> Ready<Option<ReconnectToServer>> {
    let tried = Mutex::new(None);
    move |servers, _| {
        let mut tried = tried.lock();
        let next = next(&servers, tried.as_ref());
        tried.clone_from(&next);
        ready(next.map(|addr| ReconnectToServer { addr, delay: None }))
    }
}

/// The server after the one that was tried last. `None` for the first connection, which tries all
/// servers.
fn next(servers: &[Server], tried: Option<&ServerAddr>) -> Option<ServerAddr> {
    let tried = servers.iter().position(|server| Some(&server.addr) == tried);
    let last = tried.or_else(|| servers.iter().position(|server| server.did_connect))?;
    Some(servers[(last + 1) % servers.len()].addr.clone())
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    #[test]
    fn credentials_in_urls_are_not_logged() {
        let servers = ["nats://u:secret@a:4222", "secret@b", "tls://c"].map(str::to_owned).to_vec();
        let options = NatsOptions { servers, ..NatsOptions::default() };
        assert_eq!(options.places(), ["nats://a:4222", "b", "tls://c"]);
        assert!(!format!("{options:?}").contains("secret"));
    }

    #[test]
    fn a_server_that_was_lost_is_the_last_to_be_tried_again() {
        let server = |name: &str, did_connect| {
            let addr = name.parse().unwrap();
            let last_error = None;
            Server { addr, failed_attempts: 0, did_connect, is_discovered: false, last_error }
        };
        let servers = [server("a", false), server("b", true), server("c", false)];
        let after = |tried: Option<&str>| {
            let tried = tried.map(|name| name.parse().unwrap());
            next(&servers, tried.as_ref()).map(|addr| addr.host().to_owned())
        };
        assert_eq!(after(None).as_deref(), Some("c"), "it was connected to b");
        assert_eq!(after(Some("c")).as_deref(), Some("a"));
        assert_eq!(after(Some("a")).as_deref(), Some("b"));
        assert_eq!(next(&servers[..1], None), None);
    }

    #[tokio::test]
    async fn half_a_client_certificate_is_refused() {
        let certificate = Some("client.pem".into());
        let options = NatsOptions { certificate, ..NatsOptions::default() };
        assert_matches!(options.connect("test").await, Err(ConnectError::Option(_)));
    }
}
