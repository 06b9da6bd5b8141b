//! Uploads of files, in parts, for backups and for servers.

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use crc_fast::{CrcAlgorithm, Digest};
use futures::stream::FuturesUnordered;
use futures::{StreamExt, TryStreamExt};
use object_store::ObjectStoreExt;
use streamkeeper_storage_log::{FiledFile, HeldFile};

use super::{Bucket, Cause, PART_BYTES, SENDING, StoreError, count};
use crate::format::{FiledName, FiledObject, Name};

/// A file to upload. Its content must not change.
pub trait UploadSource: Send + Sync + 'static {
    /// The length in bytes.
    fn length(&self) -> u64;

    /// Reads `length` bytes at an offset, all of which exist. May block.
    fn read(&self, offset: u64, length: usize) -> io::Result<Bytes>;
}

impl UploadSource for HeldFile {
    fn length(&self) -> u64 {
        self.length()
    }

    fn read(&self, offset: u64, length: usize) -> io::Result<Bytes> {
        self.read(offset, length).map(Bytes::from)
    }
}

impl UploadSource for FiledFile {
    fn length(&self) -> u64 {
        self.size
    }

    fn read(&self, offset: u64, length: usize) -> io::Result<Bytes> {
        self.file.read(offset, length).map(Bytes::from)
    }
}

/// Reads the part of a file that begins at an offset, but nothing after `end`.
pub(crate) async fn read_part(
    file: &Arc<dyn UploadSource>,
    offset: u64,
    end: u64,
) -> io::Result<Bytes> {
    let file = file.clone();
    let length = (end - offset).min(PART_BYTES) as usize;
    tokio::task::spawn_blocking(move || file.read(offset, length)).await?
}

/// The checksum of a file up to `end`.
pub(crate) async fn checksum_of(file: &Arc<dyn UploadSource>, end: u64) -> io::Result<u64> {
    let mut digest = Digest::new(CrcAlgorithm::Crc64Nvme);
    for offset in (0..end).step_by(PART_BYTES as usize) {
        digest.update(&read_part(file, offset, end).await?);
    }
    Ok(digest.finalize())
}

impl Bucket {
    /// Uploads a compacted segment, unless an interrupted copy has left its object. Reports the
    /// bytes that are sent, and those that are kept.
    pub(crate) async fn upload_compacted(
        &self,
        name: FiledName,
        file: Arc<dyn UploadSource>,
        mut note: impl FnMut(u64, u64),
    ) -> Result<FiledObject, StoreError> {
        let object = Name::Filed(name);
        let size = file.length();
        let checksum = if self.size(object).await? == Some(size) {
            note(0, size);
            checksum_of(&file, size).await.map_err(|error| self.unreadable(object, error))?
        } else {
            self.upload(object, file, |sent| note(sent, 0)).await?
        };
        Ok(FiledObject { name, size, checksum })
    }

    /// Uploads the [object](crate::format::Keys::object) with the keys of webhooks, if there is
    /// one. Returns its hash.
    pub(crate) async fn upload_keys(
        &self,
        keys: Option<(u128, Bytes)>,
    ) -> Result<Option<u128>, StoreError> {
        let Some((hash, object)) = keys else { return Ok(None) };
        self.put(Name::Keys(hash), object).await.map(|()| Some(hash))
    }

    /// Writes a file to an object whose name follows from its content, and verifies the size.
    /// Returns the checksum. Reports the size of each part that is stored.
    pub async fn upload(
        &self,
        name: Name,
        file: Arc<dyn UploadSource>,
        mut stored: impl FnMut(u64),
    ) -> Result<u64, StoreError> {
        let length = file.length();
        let mut digest = Digest::new(CrcAlgorithm::Crc64Nvme);
        let unreadable = |error| self.unreadable(name, error);
        if length <= PART_BYTES {
            let content = read_part(&file, 0, length).await.map_err(unreadable)?;
            digest.update(&content);
            self.put(name, content).await?;
            stored(length);
            return Ok(digest.finalize());
        }
        let path = self.path(name);
        let failed = |error| self.failed(name, error);
        let mut upload = self.store.put_multipart(&path).await.map_err(failed)?;
        let sent = async {
            let mut sending = FuturesUnordered::new();
            for offset in (0..length).step_by(PART_BYTES as usize) {
                let part = read_part(&file, offset, length).await.map_err(unreadable)?;
                digest.update(&part);
                let size = part.len() as u64;
                let put = upload.put_part(part.into());
                sending.push(async move { put.await.map(|()| size) });
                if sending.len() == SENDING {
                    stored(sending.next().await.transpose().map_err(failed)?.unwrap_or(0));
                }
            }
            while let Some(size) = sending.try_next().await.map_err(failed)? {
                stored(size);
            }
            Ok(())
        };
        let sent = sent.await;
        count(name, sent.is_ok(), length as usize);
        if let Err(error) = sent {
            // The first error is the one to report. The store removes parts by a rule at last.
            let _ = upload.abort().await;
            return Err(error);
        }
        // After a lost response, the repetition fails although the object is complete.
        let completed = upload.complete().await;
        match (self.size(name).await, completed) {
            (Ok(Some(size)), _) if size == length => Ok(digest.finalize()),
            (_, Err(error)) => Err(failed(error)),
            (Err(error), _) => Err(error),
            _ => Err(StoreError {
                location: self.locate(name),
                cause: Cause::Passing("the object has another size than the file".into()),
            }),
        }
    }

    fn unreadable(&self, name: Name, error: io::Error) -> StoreError {
        StoreError { location: self.locate(name), cause: Cause::Disk(error) }
    }
}
