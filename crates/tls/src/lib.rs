//! Certificates for TLS: the trusted roots of outgoing connections, and PEM files.
//!
//! ```no_run
//! use std::path::Path;
//!
//! let roots = streamkeeper_tls::roots_in(Path::new("/etc/streamkeeper/ca.pem"))?;
//! let config = streamkeeper_tls::client_config(roots)?;
//! # let _ = config;
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```

use std::fs;
use std::path::{Path, PathBuf};

use tokio_rustls::rustls::crypto::{CryptoProvider, ring};
use tokio_rustls::rustls::pki_types::pem::{self, PemObject};
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tokio_rustls::rustls::{ClientConfig, Error, RootCertStore};

/// A file with certificates or a key that cannot be used. The message names the file, the cause,
/// and how to correct it.
#[derive(Debug, thiserror::Error)]
#[error("{}: {reason}", path.display())]
pub struct PemError {
    /// The file.
    pub path: PathBuf,
    /// The cause, and how to correct it.
    pub reason: String,
}

/// Reads the certificates of a PEM file, at least one.
///
/// # Errors
///
/// The file cannot be read, or has no certificate in PEM format.
pub fn certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>, PemError> {
    read(path, "`-----BEGIN CERTIFICATE-----`", |text| {
        let all = CertificateDer::pem_slice_iter(text).collect::<Result<Vec<_>, _>>()?;
        if all.is_empty() { Err(pem::Error::NoItemsFound) } else { Ok(all) }
    })
}

/// Reads the first private key of a PEM file.
///
/// # Errors
///
/// The file cannot be read, or has no private key in PEM format, or only an encrypted one.
pub fn private_key(path: &Path) -> Result<PrivateKeyDer<'static>, PemError> {
    read(path, "an unencrypted private key", PrivateKeyDer::from_pem_slice)
}

/// Reads the certificates of a PEM file as the only trusted ones.
///
/// # Errors
///
/// See [`certificates`]. Also if a certificate is damaged.
pub fn roots_in(path: &Path) -> Result<RootCertStore, PemError> {
    let mut roots = RootCertStore::empty();
    for certificate in certificates(path)? {
        roots.add(certificate).map_err(|error| PemError {
            path: path.to_owned(),
            reason: format!("a certificate in it is damaged: {error}"),
        })?;
    }
    Ok(roots)
}

/// The root certificates that the system trusts. `SSL_CERT_FILE` and `SSL_CERT_DIR` override them.
/// There may be none.
pub fn system_roots() -> RootCertStore {
    let found = rustls_native_certs::load_native_certs();
    let mut roots = RootCertStore::empty();
    let (trusted, ignored) = roots.add_parsable_certificates(found.certs);
    tracing::debug!(trusted, ignored, errors = found.errors.len(), "root certificates");
    roots
}

/// The cryptography of all connections. It is that of `ring`, which our other crates need anyway.
#[allow(deprecated, reason = "ring has no post-quantum algorithms")]
pub fn crypto_provider() -> CryptoProvider {
    ring::default_provider()
}

/// A configuration for clients that trust `roots` and have no certificate.
///
/// # Errors
///
/// The cryptographic provider lacks the default versions of TLS.
pub fn client_config(roots: RootCertStore) -> Result<ClientConfig, Error> {
    let config = ClientConfig::builder_with_provider(crypto_provider().into())
        .with_safe_default_protocol_versions()?;
    Ok(config.with_root_certificates(roots).with_no_client_auth())
}

fn read<T>(
    path: &Path,
    expected: &str,
    parse: impl Fn(&[u8]) -> Result<T, pem::Error>,
) -> Result<T, PemError> {
    let failed = |reason| PemError { path: path.to_owned(), reason };
    let file = fs::read(path).map_err(|error| failed(error.to_string()))?;
    // The parser would skip a first block that follows a byte order mark.
    let (text, ..) = encoding_rs::UTF_8.decode(&file);
    parse(text.as_bytes())
        .map_err(|error| failed(format!("expected a PEM file with {expected}: {error}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_name_the_file_and_the_expected_content() {
        let made = rcgen::generate_simple_self_signed(["localhost".to_owned()]).expect("a pair");
        let folder = tempfile::tempdir().expect("a folder");
        let file = |name: &str, content: &str| {
            let path = folder.path().join(name);
            fs::write(&path, content).expect("written");
            path
        };
        let cert = made.cert.pem();
        let key = made.signing_key.serialize_pem();
        assert_eq!(roots_in(&file("ca.pem", &cert)).expect("roots").len(), 1);
        let damaged = "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n";
        for (path, word) in [
            (file("key.pem", &key), "BEGIN CERTIFICATE"),
            (file("empty.pem", ""), "BEGIN CERTIFICATE"),
            (file("damaged.pem", damaged), "damaged"),
            (folder.path().join("missing.pem"), "No such file"),
        ] {
            let error = roots_in(&path).expect_err("no roots").to_string();
            assert!(error.contains(&*path.to_string_lossy()) && error.contains(word), "{error}");
        }
        let encrypted = key.replace("PRIVATE KEY", "ENCRYPTED PRIVATE KEY");
        let error = private_key(&file("encrypted.pem", &encrypted)).expect_err("no key");
        assert!(error.reason.contains("unencrypted"), "{error}");
    }

    #[test]
    fn a_byte_order_mark_hides_no_certificate() {
        let made = rcgen::generate_simple_self_signed(["localhost".to_owned()]).expect("a pair");
        let cert = made.cert.pem();
        let text = format!("\u{feff}{cert}{cert}{}", made.signing_key.serialize_pem());
        let utf16: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
        let file = tempfile::NamedTempFile::new().expect("a file");
        for bytes in [text.as_bytes(), &utf16] {
            fs::write(&file, bytes).expect("written");
            assert_eq!(certificates(file.path()).expect("a chain").len(), 2);
            assert!(private_key(file.path()).is_ok());
        }
    }
}
