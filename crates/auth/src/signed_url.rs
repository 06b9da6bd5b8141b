//! URLs that carry a permission: for browsers whose `EventSource` cannot send headers.
//!
//! The signature is HMAC-SHA-256 over method, path, query and expiry, with a key that is derived
//! from the secret of an API key. The URL may do what that key may do, for one operation, until it
//! expires. Parameters that a reader changes while it follows a stream, and those that only shape
//! the response, are not signed. `docs/reference/security.md` specifies the signed text.
//!
//! The signature covers the decoded URL, because clients and proxies change the percent-encoding:
//! `(` becomes `%28`.

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode, percent_encode};
use ring::hmac;
use streamkeeper_protocol::Timestamp;

use crate::{Rejected, SecretParts};

/// The parameter with the id of the key.
pub const KEY: &str = "ds-key";
/// The parameter with the expiry, in seconds since the Unix epoch.
pub const EXPIRES: &str = "ds-expires";
/// The parameter with the signature.
pub const SIGNATURE: &str = "ds-signature";

/// The parameter with the version of the signature.
const VERSION: &str = "ds-v";
/// The parameter of a URL that had `live=sse` when it was signed.
pub const LIVE: &str = "ds-live";

/// Whether signing adds a parameter with this name to a URL.
pub fn is_parameter(name: &str) -> bool {
    [KEY, EXPIRES, SIGNATURE, VERSION, LIVE].contains(&name)
}

/// Parameters that are not signed: those that readers change, and those that only shape the
/// response.
const UNSIGNED: [&str; 12] = [
    SIGNATURE,
    "offset",
    "live",
    "cursor",
    "timeout",
    "missing",
    "closed",
    "keep-alive",
    "page-size",
    "epochs",
    "message-offsets",
    "view",
];

/// Bytes that are percent-encoded in the signed text: all but the unreserved characters (RFC 3986,
/// section 2.3).
const PARAMETER: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

/// The same set for paths, where `%2F` equals a slash, as in stream names.
const PATH: &AsciiSet = &PARAMETER.remove(b'/');

/// The signature parameters of a URL.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SignedUrl<'a> {
    /// The id of the key that signed it.
    pub key: &'a str,
    /// Its expiry time.
    pub expires_at: Timestamp,
    signature: &'a str,
}

impl<'a> SignedUrl<'a> {
    /// Finds the signature in a query; `None` if there is none.
    ///
    /// # Errors
    ///
    /// Some of its parameters are missing, repeated or malformed.
    pub fn find(query: &'a str) -> Result<Option<Self>, Rejected> {
        let [key, expires, signature] = [KEY, EXPIRES, SIGNATURE].map(|name| only(query, name));
        match (key?, expires?, signature?) {
            (None, None, None) => Ok(None),
            (Some(key), Some(expires), Some(signature)) => {
                let is_number = expires.bytes().all(|byte| byte.is_ascii_digit());
                let seconds: Option<i64> = expires.parse().ok().filter(|_| is_number);
                let millis = seconds.and_then(|seconds| seconds.checked_mul(1000));
                let expires_at = Timestamp::from_millis(millis.ok_or(Rejected::Malformed)?);
                Ok(Some(Self { key, expires_at, signature }))
            }
            _ => Err(Rejected::Malformed),
        }
    }

    /// Whether the signature is that of a key, for a request.
    ///
    /// # Errors
    ///
    /// It is not, or not any more.
    pub fn verify(
        &self,
        signing_key: &[u8; 32],
        method: &str,
        path: &str,
        query: &str,
        now: Timestamp,
    ) -> Result<(), Rejected> {
        let signature = URL_SAFE_NO_PAD.decode(self.signature).map_err(|_| Rejected::Malformed)?;
        let key = hmac::Key::new(hmac::HMAC_SHA256, signing_key);
        let text = signed_text(method, path, query);
        hmac::verify(&key, text.as_bytes(), &signature).map_err(|_| Rejected::Mismatch)?;
        if now < self.expires_at { Ok(()) } else { Err(Rejected::Expired) }
    }
}

/// Signs a path with its query; returns the path with the query and the signature in it.
///
/// A HEAD request may use a URL that is signed for GET.
///
/// ```
/// use ring::rand::SystemRandom;
/// use streamkeeper_auth::{Secret, signed_url};
/// use streamkeeper_protocol::Timestamp;
///
/// let secret = Secret::generate(&SystemRandom::new())?;
/// let expires_at = Timestamp::parse_rfc3339("2030-01-31T12:00:00Z")?;
/// let url = signed_url::sign(secret.parts(), "GET", "/v1/stream/chat", "", expires_at);
/// assert!(url.starts_with("/v1/stream/chat?ds-key="));
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
pub fn sign(
    secret: SecretParts<'_>,
    method: &str,
    path: &str,
    query: &str,
    expires_at: Timestamp,
) -> String {
    let seconds = expires_at.as_millis() / 1000;
    let separator = if query.is_empty() { "" } else { "&" };
    let follows = parameters(query).any(|parameter| parameter == ["live", "sse"]);
    let live = if follows { format!("&{LIVE}=sse") } else { String::new() };
    let id = secret.id;
    let query = format!("{query}{separator}{KEY}={id}&{EXPIRES}={seconds}&{VERSION}=2{live}");
    let key = hmac::Key::new(hmac::HMAC_SHA256, &secret.signing_key());
    let signature = hmac::sign(&key, signed_text(method, path, &query).as_bytes());
    format!("{path}?{query}&{SIGNATURE}={}", URL_SAFE_NO_PAD.encode(signature))
}

/// The text that is signed, identical for every percent-encoding of a URL. Its lines are
/// unambiguous: no part contains a line break.
fn signed_text(method: &str, path: &str, query: &str) -> String {
    let path = percent_encode(&decoded(path), PATH).to_string();
    let signed = parameters(query).filter(|[name, _]| !UNSIGNED.contains(&name.as_str()));
    let mut signed: Vec<String> = signed.map(|parameter| parameter.join("=")).collect();
    // Clients and proxies may change their order.
    signed.sort_unstable();
    format!("{method}\n{path}\n{}", signed.join("&"))
}

/// The names and values of a query, in the encoding of the signed text.
fn parameters(query: &str) -> impl Iterator<Item = [String; 2]> {
    query.split('&').filter(|one| !one.is_empty()).map(|one| {
        let (name, value) = one.split_once('=').unwrap_or((one, ""));
        // Forms encode a space as a plus.
        [name, value]
            .map(|text| percent_encode(&decoded(&text.replace('+', " ")), PARAMETER).to_string())
    })
}

fn decoded(text: &str) -> Vec<u8> {
    percent_decode(text.as_bytes()).collect()
}

fn name(parameter: &str) -> &str {
    parameter.split('=').next().unwrap_or_default()
}

/// The value of a parameter that may be there once.
fn only<'a>(query: &'a str, wanted: &str) -> Result<Option<&'a str>, Rejected> {
    let mut found = query.split('&').filter(|one| name(one) == wanted);
    let first = found.next().map(|one| one.split_once('=').map_or("", |(_, value)| value));
    match found.next() {
        None => Ok(first),
        Some(_) => Err(Rejected::Malformed),
    }
}
