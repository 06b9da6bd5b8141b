//! A certificate authority for nodes, NATS servers and clients.

use std::fs;
use std::path::Path;

use rcgen::{BasicConstraints, CertificateParams, IsCa, Issuer, KeyPair, SanType};

/// Signs certificates.
pub(crate) struct Authority {
    issuer: Issuer<'static, KeyPair>,
    pub(crate) pem: String,
}

/// A certificate and its key, as PEM.
pub(crate) struct Issued {
    pub(crate) certificate: String,
    pub(crate) key: String,
}

impl Authority {
    pub(crate) fn new() -> Self {
        let mut params = CertificateParams::new(Vec::new()).unwrap();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let key = KeyPair::generate().unwrap();
        let pem = params.self_signed(&key).unwrap().pem();
        Self { issuer: Issuer::new(params, key), pem }
    }

    /// Issues a certificate for a server on this machine.
    pub(crate) fn server(&self) -> Issued {
        self.server_at(&["localhost", "127.0.0.1"])
    }

    /// Issues a certificate for a server with these names or addresses.
    pub(crate) fn server_at(&self, hosts: &[&str]) -> Issued {
        let hosts: Vec<String> = hosts.iter().map(ToString::to_string).collect();
        self.issue(CertificateParams::new(hosts).unwrap())
    }

    /// Issues a certificate for a client with this URI.
    pub(crate) fn client(&self, uri: &str) -> Issued {
        let mut params = CertificateParams::new(Vec::new()).unwrap();
        params.subject_alt_names.push(SanType::URI(uri.to_owned().try_into().unwrap()));
        self.issue(params)
    }

    fn issue(&self, params: CertificateParams) -> Issued {
        let key = KeyPair::generate().unwrap();
        let certificate = params.signed_by(&key, &self.issuer).unwrap().pem();
        Issued { certificate, key: key.serialize_pem() }
    }
}

impl Issued {
    /// Writes `NAME.pem` and `NAME.key`, and returns their paths.
    pub(crate) fn write(&self, dir: &Path, name: &str) -> [String; 2] {
        [("pem", &self.certificate), ("key", &self.key)].map(|(extension, text)| {
            let path = dir.join(name).with_extension(extension);
            fs::write(&path, text).unwrap();
            path.display().to_string()
        })
    }
}
