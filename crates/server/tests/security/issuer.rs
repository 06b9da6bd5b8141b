//! A token issuer for tests.

use std::path::PathBuf;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use ring::rand::SystemRandom;
use ring::signature::{Ed25519KeyPair, KeyPair};
use serde_json::{Value, json};
use streamkeeper_server::{ServerConfig, Timestamp};
use tempfile::TempDir;

const ISSUER: &str = "https://issuer.example";
const AUDIENCE: &str = "streams";

/// An issuer with one key, and a file with its public key.
pub(crate) struct Issuer {
    key: Ed25519KeyPair,
    kid: String,
    dir: TempDir,
}

fn encoded(value: &Value) -> String {
    URL_SAFE_NO_PAD.encode(value.to_string())
}

impl Issuer {
    pub(crate) fn new(kid: &str) -> Self {
        let pkcs8 = Ed25519KeyPair::generate_pkcs8(&SystemRandom::new()).expect("a key");
        let key = Ed25519KeyPair::from_pkcs8(pkcs8.as_ref()).expect("a key");
        let dir = tempfile::tempdir().expect("a directory");
        let issuer = Self { key, kid: kid.to_owned(), dir };
        std::fs::write(issuer.file(), issuer.jwks()).expect("written");
        issuer
    }

    fn file(&self) -> PathBuf {
        self.dir.path().join("jwks.json")
    }

    /// The key set of the issuer.
    pub(crate) fn jwks(&self) -> String {
        let x = URL_SAFE_NO_PAD.encode(self.key.public_key());
        let key = json!({ "kty": "OKP", "crv": "Ed25519", "kid": self.kid, "x": x });
        json!({ "keys": [key] }).to_string()
    }

    /// Issues a token with a scope.
    pub(crate) fn token(&self, scope: &str, expires_at: Timestamp) -> String {
        self.token_by(&self.kid, scope, expires_at)
    }

    /// Issues a token whose header names the key `kid`.
    pub(crate) fn token_by(&self, kid: &str, scope: &str, expires_at: Timestamp) -> String {
        self.issue(kid, "alice", scope, expires_at)
    }

    /// Issues the token of a login, which has no grants.
    pub(crate) fn login(&self, subject: &str, expires_at: Timestamp) -> String {
        self.issue(&self.kid, subject, "openid profile", expires_at)
    }

    /// Replaces the published keys by those of another issuer.
    pub(crate) fn withdraw(&self) {
        std::fs::write(self.file(), Self::new("other").jwks()).expect("written");
    }

    fn issue(&self, kid: &str, subject: &str, scope: &str, expires_at: Timestamp) -> String {
        let header = json!({ "alg": "EdDSA", "typ": "at+jwt", "kid": kid });
        let claims = json!({
            "iss": ISSUER, "aud": AUDIENCE, "sub": subject, "scope": scope,
            "exp": expires_at.as_millis() / 1000,
        });
        let text = format!("{}.{}", encoded(&header), encoded(&claims));
        let signature = URL_SAFE_NO_PAD.encode(self.key.sign(text.as_bytes()));
        format!("{text}.{signature}")
    }

    /// Configures a server to accept the tokens, with the keys from the file.
    pub(crate) fn apply(&self, config: &mut ServerConfig) {
        let file = self.file().to_str().expect("text").to_owned();
        apply(config, file);
    }
}

/// Configures a server to accept the tokens of issuers, with keys from `jwks`.
pub(crate) fn apply(config: &mut ServerConfig, jwks: String) {
    config.auth.jwt.jwt_issuer = Some(ISSUER.to_owned());
    config.auth.jwt.jwt_audience = Some(AUDIENCE.to_owned());
    config.auth.jwt.jwks = Some(jwks);
    config.auth.jwt.jwt_token_grants = true;
}
