//! Reads compacted segments from the archive: a range, the checksum, or the parts for a stub.

use std::ops::Range;
use std::path::Path;
use std::pin::pin;

use bytes::Bytes;
use crc_fast::{CrcAlgorithm, Digest};
use futures::{Stream, StreamExt, TryStreamExt, stream};
use tokio::fs::OpenOptions;
use tokio::io::AsyncWriteExt;

use crate::ArchiveError;
use crate::bucket::{Bucket, Cause, PART_BYTES, StoreError};
use crate::format::{FiledObject, Name, Stub};

/// Number of parts that are read at a time.
const PARALLEL: usize = 2;
/// Permissions of a stub: it contains the names of streams.
const OWNER_FILE: u32 = 0o600;

/// Reads exactly a range of an object.
pub(super) async fn fetch(
    bucket: &Bucket,
    name: Name,
    range: Range<u64>,
) -> Result<Bytes, StoreError> {
    let read = bucket.get_range(name, range.clone()).await;
    let outcome = if read.is_ok() { "ok" } else { "failed" };
    let requests = "streamkeeper_archive_requests_total";
    metrics::counter!(requests, "operation" => "read", "outcome" => outcome).increment(1);
    let bytes = read?;
    metrics::counter!("streamkeeper_archive_received_bytes_total").increment(bytes.len() as u64);
    if bytes.len() as u64 == range.end - range.start {
        return Ok(bytes);
    }
    let cause = Cause::Passing("the object is shorter than its file was".to_owned());
    Err(StoreError { location: format!("{}/{name}", bucket.url()), cause })
}

/// Reads a range of any size, in parts.
fn parts(
    bucket: &Bucket,
    name: Name,
    range: Range<u64>,
) -> impl Stream<Item = Result<Bytes, StoreError>> {
    let end = range.end;
    let part = move |from: u64| fetch(bucket, name, from..end.min(from + PART_BYTES));
    stream::iter(range.step_by(PART_BYTES as usize)).map(part).buffered(PARALLEL)
}

/// Whether the archive has an object with a size and a checksum. Reads all of it.
pub(crate) async fn is_intact(
    bucket: &Bucket,
    name: Name,
    size: u64,
    checksum: u64,
) -> Result<bool, StoreError> {
    if bucket.size(name).await? != Some(size) {
        return Ok(false);
    }
    let mut digest = Digest::new(CrcAlgorithm::Crc64Nvme);
    let mut parts = pin!(parts(bucket, name, 0..size));
    while let Some(part) = parts.try_next().await? {
        digest.update(&part);
    }
    Ok(digest.finalize() == checksum)
}

/// Writes the stub of a segment to a path, and syncs it.
pub(crate) async fn write_stub(
    bucket: &Bucket,
    object: FiledObject,
    path: &Path,
) -> Result<(), ArchiveError> {
    let name = Name::Filed(object.name);
    let size = object.size;
    let failed = ArchiveError::disk(path);
    let trailer = fetch(bucket, name, size.saturating_sub(Stub::TRAILER_BYTES)..size).await?;
    let stub = Stub::new(object, &trailer);
    let mut options = OpenOptions::new();
    let file = options.write(true).create(true).truncate(true).mode(OWNER_FILE).open(path).await;
    let mut file = file.map_err(&failed)?;
    file.write_all(&stub.encode()).await.map_err(&failed)?;
    for range in stub.layout() {
        let mut parts = pin!(parts(bucket, name, range));
        while let Some(part) = parts.try_next().await? {
            file.write_all(&part).await.map_err(&failed)?;
        }
    }
    // Only this reports the failure of the last write.
    file.flush().await.map_err(&failed)?;
    file.sync_all().await.map_err(&failed)
}
