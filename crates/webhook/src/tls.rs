//! TLS to receivers. Certificates are checked against the system's trusted roots and the host name
//! of the URL.

use std::io;
use std::sync::Arc;

use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tokio_rustls::rustls::pki_types::ServerName;
use tokio_rustls::rustls::{Error, RootCertStore};

/// Opens TLS connections.
#[derive(Clone)]
pub(crate) struct Tls {
    connector: TlsConnector,
}

impl Tls {
    /// Uses the system's trusted roots. `SSL_CERT_FILE` and `SSL_CERT_DIR` override them.
    pub(crate) fn with_native_roots() -> Result<Self, Error> {
        let roots = streamkeeper_tls::system_roots();
        if roots.is_empty() {
            tracing::warn!("no trusted root certificates: requests to https URLs will fail");
        }
        Self::with_roots(roots)
    }

    pub(crate) fn with_roots(roots: RootCertStore) -> Result<Self, Error> {
        let config = streamkeeper_tls::client_config(roots)?;
        Ok(Self { connector: TlsConnector::from(Arc::new(config)) })
    }

    /// Performs the TLS handshake with a server whose certificate must be valid for `host`.
    pub(crate) async fn connect(
        &self,
        host: &str,
        stream: TcpStream,
    ) -> io::Result<TlsStream<TcpStream>> {
        let name = ServerName::try_from(host.to_owned());
        let name = name.map_err(|error| io::Error::new(io::ErrorKind::InvalidInput, error))?;
        self.connector.connect(name, stream).await
    }
}
