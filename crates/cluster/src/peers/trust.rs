//! The certificates that a node trusts when it calls another one by `https`.

use std::path::PathBuf;

use streamkeeper_tls::{client_config, roots_in, system_roots};
use tokio_rustls::rustls::ClientConfig;

/// The certificates for other nodes cannot be used.
#[derive(Debug, thiserror::Error)]
#[error("the certificates of other nodes (--cluster-ca): {0}")]
pub struct TrustError(String);

/// Trusts the certificates in a PEM file, or those of the system if there is no file.
pub(crate) async fn read(path: Option<PathBuf>) -> Result<ClientConfig, TrustError> {
    let read = tokio::task::spawn_blocking(move || {
        let roots = match path {
            Some(path) => roots_in(&path).map_err(|error| error.to_string())?,
            // There may be none, which matters only if nodes use TLS.
            None => system_roots(),
        };
        client_config(roots).map_err(|error| error.to_string())
    });
    read.await.unwrap_or_else(|error| Err(error.to_string())).map_err(TrustError)
}
