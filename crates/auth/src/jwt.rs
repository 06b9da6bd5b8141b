//! Access tokens of other issuers: JSON Web Tokens with the claims of RFC 9068.
//!
//! The signature is checked with a key of the configured issuer. References to keys in the token
//! itself (`jku`, `jwk`, `x5u`, `x5c`) are ignored.

use std::sync::Arc;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use jsonwebtoken::jwk::{AlgorithmParameters, Jwk, JwkSet, KeyAlgorithm, PublicKeyUse};
use jsonwebtoken::{Algorithm, DecodingKey, crypto};
use serde::de::{DeserializeOwned, IgnoredAny};
use serde::{Deserialize, Deserializer};
use serde_json::Value;
use streamkeeper_protocol::Timestamp;

use crate::{AccessGrant, Grants, Principal, Rejected};

/// The difference between clocks that is tolerated.
pub const LEEWAY: Duration = Duration::from_secs(60);

/// The longest token that is looked at, in bytes.
pub const MAX_TOKEN_BYTES: usize = 16 << 10;

/// The type of `authorization_details` (RFC 9396) that speaks of streams.
pub const DETAIL_TYPE: &str = "durable_streams";

/// The smallest modulus of an RSA key, in bytes.
const MIN_RSA_BYTES: usize = 256;

/// The required issuer and audience of tokens.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TokenPolicy {
    /// The issuer, exactly as in `iss`.
    pub issuer: String,
    /// This server, as in `aud`.
    pub audience: String,
}

/// The public keys of an issuer.
#[derive(Clone, Default)]
pub struct TokenKeys {
    keys: Vec<TokenKey>,
}

#[derive(Clone)]
struct TokenKey {
    kid: Option<String>,
    algorithm: Algorithm,
    key: Arc<DecodingKey>,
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

/// The claims that count.
#[derive(Deserialize)]
struct Claims {
    iss: String,
    aud: OneOrMany,
    sub: String,
    exp: f64,
    #[serde(default)]
    nbf: Option<f64>,
    /// Words in a text (RFC 9068), or a list of them. Anything else grants nothing.
    #[serde(default)]
    scope: Value,
    /// Only the elements of our type are parsed: the type defines the members (RFC 9396, section
    /// 2).
    #[serde(default)]
    authorization_details: Value,
}

#[derive(Deserialize)]
#[serde(untagged)]
enum OneOrMany {
    One(String),
    Many(Vec<String>),
}

/// An element of `authorization_details` with the type [`DETAIL_TYPE`].
#[derive(Deserialize)]
struct Detail {
    #[serde(default)]
    actions: Vec<String>,
    #[serde(default)]
    locations: Vec<String>,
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
        let set: Set = serde_json::from_slice(streamkeeper_protocol::json::without_mark(json))?;
        let keys = set.keys.into_iter().map(with_known_algorithm);
        let keys = keys.filter_map(|key| serde_json::from_value(key).ok());
        Ok(Self::of(&JwkSet { keys: keys.collect() }))
    }

    fn of(set: &JwkSet) -> Self {
        Self { keys: set.keys.iter().filter_map(TokenKey::of).collect() }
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
            key.algorithm == algorithm && !has_other_id
        };
        self.keys.iter().filter(fits)
    }
}

impl TokenKey {
    fn of(jwk: &Jwk) -> Option<Self> {
        if matches!(&jwk.common.public_key_use, Some(purpose) if *purpose != PublicKeyUse::Signature)
        {
            return None;
        }
        let algorithm = match &jwk.algorithm {
            AlgorithmParameters::OctetKeyPair(_) => Algorithm::EdDSA,
            AlgorithmParameters::EllipticCurve(_) => Algorithm::ES256,
            AlgorithmParameters::RSA(key) if is_long(&key.n) => Algorithm::RS256,
            // A secret that both sides know does not belong into a set that is published.
            _ => return None,
        };
        let said = jwk.common.key_algorithm;
        let fits = match algorithm {
            Algorithm::EdDSA => KeyAlgorithm::EdDSA,
            Algorithm::ES256 => KeyAlgorithm::ES256,
            _ => KeyAlgorithm::RS256,
        };
        if said.is_some_and(|said| said != fits) {
            return None;
        }
        let key = Arc::new(DecodingKey::from_jwk(jwk).ok()?);
        Some(Self { kid: jwk.common.key_id.clone(), algorithm, key })
    }
}

impl std::fmt::Debug for TokenKeys {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let kids = self.keys.iter().map(|key| key.kid.as_deref().unwrap_or_default());
        formatter.debug_list().entries(kids).finish()
    }
}

/// The reason why a token is not accepted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum JwtError {
    /// The token is invalid.
    Rejected(Rejected),
    /// The key set does not have the key that signed the token. A newer set may have it.
    UnknownKey,
}

impl From<Rejected> for JwtError {
    fn from(rejected: Rejected) -> Self {
        Self::Rejected(rejected)
    }
}

/// Whether a text looks like a token: three parts with dots between them.
pub fn looks_like_token(text: &str) -> bool {
    text.len() <= MAX_TOKEN_BYTES && text.split('.').count() == 3
}

/// The principal of a token.
///
/// # Errors
///
/// The token has another issuer or audience than the policy requires, is not signed by one of the
/// keys, has expired, or is not valid yet.
pub fn verify(
    token: &str,
    keys: &TokenKeys,
    policy: &TokenPolicy,
    now: Timestamp,
) -> Result<Principal, JwtError> {
    if !looks_like_token(token) {
        return Err(Rejected::Malformed.into());
    }
    let (signed, signature) = token.rsplit_once('.').ok_or(Rejected::Malformed)?;
    let (header, claims) = signed.split_once('.').ok_or(Rejected::Malformed)?;
    let header: Header = part(header)?;
    let is_access_token = |kind: &str| {
        let kind = kind.to_ascii_lowercase();
        ["jwt", "at+jwt", "application/at+jwt"].contains(&kind.as_str())
    };
    if header.has_extensions || !header.typ.as_deref().is_none_or(is_access_token) {
        return Err(Rejected::Malformed.into());
    }
    let algorithm = algorithm(&header.alg).ok_or(Rejected::Malformed)?;
    let mut is_known = false;
    for key in keys.candidates(header.kid.as_deref(), algorithm) {
        match crypto::verify(signature, signed.as_bytes(), &key.key, algorithm) {
            Ok(true) => return accept(part(claims)?, policy, now).map_err(Into::into),
            // Without matching ids the signing key may be one that only a newer set has.
            Ok(false) => is_known |= key.kid.is_some() && key.kid == header.kid,
            Err(_) => return Err(Rejected::Malformed.into()),
        }
    }
    Err(if is_known { Rejected::Mismatch.into() } else { JwtError::UnknownKey })
}

/// The supported signature algorithms. All are asymmetric.
fn algorithm(name: &str) -> Option<Algorithm> {
    match name {
        // RFC 9864 renames EdDSA to Ed25519.
        "EdDSA" | "Ed25519" => Some(Algorithm::EdDSA),
        "ES256" => Some(Algorithm::ES256),
        "RS256" => Some(Algorithm::RS256),
        _ => None,
    }
}

/// Replaces the new name of an algorithm by the one that `jsonwebtoken` supports.
fn with_known_algorithm(mut key: Value) -> Value {
    if let Some(name) = key.get_mut("alg").filter(|name| *name == "Ed25519") {
        *name = "EdDSA".into();
    }
    key
}

/// Decodes the header or the claims of a token.
fn part<T: DeserializeOwned>(text: &str) -> Result<T, Rejected> {
    let json = URL_SAFE_NO_PAD.decode(text).map_err(|_| Rejected::Malformed)?;
    serde_json::from_slice(&json).map_err(|_| Rejected::Malformed)
}

fn accept(claims: Claims, policy: &TokenPolicy, now: Timestamp) -> Result<Principal, Rejected> {
    let is_for_us = match &claims.aud {
        OneOrMany::One(audience) => *audience == policy.audience,
        OneOrMany::Many(audiences) => audiences.contains(&policy.audience),
    };
    if claims.iss != policy.issuer || !is_for_us {
        return Err(Rejected::NotForUs);
    }
    let expires_at = time(claims.exp)?.plus(LEEWAY);
    if expires_at <= now {
        return Err(Rejected::Expired);
    }
    if let Some(begins) = claims.nbf
        && time(begins)? > now.plus(LEEWAY)
    {
        return Err(Rejected::NotYet);
    }
    let details = match claims.authorization_details {
        Value::Array(details) => details,
        one => vec![one],
    };
    let mut ours = details.into_iter().filter(|detail| detail["type"] == DETAIL_TYPE).peekable();
    let grants = match ours.peek() {
        Some(_) => detailed(ours),
        // A scope is for many servers; what is no grant of ours is for another.
        None => words(&claims.scope).into_iter().filter_map(|one| one.parse().ok()).collect(),
    };
    Ok(Principal { id: claims.sub, grants, tenant: String::new(), expires_at: Some(expires_at) })
}

fn words(scope: &Value) -> Vec<&str> {
    match scope {
        Value::Array(list) => list.iter().filter_map(Value::as_str).collect(),
        text => text.as_str().unwrap_or_default().split_ascii_whitespace().collect(),
    }
}

/// The grants of the details with our type. A malformed detail grants nothing.
fn detailed(details: impl Iterator<Item = Value>) -> Grants {
    let understood = details.filter_map(|detail| serde_json::from_value::<Detail>(detail).ok());
    let grants = understood.flat_map(|Detail { actions, locations }| {
        let actions = actions.join(",").parse();
        let scopes = locations.into_iter().map(|location| location.parse());
        scopes.filter_map(move |scope| {
            Some(AccessGrant { actions: actions.clone().ok()?, scope: scope.ok()? })
        })
    });
    grants.collect()
}

/// A time in seconds since the Unix epoch, with a fraction perhaps.
fn time(seconds: f64) -> Result<Timestamp, Rejected> {
    let millis = (seconds * 1000.0).floor();
    // Beyond it a float has no whole milliseconds; no token is for so long.
    let is_time = millis.is_finite() && millis.abs() < 9e15;
    #[expect(clippy::cast_possible_truncation, reason = "it was just checked to be in range")]
    if is_time { Ok(Timestamp::from_millis(millis as i64)) } else { Err(Rejected::Malformed) }
}

/// Whether the modulus of an RSA key, in base64, has enough bits.
fn is_long(modulus: &str) -> bool {
    modulus.len() * 3 / 4 >= MIN_RSA_BYTES
}
