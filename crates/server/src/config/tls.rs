//! Flags for TLS on the client listener.

use std::path::PathBuf;

use clap::Args;
use clap::builder::BoolishValueParser;

use super::value;
use super::variable::variables;

/// The certificates of the server and its clients.
#[derive(Debug, Clone, Args)]
#[command(next_help_heading = "TLS", mut_args(variables("TLS")))]
pub struct TlsConfig {
    /// Certificate chain (PEM), reloaded when it changes. Enables TLS, with HTTP/2 and HTTP/1.1.
    ///
    /// Example: `/etc/streamkeeper/cert.pem`
    #[arg(long, value_name = "FILE", value_parser = value::file)]
    pub tls_cert: Option<PathBuf>,

    /// Private key of --tls-cert (PEM).
    ///
    /// Example: `/etc/streamkeeper/key.pem`
    #[arg(long, value_name = "FILE", value_parser = value::file)]
    pub tls_key: Option<PathBuf>,

    /// Create a certificate for `localhost` at each start, for development
    #[arg(long, value_parser = BoolishValueParser::new())]
    pub tls_self_signed: bool,

    /// CA certificates that verify client certificates (PEM). A client certificate remains
    /// optional.
    ///
    /// Assign permissions with `streamkeeper key create --certificate`.
    ///
    /// Example: `/etc/streamkeeper/clients.pem`
    #[arg(long, value_name = "FILE", value_parser = value::file)]
    pub tls_client_ca: Option<PathBuf>,

    /// Automatic certificates (ACME).
    #[cfg(feature = "acme")]
    #[command(flatten)]
    pub acme: super::AcmeConfig,
}

impl TlsConfig {
    /// Whether clients use TLS.
    pub fn is_on(&self) -> bool {
        self.tls_self_signed || self.tls_cert.is_some() || self.has_acme()
    }

    /// Whether the server obtains its certificate by ACME.
    pub(crate) fn has_acme(&self) -> bool {
        #[cfg(feature = "acme")]
        return !self.acme.acme_domain.is_empty();
        #[cfg(not(feature = "acme"))]
        false
    }

    /// Returns the contradiction between these flags, if there is one.
    pub(crate) fn contradiction(&self, has_keys: bool) -> Option<&'static str> {
        let Self { tls_cert, tls_key, tls_self_signed, tls_client_ca, .. } = self;
        if tls_cert.is_some() != tls_key.is_some() {
            return Some("--tls-cert and --tls-key belong together: give both or none");
        }
        if *tls_self_signed && tls_cert.is_some() {
            return Some(
                "--tls-self-signed creates a certificate, so it cannot be combined with --tls-cert",
            );
        }
        if self.has_acme() && (*tls_self_signed || tls_cert.is_some()) {
            return Some(
                "--acme-domain obtains a certificate, so it cannot be combined with --tls-cert or --tls-self-signed",
            );
        }
        if tls_client_ca.is_some() && !self.is_on() {
            return Some("--tls-client-ca needs a certificate: give --tls-cert and --tls-key");
        }
        if tls_client_ca.is_some() && !has_keys {
            return Some("--tls-client-ca needs --keys, which assigns grants to certificates");
        }
        None
    }
}
