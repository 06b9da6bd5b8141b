//! The key file: JSON, replaced atomically. Only its owner can read it, unless its mode is changed.
//! It contains no secrets.

use std::fs::{self, File, Metadata, Permissions};
use std::io::{self, Write};
use std::os::unix::fs::{MetadataExt, PermissionsExt, fchown};
use std::path::{Path, PathBuf};

use data_encoding::HEXLOWER;
use serde::{Deserialize, Serialize};
use streamkeeper_protocol::{InvalidPrefix, Timestamp};
use streamkeeper_storage::durable::{Draft, PRIVATE, folder_of};

use crate::{Grants, InvalidGrant, NoRandomness, SecretParts};

/// The version that is written, and the highest that is read. A file without a number has this one,
/// too.
const VERSION: u64 = 1;

/// The content of a key file.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(from = "Stored", into = "Stored")]
pub struct KeyFile {
    /// The keys, oldest first.
    pub keys: Vec<KeyEntry>,
}

/// The content as it is in the file.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Stored {
    #[serde(default)]
    version: u64,
    keys: Vec<KeyEntry>,
}

impl From<Stored> for KeyFile {
    fn from(Stored { version: _, keys }: Stored) -> Self {
        Self { keys }
    }
}

impl From<KeyFile> for Stored {
    fn from(KeyFile { keys }: KeyFile) -> Self {
        Self { version: VERSION, keys }
    }
}

/// The fields that all versions of the file have.
#[derive(Deserialize)]
struct Numbered {
    version: u64,
}

/// One principal of the file: an API key or a client certificate.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct KeyEntry {
    /// The id, which the secret contains.
    pub id: String,
    /// A display name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// SHA-256 of the secret, in hexadecimal digits; absent for a certificate.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sha256: Option<String>,
    /// The key that verifies signed URLs, in hexadecimal digits, if the principal may sign them.
    /// This key also suffices to sign URLs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub signing: Option<String>,
    /// The subject alternative name of the client certificate that identifies this principal.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub certificate: Option<String>,
    /// Its grants.
    pub grants: Vec<String>,
    /// Prefix of every stream name that it uses.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub tenant: String,
    /// Creation time, in RFC 3339.
    pub created_at: String,
    /// Expiry time, in RFC 3339.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expires_at: Option<String>,
    /// Revocation time, in RFC 3339.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub revoked_at: Option<String>,
}

/// An error of a key file.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum KeyFileError {
    /// The file cannot be read or written.
    #[error("{}: {source}", path.display())]
    Io {
        /// The file.
        path: PathBuf,
        /// The error of the operating system.
        source: io::Error,
    },
    /// The file does not have the format that `key create` writes.
    #[error("{}: not a key file: {source}", path.display())]
    Format {
        /// The file.
        path: PathBuf,
        /// The parse error.
        source: serde_json::Error,
    },
    /// A newer version of streamkeeper wrote the file.
    #[error(
        "{}: the key file has version {version}, which a newer streamkeeper wrote; this one reads version {VERSION}. The file \
         was not changed. Use the newer streamkeeper",
        path.display()
    )]
    Version {
        /// The file.
        path: PathBuf,
        /// Its version.
        version: u64,
    },
    /// A key in the file is invalid.
    #[error("key {id}: {reason}")]
    Entry {
        /// The id of the key.
        id: String,
        /// The reason.
        reason: String,
    },
    /// A grant in the file is invalid.
    #[error("key {id}: {source}")]
    AccessGrant {
        /// The id of the key.
        id: String,
        /// The reason.
        source: InvalidGrant,
    },
    /// The tenant of a new key is invalid.
    #[error("the tenant is invalid, so no key was created: {0}")]
    Tenant(#[from] InvalidPrefix),
    /// The system provides no random bytes for a secret.
    #[error(transparent)]
    NoRandomness(#[from] NoRandomness),
}

impl KeyEntry {
    /// An entry for a secret, of which only the hash is kept.
    pub fn for_secret(secret: SecretParts<'_>, grants: &Grants, created_at: Timestamp) -> Self {
        let hash = HEXLOWER.encode(&secret.hash());
        Self { sha256: Some(hash), ..Self::new(secret.id, grants, created_at) }
    }

    /// An entry for the holders of a certificate with this subject alternative name.
    pub fn for_certificate(id: &str, san: &str, grants: &Grants, created_at: Timestamp) -> Self {
        Self { certificate: Some(san.to_owned()), ..Self::new(id, grants, created_at) }
    }

    /// Lets the holder of the secret sign URLs.
    #[must_use]
    pub fn may_sign(mut self, secret: SecretParts<'_>) -> Self {
        self.signing = Some(HEXLOWER.encode(&secret.signing_key()));
        self
    }

    fn new(id: &str, grants: &Grants, created_at: Timestamp) -> Self {
        Self {
            id: id.to_owned(),
            name: None,
            sha256: None,
            signing: None,
            certificate: None,
            grants: grants.iter().map(ToString::to_string).collect(),
            tenant: String::new(),
            created_at: created_at.to_rfc3339(),
            expires_at: None,
            revoked_at: None,
        }
    }

    /// The grants.
    ///
    /// # Errors
    ///
    /// One of them is invalid.
    pub fn grants(&self) -> Result<Grants, InvalidGrant> {
        self.grants.iter().map(|grant| grant.parse()).collect()
    }
}

impl KeyFile {
    /// Reads a file.
    ///
    /// # Errors
    ///
    /// The file cannot be read, or is not a key file.
    pub fn read(path: &Path) -> Result<Self, KeyFileError> {
        let bytes = fs::read(path);
        let bytes = bytes.map_err(|source| KeyFileError::Io { path: path.to_owned(), source })?;
        Self::parse(path, &bytes)
    }

    /// Parses the content of a file.
    ///
    /// # Errors
    ///
    /// The text is not a key file, or a newer version wrote it.
    pub fn parse(path: &Path, bytes: &[u8]) -> Result<Self, KeyFileError> {
        let path = path.to_owned();
        let (text, _, has_errors) = encoding_rs::UTF_8.decode(bytes);
        if has_errors {
            let source =
                io::Error::new(io::ErrorKind::InvalidData, "it is not UTF-8: save it as UTF-8");
            return Err(KeyFileError::Io { path, source });
        }
        // This comes first, because a newer version may have other members.
        match serde_json::from_str(&text) {
            Ok(Numbered { version }) if version > VERSION => {
                Err(KeyFileError::Version { path, version })
            }
            _ => {
                serde_json::from_str(&text).map_err(|source| KeyFileError::Format { path, source })
            }
        }
    }
}

/// A key file that is locked against changes by other processes.
#[derive(Debug)]
pub struct LockedKeyFile {
    /// The content. [`Self::save`] writes it.
    pub content: KeyFile,
    path: PathBuf,
    /// Unlocked when it is closed.
    _lock: File,
}

impl LockedKeyFile {
    /// Opens a file to change it; one that does not exist is empty. Waits for other processes that
    /// change it.
    ///
    /// # Errors
    ///
    /// The file cannot be read or locked, or is not a key file.
    pub fn open(path: &Path) -> Result<Self, KeyFileError> {
        let failed = |source| KeyFileError::Io { path: path.to_owned(), source };
        // Locks the directory, because the file itself is replaced.
        let lock = File::open(folder_of(path)).map_err(failed)?;
        lock.lock().map_err(failed)?;
        let content = match fs::read(path) {
            Ok(bytes) => KeyFile::parse(path, &bytes)?,
            Err(error) if error.kind() == io::ErrorKind::NotFound => KeyFile::default(),
            Err(error) => return Err(failed(error)),
        };
        Ok(Self { content, path: path.to_owned(), _lock: lock })
    }

    /// Replaces the file atomically.
    ///
    /// # Errors
    ///
    /// The file cannot be written.
    pub fn save(&self) -> Result<(), KeyFileError> {
        self.replace().map_err(|source| KeyFileError::Io { path: self.path.clone(), source })
    }

    fn replace(&self) -> io::Result<()> {
        // A symbolic link is preserved: its target is replaced.
        let target = match fs::canonicalize(&self.path) {
            Ok(target) => target,
            Err(error) if error.kind() == io::ErrorKind::NotFound => self.path.clone(),
            Err(error) => return Err(error),
        };
        let (draft, mut file) = Draft::file(&target, PRIVATE)?;
        let (owned_alike, permissions) = match fs::metadata(&target) {
            Ok(replaced) => (replaced.clone(), replaced.permissions()),
            Err(_) => (fs::metadata(folder_of(&target))?, Permissions::from_mode(PRIVATE)),
        };
        file.set_permissions(permissions)?;
        give_to_owner_of(&owned_alike, &file)?;
        let mut text = serde_json::to_vec_pretty(&self.content)?;
        text.push(b'\n');
        file.write_all(&text)?;
        draft.finish()
    }
}

/// Gives a file that root has created to the owner of another file: the server, which must read it,
/// rarely runs as root.
fn give_to_owner_of(other: &Metadata, file: &File) -> io::Result<()> {
    match file.metadata()?.uid() {
        0 => fchown(file, Some(other.uid()), Some(other.gid())),
        _ => Ok(()),
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a failed test panics")]
mod tests {
    use std::assert_matches;

    use super::*;

    #[test]
    fn a_file_without_a_number_is_read_and_a_newer_one_is_refused_and_kept() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("keys.json");
        fs::write(
            &path,
            r#"{"keys":[{"id":"a","grants":["read:*"],"created_at":"2026-12-22T00:00:00Z"}]}"#,
        )
        .unwrap();
        let file = LockedKeyFile::open(&path).unwrap();
        assert_eq!(file.content.keys[0].id, "a");
        file.save().unwrap();
        drop(file);
        assert!(fs::read_to_string(&path).unwrap().contains("\"version\": 1"));
        assert_eq!(KeyFile::read(&path).unwrap().keys.len(), 1);
        let with_mark = [b"\xef\xbb\xbf", &fs::read(&path).unwrap()[..]].concat();
        assert_eq!(KeyFile::parse(&path, &with_mark).unwrap().keys.len(), 1);

        let newer = r#"{"version":2,"principals":{}}"#;
        fs::write(&path, newer).unwrap();
        for refused in [KeyFile::read(&path).unwrap_err(), LockedKeyFile::open(&path).unwrap_err()]
        {
            assert_matches!(refused, KeyFileError::Version { version: 2, .. });
        }
        let revoked = crate::keys::revoke(&path, "a", Timestamp::from_millis(0));
        assert!(revoked.unwrap_err().to_string().contains("version 2"));
        assert_eq!(fs::read_to_string(&path).unwrap(), newer);
    }
}
