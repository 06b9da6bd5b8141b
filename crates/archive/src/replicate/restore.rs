//! Restores an archive into the data directory of a server.
//!
//! The directory can contain other files, such as certificates. So the log is restored in a
//! directory inside, and then moved. `FORMAT` is moved last: without it there is no log.

use std::fs;
use std::io::{self, ErrorKind};
use std::path::Path;
use std::time::Duration;

use streamkeeper_storage_log::env::{Env, RealEnv};
use streamkeeper_storage_log::{RESTORING, Repair, check, check_format};
use tokio::time::sleep;

use super::ArchiveOptions;
use super::claim::fence;
use super::directory::{Directory, Owner};
use super::error::ArchiverError;
use super::start::{Local, Permits, Remote, Start, decide};
use crate::bucket::Bucket;
use crate::format::ArchiveId;
use crate::survey::Survey;
use crate::{ArchiveError, Restore};

/// The last file of a log that is written and moved.
const FORMAT: &str = "FORMAT";
/// Directories of a log. A log whose file `FORMAT` was removed still has them.
const FOLDERS: [&str; 2] = ["journal", "filed"];
/// Size of the largest log that is read to find out whether it has streams.
const UNUSED_BYTES: u64 = 1 << 20;

/// Prepares the data directory of a server before its log is opened: restores it if it has no
/// streams and the archive has a log.
///
/// # Errors
///
/// A restore is needed, and [`ArchiveOptions::restores`] is not set or the restore fails.
pub async fn prepare(
    bucket: &Bucket,
    dir: &Path,
    options: &ArchiveOptions,
) -> Result<(), ArchiverError> {
    let local = match has_log(dir).map_err(ArchiverError::disk(dir))? {
        false => Local::Empty,
        true if is_unused(dir) => Local::Unused,
        // The claim decides, so that such a server starts while the store is down.
        true => return Ok(()),
    };
    let remote = if exists(bucket).await? { Remote::Foreign } else { Remote::Empty };
    let permits = Permits { restores: options.restores, takes_over: options.takes_over };
    if decide(local, remote, permits).map_err(ArchiverError::refused(bucket))? == Start::Restore {
        tracing::info!(url = bucket.url(), dir = %dir.display(), "restoring the log from its archive");
        restore(bucket, dir, options.local_bytes).await?;
    }
    Ok(())
}

/// Whether there is a log in an archive. Waits until the store answers, because a log that is
/// begun without this knowledge could replace the one in the archive.
///
/// # Errors
///
/// The store refuses the request.
pub async fn exists(bucket: &Bucket) -> Result<bool, ArchiverError> {
    with_retries(|| async { Ok(Survey::take(bucket).await?.has_data) }).await
}

/// Repeats an attempt for as long as the store does not answer properly.
async fn with_retries<T, F>(attempt: impl Fn() -> F) -> Result<T, ArchiverError>
where
    F: Future<Output = Result<T, ArchiverError>>,
{
    let mut is_reported = false;
    loop {
        match attempt().await {
            Err(ArchiverError::Archive(ArchiveError::Store(error))) if error.is_passing() => {
                if !std::mem::replace(&mut is_reported, true) {
                    tracing::warn!(%error, "waiting for the archive, which may have the data");
                }
            }
            outcome => return outcome,
        }
        sleep(Duration::from_secs(1)).await;
    }
}

/// Whether a log has no streams of users and no damage, and has never claimed an archive.
fn is_unused(dir: &Path) -> bool {
    let files = FOLDERS.iter().filter_map(|folder| fs::read_dir(dir.join(folder)).ok()).flatten();
    let bytes: u64 =
        files.filter_map(|file| file.ok()?.metadata().ok()).map(|file| file.len()).sum();
    bytes <= UNUSED_BYTES
        && Directory(dir.to_owned()).complete_until().is_none()
        && check(dir, Repair::Nothing, &mut |_, _| {})
            .is_ok_and(|log| log.is_clean() && log.streams == 0)
}

/// Whether a directory has a log. A log that was not restored completely does not count.
///
/// # Errors
///
/// The directory cannot be read.
pub fn has_log(dir: &Path) -> io::Result<bool> {
    if fs::exists(dir.join(FORMAT))? {
        return Ok(true);
    }
    let is_filled = |folder: &str| match fs::read_dir(dir.join(folder)) {
        Ok(mut entries) => Ok(entries.next().is_some()),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(false),
        Err(error) => Err(error),
    };
    Ok(!fs::exists(dir.join(RESTORING))? && (is_filled(FOLDERS[0])? || is_filled(FOLDERS[1])?))
}

/// Restores the log of an archive into a directory without streams, and fences its writer. The
/// server that opens it takes over the archive. An interrupted attempt is continued, and a store
/// that does not answer is waited for. Compacted segments beyond `local_bytes` stay in the archive,
/// see [`Restore::with_local_bytes`].
///
/// # Errors
///
/// The archive is incomplete or damaged, or the disk fails.
pub async fn restore(
    bucket: &Bucket,
    dir: &Path,
    local_bytes: Option<u64>,
) -> Result<(), ArchiverError> {
    let stage = dir.join(RESTORING);
    let lock = dir.join("LOCK");
    RealEnv.create_dir_all(dir).map_err(ArchiverError::disk(dir))?;
    let _lock = RealEnv.lock(&lock).map_err(ArchiverError::disk(&lock))?;
    let owner = loop {
        if let Some(owner) = with_retries(|| attempt(bucket, &stage, local_bytes)).await? {
            break owner;
        }
    };
    // The directory has no log until the last move, so that the claim is never that of another one.
    remove(&dir.join(FORMAT)).map_err(ArchiverError::disk(dir))?;
    Directory(dir.to_owned()).set_owner(Some(owner)).map_err(ArchiverError::disk(dir))?;
    move_log(&stage, dir).map_err(ArchiverError::disk(dir))
}

/// Writes the newest state to a directory, and only then fences its writer, so that a failure
/// changes nothing. Returns the claim; `None` if the state is no longer the newest one.
async fn attempt(
    bucket: &Bucket,
    stage: &Path,
    local_bytes: Option<u64>,
) -> Result<Option<Owner>, ArchiverError> {
    let state = Restore::find(bucket, None).await?.with_local_bytes(local_bytes);
    let is_newest = async || {
        let newest = Restore::find(bucket, None).await?;
        Ok::<_, ArchiverError>(newest.cut == state.cut && newest.next_step() == state.next_step())
    };
    match state.write(bucket, stage, &mut |_, _| {}).await {
        // The writer may have deleted the objects of this state.
        Err(error) if error.is_damage() && !is_newest().await? => return Ok(None),
        written => written?,
    };
    check_format(stage).map_err(io::Error::other).map_err(ArchiverError::disk(stage))?;
    let survey = Survey::take(bucket).await?;
    let term = fence(bucket, &survey).await?;
    // Without the object `log`, the server's claim writes it.
    let id = survey.id.unwrap_or_else(|| ArchiveId(rand::random()));
    Ok(is_newest().await?.then_some(Owner { id, term }))
}

/// Removes a file or a directory, if it exists.
fn remove(path: &Path) -> io::Result<()> {
    match if path.is_dir() { fs::remove_dir_all(path) } else { fs::remove_file(path) } {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        removed => removed,
    }
}

/// Moves a log, whose files are synced, into an existing directory without streams.
///
/// # Errors
///
/// The disk fails.
pub fn move_log(stage: &Path, dir: &Path) -> io::Result<()> {
    // Any existing files belong to a log without streams, or remain from an interrupted move.
    remove(&dir.join("MANIFEST"))?;
    for entry in fs::read_dir(stage)? {
        let name = entry?.file_name();
        if name != FORMAT {
            remove(&dir.join(&name))?;
            fs::rename(stage.join(&name), dir.join(&name))?;
        }
    }
    let sync = || fs::File::open(dir)?.sync_all();
    sync()?;
    fs::rename(stage.join(FORMAT), dir.join(FORMAT))?;
    fs::remove_dir(stage)?;
    sync()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_log_without_its_format_is_still_a_log() {
        let temporary = tempfile::tempdir().unwrap();
        let dir = temporary.path();
        assert!(!has_log(&dir.join("missing")).unwrap());
        fs::create_dir_all(dir.join("journal")).unwrap();
        assert!(!has_log(dir).unwrap());
        fs::write(dir.join("journal/0000000000000000.journal"), "").unwrap();
        assert!(has_log(dir).unwrap());
        // A restore was interrupted while it moved the files.
        fs::create_dir(dir.join(RESTORING)).unwrap();
        assert!(!has_log(dir).unwrap());
        fs::write(dir.join(FORMAT), "streamkeeper-log 2\n").unwrap();
        assert!(has_log(dir).unwrap());
    }

    #[test]
    fn other_files_in_the_directory_stay() {
        let temporary = tempfile::tempdir().unwrap();
        let dir = temporary.path();
        let stage = temporary.path().join(RESTORING);
        fs::create_dir_all(stage.join("journal")).unwrap();
        fs::create_dir_all(dir.join("journal")).unwrap();
        fs::write(stage.join("journal/x"), "x").unwrap();
        fs::write(stage.join(FORMAT), "2").unwrap();
        fs::write(dir.join("certificate.pem"), "secret").unwrap();
        move_log(&stage, dir).unwrap();
        assert_eq!(fs::read(dir.join("journal/x")).unwrap(), b"x");
        assert_eq!(fs::read(dir.join("certificate.pem")).unwrap(), b"secret");
        assert!(has_log(dir).unwrap() && !stage.exists());
    }
}
