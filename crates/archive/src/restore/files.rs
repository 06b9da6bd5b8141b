//! The directory that is restored.

use std::collections::HashSet;
use std::ffi::OsString;
use std::fs::{self, File, OpenOptions};
use std::io::{self, ErrorKind, Read};
use std::os::unix::fs::{DirBuilderExt, FileExt};
use std::path::{Path, PathBuf};

use crc_fast::{CrcAlgorithm, Digest};
use futures::{StreamExt, TryStreamExt, stream};
use streamkeeper_storage::durable::{self, PRIVATE, SHARED};

use crate::ArchiveError;
use crate::bucket::{Bucket, PART_BYTES};
use crate::format::{FiledObject, Keys, Manifest, Name, StoredKey, Unreadable};

/// Number of parts that are read at a time.
pub(super) const PARALLEL: usize = 8;

/// The directory that is restored.
pub(super) struct Files {
    dir: PathBuf,
}

impl Files {
    /// Creates the directory, or uses that of an interrupted attempt. Keeps only the compacted
    /// segments of the manifest.
    pub(super) fn create(dir: &Path, manifest: &Manifest) -> Result<Self, ArchiveError> {
        let compacted = dir.join("filed");
        create_private(&compacted).map_err(ArchiveError::disk(&compacted))?;
        let names: HashSet<OsString> =
            manifest.filed.iter().map(|segment| segment.name.file().into()).collect();
        remove_except(dir, &["filed".into()].into()).map_err(ArchiveError::disk(dir))?;
        remove_except(&compacted, &names).map_err(ArchiveError::disk(&compacted))?;
        let journal = dir.join("journal");
        create_private(&journal).map_err(ArchiveError::disk(&journal))?;
        Ok(Self { dir: dir.to_owned() })
    }

    pub(super) fn compacted(&self, segment: &FiledObject) -> PathBuf {
        self.dir.join("filed").join(segment.name.file())
    }

    pub(super) fn journal(&self, segment: u64) -> PathBuf {
        self.dir.join(format!("journal/{segment:016x}.journal"))
    }

    /// Reads a compacted segment, several parts at a time, unless it is there.
    pub(super) async fn restore_compacted(
        &self,
        bucket: &Bucket,
        segment: &FiledObject,
        note: &mut (dyn FnMut(u64, u64) + Send),
    ) -> Result<(), ArchiveError> {
        let path = self.compacted(segment);
        let failed = ArchiveError::disk(&path);
        if is_complete(&path, segment).map_err(&failed)? {
            note(0, segment.size);
            return Ok(());
        }
        let name = Name::Filed(segment.name);
        let file = OpenOptions::new().write(true).create(true).truncate(false).open(&path);
        let file = file.map_err(&failed)?;
        file.set_len(segment.size).map_err(&failed)?;
        let parts =
            stream::iter((0..segment.size).step_by(PART_BYTES as usize)).map(async |from| {
                let end = segment.size.min(from + PART_BYTES);
                Ok::<_, ArchiveError>((from, bucket.get_range(name, from..end).await?))
            });
        // Without the box, the compiler cannot prove that this future is `Send`.
        let mut parts = parts.buffered(PARALLEL).boxed();
        while let Some((from, bytes)) = parts.try_next().await? {
            file.write_all_at(&bytes, from).map_err(&failed)?;
            note(bytes.len() as u64, 0);
        }
        file.sync_all().map_err(&failed)?;
        if is_complete(&path, segment).map_err(&failed)? {
            Ok(())
        } else {
            Err(ArchiveError::object(bucket, name)(Unreadable::Damaged("checksum mismatch")))
        }
    }

    /// Writes the webhook keys. Only their owner may read them.
    pub(super) fn write_keys(&self, keys: &Keys) -> Result<(), ArchiveError> {
        let dir = self.dir.join("keys");
        let write = |key: &StoredKey| durable::replace(&dir.join(&key.name), &key.content, PRIVATE);
        let written = create_private(&dir).and_then(|()| keys.files.iter().try_for_each(write));
        written.map_err(ArchiveError::disk(&dir))
    }

    /// Makes all names durable, and writes the version of the format.
    pub(super) fn finish(&self, format: u64) -> Result<(), ArchiveError> {
        let path = self.dir.join("FORMAT");
        let sync = |dir| File::open(self.dir.join(dir))?.sync_all();
        let text = format!("streamkeeper-log {format}\n");
        let synced = sync("filed").and_then(|()| sync("journal"));
        let written = synced.and_then(|()| durable::replace(&path, text.as_bytes(), SHARED));
        written.map_err(ArchiveError::disk(&path))
    }
}

/// As in a log that a server has created, only the owner may read the streams and the keys.
fn create_private(dir: &Path) -> io::Result<()> {
    fs::DirBuilder::new().recursive(true).mode(0o700).create(dir)
}

/// Removes everything in a directory but some names.
fn remove_except(dir: &Path, names: &HashSet<OsString>) -> io::Result<()> {
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        if names.contains(&entry.file_name()) {
            continue;
        }
        if entry.file_type()?.is_dir() {
            fs::remove_dir_all(entry.path())?
        } else {
            fs::remove_file(entry.path())?
        }
    }
    Ok(())
}

/// Whether a file exists with the size and the checksum of an object.
fn is_complete(path: &Path, segment: &FiledObject) -> io::Result<bool> {
    let file = match File::open(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(false),
        file => file?,
    };
    Ok(file.metadata()?.len() == segment.size && checksum_of(file)? == segment.checksum)
}

/// The checksum of a file.
pub(super) fn checksum_of(mut file: File) -> io::Result<u64> {
    let mut digest = Digest::new(CrcAlgorithm::Crc64Nvme);
    let mut buffer = vec![0; 64 << 10];
    loop {
        match file.read(&mut buffer)? {
            0 => return Ok(digest.finalize()),
            read => digest.update(&buffer[..read]),
        }
    }
}
