//! Issuing and revoking keys, for the command line and the administration API.

use std::path::Path;
use std::time::Duration;

use ring::rand::SecureRandom;
use streamkeeper_protocol::{Prefix, Timestamp};

use super::{KeyEntry, KeyFileError, KeyTable, LockedKeyFile};
use crate::{Grants, Secret};

/// The properties of a key to issue.
#[derive(Debug, Clone, Default)]
pub struct NewKey {
    /// The grants of the key.
    pub grants: Grants,
    /// Lifetime of the key. `None`: valid until it is revoked.
    pub lifetime: Option<Duration>,
    /// A description of the key's purpose.
    pub name: Option<String>,
    /// Prefix that the server adds to every stream name in requests with this key. It ends with `/`.
    pub tenant: Option<String>,
    /// Whether the key may sign URLs.
    pub signs: bool,
    /// Subject alternative name of the client certificates that authenticate as this key, instead
    /// of a secret.
    pub certificate: Option<String>,
}

/// An issued key.
#[derive(Debug, Clone)]
pub struct IssuedKey {
    /// The id of the key.
    pub id: String,
    /// The secret. It is not stored and cannot be shown again. `None` for a certificate.
    pub secret: Option<Secret>,
}

/// Validity of a key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum KeyState {
    /// The key is accepted.
    Valid,
    /// The key has expired.
    Expired,
    /// The key was revoked.
    Revoked,
    /// The key is refused, because its tenant does not end with a slash.
    Refused,
}

impl NewKey {
    /// Adds the key to a file, which is created if necessary. Blocks on the disk.
    ///
    /// # Errors
    ///
    /// The file cannot be changed, or the key would be invalid. The file is then unchanged.
    pub fn issue(
        self,
        path: &Path,
        random: &dyn SecureRandom,
        now: Timestamp,
    ) -> Result<IssuedKey, KeyFileError> {
        let tenant = self.tenant.as_deref().map(Prefix::folder).transpose()?;
        let secret = Secret::generate(random)?;
        let parts = secret.parts();
        let entry = match &self.certificate {
            None => KeyEntry::for_secret(parts, &self.grants, now),
            Some(name) => KeyEntry::for_certificate(parts.id, name, &self.grants, now),
        };
        let entry = if self.signs { entry.may_sign(parts) } else { entry };
        let entry = KeyEntry {
            name: self.name,
            tenant: tenant.map_or_default(Prefix::into_string),
            expires_at: self.lifetime.map(|time| now.plus(time).to_rfc3339()),
            ..entry
        };
        let id = entry.id.clone();
        let mut file = LockedKeyFile::open(path)?;
        file.content.keys.push(entry);
        // The server would reject an inconsistent file.
        KeyTable::new(&file.content)?;
        file.save()?;
        Ok(IssuedKey { id, secret: self.certificate.is_none().then_some(secret) })
    }
}

/// Revokes a key in a file. Returns `false` if no key has this id. Blocks on the disk.
///
/// # Errors
///
/// The file cannot be changed.
pub fn revoke(path: &Path, id: &str, now: Timestamp) -> Result<bool, KeyFileError> {
    let mut file = LockedKeyFile::open(path)?;
    let Some(key) = file.content.keys.iter_mut().find(|key| key.id == id) else {
        return Ok(false);
    };
    key.revoked_at.get_or_insert_with(|| now.to_rfc3339());
    file.save()?;
    Ok(true)
}

impl KeyEntry {
    /// Returns a copy without secrets, for display.
    #[must_use]
    pub fn without_secrets(self) -> Self {
        let signing = self.signing.map(|_| "(hidden)".to_owned());
        Self { sha256: None, signing, ..self }
    }

    /// Whether the key has no tenant, or one that cannot include another tenant's streams.
    pub(super) fn has_valid_tenant(&self) -> bool {
        self.tenant.is_empty() || Prefix::folder(&self.tenant).is_ok()
    }

    /// The state of the key at the given time.
    pub fn state(&self, now: Timestamp) -> KeyState {
        let ends = self.expires_at.as_ref();
        match ends.and_then(|time| Timestamp::parse_rfc3339(time).ok()) {
            _ if self.revoked_at.is_some() => KeyState::Revoked,
            Some(ends) if ends <= now => KeyState::Expired,
            _ if !self.has_valid_tenant() => KeyState::Refused,
            _ => KeyState::Valid,
        }
    }
}

impl KeyState {
    /// The state in lower case.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Valid => "valid",
            Self::Expired => "expired",
            Self::Revoked => "revoked",
            Self::Refused => "refused",
        }
    }
}
