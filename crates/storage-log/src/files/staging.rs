//! The directories in which a restore or an import builds a log, before it moves into place.

use std::path::Path;

use streamkeeper_storage::durable;

use super::format::FORMAT;
use super::workspace::remove_leftover;
use crate::OpenError;

/// Staging directory of a restore that fills an existing directory.
pub const RESTORING: &str = "restoring";
/// Staging directory of an import that fills an existing directory.
pub(crate) const IMPORTING: &str = "importing";
/// The snapshot of a backup that a client is downloading from the server.
#[doc(hidden)]
pub const SNAPSHOT: &str = "backup.tmp";
/// A directory that file systems create themselves. A volume with nothing else is empty.
pub const LOST_AND_FOUND: &str = "lost+found";

/// Checks that no restore or import into a directory is unfinished. Its log would seem empty, or
/// lack files. `FORMAT` arrives last, so a log with that file is complete.
///
/// # Errors
///
/// [`OpenError::Format`]; the text says what to do.
pub fn check_complete(dir: &Path) -> Result<(), OpenError> {
    // If the directory is unreadable, opening it reports that.
    if dir.join(FORMAT).try_exists().unwrap_or(true) {
        return Ok(());
    }
    let partial = durable::partial(dir);
    let stages =
        [dir.join(RESTORING), dir.join(IMPORTING), partial.with_extension(IMPORTING), partial];
    let Some(stage) = stages.iter().find(|stage| stage.is_dir()) else { return Ok(()) };
    Err(OpenError::Format(format!(
        "a restore or an import into this directory is unfinished. No data was changed. Run that \
         command again. To begin without its streams, remove {}, and use an empty directory",
        stage.display()
    )))
}

/// Removes the copies that killed processes have left in a complete log, because no erasure would
/// reach them. The caller holds the lock of the log.
pub(crate) fn remove_leftovers(dir: &Path) {
    let snapshot = dir.join(SNAPSHOT);
    for copy in [durable::partial(&snapshot), snapshot, dir.join(RESTORING), dir.join(IMPORTING)] {
        // A complete log that was checked or opened may be a user's own copy with such a name.
        if copy.join(FORMAT).exists() && copy.join("LOCK").exists() {
            let copy = copy.display();
            tracing::warn!(%copy, "the data directory contains another log; it may keep erased messages");
        } else if let Err(error) = remove_leftover(&copy) {
            let copy = copy.display();
            tracing::warn!(%copy, %error, "cannot remove a temporary copy; it may keep erased messages");
        }
    }
}
