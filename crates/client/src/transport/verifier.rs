//! Trust in server certificates: those that the machine's roots or the caller's have signed, those
//! that the caller has named, such as a self-signed one of `openssl req -x509`, or all, for tests.

use std::sync::OnceLock;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, DigitallySignedStruct, Error, RootCertStore, SignatureScheme};

/// The certificates that are accepted.
#[derive(Debug)]
pub(super) enum Trust {
    /// Every certificate.
    Any,
    /// Certificates that a root has signed, and the named ones even if they are marked as an
    /// authority's, as OpenSSL marks self-signed ones. Their names and dates are still checked.
    Roots(Roots),
}

/// The roots that the caller has named, and those of the machine.
#[derive(Debug)]
pub(super) struct Roots {
    named: Vec<CertificateDer<'static>>,
    /// Loaded at the first handshake, because that takes a third of the time of a short command.
    all: OnceLock<RootCertStore>,
}

impl Roots {
    /// Fails if a named certificate cannot be a root.
    pub(super) fn new(named: Vec<CertificateDer<'static>>) -> Result<Self, Error> {
        named.iter().try_for_each(|certificate| RootCertStore::empty().add(certificate.clone()))?;
        Ok(Self { named, all: OnceLock::new() })
    }

    fn all(&self) -> &RootCertStore {
        self.all.get_or_init(|| {
            let mut roots = RootCertStore::empty();
            // Roots of the machine that rustls cannot parse are skipped, as in browsers.
            roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
            roots.add_parsable_certificates(self.named.iter().cloned());
            roots
        })
    }
}

/// Whatever is trusted, the server must prove that it has the key of its certificate.
#[derive(Debug)]
pub(super) struct Verifier {
    pub(super) trust: Trust,
    pub(super) algorithms: WebPkiSupportedAlgorithms,
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let Trust::Roots(roots) = &self.trust else {
            return Ok(ServerCertVerified::assertion());
        };
        let certificate = ParsedCertificate::try_from(end_entity)?;
        let signed = verify_server_cert_signed_by_trust_anchor(
            &certificate,
            roots.all(),
            intermediates,
            now,
            self.algorithms.all,
        );
        match signed {
            // rustls has already checked the dates when it returns this error.
            Err(error) if is_authority(&error) && roots.named.contains(end_entity) => {}
            signed => signed?,
        }
        verify_server_name(&certificate, server_name)?;
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, certificate, signature, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, certificate, signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

/// Whether a certificate was rejected only because it is marked as an authority.
pub(super) fn is_authority(error: &Error) -> bool {
    let Error::InvalidCertificate(CertificateError::Other(other)) = error else { return false };
    matches!(other.0.downcast_ref(), Some(webpki::Error::CaUsedAsEndEntity))
}
