//! Restores an archive into the data directory of a server.
//!
//! The directory can contain other files, such as certificates. So the log is restored in a
//! directory inside, and then moved. `FORMAT` is moved last: without it there is no log.

use std::fs;
use std::io::{self, ErrorKind};
use std::path::Path;

use streamkeeper_storage_log::env::{Env, RealEnv};

use super::directory::Directory;
use super::start::Owner;
use super::trouble::Trouble;
use crate::bucket::{Bucket, Creation};
use crate::format::{Name, Step, WriterKind};
use crate::{ArchiveError, Head, Restore};

/// The directory in which the log is restored.
const STAGE: &str = "restoring";
/// The last file of a log that is written and moved.
const FORMAT: &str = "FORMAT";
/// Directories of a log. A log whose file `FORMAT` was removed still has them.
const FOLDERS: [&str; 2] = ["journal", "filed"];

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
    Ok(!fs::exists(dir.join(STAGE))? && (is_filled(FOLDERS[0])? || is_filled(FOLDERS[1])?))
}

/// Fences the writer of an archive, and restores its log into a directory without one. The server
/// that opens it takes over the archive. An interrupted attempt is continued. Filed segments beyond
/// `local_bytes` stay in the archive, see [`Restore::with_local_bytes`].
///
/// # Errors
///
/// The archive is incomplete or damaged, or the disk fails.
pub async fn restore(bucket: &Bucket, dir: &Path, local_bytes: Option<u64>) -> Result<(), Trouble> {
    let stage = dir.join(STAGE);
    if !fs::exists(stage.join(FORMAT)).map_err(Trouble::disk(&stage))? {
        // A directory that cannot be written must not cost the present writer its term.
        RealEnv.create_dir_all(&stage).map_err(Trouble::disk(&stage))?;
        fence(bucket).await?;
        let restore = Restore::find(bucket, None).await?.with_local_bytes(local_bytes);
        restore.write(bucket, &stage, &mut |_, _| {}).await?;
    }
    if let Some(head) = Head::read(bucket).await? {
        // An unused term, like that of an interrupted claim.
        let owner = Owner { id: head.id, term: head.next_term() };
        Directory(dir.to_owned()).set_owner(Some(owner))?;
    }
    move_log(&stage, dir).map_err(Trouble::disk(dir))
}

/// Ends the term of the present writer, by a claim. It would otherwise archive data during the
/// restore, which the restored log lacks.
async fn fence(bucket: &Bucket) -> Result<(), ArchiveError> {
    let Some(head) = Head::read(bucket).await? else { return Ok(()) };
    let (mut number, mut term) = (head.next_step(), head.next_term());
    let time = head.step.map(|(_, step)| step.time).unwrap_or_default();
    loop {
        let name = Name::Step(number);
        let claim = Step::new(term, rand::random(), WriterKind::Server, time);
        let Creation::Taken(found) = bucket.create(name, claim.encode()).await? else {
            return Ok(());
        };
        let found = Step::decode(&found).map_err(ArchiveError::object(bucket, name))?;
        (number, term) = (number + 1, term.max(found.term + 1));
    }
}

fn move_log(stage: &Path, dir: &Path) -> io::Result<()> {
    for entry in fs::read_dir(stage)? {
        let name = entry?.file_name();
        let target = dir.join(&name);
        if name != FORMAT {
            // Empty, or the keys of a server that never had a log.
            match fs::remove_dir_all(&target) {
                Err(error) if error.kind() != ErrorKind::NotFound => return Err(error),
                _ => fs::rename(stage.join(&name), target)?,
            }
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
        fs::create_dir(dir.join(STAGE)).unwrap();
        assert!(!has_log(dir).unwrap());
        fs::write(dir.join(FORMAT), "streamkeeper-log 2\n").unwrap();
        assert!(has_log(dir).unwrap());
    }

    #[test]
    fn other_files_in_the_directory_stay() {
        let temporary = tempfile::tempdir().unwrap();
        let (dir, stage) = (temporary.path(), temporary.path().join(STAGE));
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
