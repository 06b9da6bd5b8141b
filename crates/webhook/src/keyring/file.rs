//! The file of the keys: a private JWK Set (RFC 7517, RFC 8037), readable by its owner only.
//!
//! It is replaced as a whole, by a rename, so a crash leaves the old keys or the new ones.

use std::fs::{self, DirBuilder, File, Permissions};
use std::io;
use std::os::unix::fs::{DirBuilderExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde::{Deserialize, Serialize};
use streamkeeper::Timestamp;
use streamkeeper::storage::durable;

use super::KeyringError;
use super::key::{SEED_BYTES, SigningKey};
use super::keys::Keys;

const FILE: &str = "webhook-keys.json";
/// The version that is written, and the highest that is read. A file without a number has this one,
/// too.
const VERSION: u64 = 1;
const DIR_MODE: u32 = 0o700;
const FILE_MODE: u32 = 0o600;

/// The directory that holds the key file.
#[derive(Debug)]
pub(super) struct KeyFile {
    dir: PathBuf,
}

/// The content of the key file.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Content {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    version: Option<u64>,
    /// Signs tokens with HMAC-SHA-256.
    token: TokenKey,
    /// Sign deliveries; oldest first.
    keys: Vec<PrivateKey>,
}

/// The fields that all versions of the file have.
#[derive(Deserialize)]
struct Numbered {
    version: u64,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct TokenKey {
    kty: String,
    alg: String,
    k: String,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct PrivateKey {
    kty: String,
    crv: String,
    kid: String,
    x: String,
    d: String,
    active_from: String,
}

impl KeyFile {
    /// The file in a directory, which is created if need be; both are the owner's alone afterwards.
    pub(super) fn open(dir: &Path) -> Result<Self, KeyringError> {
        let created = DirBuilder::new().recursive(true).mode(DIR_MODE).create(dir);
        created.map_err(|error| KeyringError::io(dir, error))?;
        tighten(dir, DIR_MODE)?;
        Ok(Self { dir: dir.to_owned() })
    }

    /// The file in a directory that need not be there; nothing is changed.
    pub(super) fn at(dir: &Path) -> Self {
        Self { dir: dir.to_owned() }
    }

    /// Moves the file into another directory, durably, under a name that is free there; its path.
    pub(super) fn move_to(&self, other: &Path) -> Result<PathBuf, KeyringError> {
        let path = self.path();
        let failed = |error| KeyringError::io(&path, error);
        DirBuilder::new().recursive(true).mode(DIR_MODE).create(other).map_err(failed)?;
        tighten(&path, FILE_MODE)?;
        let names = (0u32..).map(|n| if n == 0 { FILE.to_owned() } else { format!("{FILE}.{n}") });
        let mut free = names.map(|name| other.join(name)).filter(|path| !path.exists());
        let kept = free.next().ok_or_else(|| failed(io::ErrorKind::AlreadyExists.into()))?;
        fs::rename(&path, &kept).map_err(failed)?;
        for dir in [other, &self.dir] {
            File::open(dir).and_then(|dir| dir.sync_all()).map_err(failed)?;
        }
        Ok(kept)
    }

    /// The keys, if any were written.
    pub(super) fn read(&self) -> Result<Option<Keys>, KeyringError> {
        let path = self.path();
        let text = match fs::read_to_string(&path) {
            Ok(text) => text,
            // Not UTF-8.
            Err(error) if error.kind() == io::ErrorKind::InvalidData => {
                return Err(KeyringError::Damaged(path));
            }
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(KeyringError::io(&path, error)),
        };
        // First, because a newer version may have other members.
        if let Ok(Numbered { version }) = serde_json::from_str(&text)
            && version > VERSION
        {
            let what = format!(
                "the key file has version {version}, which a newer streamkeeper wrote; this one reads version {VERSION}. \
                 The file was not changed. Use the newer streamkeeper"
            );
            return Err(KeyringError::io(&path, io::Error::new(io::ErrorKind::Unsupported, what)));
        }
        decode(text.as_bytes()).map(Some).ok_or(KeyringError::Damaged(path))
    }

    /// Takes rights that others have away.
    pub(super) fn tighten(&self) -> Result<(), KeyringError> {
        tighten(&self.path(), FILE_MODE)
    }

    /// Replaces the keys; durable when it returns.
    pub(super) fn write(&self, keys: &Keys) -> Result<(), KeyringError> {
        let path = self.path();
        let content = Content { version: Some(VERSION), ..Content::of(keys) };
        durable::replace(&path, &content.to_json(), FILE_MODE)
            .map_err(|error| KeyringError::io(&path, error))
    }

    fn path(&self) -> PathBuf {
        self.dir.join(FILE)
    }
}

/// The keys as a private JWK Set, for servers that share them. Without a number, because servers of
/// the version before can read it so: they share keys with newer ones during an upgrade.
pub(super) fn encode(keys: &Keys) -> Vec<u8> {
    Content::of(keys).to_json()
}

/// The keys in a private JWK Set; `None` if anything is not as it was written.
pub(super) fn decode(text: &[u8]) -> Option<Keys> {
    serde_json::from_slice::<Content>(text).ok()?.keys()
}

impl Content {
    fn of(keys: &Keys) -> Self {
        let token = TokenKey {
            kty: "oct".to_owned(),
            alg: "HS256".to_owned(),
            k: URL_SAFE_NO_PAD.encode(keys.token),
        };
        let keys = keys.signing.iter().map(|key| PrivateKey::of(key)).collect();
        Self { version: None, token, keys }
    }

    fn to_json(&self) -> Vec<u8> {
        serde_json::to_vec_pretty(self).unwrap_or_default()
    }

    /// `None` if anything is not as it was written, or in a version that is not read.
    fn keys(&self) -> Option<Keys> {
        if self.version.is_some_and(|version| version > VERSION) {
            return None;
        }
        let token = bytes(&self.token.k)?;
        let signing: Option<Vec<_>> = self.keys.iter().map(PrivateKey::key).collect();
        let signing = signing.filter(|keys| !keys.is_empty())?;
        let sorted = signing.is_sorted_by_key(|key| key.active_from);
        sorted.then_some(Keys { token, signing })
    }
}

impl PrivateKey {
    fn of(key: &SigningKey) -> Self {
        let jwk = key.jwk();
        Self {
            kty: jwk.kty.to_owned(),
            crv: jwk.crv.to_owned(),
            kid: jwk.kid.clone(),
            x: jwk.x.clone(),
            d: URL_SAFE_NO_PAD.encode(key.seed),
            active_from: key.active_from.to_rfc3339(),
        }
    }

    fn key(&self) -> Option<Arc<SigningKey>> {
        let active_from = Timestamp::parse_rfc3339(&self.active_from).ok()?;
        let key = SigningKey::from_seed(bytes(&self.d)?, active_from)?;
        // The public half says whether the private one is intact.
        (key.kid() == self.kid && key.jwk().x == self.x).then(|| Arc::new(key))
    }
}

fn bytes(text: &str) -> Option<[u8; SEED_BYTES]> {
    URL_SAFE_NO_PAD.decode(text).ok()?.try_into().ok()
}

/// Takes rights that others have away. (Volumes that are mounted for a group come with such
/// rights.)
fn tighten(path: &Path, mode: u32) -> Result<(), KeyringError> {
    let failed = |error| KeyringError::io(path, error);
    let found = fs::metadata(path).map_err(failed)?.permissions().mode() & 0o777;
    if found & !mode == 0 {
        return Ok(());
    }
    let path_shown = path.display();
    tracing::warn!(path = %path_shown, "other users could read the keys (mode {found:o}); removed their permission");
    fs::set_permissions(path, Permissions::from_mode(mode)).map_err(failed)
}
