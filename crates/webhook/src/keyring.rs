//! The server's signing keys: stored in a file, rotated regularly, never shown.

mod file;
mod key;
mod keys;
mod shared;

use std::fmt;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Mutex, RwLock};
use ring::rand::{SecureRandom, SystemRandom};
use serde::Serialize;
use streamkeeper::Timestamp;

use self::file::KeyFile;
use self::key::{Jwk, SEED_BYTES, SigningKey};
use self::keys::Keys;

pub use self::keys::{PUBLISH_AHEAD, REPLAY_WINDOW};

/// Options for key rotation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct KeyOptions {
    /// Time after which a signing key is replaced. Default: 90 days.
    pub lifetime: Duration,
}

impl Default for KeyOptions {
    fn default() -> Self {
        Self { lifetime: Duration::from_secs(90 * 24 * 3600) }
    }
}

/// Reason why the keys are not available.
#[derive(Debug, thiserror::Error)]
pub enum KeyringError {
    /// The file or its directory cannot be used.
    #[error("{}: {error}", path.display())]
    Io {
        /// The path of the file or directory.
        path: PathBuf,
        /// The underlying error.
        error: io::Error,
    },
    /// The file was not written by us, or it was changed.
    #[error("{}: not a key file, or damaged. Restore it, or remove it to have new keys made: \
             receivers fetch the new public key, and wakes under way are delivered again", _0.display())]
    Damaged(PathBuf),
    /// The stored keys that servers share are damaged or have another version.
    #[error("the keys that the servers share are damaged, or of another version")]
    Unreadable,
    /// The operating system provided no random bytes.
    #[error("the operating system has no random bytes for a key")]
    NoRandomness,
}

impl KeyringError {
    fn io(path: &Path, error: io::Error) -> Self {
        Self::Io { path: path.to_owned(), error }
    }
}

/// The keys that sign deliveries (Ed25519) and tokens (HMAC-SHA-256).
///
/// A delivery is signed by the *active* key. A key is replaced when it has lived for
/// [`KeyOptions::lifetime`], or by [`rotate`](Self::rotate): its successor is published first,
/// takes over after [`PUBLISH_AHEAD`], and the old public key stays published for [`REPLAY_WINDOW`]
/// after that.
pub struct Keyring {
    current: RwLock<Arc<Keys>>,
    /// The file of the keys; `None` if they only exist in memory. Locked while keys are replaced.
    file: Mutex<Option<KeyFile>>,
    /// Whether other servers share these keys. A single server must not replace them then.
    is_shared: bool,
    options: KeyOptions,
}

#[derive(Serialize)]
struct JwkSet<'a> {
    keys: Vec<&'a Jwk>,
}

impl Keyring {
    /// Opens the keys in a directory, or generates them if there are none.
    ///
    /// The directory is created with mode 0700 and the file with 0600. The caller ensures that no
    /// other process uses the directory. Blocks on the disk.
    ///
    /// # Errors
    ///
    /// The directory or the file cannot be used, or the file is damaged. A damaged file is never
    /// replaced.
    pub fn open(dir: &Path, options: KeyOptions, now: Timestamp) -> Result<Self, KeyringError> {
        let file = KeyFile::open(dir)?;
        let keys = match file.read()? {
            Some(keys) => {
                file.tighten()?;
                keys
            }
            None => {
                let keys = generate(now)?;
                file.write(&keys)?;
                keys
            }
        };
        let keyring = Self::new(keys, Some(file), options);
        keyring.tend(now)?;
        Ok(keyring)
    }

    /// Checks that the keys in a directory can be read, if there are any. Changes nothing. Blocks
    /// on the disk.
    ///
    /// # Errors
    ///
    /// As for [`open`](Self::open).
    pub fn check(dir: &Path) -> Result<(), KeyringError> {
        KeyFile::at(dir).read().map(drop)
    }

    /// Moves the key file into another directory, so that the next [`open`](Self::open) generates
    /// new keys. Returns the new path. Blocks on the disk.
    ///
    /// # Errors
    ///
    /// There is no key file, or it cannot be moved.
    pub fn set_aside(dir: &Path, other: &Path) -> Result<PathBuf, KeyringError> {
        KeyFile::at(dir).move_to(other)
    }

    /// Generates keys that only exist in memory.
    ///
    /// # Errors
    ///
    /// [`KeyringError::NoRandomness`].
    pub fn ephemeral(options: KeyOptions, now: Timestamp) -> Result<Self, KeyringError> {
        Ok(Self::new(generate(now)?, None, options))
    }

    fn new(keys: Keys, file: Option<KeyFile>, options: KeyOptions) -> Self {
        let current = RwLock::new(Arc::new(keys));
        Self { current, file: Mutex::new(file), is_shared: false, options }
    }

    /// The id of the active key.
    pub fn kid(&self, now: Timestamp) -> String {
        self.keys().active(now).map_or_default(|key| key.kid().to_owned())
    }

    /// Signs a body that is sent now. Returns the value of `Webhook-Signature` (PROTOCOL.md section
    /// 7.1).
    pub fn signature(&self, body: &[u8], now: Timestamp) -> String {
        self.keys().active(now).map_or_default(|key| key.signature(body, now))
    }

    /// The public keys as a JWK Set, in JSON (PROTOCOL.md section 6.5).
    pub fn jwks(&self, now: Timestamp) -> String {
        let keys = self.keys();
        let set = JwkSet { keys: keys.published(now).map(|key| key.jwk()).collect() };
        serde_json::to_string(&set).unwrap_or_default()
    }

    /// Whether [`tend`](Self::tend) would replace the active key.
    pub fn is_due(&self, now: Timestamp) -> bool {
        !self.is_shared && self.keys().is_due(self.options.lifetime, now)
    }

    /// Replaces the active key if its lifetime has passed. In that case it blocks on the disk.
    ///
    /// # Errors
    ///
    /// As for [`open`](Self::open). The keys are then unchanged.
    pub fn tend(&self, now: Timestamp) -> Result<(), KeyringError> {
        let file = self.file.lock();
        // Another caller may have replaced the key already.
        if self.is_due(now) { self.replace(file.as_ref(), now) } else { Ok(()) }
    }

    /// Schedules a new key to take over soon. Blocks on the disk. Not for [shared](Self::shared)
    /// keys.
    ///
    /// # Errors
    ///
    /// As for [`open`](Self::open). The keys are then unchanged.
    pub fn rotate(&self, now: Timestamp) -> Result<(), KeyringError> {
        let file = self.file.lock();
        self.replace(file.as_ref(), now)
    }

    fn replace(&self, file: Option<&KeyFile>, now: Timestamp) -> Result<(), KeyringError> {
        let keys = self.keys().rotated(random()?, now).ok_or(KeyringError::NoRandomness)?;
        if let Some(file) = file {
            file.write(&keys)?;
        }
        let kid = keys.signing.last().map_or("", |key| key.kid());
        tracing::info!(kid, after = ?PUBLISH_AHEAD, "a new webhook signing key becomes active soon");
        *self.current.write() = Arc::new(keys);
        Ok(())
    }

    /// The key that signs tokens.
    pub(crate) fn token_key(&self) -> [u8; SEED_BYTES] {
        self.keys().token
    }

    fn keys(&self) -> Arc<Keys> {
        Arc::clone(&self.current.read())
    }
}

/// Omits the keys, because debug output ends up in logs.
impl fmt::Debug for Keyring {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Keyring").field("options", &self.options).finish_non_exhaustive()
    }
}

fn generate(now: Timestamp) -> Result<Keys, KeyringError> {
    let key = SigningKey::from_seed(random()?, now).ok_or(KeyringError::NoRandomness)?;
    Ok(Keys { token: random()?, signing: vec![Arc::new(key)] })
}

/// Returns random bytes for a key. Keys must be unpredictable, so they never use seeded randomness.
fn random() -> Result<[u8; SEED_BYTES], KeyringError> {
    let mut bytes = [0; SEED_BYTES];
    SystemRandom::new().fill(&mut bytes).map_err(|_| KeyringError::NoRandomness)?;
    Ok(bytes)
}

#[cfg(test)]
mod tests;
