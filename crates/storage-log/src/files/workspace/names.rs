//! Distinguishes the files in an unfinished copy of a log from those of users.

use std::borrow::Cow;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use super::DRAFT;
use crate::files::compacted::Cover;

/// The files at the top of a log, without the extensions of their drafts and duplicates.
const LOG_FILES: [&str; 5] = ["BACKUP", "FORMAT", "HISTORY", "LOCK", "MANIFEST"];

/// The kinds of folder in a copy.
#[derive(Clone, Copy)]
enum Folder {
    /// Releases up to 0.1.9 built backups directly in `TARGET.partial`, and restores still do.
    Log,
    Journal,
    Compacted,
    Keys,
}

/// Finds a file or folder that no copy of a log contains.
pub(super) fn find_foreign(dir: &Path) -> io::Result<Option<PathBuf>> {
    find_in(dir, Folder::Log)
}

fn find_in(dir: &Path, folder: Folder) -> io::Result<Option<PathBuf>> {
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        let path = entry.path();
        let name = name_of(&path);
        if !entry.file_type()?.is_dir() {
            if folder.has_file(&name) {
                continue;
            }
            return Ok(Some(path));
        }
        let inner = match (folder, &*name) {
            (Folder::Log, DRAFT) => continue,
            // A copy includes every file in the log's `keys`, but receives these two folders first.
            (Folder::Log, "keys") if dir.join("journal").is_dir() && dir.join("filed").is_dir() => {
                continue;
            }
            (Folder::Log, "keys") => Folder::Keys,
            (Folder::Log, "copy" | "copy.partial") => Folder::Log,
            (Folder::Log, "journal") => Folder::Journal,
            (Folder::Log, "filed") => Folder::Compacted,
            _ => return Ok(Some(path)),
        };
        if let Some(foreign) = find_in(&path, inner)? {
            return Ok(Some(foreign));
        }
    }
    Ok(None)
}

impl Folder {
    fn has_file(self, name: &str) -> bool {
        let is_ours = match self {
            Self::Log => is_log_file(name),
            Self::Journal => is_journal_segment(name),
            Self::Compacted => {
                Cover::parse(name).is_some() || matches!(name, "filing.tmp" | "stub.tmp")
            }
            Self::Keys => name.starts_with("webhook-keys.json"),
        };
        is_ours || name == ".DS_Store"
    }
}

fn is_log_file(name: &str) -> bool {
    let stem = name.trim_end_matches(".partial").trim_end_matches(".tmp").trim_end_matches(".copy");
    LOG_FILES.contains(&stem) || name.starts_with("CLOCK-1_")
}

fn is_journal_segment(name: &str) -> bool {
    let number = name.strip_suffix(".journal").or_else(|| name.strip_suffix(".tmp"));
    number.is_some_and(|number| number.len() == 16 && u64::from_str_radix(number, 16).is_ok())
}

pub(super) fn name_of(path: &Path) -> Cow<'_, str> {
    path.file_name().unwrap_or_default().to_string_lossy()
}
