//! Certificates and private keys of PEM files.

use encoding_rs::UTF_8;
use rustls::pki_types::pem::{Error, PemObject};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};

/// The certificates of a file.
pub(super) fn certificates(file: &[u8]) -> Result<Vec<CertificateDer<'static>>, String> {
    let (text, ..) = UTF_8.decode(file);
    let all: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(text.as_bytes()).collect();
    all.and_then(|all| if all.is_empty() { Err(Error::NoItemsFound) } else { Ok(all) })
        .map_err(|error| format!("expected a PEM file with `-----BEGIN CERTIFICATE-----`: {error}"))
}

/// The first private key of a file.
pub(super) fn private_key(file: &[u8]) -> Result<PrivateKeyDer<'static>, String> {
    let (text, ..) = UTF_8.decode(file);
    PrivateKeyDer::from_pem_slice(text.as_bytes())
        .map_err(|error| format!("expected a PEM file with an unencrypted private key: {error}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    const CERTIFICATE: &str =
        "-----BEGIN CERTIFICATE-----\r\nAAAA\r\n-----END CERTIFICATE-----\r\n";
    const KEY: &str = "-----BEGIN PRIVATE KEY-----\nAAAA\n-----END PRIVATE KEY-----\n";

    #[test]
    fn a_byte_order_mark_selects_the_encoding() {
        let marked = format!("\u{feff}{CERTIFICATE}{KEY}");
        let utf16: Vec<u8> = marked.encode_utf16().flat_map(u16::to_le_bytes).collect();
        for file in [marked.as_bytes(), &utf16] {
            assert_eq!(certificates(file).unwrap().len(), 1);
            assert!(private_key(file).is_ok());
        }
    }

    #[test]
    fn errors_name_the_expected_content() {
        for file in ["", "hello", "-----BEGIN CERTIFICATE-----\nAAAA\n", KEY] {
            let error = certificates(file.as_bytes()).unwrap_err();
            assert!(error.contains("BEGIN CERTIFICATE"), "{error}");
        }
        let error = private_key(CERTIFICATE.as_bytes()).unwrap_err();
        assert!(error.contains("unencrypted private key"), "{error}");
    }
}
