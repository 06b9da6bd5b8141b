//! The inventory of a backup: its files and their lengths, which reveal an incomplete transfer.
//!
//! It is stored twice, so that the absence of one copy is noticed too. It describes the directory
//! only until a server or a repair changes the files, so both remove it.

use std::collections::BTreeMap;
use std::fs;
use std::io::{self, ErrorKind};
use std::path::Path;

use serde::{Deserialize, Serialize};

use super::history::History;
use crate::OpenError;
use crate::env::{Env, RealEnv};

/// The names of the two copies.
const COPIES: [&str; 2] = ["BACKUP", "BACKUP.copy"];
const VERSION: u64 = 1;

#[derive(Serialize, Deserialize)]
struct Inventory {
    version: u64,
    /// Lengths in bytes, by path relative to the backup.
    files: BTreeMap<String, u64>,
}

/// The part of the inventory that every version has.
#[derive(Deserialize)]
struct Versioned {
    version: u64,
}

/// A file that is missing from a backup, or incomplete.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Shortfall {
    /// The path, relative to the backup.
    pub(crate) file: String,
    pub(crate) what: String,
}

/// Records the files of a finished backup. The caller makes the directory durable.
///
/// # Errors
///
/// The disk fails.
pub fn write_inventory(dir: &Path) -> io::Result<()> {
    let mut files = BTreeMap::new();
    measure(dir, "", &mut files)?;
    let text = serde_json::to_vec(&Inventory { version: VERSION, files })?;
    COPIES.iter().try_for_each(|name| fs::write(dir.join(name), &text))
}

fn measure(dir: &Path, prefix: &str, files: &mut BTreeMap<String, u64>) -> io::Result<()> {
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        let name = format!("{prefix}{}", entry.file_name().to_string_lossy());
        let metadata = entry.metadata()?;
        if metadata.is_dir() {
            measure(&entry.path(), &format!("{name}/"), files)?;
        } else {
            files.insert(name, metadata.len());
        }
    }
    Ok(())
}

/// Whether a directory is a backup that can be compared with its inventory.
pub fn has_inventory(dir: &Path) -> bool {
    if !COPIES.iter().any(|name| dir.join(name).exists()) {
        return false;
    }
    // Servers up to 0.1.8 leave the inventory behind, but their history shows that they have run.
    let history = History::read(&RealEnv, dir).ok().flatten();
    history.is_none_or(|history| history.is_backup)
}

/// Compares a directory with its inventory. Without one, nothing is known to be missing.
pub(crate) fn shortfalls(dir: &Path) -> Result<Vec<Shortfall>, OpenError> {
    let mut found = Vec::new();
    if !has_inventory(dir) {
        return Ok(found);
    }
    let mut files = BTreeMap::new();
    for name in COPIES {
        match unless_missing(fs::read(dir.join(name)))? {
            None => found.push(Shortfall::missing(name)),
            Some(text) => match parse(&text)? {
                Some(inventory) => files = inventory.files,
                None => found.push(Shortfall::of(name, "it is cut short or damaged".to_owned())),
            },
        }
    }
    // Some ways to copy a directory omit empty files, and a log needs none of them.
    for (name, had) in files.into_iter().filter(|(_, had)| *had > 0) {
        match unless_missing(fs::metadata(dir.join(&name)))? {
            None => found.push(Shortfall::missing(&name)),
            Some(file) if file.len() < had => {
                found.push(Shortfall::of(&name, format!("it is cut short: it had {had} bytes")));
            }
            Some(_) => {}
        }
    }
    Ok(found)
}

/// Returns `None` for a damaged inventory, and fails for one of a newer version.
fn parse(text: &[u8]) -> Result<Option<Inventory>, OpenError> {
    match serde_json::from_slice(text) {
        Ok(Versioned { version }) if version > VERSION => Err(OpenError::Format(format!(
            "the file {} has the version {version}, which a newer version of streamkeeper wrote. \
             No data was changed. Use the newer version",
            COPIES[0]
        ))),
        _ => Ok(serde_json::from_slice(text).ok()),
    }
}

/// Removes the inventory, if there is one. That also works on a full disk.
pub(crate) fn remove(env: &dyn Env, dir: &Path) -> io::Result<()> {
    let names = env.list(dir)?;
    let mut copies = names.iter().filter(|name| COPIES.contains(&name.as_str()));
    copies.try_for_each(|name| env.remove(&dir.join(name)))
}

fn unless_missing<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}

impl Shortfall {
    fn of(file: &str, what: String) -> Self {
        Self { file: file.escape_debug().to_string(), what }
    }

    fn missing(file: &str) -> Self {
        Self::of(file, "the file is missing".to_owned())
    }
}
