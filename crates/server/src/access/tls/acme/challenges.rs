//! Answers ACME challenges. A self-signed certificate with the requested value proves control of a
//! host name (RFC 8737).

use std::collections::HashMap;
use std::sync::Arc;

use parking_lot::RwLock;
use rcgen::{CertificateParams, CustomExtension, KeyPair};
use streamkeeper_tls::crypto_provider;
use tokio_rustls::rustls::pki_types::PrivatePkcs8KeyDer;
use tokio_rustls::rustls::server::{ClientHello, ResolvesServerCert};
use tokio_rustls::rustls::sign::CertifiedKey;

use crate::access::tls::ACME_PROTOCOL;
use crate::error::TlsError;

/// The pending challenges by host name. Clones share them.
#[derive(Debug, Clone, Default)]
pub(crate) struct Challenges {
    answers: Arc<RwLock<HashMap<String, Arc<CertifiedKey>>>>,
}

impl Challenges {
    /// Answers the challenge for a name from now on.
    pub(super) fn answer(&self, name: &str, digest: &[u8]) -> Result<(), TlsError> {
        let mut params = CertificateParams::new([name.to_owned()])?;
        params.custom_extensions = vec![CustomExtension::new_acme_identifier(digest)];
        let key = KeyPair::generate()?;
        let certificate = params.self_signed(&key)?;
        let key = PrivatePkcs8KeyDer::from(key.serialize_der());
        let key = crypto_provider().key_provider.load_private_key(key.into())?;
        // `CertifiedKey::from_der` rejects the extension that contains the answer.
        let certified = CertifiedKey::new(vec![certificate.der().clone()], key);
        self.answers.write().insert(name.to_owned(), Arc::new(certified));
        Ok(())
    }

    pub(super) fn clear(&self) {
        self.answers.write().clear();
    }
}

/// Selects the certificate of a TLS handshake: the answer to a challenge for the authority, or else
/// the server's certificate.
#[derive(Debug)]
pub(crate) struct Resolver {
    pub(crate) challenges: Challenges,
    /// `None` until the first certificate is issued. Handshakes fail until then.
    pub(crate) certificate: Option<Arc<CertifiedKey>>,
}

impl ResolvesServerCert for Resolver {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        let is_authority =
            hello.alpn().is_some_and(|mut offered| offered.all(|name| name == ACME_PROTOCOL));
        if is_authority {
            self.challenges.answers.read().get(hello.server_name()?).cloned()
        } else {
            self.certificate.clone()
        }
    }
}
