//! Access tokens of other issuers: JSON Web Tokens with the claims of RFC 9068.
//!
//! The signature is checked with a key of the configured issuer. References to keys in the token
//! itself (`jku`, `jwk`, `x5u`, `x5c`) are ignored.

mod claims;
mod fault;
mod key;

use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde::de::IgnoredAny;
use serde::{Deserialize, Deserializer};
use serde_json::Value;
use streamkeeper_protocol::Timestamp;

use self::claims::Claims;
pub use self::fault::{ClaimFault, TokenFault};
use self::key::{Algorithm, TokenKey};
use crate::{AccessGrant, Grants, Principal, Rejected};

/// The difference between clocks that is tolerated.
pub const LEEWAY: Duration = Duration::from_secs(60);

/// The longest token that is looked at, in bytes.
pub const MAX_TOKEN_BYTES: usize = 16 << 10;

/// The type of `authorization_details` (RFC 9396) that speaks of streams.
pub const DETAIL_TYPE: &str = "durable_streams";

/// The required issuer and audience of tokens.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TokenPolicy {
    /// The issuer, exactly as in `iss`.
    pub issuer: String,
    /// This server, as in `aud`.
    pub audience: String,
}

/// The tokens that a server accepts, and the grants that they receive.
#[derive(Debug, Clone)]
pub struct TokenRules {
    /// The required issuer and audience.
    pub policy: TokenPolicy,
    /// Whether `azp` or `client_id` may name the audience of a token without `aud`.
    pub has_audience_fallback: bool,
    /// The grants of every valid token, with placeholders for claims.
    pub grants: Vec<AccessGrant>,
    /// Whether the grants in `scope` and `authorization_details` count too.
    pub accepts_own_grants: bool,
}

/// The public keys of an issuer.
#[derive(Clone, Default)]
pub struct TokenKeys {
    keys: Vec<TokenKey>,
}

/// The header of a token (RFC 7515, section 4.1). Unknown members are ignored.
#[derive(Deserialize)]
struct Header {
    alg: String,
    #[serde(default)]
    typ: Option<String>,
    /// A hint to the key.
    #[serde(default)]
    kid: Option<String>,
    /// Whether the header lists critical extensions. The server supports none.
    #[serde(default, rename = "crit", deserialize_with = "present")]
    has_extensions: bool,
}

fn present<'de, D: Deserializer<'de>>(value: D) -> Result<bool, D::Error> {
    IgnoredAny::deserialize(value).map(|_| true)
}

impl TokenKeys {
    /// Reads a set of keys (RFC 7517). Keys for other purposes, or of kinds that are not known, are
    /// left out.
    ///
    /// # Errors
    ///
    /// It is no set of keys.
    pub fn parse(json: &[u8]) -> Result<Self, serde_json::Error> {
        // Parsed one by one, so that a key of an unknown type does not hide the others.
        #[derive(Deserialize)]
        struct Set {
            keys: Vec<Value>,
        }
        let (text, ..) = encoding_rs::UTF_8.decode(json);
        let set: Set = serde_json::from_str(&text)?;
        Ok(Self { keys: set.keys.iter().filter_map(TokenKey::of).collect() })
    }

    /// The number of keys that can verify tokens.
    pub fn len(&self) -> usize {
        self.keys.len()
    }

    /// Whether no key can verify tokens.
    pub fn is_empty(&self) -> bool {
        self.keys.is_empty()
    }

    /// The keys that may have signed a token with this header.
    fn candidates<'a>(
        &'a self,
        kid: Option<&'a str>,
        algorithm: Algorithm,
    ) -> impl Iterator<Item = &'a TokenKey> {
        // `kid` is optional in tokens and keys (RFC 7517, section 4.5).
        let fits = move |key: &&TokenKey| {
            let has_other_id = kid.is_some() && key.kid.is_some() && key.kid.as_deref() != kid;
            key.algorithm() == algorithm && !has_other_id
        };
        self.keys.iter().filter(fits)
    }
}

impl std::fmt::Debug for TokenKeys {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let kids = self.keys.iter().map(|key| key.kid.as_deref().unwrap_or_default());
        formatter.debug_list().entries(kids).finish()
    }
}

/// Whether a text looks like a token: three parts with dots between them.
pub fn looks_like_token(text: &str) -> bool {
    text.len() <= MAX_TOKEN_BYTES && text.split('.').count() == 3
}

/// Whether a token says that it has expired, so that no key can make it valid. Its signature is not
/// checked.
pub fn has_expired(token: &str, now: Timestamp) -> bool {
    let json = unverified_claims(token);
    Claims::parse(&json).is_ok_and(|claims| claims.expires_at().is_ok_and(|end| end <= now))
}

/// The grants in a token's `scope` or `authorization_details`, to explain a refusal. Its signature
/// is not checked.
pub fn own_grants(token: &str) -> Grants {
    Claims::parse(&unverified_claims(token)).map_or(Grants::NONE, |claims| claims.own_grants())
}

fn unverified_claims(token: &str) -> Vec<u8> {
    decode(token.split('.').nth(1).unwrap_or_default()).unwrap_or_default()
}

impl TokenRules {
    /// The principal of a token.
    ///
    /// # Errors
    ///
    /// The token is not signed by one of the keys, or one of its claims is wrong.
    pub fn verify(
        &self,
        token: &str,
        keys: &TokenKeys,
        now: Timestamp,
    ) -> Result<Principal, TokenFault> {
        let json = signed_claims(token, keys)?;
        Claims::parse(&json)?.accept(self, now).map_err(TokenFault::Claim)
    }
}

/// Checks the signature of a token, and returns the JSON of its claims.
fn signed_claims(token: &str, keys: &TokenKeys) -> Result<Vec<u8>, TokenFault> {
    if !looks_like_token(token) {
        return Err(Rejected::Malformed.into());
    }
    let (signed, signature) = token.rsplit_once('.').ok_or(Rejected::Malformed)?;
    let (header, claims) = signed.split_once('.').ok_or(Rejected::Malformed)?;
    let header: Header =
        serde_json::from_slice(&decode(header)?).map_err(|_| Rejected::Malformed)?;
    let is_access_token = |kind: &str| {
        let kind = kind.to_ascii_lowercase();
        ["jwt", "at+jwt", "application/at+jwt"].contains(&kind.as_str())
    };
    if header.has_extensions || !header.typ.as_deref().is_none_or(is_access_token) {
        return Err(Rejected::Malformed.into());
    }
    let algorithm = Algorithm::named(&header.alg).ok_or(TokenFault::Algorithm(header.alg))?;
    let mut is_known = false;
    for key in keys.candidates(header.kid.as_deref(), algorithm) {
        if key.has_signed(signed.as_bytes(), &decode(signature)?) {
            return Ok(decode(claims)?);
        }
        // Without matching ids the signing key may be one that only a newer set has.
        is_known |= key.kid.is_some() && key.kid == header.kid;
    }
    Err(if is_known { Rejected::Mismatch.into() } else { TokenFault::UnknownKey })
}

/// Decodes a part of a token, or a number of a key.
fn decode(text: &str) -> Result<Vec<u8>, Rejected> {
    URL_SAFE_NO_PAD.decode(text).map_err(|_| Rejected::Malformed)
}
