//! A public key of an issuer (RFC 7517), and the check of a signature.
//!
//! The crate `jsonwebtoken` would need a second library of cryptography beside `ring`, and an
//! embedding program would have to choose the same one for the whole process.

use ring::signature::{
    ECDSA_P256_SHA256_FIXED, ED25519, RSA_PKCS1_2048_8192_SHA256, RsaPublicKeyComponents,
    UnparsedPublicKey,
};
use serde::Deserialize;
use serde_json::Value;

use super::decode;

/// The smallest modulus of an RSA key, in bytes.
const MIN_RSA_BYTES: usize = 256;

/// The first byte of a point that has both coordinates (SEC 1, section 2.3.3).
const UNCOMPRESSED: u8 = 4;

/// The supported signature algorithms. All are asymmetric, because a set of keys is published.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Algorithm {
    Ed25519,
    Es256,
    Rs256,
}

impl Algorithm {
    pub(super) fn named(name: &str) -> Option<Self> {
        match name {
            // RFC 9864 renames EdDSA to Ed25519.
            "EdDSA" | "Ed25519" => Some(Self::Ed25519),
            "ES256" => Some(Self::Es256),
            "RS256" => Some(Self::Rs256),
            _ => None,
        }
    }
}

#[derive(Deserialize)]
struct Jwk {
    kid: Option<String>,
    alg: Option<String>,
    #[serde(rename = "use")]
    purpose: Option<String>,
    #[serde(flatten)]
    parameters: Parameters,
}

/// The members of each type of key (RFC 7518, section 6, and RFC 8037).
#[derive(Deserialize)]
#[serde(tag = "kty", rename_all = "UPPERCASE")]
enum Parameters {
    Okp { crv: String, x: String },
    Ec { crv: String, x: String, y: String },
    Rsa { n: String, e: String },
}

#[derive(Clone)]
enum PublicKey {
    Ed25519(Vec<u8>),
    P256(Vec<u8>),
    Rsa(RsaPublicKeyComponents<Vec<u8>>),
}

impl PublicKey {
    fn of(parameters: &Parameters) -> Option<Self> {
        match parameters {
            Parameters::Okp { crv, x } if crv == "Ed25519" => Some(Self::Ed25519(decode(x).ok()?)),
            Parameters::Ec { crv, x, y } if crv == "P-256" => {
                Some(Self::P256([vec![UNCOMPRESSED], decode(x).ok()?, decode(y).ok()?].concat()))
            }
            Parameters::Rsa { n, e } => {
                let key = RsaPublicKeyComponents { n: decode(n).ok()?, e: decode(e).ok()? };
                (key.n.len() >= MIN_RSA_BYTES).then_some(Self::Rsa(key))
            }
            _ => None,
        }
    }
}

#[derive(Clone)]
pub(super) struct TokenKey {
    pub(super) kid: Option<String>,
    key: PublicKey,
}

impl TokenKey {
    /// Returns `None` for a key with another purpose or algorithm, or an invalid one.
    pub(super) fn of(json: &Value) -> Option<Self> {
        let jwk = Jwk::deserialize(json).ok()?;
        let key = Self { kid: jwk.kid, key: PublicKey::of(&jwk.parameters)? };
        let fits = jwk.purpose.is_none_or(|purpose| purpose == "sig")
            && jwk.alg.is_none_or(|name| Algorithm::named(&name) == Some(key.algorithm()));
        fits.then_some(key)
    }

    pub(super) fn algorithm(&self) -> Algorithm {
        match self.key {
            PublicKey::Ed25519(_) => Algorithm::Ed25519,
            PublicKey::P256(_) => Algorithm::Es256,
            PublicKey::Rsa(_) => Algorithm::Rs256,
        }
    }

    pub(super) fn has_signed(&self, message: &[u8], signature: &[u8]) -> bool {
        let checked = match &self.key {
            PublicKey::Ed25519(key) => {
                UnparsedPublicKey::new(&ED25519, key).verify(message, signature)
            }
            PublicKey::P256(key) => {
                UnparsedPublicKey::new(&ECDSA_P256_SHA256_FIXED, key).verify(message, signature)
            }
            PublicKey::Rsa(key) => key.verify(&RSA_PKCS1_2048_8192_SHA256, message, signature),
        };
        checked.is_ok()
    }
}
