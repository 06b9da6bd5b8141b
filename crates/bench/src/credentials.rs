//! The credentials of clients, and the files with which servers verify them.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::process::Command;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use rcgen::CertifiedKey;
use ring::rand::SystemRandom;
use ring::signature::{Ed25519KeyPair, KeyPair};
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio_rustls::rustls::pki_types::CertificateDer;
use tokio_rustls::rustls::{ClientConfig, RootCertStore};

const ISSUER: &str = "https://issuer.example";
const AUDIENCE: &str = "bench";

/// The expiry of the token in seconds since 1970: in the year 2100.
const EXPIRY: u64 = 4_102_444_800;

/// One credential of each kind, with its files.
pub(crate) struct Credentials {
    /// The secret of an API key.
    pub(crate) key: String,
    /// An access token.
    pub(crate) token: String,
    certificate: CertificateDer<'static>,
    dir: TempDir,
}

impl Credentials {
    /// Generates the credentials; the API key with the server's own command.
    pub(crate) fn new(binary: &Path) -> io::Result<Self> {
        let dir = tempfile::tempdir()?;
        let created = Command::new(binary)
            .args(["key", "create", "--grant", "*:*", "--keys"])
            .arg(dir.path().join("keys.json"))
            .output()?;
        if !created.status.success() {
            return Err(io::Error::other(String::from_utf8_lossy(&created.stderr).into_owned()));
        }
        let printed = String::from_utf8_lossy(&created.stdout);
        let key = printed.split_whitespace().find(|word| word.starts_with("sk_"));
        let key =
            key.ok_or_else(|| io::Error::other(format!("no secret in {printed:?}")))?.to_owned();

        let (token, jwks) = token()?;
        fs::write(dir.path().join("jwks.json"), jwks)?;

        let CertifiedKey { cert, signing_key } =
            rcgen::generate_simple_self_signed(["localhost".to_owned()])
                .map_err(io::Error::other)?;
        fs::write(dir.path().join("cert.pem"), cert.pem())?;
        fs::write(dir.path().join("key.pem"), signing_key.serialize_pem())?;
        Ok(Self { key, token, certificate: cert.der().clone(), dir })
    }

    pub(crate) fn file(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    fn flag(&self, flag: &str, file: &str) -> String {
        format!("{flag}={}", self.file(file).display())
    }

    pub(crate) fn key_flags(&self) -> Vec<String> {
        vec![self.flag("--keys", "keys.json")]
    }

    pub(crate) fn token_flags(&self) -> Vec<String> {
        let issuer = format!("--jwt-issuer={ISSUER}");
        let audience = format!("--jwt-audience={AUDIENCE}");
        vec![issuer, audience, self.flag("--jwks", "jwks.json"), "--jwt-token-grants".to_owned()]
    }

    pub(crate) fn tls_flags(&self) -> Vec<String> {
        vec![self.flag("--tls-cert", "cert.pem"), self.flag("--tls-key", "key.pem")]
    }

    /// Returns the TLS configuration of a client that trusts the certificate.
    pub(crate) fn client(&self) -> ClientConfig {
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates([self.certificate.clone()]);
        streamkeeper_tls::client_config(roots).expect("the provider has the default versions")
    }
}

/// Converts an error. Those of `ring` without its feature `std` do not implement the standard
/// trait.
fn unusable(error: impl std::fmt::Display) -> io::Error {
    io::Error::other(error.to_string())
}

/// Returns an access token with all permissions, and the public key that verifies it.
fn token() -> io::Result<(String, String)> {
    let pkcs8 = Ed25519KeyPair::generate_pkcs8(&SystemRandom::new()).map_err(unusable)?;
    let key = Ed25519KeyPair::from_pkcs8(pkcs8.as_ref()).map_err(unusable)?;
    let encode = |value: Value| URL_SAFE_NO_PAD.encode(value.to_string());
    let head = encode(json!({ "alg": "EdDSA", "typ": "at+jwt", "kid": "bench" }));
    let claims = encode(json!({
        "iss": ISSUER, "aud": AUDIENCE, "sub": "bench", "scope": "*:*", "exp": EXPIRY,
    }));
    let text = format!("{head}.{claims}");
    let signature = URL_SAFE_NO_PAD.encode(key.sign(text.as_bytes()));
    let x = URL_SAFE_NO_PAD.encode(key.public_key());
    let public = json!({ "kty": "OKP", "crv": "Ed25519", "kid": "bench", "x": x });
    Ok((format!("{text}.{signature}"), json!({ "keys": [public] }).to_string()))
}
