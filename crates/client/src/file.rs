//! Stores one line in a file, and replaces it atomically: writes a new file, syncs it, and renames
//! it.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fmt::Display;
use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use tokio::sync::Semaphore;

use crate::transport::BoxError;

/// One permit for each file that is in use.
static TURNS: Mutex<BTreeMap<PathBuf, Weak<Semaphore>>> = Mutex::new(BTreeMap::new());

/// Runs blocking work on a file after all earlier work on it. Such work continues if its caller is
/// killed, and must not overwrite what the caller's successor has written.
async fn in_turn<T: Send + 'static>(
    path: PathBuf,
    work: impl FnOnce(&Path) -> Result<T, BoxError> + Send + 'static,
) -> Result<T, BoxError> {
    let turn = turns_of(&path).acquire_owned().await?;
    let blocking = tokio::task::spawn_blocking(move || {
        let _turn = turn;
        work(&path)
    });
    blocking.await?
}

fn turns_of(path: &Path) -> Arc<Semaphore> {
    let mut all = TURNS.lock();
    all.retain(|_, turns| turns.strong_count() > 0);
    let turns = all.get(path).and_then(Weak::upgrade);
    let turns = turns.unwrap_or_else(|| Arc::new(Semaphore::new(1)));
    all.insert(path.to_owned(), Arc::downgrade(&turns));
    turns
}

/// Reads the line; `None` if the file does not exist.
pub(crate) async fn read(path: PathBuf) -> Result<Option<String>, BoxError> {
    in_turn(path, |path| {
        let bytes = match fs::read(path) {
            Ok(bytes) => bytes,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(on(path, error)),
        };
        one_line(&bytes)
            .map(Some)
            .ok_or_else(|| on(path, "expected one line of UTF-8 with a line end"))
    })
    .await
}

/// Returns the only line of a text that may have been edited. Ignores empty lines, surrounding
/// spaces and a byte order mark. A line without a line end may be truncated.
fn one_line(bytes: &[u8]) -> Option<String> {
    let (text, _, has_errors) = encoding_rs::UTF_8.decode(bytes);
    let line = text.trim();
    let is_one_line = text.ends_with('\n') && !line.is_empty() && !line.contains(['\n', '\r']);
    (is_one_line && !has_errors).then(|| line.to_owned())
}

/// Writes the line durably.
pub(crate) async fn replace(path: PathBuf, line: String) -> Result<(), BoxError> {
    in_turn(path, move |path| write(path, &line).map_err(|error| unwritable(path, &error))).await
}

/// Like [`replace`], but creates the directory if it does not exist.
pub(crate) async fn create_or_replace(path: PathBuf, line: String) -> Result<(), BoxError> {
    in_turn(path, move |path| {
        let written = create_directory_of(path).and_then(|()| write(path, &line));
        written.map_err(|error| unwritable(path, &error))
    })
    .await
}

/// Removes a file, without waiting for the disk.
pub(crate) async fn remove(path: PathBuf) -> Result<(), BoxError> {
    in_turn(path, |path| fs::remove_file(path).map_err(|error| on(path, error))).await
}

/// Returns the path of a neighbouring file with a longer name.
pub(crate) fn with_suffix(path: &Path, suffix: &str) -> PathBuf {
    let mut name = path.file_name().map_or_else(OsString::new, OsString::from);
    name.push(suffix);
    path.with_file_name(name)
}

fn unwritable(path: &Path, error: &io::Error) -> BoxError {
    on(path, format!("cannot write: {error}"))
}

fn on(path: &Path, what: impl Display) -> BoxError {
    format!("{}: {what}", path.display()).into()
}

fn write(path: &Path, line: &str) -> io::Result<()> {
    let new = with_suffix(path, ".new");
    let mut file = File::create(&new)?;
    writeln!(file, "{line}")?;
    file.sync_all()?;
    fs::rename(&new, path)?;
    sync_directory_of(path)
}

fn create_directory_of(path: &Path) -> io::Result<()> {
    let directory = directory_of(path);
    if directory.try_exists()? {
        return Ok(());
    }
    fs::create_dir_all(directory)?;
    sync_directory_of(directory)
}

/// Makes the name of a file survive a crash of the machine.
fn sync_directory_of(path: &Path) -> io::Result<()> {
    if cfg!(unix) {
        File::open(directory_of(path))?.sync_all()?;
    }
    Ok(())
}

fn directory_of(path: &Path) -> &Path {
    path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_write_whose_caller_is_gone_precedes_the_next_read() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("offset");
        let (release, released) = std::sync::mpsc::channel();
        let mut abandoned = Box::pin(in_turn(path.clone(), move |path| {
            released.recv().unwrap();
            Ok(write(path, "1")?)
        }));
        assert!(futures::poll!(&mut abandoned).is_pending());
        drop(abandoned);
        let mut line = Box::pin(read(path));
        assert!(futures::poll!(&mut line).is_pending());
        release.send(()).unwrap();
        assert_eq!(line.await.unwrap().as_deref(), Some("1"));
    }

    #[test]
    fn an_edited_file_is_read_and_a_cut_one_is_not() {
        for text in ["7\n", "7\r\n", "\u{feff}7\r\n", "\n 7 \n\n"] {
            assert_eq!(one_line(text.as_bytes()).as_deref(), Some("7"), "{text:?}");
        }
        assert_eq!(one_line(b"\xff\xfe7\0\n\0").as_deref(), Some("7"));
        for text in [&b"7"[..], b"", b"\n", b"7\n8\n", b"7\xff\n"] {
            assert_eq!(one_line(text), None, "{}", text.escape_ascii());
        }
    }
}
