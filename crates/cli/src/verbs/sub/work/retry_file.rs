//! The file in which a command names the time after which it wants its batch again.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;
use std::time::Duration;

use streamkeeper_client::subscriptions::RetryAfter;
use streamkeeper_server::config::value::written_duration;
use tempfile::{NamedTempFile, TempPath};

/// The exit status with which a command asks for a later run: `EX_TEMPFAIL` of `sysexits.h`.
pub(super) const TEMPORARY_FAILURE: i32 = 75;

/// The part of the file that is read.
const MAX_BYTES: u64 = 64;

/// An empty file for one run of a command. Dropping it removes the file.
///
/// Without a writable temporary directory, there is none. Only commands that need it then fail.
pub(super) struct RetryFile(io::Result<TempPath>);

impl RetryFile {
    pub(super) fn create() -> Self {
        Self(NamedTempFile::with_prefix("streamkeeper-retry-").map(NamedTempFile::into_temp_path))
    }

    pub(super) fn path(&self) -> Option<&Path> {
        self.0.as_deref().ok()
    }

    /// Returns the time in the file, or the reason why there is none.
    pub(super) fn read(&self) -> Result<Duration, String> {
        let path = self.0.as_ref();
        let path = path.map_err(|error| format!("could not be created in TMPDIR: {error}"))?;
        let text = File::open(path).and_then(|file| io::read_to_string(file.take(MAX_BYTES)));
        let text = text.map_err(|error| format!("cannot be read: {error}"))?;
        let text = text.trim();
        match written_duration(text) {
            Ok(pause) if pause <= RetryAfter::MAX => Ok(pause),
            _ if text.is_empty() => Err("is empty".to_owned()),
            _ => Err(format!("contains {text:?}, not a time of at most a day, such as 10m")),
        }
    }
}
