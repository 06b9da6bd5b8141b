//! The ACME files in the data directory: the account, and the certificate with its key. Only their
//! owner can read them.

use std::fs::{self, DirBuilder};
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use instant_acme::AccountCredentials;
use streamkeeper_storage::durable;
use streamkeeper_tls::crypto_provider;
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tokio_rustls::rustls::sign::CertifiedKey;

use super::dates::validity_period;
use crate::access::tls;

/// The folder within the data directory.
const FOLDER: &str = "acme";

/// The ACME files of a server.
#[derive(Debug)]
pub(crate) struct Files {
    folder: PathBuf,
}

/// The names and the validity period of a certificate.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Validity {
    /// The host names of the certificate.
    pub(super) names: Arc<[String]>,
    /// Start of the validity period, in seconds since 1970.
    pub(super) begins: i64,
    /// End of the validity period, in seconds since 1970.
    pub(super) ends: i64,
}

impl Files {
    /// Uses a separate folder for each authority, so that their certificates are not mixed up.
    pub(crate) fn new(data_dir: &Path, directory: &str) -> Self {
        let authority = directory.trim_start_matches("https://").replace('/', "_");
        Self { folder: data_dir.join(FOLDER).join(authority) }
    }

    /// The file with the certificate and its key. A single file, so that both are replaced
    /// atomically.
    pub(crate) fn certificate(&self) -> PathBuf {
        self.folder.join("certificate.pem")
    }

    /// Reads the certificate with its chain and its key; `None` if there is none yet.
    pub(super) fn read(&self) -> io::Result<Option<Arc<CertifiedKey>>> {
        let pem = match fs::read(self.certificate()) {
            Ok(pem) => pem,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(error),
        };
        let key = PrivateKeyDer::from_pem_slice(&pem).map_err(io::Error::other)?;
        let chain: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(&pem).collect();
        let chain = chain.map_err(io::Error::other)?;
        let certified = CertifiedKey::from_der(chain, key, &crypto_provider());
        Ok(Some(Arc::new(certified.map_err(io::Error::other)?)))
    }

    /// The names and the validity period of the certificate; `None` if there is no valid one.
    pub(super) fn validity(&self) -> Option<Validity> {
        let certified = self.read().ok()??;
        let certificate = certified.end_entity_cert().ok()?;
        let names = tls::names(certificate).ok()?.0;
        let (begins, ends) = validity_period(certificate).ok()?;
        Some(Validity { names, begins, ends })
    }

    pub(super) fn write_certificate(&self, chain: &str, key: &str) -> io::Result<()> {
        self.write(&self.certificate(), format!("{key}{chain}").as_bytes())
    }

    /// The account at the authority, if there is one.
    pub(super) fn account(&self) -> io::Result<Option<AccountCredentials>> {
        match fs::read(self.account_path()) {
            Ok(text) => Ok(Some(serde_json::from_slice(&text)?)),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error),
        }
    }

    pub(super) fn write_account(&self, account: &AccountCredentials) -> io::Result<()> {
        self.write(&self.account_path(), &serde_json::to_vec_pretty(account)?)
    }

    fn account_path(&self) -> PathBuf {
        self.folder.join("account.json")
    }

    /// Replaces a file durably. Only its owner may read it.
    fn write(&self, path: &Path, content: &[u8]) -> io::Result<()> {
        DirBuilder::new().recursive(true).mode(0o700).create(&self.folder)?;
        durable::replace(path, content, durable::PRIVATE)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_validity_is_read_from_the_certificate() {
        let mut params = rcgen::CertificateParams::new(["a.example".to_owned()]).expect("a name");
        params.not_before = rcgen::date_time_ymd(2026, 1, 1);
        params.not_after = rcgen::date_time_ymd(2051, 1, 1);
        let key = rcgen::KeyPair::generate().expect("a key");
        let chain = params.self_signed(&key).expect("a certificate").pem();
        let folder = tempfile::tempdir().expect("a folder");
        let files = Files::new(folder.path(), "https://authority.example/dir");
        assert_eq!(files.validity(), None);
        files.write_certificate(&chain, &key.serialize_pem()).expect("written");
        let names = ["a.example".to_owned()];
        let expected = Validity { names: names.into(), begins: 1_767_225_600, ends: 2_556_144_000 };
        assert_eq!(files.validity(), Some(expected));
        // Certificates of other authorities are not used, and damaged ones are ignored.
        assert_eq!(Files::new(folder.path(), "https://other.example/dir").validity(), None);
        std::fs::write(files.certificate(), "nonsense").expect("written");
        assert!(files.read().is_err());
        assert_eq!(files.validity(), None);
    }
}
