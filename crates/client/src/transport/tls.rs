//! TLS: the machine's trusted roots and the caller's, client certificates, HTTP/2 by ALPN.

use std::sync::Arc;

use rustls::{CertificateError, ClientConfig, Error};

use super::verifier::{Roots, Trust, Verifier, is_authority};
use super::{HttpOptions, pem};
use crate::InvalidOption;

pub(crate) fn config(options: &HttpOptions) -> Result<ClientConfig, InvalidOption> {
    let invalid = |error: String| InvalidOption::new("root_certificate", error);
    let named = options.root_certificates.iter().map(|file| pem::certificates(file));
    let named = named.collect::<Result<Vec<_>, _>>().map_err(invalid)?.concat();
    #[allow(deprecated, reason = "ring has no post-quantum algorithms")]
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let roots =
        Roots::new(named).map_err(|error| invalid(format!("it is not a certificate ({error})")))?;
    let trust = if options.accept_any_certificate { Trust::Any } else { Trust::Roots(roots) };
    let verifier = Verifier { trust, algorithms: provider.signature_verification_algorithms };
    let builder = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .map_err(|error| InvalidOption::new("tls", error.to_string()))?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(verifier));
    let mut config = match &options.client_certificate {
        None => builder.with_no_client_auth(),
        Some((certificates, key)) => {
            let invalid = |error: String| InvalidOption::new("client_certificate", error);
            let chain = pem::certificates(certificates).map_err(invalid)?;
            let key = pem::private_key(key);
            let key = key.map_err(|error| invalid(format!("the private key: {error}")))?;
            builder.with_client_auth_cert(chain, key).map_err(|e| invalid(e.to_string()))?
        }
    };
    config.alpn_protocols = if options.http2_only {
        vec![b"h2".to_vec()]
    } else {
        vec![b"h2".to_vec(), b"http/1.1".to_vec()]
    };
    Ok(config)
}

/// The explanation of a failed handshake, for the user.
pub(crate) fn explain(error: &Error) -> String {
    let why = match error {
        Error::InvalidMessage(_) => {
            return "the server does not speak TLS: its URL begins with http://".to_owned();
        }
        error if is_authority(error) => {
            "it is that of an authority, perhaps signed by itself, and not trusted here".to_owned()
        }
        Error::InvalidCertificate(CertificateError::UnknownIssuer) => {
            "it is signed by an authority that is not trusted here".to_owned()
        }
        Error::InvalidCertificate(
            CertificateError::Expired | CertificateError::ExpiredContext { .. },
        ) => "it has expired".to_owned(),
        Error::InvalidCertificate(
            CertificateError::NotValidYet | CertificateError::NotValidYetContext { .. },
        ) => "it is not valid yet".to_owned(),
        Error::InvalidCertificate(CertificateError::Other(other)) => other.0.to_string(),
        Error::InvalidCertificate(error) => error.to_string(),
        error => return format!("TLS: {error}"),
    };
    format!("the certificate of the server is not accepted: {why}")
}
