//! The keys of a file, indexed to verify credentials.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use constant_time_eq::constant_time_eq_32;
use data_encoding::HEXLOWER_PERMISSIVE;
use streamkeeper_protocol::Timestamp;

use crate::signed_url::SignedUrl;
use crate::{KeyEntry, KeyFile, KeyFileError, Principal, Rejected, SecretParts};

/// Verifies API keys, signed URLs and certificates against a key file.
#[derive(Debug, Clone, Default)]
pub struct KeyTable {
    by_id: HashMap<String, Key>,
    /// Key ids by certificate name.
    by_certificate: HashMap<String, String>,
    has_tenants: bool,
}

#[derive(Debug, Clone)]
struct Key {
    principal: Arc<Principal>,
    hash: Option<[u8; 32]>,
    signing: Option<[u8; 32]>,
    is_revoked: bool,
    has_valid_tenant: bool,
}

impl KeyTable {
    /// Builds the table from the keys of a file.
    ///
    /// # Errors
    ///
    /// A key is invalid, or two keys share an id or a certificate.
    pub fn new(file: &KeyFile) -> Result<Self, KeyFileError> {
        let mut table = Self::default();
        for entry in &file.keys {
            let wrong = |reason: &str| KeyFileError::Entry {
                id: entry.id.clone(),
                reason: reason.to_owned(),
            };
            let key = Key::new(entry)?;
            table.has_tenants |= !entry.tenant.is_empty();
            if let Some(certificate) = entry.certificate.as_ref().filter(|_| !key.is_revoked)
                && table.by_certificate.insert(certificate.clone(), entry.id.clone()).is_some()
            {
                return Err(wrong("another key has the same certificate"));
            }
            if table.by_id.insert(entry.id.clone(), key).is_some() {
                return Err(wrong("another key has the same id"));
            }
        }
        Ok(table)
    }

    /// The number of keys.
    pub fn len(&self) -> usize {
        self.by_id.len()
    }

    /// Whether there is no key.
    pub fn is_empty(&self) -> bool {
        self.by_id.is_empty()
    }

    /// Whether a key has this id, even a revoked one.
    pub fn contains(&self, id: &str) -> bool {
        self.by_id.contains_key(id)
    }

    /// The ids of the revoked keys.
    pub fn revoked(&self) -> BTreeSet<String> {
        self.by_id.iter().filter(|(_, key)| key.is_revoked).map(|(id, _)| id.clone()).collect()
    }

    /// Revokes the keys with these ids, as if the file had marked them.
    pub fn revoke(&mut self, ids: &BTreeSet<String>) {
        for (id, key) in &mut self.by_id {
            key.is_revoked |= ids.contains(id);
        }
        self.by_certificate.retain(|_, id| !ids.contains(id));
    }

    /// Whether a key is confined to a tenant.
    pub fn has_tenants(&self) -> bool {
        self.has_tenants
    }

    /// Returns the principal of a secret.
    ///
    /// # Errors
    ///
    /// The secret is unknown, or its key is expired or revoked.
    pub fn verify(&self, secret: &str, now: Timestamp) -> Result<Arc<Principal>, Rejected> {
        let secret = SecretParts::parse(secret)?;
        let key = self.by_id.get(secret.id).ok_or(Rejected::Unknown)?;
        let hash = key.hash.ok_or(Rejected::Unknown)?;
        if constant_time_eq_32(&hash, &secret.hash()) {
            key.principal_at(now)
        } else {
            Err(Rejected::Mismatch)
        }
    }

    /// Returns the principal on whose behalf a URL was signed. It expires with the URL.
    ///
    /// # Errors
    ///
    /// The signature does not match the request, or its key is no longer valid.
    pub fn verify_url(
        &self,
        url: &SignedUrl<'_>,
        method: &str,
        path: &str,
        query: &str,
        now: Timestamp,
    ) -> Result<Arc<Principal>, Rejected> {
        let key = self.by_id.get(url.key).ok_or(Rejected::Unknown)?;
        let signing = key.signing.as_ref().ok_or(Rejected::Unknown)?;
        url.verify(signing, method, path, query, now)?;
        let principal = key.principal_at(now)?;
        let ends = principal.expires_at.map_or(url.expires_at, |ends| ends.min(url.expires_at));
        Ok(Arc::new(Principal { expires_at: Some(ends), ..(*principal).clone() }))
    }

    /// Returns the principal for the names of a verified certificate, or `None` if no name is
    /// known.
    ///
    /// # Errors
    ///
    /// The principal has expired.
    pub fn of_certificate(
        &self,
        names: &[String],
        now: Timestamp,
    ) -> Result<Option<Arc<Principal>>, Rejected> {
        let id = names.iter().find_map(|name| self.by_certificate.get(name));
        let key = id.and_then(|id| self.by_id.get(id));
        key.map(|key| key.principal_at(now)).transpose()
    }
}

impl Key {
    fn new(entry: &KeyEntry) -> Result<Self, KeyFileError> {
        let id = || entry.id.clone();
        let wrong = |reason: &str| KeyFileError::Entry { id: id(), reason: reason.to_owned() };
        let time = |text: &String| {
            Timestamp::parse_rfc3339(text)
                .map_err(|error| KeyFileError::Entry { id: id(), reason: error.to_string() })
        };
        let digits = |text: &String| {
            let bytes = HEXLOWER_PERMISSIVE.decode(text.as_bytes()).ok();
            let bytes = bytes.and_then(|bytes| <[u8; 32]>::try_from(bytes).ok());
            bytes.ok_or_else(|| wrong("sha256 and signing have 64 hexadecimal digits"))
        };
        if entry.sha256.is_some() == entry.certificate.is_some() {
            return Err(wrong("a key has either sha256 or certificate"));
        }
        if let Some(revoked_at) = &entry.revoked_at {
            time(revoked_at)?;
        }
        let grants =
            entry.grants().map_err(|source| KeyFileError::AccessGrant { id: id(), source })?;
        let principal = Principal {
            id: id(),
            grants,
            tenant: entry.tenant.clone(),
            expires_at: entry.expires_at.as_ref().map(time).transpose()?,
        };
        Ok(Self {
            principal: Arc::new(principal),
            hash: entry.sha256.as_ref().map(digits).transpose()?,
            signing: entry.signing.as_ref().map(digits).transpose()?,
            is_revoked: entry.revoked_at.is_some(),
            has_valid_tenant: entry.has_valid_tenant(),
        })
    }

    fn principal_at(&self, now: Timestamp) -> Result<Arc<Principal>, Rejected> {
        match self.principal.expires_at {
            _ if self.is_revoked => Err(Rejected::Revoked),
            Some(ends) if ends <= now => Err(Rejected::Expired),
            _ if !self.has_valid_tenant => Err(Rejected::Tenant),
            _ => Ok(self.principal.clone()),
        }
    }
}
