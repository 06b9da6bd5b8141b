//! Import: creates a log from an [export](crate::export()), completely or not at all.
//!
//! The lines are written as compacted segments to `DIR.importing`, beside the directory. This
//! log is synced, checked and opened, and only then renamed to the directory. An existing
//! directory, which may be a mount point, is filled from `DIR/importing` instead; the file `FORMAT`
//! comes last. An error before that leaves nothing behind, and the directory unchanged.

mod stage;
#[cfg(test)]
mod tests;

use std::fs;
use std::io::{self, BufRead, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::engine::{JOURNAL_RESERVE, LOCK, RESERVE};
use crate::env::{Env, LockGuard, RealEnv};
use crate::files::format::{FORMAT, Format};
use crate::files::history::{HISTORY, NEW_HISTORY};
use crate::files::manifest::MANIFEST;
use crate::files::staging::{IMPORTING, LOST_AND_FOUND};
use crate::tools::check::QUARANTINE;
use crate::{ImportError, OpenError};

/// The names in the directory of a log. The last one marks the directory as a log.
const OURS: [&str; 10] = [
    LOCK,
    RESERVE,
    JOURNAL_RESERVE,
    QUARANTINE,
    "journal",
    "filed",
    HISTORY,
    NEW_HISTORY,
    MANIFEST,
    FORMAT,
];

/// The result of an import.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ImportReport {
    /// Number of streams.
    pub streams: u64,
    /// Number of bytes of messages.
    pub bytes: u64,
    /// The new path of the log that was in the directory before.
    pub replaced: Option<PathBuf>,
}

/// The part of an import that is running.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ImportPhase {
    /// The messages are written.
    Writing,
    /// The new log is verified.
    Checking,
}

/// Imports an export into a directory. The directory is created if it does not exist, and must be
/// empty except for `lost+found`. With `replace` it may hold a log, which is moved beside the
/// directory, or into a directory inside of it if it is a mount point. Reports the progress of
/// each phase: bytes done, and bytes in total.
pub fn import(
    input: &mut dyn BufRead,
    dir: &Path,
    replace: bool,
    progress: &mut dyn FnMut(ImportPhase, (u64, u64)),
) -> Result<ImportReport, ImportError> {
    let made = make_parents(dir).map_err(ImportError::Write)?;
    let dir = absolute(dir).map_err(ImportError::Write)?;
    let imported = import_into(input, &dir, replace, progress);
    if imported.is_err() {
        // Removes only empty directories, the deepest first.
        made.iter().for_each(|parent| drop(fs::remove_dir(parent)));
    }
    imported
}

fn import_into(
    input: &mut dyn BufRead,
    dir: &Path,
    replace: bool,
    progress: &mut dyn FnMut(ImportPhase, (u64, u64)),
) -> Result<ImportReport, ImportError> {
    let target = Target::of(dir, replace)?;
    discard(&target.staging)?;
    let env: Arc<dyn Env> = Arc::new(RealEnv);
    let staged = stage::stage(&env, input, &target.staging, progress);
    let put = staged.and_then(|report| {
        let replaced = target.put().map_err(ImportError::Write)?;
        Ok(ImportReport { replaced, ..report })
    });
    if put.is_err() {
        // If this fails, the next import removes the files.
        drop(fs::remove_dir_all(&target.staging));
    }
    if put.is_err() && target.is_empty {
        drop(fs::remove_file(dir.join(LOCK)));
    }
    put
}

/// The destination of an import, and its current content.
struct Target<'a> {
    dir: &'a Path,
    staging: PathBuf,
    /// The directory exists and stays; only its content is replaced.
    fills: bool,
    is_empty: bool,
    /// The directory holds a log, which is moved out of the way.
    replaces: bool,
    /// The lock of the directory, if that exists.
    _lock: Option<Box<dyn LockGuard>>,
}

impl<'a> Target<'a> {
    fn of(dir: &'a Path, replace: bool) -> Result<Self, ImportError> {
        let names = names(dir).map_err(ImportError::Write)?;
        let exists = names.is_some();
        let mut names = names.unwrap_or_default();
        names.retain(|name| ![LOST_AND_FOUND, IMPORTING, LOCK].contains(&name.as_str()));
        let is_log =
            names.iter().any(|name| name == FORMAT || name == "filed" || name == "journal");
        let is_empty = names.is_empty();
        if is_log {
            // This is also refused if the log would be moved out of the way.
            Format::read(&RealEnv, dir)?;
        }
        match (is_empty, is_log, replace) {
            (true, ..) | (false, true, true) => {}
            (false, false, _) => return Err(ImportError::NotALog(dir.to_owned())),
            (false, true, false) => return Err(ImportError::Occupied(dir.to_owned())),
        }
        let fills = exists && (is_empty || is_mount_point(dir).map_err(ImportError::Write)?);
        let staging = if fills { dir.join(IMPORTING) } else { beside(dir, IMPORTING) };
        let lock = exists.then(|| lock(dir)).transpose()?;
        Ok(Self { dir, staging, fills, is_empty, replaces: !is_empty, _lock: lock })
    }

    /// Moves the staged log to the directory. Returns the new path of the previous log.
    fn put(&self) -> io::Result<Option<PathBuf>> {
        if self.fills {
            fill(self.dir, &self.staging, self.replaces)
        } else {
            swap(self.dir, &self.staging, self.replaces)
        }
    }
}

/// Creates the missing parents of a directory durably. Returns them, the deepest first.
fn make_parents(dir: &Path) -> io::Result<Vec<PathBuf>> {
    let Some(parent) = dir.parent().filter(|parent| !parent.as_os_str().is_empty()) else {
        return Ok(Vec::new());
    };
    let missing = parent
        .ancestors()
        .take_while(|path| !path.as_os_str().is_empty() && fs::symlink_metadata(path).is_err());
    let missing: Vec<PathBuf> = missing.map(Path::to_path_buf).collect();
    if !missing.is_empty() {
        RealEnv.create_dir_all(parent)?;
    }
    Ok(missing)
}

/// Whether something is mounted on a directory, so that it cannot be renamed.
fn is_mount_point(dir: &Path) -> io::Result<bool> {
    if let Some(is_mount_root) = crate::platform::is_mount_root(dir)? {
        return Ok(is_mount_root);
    }
    use std::os::unix::fs::MetadataExt;
    let parent = dir.parent().unwrap_or(dir);
    Ok(fs::metadata(dir)?.dev() != fs::metadata(parent)?.dev() || parent == dir)
}

/// Imports into an empty directory of another file system, without staging.
#[cfg(test)]
pub(crate) fn import_in(
    env: &Arc<dyn Env>,
    input: &mut dyn BufRead,
    dir: &Path,
) -> Result<ImportReport, ImportError> {
    stage::stage(env, input, dir, &mut |_, _| {})
}

/// Resolves the links in the path of a directory. The directory may be missing, its parent not.
fn absolute(dir: &Path) -> io::Result<PathBuf> {
    match fs::canonicalize(dir) {
        Err(error) if error.kind() == ErrorKind::NotFound => {
            let name = dir.file_name().ok_or(error)?;
            let parent = dir.parent().filter(|parent| !parent.as_os_str().is_empty());
            let parent = parent.unwrap_or(Path::new("."));
            let found = fs::canonicalize(parent).map_err(|error| {
                io::Error::new(error.kind(), format!("{}: {error}", parent.display()))
            })?;
            Ok(found.join(name))
        }
        found => found,
    }
}

fn beside(dir: &Path, suffix: &str) -> PathBuf {
    let mut name = dir.file_name().unwrap_or_default().to_owned();
    name.push(format!(".{suffix}"));
    dir.with_file_name(name)
}

fn names(dir: &Path) -> io::Result<Option<Vec<String>>> {
    let entries = match fs::read_dir(dir) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        entries => entries?,
    };
    let name = |entry: io::Result<fs::DirEntry>| {
        entry.map(|entry| entry.file_name().to_string_lossy().into_owned())
    };
    entries.map(name).collect::<io::Result<Vec<_>>>().map(Some)
}

/// Removes the files of an interrupted import, and nothing else.
fn discard(staging: &Path) -> Result<(), ImportError> {
    let Some(names) = names(staging).map_err(ImportError::Write)? else { return Ok(()) };
    if names.iter().any(|name| !OURS.contains(&name.as_str()) && !name.ends_with(".tmp")) {
        return Err(ImportError::InTheWay(staging.to_owned()));
    }
    let _lock = lock(staging)?;
    fs::remove_dir_all(staging).map_err(ImportError::Write)
}

fn lock(dir: &Path) -> Result<Box<dyn LockGuard>, ImportError> {
    RealEnv.lock(&dir.join(LOCK)).map_err(|error| match error.kind() {
        ErrorKind::WouldBlock => OpenError::InUse.into(),
        _ => ImportError::Write(error),
    })
}

/// Moves the staged log into an existing directory. Returns the new path of the previous log.
fn fill(dir: &Path, staging: &Path, replace: bool) -> io::Result<Option<PathBuf>> {
    let moves = OURS.iter().filter(|name| **name != LOCK);
    let mut replaced = None;
    if replace {
        let mut free = (1u32..).map(|n| dir.join(format!("replaced-{n}")));
        let aside = free.find(|path| !path.exists()).ok_or(ErrorKind::AlreadyExists)?;
        fs::create_dir(&aside)?;
        // `FORMAT` marks a directory as a log, so it leaves first and arrives last.
        for name in moves.clone().rev().filter(|name| dir.join(name).exists()) {
            fs::rename(dir.join(name), aside.join(name))?;
        }
        RealEnv.sync_dir(&aside)?;
        RealEnv.sync_dir(dir)?;
        replaced = Some(aside);
    }
    // The staged log has neither a reserve nor a quarantine.
    for name in moves.filter(|name| staging.join(name).exists()) {
        fs::rename(staging.join(name), dir.join(name))?;
        RealEnv.sync_dir(dir)?;
    }
    fs::remove_dir_all(staging)?;
    RealEnv.sync_dir(dir)?;
    Ok(replaced)
}

/// Renames the staged log to the directory. Returns the new path of the previous log.
fn swap(dir: &Path, staging: &Path, replace: bool) -> io::Result<Option<PathBuf>> {
    let parent = dir.parent().unwrap_or(Path::new("/"));
    let mut replaced = None;
    if replace {
        let free = (1u32..).map(|n| beside(dir, &format!("replaced-{n}")));
        let mut free = free.filter(|path| !path.exists());
        let aside = free.next().ok_or(ErrorKind::AlreadyExists)?;
        fs::rename(dir, &aside)?;
        replaced = Some(aside);
    }
    if let Err(error) = fs::rename(staging, dir) {
        if let Some(aside) = &replaced {
            fs::rename(aside, dir)?;
        }
        return Err(error);
    }
    RealEnv.sync_dir(parent)?;
    Ok(replaced)
}
