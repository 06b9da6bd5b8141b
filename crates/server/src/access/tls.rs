//! TLS of the server: certificate files, reloaded when they change, and the names in client
//! certificates.

#[cfg(feature = "acme")]
mod acme;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{fmt, io};

use parking_lot::RwLock;
use streamkeeper_tls::crypto_provider;
use streamkeeper_tls::{certificates, private_key, roots_in};
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls;
use tokio_rustls::rustls::crypto::ring::Ticketer;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer};
use tokio_rustls::rustls::server::WebPkiClientVerifier;

#[cfg(feature = "acme")]
use self::acme::Acme;
use crate::config::ServerConfig;
use crate::config::file_changes::WatchedFiles;
use crate::error::TlsError;
use crate::peer::ClientCertificate;

/// ALPN id of HTTP/2. With TLS, clients negotiate HTTP/2 only by ALPN (RFC 9113, section 3.2).
pub(crate) const HTTP2: &[u8] = b"h2";

/// ALPN protocols of the server in order of preference.
const PROTOCOLS: [&[u8]; 2] = [HTTP2, b"http/1.1"];

/// ALPN id of the ACME challenge TLS-ALPN-01 (RFC 8737). The authority sends no request on such a
/// connection.
pub(crate) const ACME_PROTOCOL: &[u8] = b"acme-tls/1";

/// The names of a self-signed certificate.
const SELF: [&str; 3] = ["localhost", "127.0.0.1", "::1"];

/// TLS on the server's side. Cheap to clone; all clones share the certificates that were loaded
/// last.
#[derive(Clone)]
pub struct ServerTls {
    inner: Arc<Inner>,
}

struct Inner {
    source: CertificateSource,
    client_ca: Option<PathBuf>,
    config: RwLock<Arc<rustls::ServerConfig>>,
    watched: WatchedFiles,
}

/// The source of the certificate.
enum CertificateSource {
    Files {
        cert: PathBuf,
        key: PathBuf,
    },
    /// A self-signed certificate, made at the start.
    SelfSigned {
        chain: Vec<CertificateDer<'static>>,
        key: PrivateKeyDer<'static>,
    },
    #[cfg(feature = "acme")]
    Acme(Acme),
}

impl ServerTls {
    /// Reads the files of a configuration; `None` if the server speaks no TLS.
    ///
    /// # Errors
    ///
    /// A file cannot be read or used.
    pub fn open(config: &ServerConfig) -> Result<Option<Self>, TlsError> {
        let ServerConfig { tls, .. } = config;
        let source = match (&tls.tls_cert, &tls.tls_key) {
            (Some(cert), Some(key)) => {
                CertificateSource::Files { cert: cert.clone(), key: key.clone() }
            }
            #[cfg(feature = "acme")]
            _ if tls.has_acme() => {
                CertificateSource::Acme(Acme::new(&tls.acme, &config.storage.data_dir))
            }
            _ if tls.tls_self_signed => self_signed()?,
            _ => return Ok(None),
        };
        let client_ca = tls.tls_client_ca.clone();
        let files = match &source {
            CertificateSource::Files { cert, key } => vec![cert.clone(), key.clone()],
            CertificateSource::SelfSigned { .. } => Vec::new(),
            #[cfg(feature = "acme")]
            CertificateSource::Acme(acme) => vec![acme.certificate()],
        };
        let watched = WatchedFiles::new(files.iter().chain(&client_ca).map(PathBuf::as_path));
        let config = RwLock::new(Arc::new(read(&source, client_ca.as_deref())?));
        Ok(Some(Self { inner: Arc::new(Inner { source, client_ca, config, watched }) }))
    }

    /// The acceptor for the next connection.
    pub(crate) fn acceptor(&self) -> TlsAcceptor {
        TlsAcceptor::from(self.inner.config.read().clone())
    }

    /// Reloads the files if they have changed, or always if `always` is set. Returns whether it
    /// did. If a file is invalid, the previous certificates stay in use.
    pub(crate) async fn refresh(&self, always: bool) -> Result<bool, String> {
        let changed = self.inner.watched.changed().await;
        #[cfg(feature = "acme")]
        if let (true, CertificateSource::Acme(acme)) = (always, &self.inner.source) {
            acme.try_again();
        }
        if !changed && !always {
            return Ok(false);
        }
        let inner = self.inner.clone();
        let read =
            tokio::task::spawn_blocking(move || read(&inner.source, inner.client_ca.as_deref()));
        match read.await {
            Ok(Ok(config)) => {
                tracing::info!("certificates reloaded");
                *self.inner.config.write() = Arc::new(config);
                Ok(true)
            }
            Ok(Err(error)) => {
                tracing::error!(%error, "cannot reload the certificates; the previous ones stay in use");
                Err(error.to_string())
            }
            Err(error) => {
                tracing::error!(%error, "cannot reload the certificates; the previous ones stay in use");
                Err(error.to_string())
            }
        }
    }
}

impl fmt::Debug for ServerTls {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("ServerTls").finish_non_exhaustive()
    }
}

/// Renews the certificate if an authority issues it. Never returns.
pub(crate) async fn keep_valid(tls: Option<&ServerTls>) {
    #[cfg(feature = "acme")]
    if let Some(CertificateSource::Acme(acme)) = tls.map(|tls| &tls.inner.source) {
        acme.run().await;
    }
    #[cfg(not(feature = "acme"))]
    let _ = tls;
    std::future::pending().await
}

fn self_signed() -> Result<CertificateSource, TlsError> {
    let made = rcgen::generate_simple_self_signed(SELF.map(str::to_owned))?;
    tracing::warn!(
        "--tls-self-signed is for development: clients must be configured to accept the self-signed certificate"
    );
    let key = PrivatePkcs8KeyDer::from(made.signing_key.serialize_der());
    Ok(CertificateSource::SelfSigned { chain: vec![made.cert.der().clone()], key: key.into() })
}

fn read(
    source: &CertificateSource,
    client_ca: Option<&Path>,
) -> Result<rustls::ServerConfig, TlsError> {
    let provider = Arc::new(crypto_provider());
    let builder = rustls::ServerConfig::builder_with_provider(provider.clone())
        .with_safe_default_protocol_versions()?;
    let builder = match client_ca {
        None => builder.with_no_client_auth(),
        Some(path) => {
            let roots = roots_in(path).map_err(TlsError::in_file("--tls-client-ca"))?;
            let verifier = WebPkiClientVerifier::builder_with_provider(Arc::new(roots), provider);
            builder.with_client_cert_verifier(verifier.allow_unauthenticated().build()?)
        }
    };
    let mut config = match source {
        CertificateSource::Files { cert, key } => {
            let chain = certificates(cert).map_err(TlsError::in_file("--tls-cert"))?;
            let key = private_key(key).map_err(TlsError::in_file("--tls-key"))?;
            builder.with_single_cert(chain, key)?
        }
        CertificateSource::SelfSigned { chain, key } => {
            builder.with_single_cert(chain.clone(), key.clone_key())?
        }
        #[cfg(feature = "acme")]
        CertificateSource::Acme(acme) => builder.with_cert_resolver(Arc::new(acme.resolver())),
    };
    config.alpn_protocols = PROTOCOLS.map(<[u8]>::to_vec).into();
    #[cfg(feature = "acme")]
    if matches!(source, CertificateSource::Acme(_)) {
        config.alpn_protocols.push(ACME_PROTOCOL.to_vec());
    }
    config.ticketer = Ticketer::new().map_err(|_| TlsError::NoRandomness)?;
    Ok(config)
}

/// The names in a certificate that was verified: DNS names and URIs of its subject alternative
/// names.
pub(crate) fn names(certificate: &CertificateDer<'_>) -> io::Result<ClientCertificate> {
    let parsed = webpki::EndEntityCert::try_from(certificate);
    let parsed =
        parsed.map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error.to_string()))?;
    let names = parsed.valid_dns_names().chain(parsed.valid_uri_names()).map(str::to_owned);
    Ok(ClientCertificate(names.collect()))
}
