//! HTTP clients for services that the operator has configured: a telemetry collector, or a
//! certificate authority. They trust the system's root certificates.

use std::time::Duration;

use tokio_rustls::rustls;

/// Reason why a client cannot be created.
#[derive(Debug, thiserror::Error)]
pub(crate) enum NoClient {
    #[error(transparent)]
    Tls(#[from] rustls::Error),
    #[error(transparent)]
    Http(#[from] reqwest::Error),
}

/// Creates a client whose requests take at most `timeout`.
pub(crate) fn client(timeout: Duration) -> Result<reqwest::Client, NoClient> {
    let tls = streamkeeper_tls::client_config(streamkeeper_tls::system_roots())?;
    Ok(reqwest::Client::builder().timeout(timeout).tls_backend_preconfigured(tls).build()?)
}

/// Formats an error with all its causes.
pub(crate) fn chain(error: &(dyn std::error::Error + 'static)) -> String {
    let causes = std::iter::successors(Some(error), |error| error.source());
    causes.map(ToString::to_string).collect::<Vec<_>>().join(": ")
}
