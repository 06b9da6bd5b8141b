//! Errors at the start and during the run of a server.

use std::io;
use std::path::PathBuf;

use streamkeeper_auth::KeyFileError;
use streamkeeper_storage_log::OpenError;
use streamkeeper_tls::PemError;
use tokio_rustls::rustls;

use crate::config::ContradictoryConfig;

/// Reason why a server cannot start.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ServerStartError {
    /// Flags contradict each other.
    #[error(transparent)]
    Config(#[from] ContradictoryConfig),
    /// The log cannot be opened.
    #[error("{}: {source}", dir.display())]
    Storage {
        /// The data directory.
        dir: PathBuf,
        /// The error of the log.
        source: OpenError,
    },
    /// The archive cannot be used.
    #[error("--archive {reason}")]
    Archive {
        /// The error of the archive.
        reason: String,
    },
    /// The server cannot join its cluster.
    #[error("the cluster: {reason}")]
    Cluster {
        /// The error of JetStream or the cluster.
        reason: String,
    },
    /// TLS cannot be set up.
    #[error("TLS: {0}")]
    Tls(#[from] TlsError),
    /// Authentication cannot be set up.
    #[error("authentication: {0}")]
    Auth(#[from] AuthError),
    /// The signing keys of webhooks cannot be opened.
    #[error("keys of webhooks: {reason}")]
    Webhooks {
        /// The error of the keyring.
        reason: String,
    },
    /// The stream system cannot start.
    #[error("the streams cannot be started: {reason}")]
    System {
        /// The error of the stream system.
        reason: String,
    },
    /// The server cannot listen on the address.
    #[error("cannot listen on {address} ({flag}): {source}")]
    Listen {
        /// The flag with the address.
        flag: &'static str,
        /// The address as given.
        address: String,
        /// The error of the operating system.
        source: io::Error,
    },
    /// Signal handlers cannot be installed.
    #[error("cannot listen to signals: {0}")]
    Signals(#[source] io::Error),
}

/// Reason why a server ended without being stopped, or not with all data in its archive.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RunError {
    /// The server could not start.
    #[error(transparent)]
    Start(#[from] ServerStartError),
    /// The root of the supervision tree ended, so no streams are served.
    #[error(
        "the supervision tree ended ({reason}): restart the process; the log above contains the cause"
    )]
    TreeEnded {
        /// The reason.
        reason: String,
    },
    /// The server was stopped, and could not send all data to its archive.
    #[error("{reason}. Only the data directory has it: keep it, and start a server on it")]
    Unarchived {
        /// The delay of the archive, and its cause.
        reason: String,
    },
}

/// Why TLS cannot be used.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum TlsError {
    /// A file cannot be read, or does not hold what it should.
    #[error("{} ({flag}): {reason}", path.display())]
    File {
        /// The flag that names it.
        flag: &'static str,
        /// The file.
        path: PathBuf,
        /// The problem with it.
        reason: String,
    },
    /// Certificate and key do not fit, or cannot be used.
    #[error("certificate and key cannot be used: {0}")]
    Unusable(#[from] rustls::Error),
    /// No certificate can be made.
    #[error("no certificate can be made: {0}")]
    SelfSigned(#[from] rcgen::Error),
    /// The certificates of the authority cannot be used.
    #[error("--tls-client-ca: {0}")]
    ClientCa(#[from] rustls::server::VerifierBuilderError),
    /// The system has no randomness.
    #[error("the system has no randomness")]
    NoRandomness,
}

impl TlsError {
    /// Adds the flag that names the file.
    pub(crate) fn in_file(flag: &'static str) -> impl FnOnce(PemError) -> Self {
        move |PemError { path, reason }| Self::File { flag, path, reason }
    }
}

/// Reason why authentication cannot be set up.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum AuthError {
    /// The API key file cannot be used.
    #[error("--keys: {0}{hint}", hint = missing_keys(.0))]
    Keys(#[from] KeyFileError),
    /// The keys of the token issuer cannot be used.
    #[error("--jwks: {0}")]
    Jwks(String),
}

/// A hint for users whose API key file does not exist yet.
fn missing_keys(error: &KeyFileError) -> &'static str {
    match error {
        KeyFileError::Io { source, .. } if source.kind() == io::ErrorKind::NotFound => {
            "; `streamkeeper key create` makes it"
        }
        _ => "",
    }
}
