//! The secret of an API key, `sk_ID_SECRET`: a public id and 256 random bits.

use std::fmt;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use data_encoding::HEXLOWER;
use ring::rand::SecureRandom;
use ring::{digest, hmac};

use crate::Rejected;

/// Prefix of our keys. Scanners for leaked secrets recognize it, too.
const MARK: &str = "sk_";

/// Context string from which the URL signing key is derived.
const SIGNING: &[u8] = b"streamkeeper signed url v1";

/// Length of an id in bytes. It is written as twice as many hexadecimal digits.
const ID_BYTES: usize = 6;

/// Length of a secret in bytes.
const SECRET_BYTES: usize = 32;

/// The text of an API key. It is shown once and never stored; [`fmt::Debug`] hides it.
#[derive(Clone, PartialEq, Eq)]
pub struct Secret(String);

/// The parts of a secret, borrowed from its text.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct SecretParts<'a> {
    /// The id of the key.
    pub id: &'a str,
    whole: &'a str,
}

/// The operating system provided no random bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the system has no randomness")]
pub struct NoRandomness;

impl Secret {
    /// Generates a secret.
    ///
    /// # Errors
    ///
    /// The operating system provides no random bytes.
    pub fn generate(random: &dyn SecureRandom) -> Result<Self, NoRandomness> {
        let mut id = [0; ID_BYTES];
        let mut secret = [0; SECRET_BYTES];
        random.fill(&mut id).map_err(|_| NoRandomness)?;
        random.fill(&mut secret).map_err(|_| NoRandomness)?;
        Ok(Self(format!("{MARK}{}_{}", HEXLOWER.encode(&id), URL_SAFE_NO_PAD.encode(secret))))
    }

    /// Parses the text of a secret.
    ///
    /// # Errors
    ///
    /// The text does not have the form of a secret.
    pub fn parse(text: &str) -> Result<Self, Rejected> {
        SecretParts::parse(text).map(|parts| Self(parts.whole.to_owned()))
    }

    /// Returns the secret text.
    pub fn reveal(&self) -> &str {
        &self.0
    }

    /// The parts of the text.
    pub fn parts(&self) -> SecretParts<'_> {
        let rest = &self.0[MARK.len()..];
        SecretParts { id: &rest[..2 * ID_BYTES], whole: &self.0 }
    }
}

impl<'a> SecretParts<'a> {
    /// Parses the text of a secret.
    ///
    /// # Errors
    ///
    /// The text does not have the form of a secret.
    pub fn parse(text: &'a str) -> Result<Self, Rejected> {
        let rest = text.strip_prefix(MARK).ok_or(Rejected::Malformed)?;
        let (id, secret) = rest.split_once('_').ok_or(Rejected::Malformed)?;
        let is_id = id.len() == 2 * ID_BYTES && id.bytes().all(|byte| byte.is_ascii_hexdigit());
        // 32 bytes are 43 characters in Base64.
        let is_secret = secret.len() == (SECRET_BYTES * 4).div_ceil(3) && secret.is_ascii();
        if is_id && is_secret { Ok(Self { id, whole: text }) } else { Err(Rejected::Malformed) }
    }

    /// SHA-256 of the whole text; only this hash is stored. A fast hash is enough, because 256
    /// random bits cannot be guessed.
    pub fn hash(&self) -> [u8; 32] {
        let hash = digest::digest(&digest::SHA256, self.whole.as_bytes());
        hash.as_ref().try_into().unwrap_or_default()
    }

    /// Derives the key that signs URLs on behalf of this API key.
    pub fn signing_key(&self) -> [u8; 32] {
        let key = hmac::Key::new(hmac::HMAC_SHA256, self.whole.as_bytes());
        hmac::sign(&key, SIGNING).as_ref().try_into().unwrap_or_default()
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.parts().fmt(formatter)
    }
}

impl fmt::Debug for SecretParts<'_> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{MARK}{}_(hidden)", self.id)
    }
}
