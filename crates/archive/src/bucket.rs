//! Access to the objects of an archive, in any store.
//!
//! Errors name the object and the next step. Requests that may succeed later are repeated by the
//! store's client, as its [`RetryConfig`] says.
//!
//! A failed part of a large upload is tried up to 10 times, with 45 s of pauses in total, before
//! the whole file is sent again. `backup` and `restore` retry other requests for 30 s.

mod client;
mod directory;
mod error;
mod listing;
mod location;
mod refusal;
mod upload;

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use object_store::aws::AmazonS3Builder;
use object_store::path::Path;
use object_store::{Error, ObjectMeta, ObjectStore, ObjectStoreExt, PutMode, PutOptions};

pub use object_store::RetryConfig;

use crate::format::Name;

pub use error::{Cause, StoreError};
pub use refusal::Refusal;
pub use upload::UploadSource;
pub(crate) use upload::{checksum_of, read_part};

/// Maximum number of bytes in one request. Larger objects are sent and read in parts.
pub const PART_BYTES: u64 = 16 << 20;
/// Number of parts that are sent at a time.
pub(crate) const SENDING: usize = 4;

/// Maximum number of attempts to create an object. An attempt can fail although nothing is stored,
/// for example while the store deletes an object of that name.
const MAX_CREATIONS: u32 = 5;
/// Pause before the second attempt; each further one is longer by as much.
const PAUSE: Duration = Duration::from_millis(200);

/// The objects of one archive: those below a prefix of a store.
#[derive(Debug, Clone)]
pub struct Bucket {
    store: Arc<dyn ObjectStore>,
    prefix: Path,
    /// The URL, for messages.
    url: String,
}

/// The result of [`Bucket::create`].
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum Creation {
    /// The object is stored.
    Stored,
    /// Another writer has created an object of that name, with this content.
    Taken(Bytes),
}

impl Bucket {
    /// Whether a text is the URL of an archive.
    pub fn is_url(text: &str) -> bool {
        location::kind(text).is_some()
    }

    /// Opens the archive at a URL: `s3://BUCKET/PREFIX`, `gs://BUCKET/PREFIX`,
    /// `az://CONTAINER/PREFIX` or `file:///DIR`. Credentials and region come from the environment.
    /// Sends no request.
    ///
    /// # Errors
    ///
    /// The URL or a setting in the environment is invalid.
    pub fn open(url: &str, retry: RetryConfig) -> Result<Self, StoreError> {
        let opened = location::open(url, retry);
        let (store, prefix) = opened.map_err(|error| StoreError::invalid(url, &*error))?;
        Ok(Self { store, prefix, url: url.trim_end_matches('/').to_owned() })
    }

    /// Connects to a bucket of S3 with settings that are not from the environment. Sends no
    /// request.
    ///
    /// # Errors
    ///
    /// A setting is invalid.
    pub fn s3(
        store: AmazonS3Builder,
        prefix: Path,
        retry: RetryConfig,
    ) -> Result<Self, StoreError> {
        let store = location::s3(store, retry);
        let store = store.map_err(|error| StoreError::invalid("s3://", &*error))?;
        Ok(Self::of(store, prefix))
    }

    /// Uses a store that exists already, for tests and for stores without a URL.
    pub fn of(store: Arc<dyn ObjectStore>, prefix: Path) -> Self {
        let url = format!("{store}/{prefix}");
        Self { store, prefix, url }
    }

    /// The URL, without a slash at its end.
    pub fn url(&self) -> &str {
        &self.url
    }

    /// Reads an object of at most a few parts. `None` if it does not exist.
    pub async fn get(&self, name: Name) -> Result<Option<Bytes>, StoreError> {
        let read = async { self.store.get(&self.path(name)).await?.bytes().await };
        match read.await {
            Ok(object) => Ok(Some(object)),
            Err(Error::NotFound { .. }) => Ok(None),
            Err(error) => Err(self.failed(name, error)),
        }
    }

    /// Reads an object that another one names. It is an error if it does not exist.
    pub async fn expect(&self, name: Name) -> Result<Bytes, StoreError> {
        self.get(name).await?.ok_or_else(|| self.missing(name))
    }

    /// The error for an object that does not exist, although another one names it.
    pub(crate) fn missing(&self, name: Name) -> StoreError {
        StoreError::missing(self.locate(name))
    }

    /// Reads a part of an object.
    pub async fn get_range(&self, name: Name, range: Range<u64>) -> Result<Bytes, StoreError> {
        let read = self.store.get_range(&self.path(name), range).await;
        read.map_err(|error| self.failed(name, error))
    }

    /// The size of an object in bytes. `None` if it does not exist.
    pub async fn size(&self, name: Name) -> Result<Option<u64>, StoreError> {
        let path = self.path(name);
        let size = |found| match found {
            Ok(ObjectMeta { size, .. }) => Ok(Some(size)),
            Err(Error::NotFound { .. }) => Ok(None),
            Err(error) => Err(self.failed(name, error)),
        };
        match size(self.store.head(&path).await) {
            // Some stores differ from a proxy only by the code in the body, which HEAD omits.
            Err(StoreError { cause: Cause::NoRoute, .. }) => {
                size(self.store.get(&path).await.map(|it| it.meta))
            }
            size => size,
        }
    }

    /// Creates an object, unless another writer has taken its name. The content must distinguish
    /// the writers, for example by a nonce.
    ///
    /// A failed request may have stored the object, and a refused one may be the repetition of one
    /// that succeeded. So after both, the object is read and compared.
    ///
    /// # Errors
    ///
    /// After an error it is unknown whether the object is stored.
    pub async fn create(&self, name: Name, object: Bytes) -> Result<Creation, StoreError> {
        let created = self.try_to_create(name, &object).await;
        count(name, matches!(created, Ok(Creation::Stored)), object.len());
        created
    }

    async fn try_to_create(&self, name: Name, object: &Bytes) -> Result<Creation, StoreError> {
        let mut attempt = 1;
        loop {
            let options = PutOptions::from(PutMode::Create);
            let put = self.store.put_opts(&self.path(name), object.clone().into(), options).await;
            let Err(error) = put else { return Ok(Creation::Stored) };
            let error = self.failed(name, error);
            if !error.is_taken() && !error.is_passing() {
                return Err(error);
            }
            match self.get(name).await? {
                Some(found) if found == *object => return Ok(Creation::Stored),
                Some(found) => return Ok(Creation::Taken(found)),
                None if attempt == MAX_CREATIONS => return Err(error),
                None => tokio::time::sleep(PAUSE * attempt).await,
            }
            attempt += 1;
        }
    }

    /// Whether the store creates an object although it exists. The content must be that of the
    /// object, so that the test does no harm.
    pub(crate) async fn overwrites(&self, name: Name, same: Bytes) -> Result<bool, StoreError> {
        let put = self.store.put_opts(&self.path(name), same.into(), PutMode::Create.into()).await;
        match put.map_err(|error| self.failed(name, error)) {
            Err(error) if error.is_taken() => Ok(false),
            put => put.map(|_| true),
        }
    }

    /// Writes an object whose name follows from its content, so that it may exist already.
    pub async fn put(&self, name: Name, object: Bytes) -> Result<(), StoreError> {
        let put = self.store.put(&self.path(name), object.clone().into()).await;
        count(name, put.is_ok(), object.len());
        put.map(drop).map_err(|error| self.failed(name, error))
    }

    fn path(&self, name: Name) -> Path {
        let name = name.to_string();
        name.split('/').fold(self.prefix.clone(), |path, part| path.join(part))
    }

    fn locate(&self, name: Name) -> String {
        format!("{}/{name}", self.url)
    }

    fn failed(&self, name: Name, error: Error) -> StoreError {
        StoreError::of(&self.url, self.locate(name), error)
    }
}

/// Counts an upload, and the bytes that it has sent.
fn count(name: Name, is_stored: bool, bytes: usize) {
    let outcome = if is_stored { "ok" } else { "failed" };
    let requests = "streamkeeper_archive_requests_total";
    let kind = name.kind();
    metrics::counter!(requests, "operation" => kind, "outcome" => outcome).increment(1);
    if is_stored {
        let sent = "streamkeeper_archive_sent_bytes_total";
        metrics::counter!(sent, "kind" => kind).increment(bytes as u64);
    }
}

#[cfg(test)]
mod tests;
