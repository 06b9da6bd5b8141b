//! The file `FORMAT`: the version of a directory's format.
//!
//! Opening a log marks its directory with [`CURRENT`] before it writes anything that an older build
//! cannot read. Older builds refuse the directory from then on. Read-only access does not change
//! the mark.
//!
//! A directory of a higher version is refused before any of its files is changed, by the repair
//! too. Segments carry a version of their own, so a missing or damaged `FORMAT` does not hide it.
//!
//! A directory with stubs is refused in the same way, unless the [`Env`] opens them as segments. So
//! no tool takes a stub for a damaged file.

use std::io::{self, ErrorKind};
use std::path::Path;

use streamkeeper_protocol::StreamName;

use super::{compacted, crc32c, journal};
use crate::env::{Env, File, RealEnv, STUB_MAGIC};
use crate::files::compacted::Cover;
use crate::files::journal::Scan;
use crate::{OpenError, codec};

/// The name of the file.
pub(crate) const FORMAT: &str = "FORMAT";
const TEMPORARY: &str = "FORMAT.tmp";
const PREFIX: &str = "streamkeeper-log ";
const OLDEST: u64 = 1;
pub(crate) const CURRENT: u64 = 5;
/// No version writes a longer file.
const MAX_BYTES: usize = 64;
/// Offset of the two copies of a compacted segment's salt. Each has 16 bytes with its checksum.
const SALTS: u64 = 32;
/// Bytes at both ends of a compacted segment without a salt that identify it.
const ENDS: u64 = 64 << 10;

type SegmentCheck = fn(&dyn File, &Path) -> Result<(), OpenError>;

/// Content of the file `FORMAT` in a directory that this build can read.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Format {
    /// The file does not exist.
    Missing,
    Known(u64),
    /// No version writes this text.
    Damaged(String),
}

impl Format {
    /// Reads the format of a directory. Fails if a newer build wrote the file or a segment, or if a
    /// segment is a stub.
    pub(crate) fn read(env: &dyn Env, dir: &Path) -> Result<Self, OpenError> {
        Self::read_with(env, dir, expect_whole)
    }

    /// Reads the format, and passes each segment to `check`.
    fn read_with(env: &dyn Env, dir: &Path, check: SegmentCheck) -> Result<Self, OpenError> {
        let format = if env.list(dir)?.iter().any(|name| name == FORMAT) {
            Self::parse(&env.open_to_read(&dir.join(FORMAT))?.read(0, MAX_BYTES)?)?
        } else {
            Self::Missing
        };
        expect_known_segments(env, dir, check)?;
        Ok(format)
    }

    fn parse(content: &[u8]) -> Result<Self, OpenError> {
        let text = String::from_utf8_lossy(content);
        // A newer version may add something behind its number.
        let number = text.strip_prefix(PREFIX).and_then(|rest| rest.split_whitespace().next());
        let number = number.filter(|number| number.bytes().all(|byte| byte.is_ascii_digit()));
        match number.map(|number| number.parse().unwrap_or(u64::MAX)) {
            Some(version) if version > CURRENT => {
                Err(newer(&format!("the data directory has the format `{}`", text.trim())))
            }
            Some(version) if version >= OLDEST && content == text_of(version).as_bytes() => {
                Ok(Self::Known(version))
            }
            _ => Ok(Self::Damaged(text.into_owned())),
        }
    }

    /// The format of a log that is about to be opened. Fails if the file is damaged, which only a
    /// repair can fix.
    pub(crate) fn intact(self) -> Result<Self, OpenError> {
        match self {
            Self::Damaged(text) => Err(OpenError::Format(format!(
                "the file {FORMAT} is damaged: it says {text:?}. No data was changed. \
                 `streamkeeper log check DIR --repair` restores it"
            ))),
            intact => Ok(intact),
        }
    }

    /// Marks the directory with the current version, durably.
    pub(crate) fn mark(&self, env: &dyn Env, dir: &Path) -> io::Result<()> {
        let text = text_of(CURRENT);
        let path = dir.join(FORMAT);
        if let Self::Known(_) = self {
            // Overwrites the file in place, because that also works on a full disk: the text keeps
            // its length, and a disk writes so few bytes atomically. It is always written, because
            // an earlier process may not have made it durable.
            let file = env.open(&path)?;
            journal::write_all(&*file, text.as_bytes(), 0)?;
            return file.sync();
        }
        if env.list(dir)?.iter().any(|name| name == TEMPORARY) {
            env.remove(&dir.join(TEMPORARY))?;
        }
        let file = env.create(&dir.join(TEMPORARY))?;
        journal::write_all(&*file, text.as_bytes(), 0)?;
        file.sync()?;
        env.rename(&dir.join(TEMPORARY), &path)?;
        env.sync_dir(dir)
    }

    /// Whether it is marked with the current version.
    pub(crate) fn is_current(&self) -> bool {
        *self == Self::Known(CURRENT)
    }

    /// Content of the file in a copy of the directory.
    pub(crate) fn text(&self) -> String {
        match self {
            Self::Known(version) => text_of(*version),
            Self::Missing | Self::Damaged(_) => text_of(CURRENT),
        }
    }
}

/// Checks whether this build can open the directory of a log. Returns the version of its format, or
/// `None` if there is no log. Changes nothing. Blocks on the disk.
///
/// # Errors
///
/// [`OpenError::Format`] if a newer version wrote it or the file `FORMAT` is damaged; the text says
/// what to do.
pub fn check_format(dir: &Path) -> Result<Option<u64>, OpenError> {
    match Format::read_with(&RealEnv, dir, |_, _| Ok(()))?.intact()? {
        Format::Known(version) => Ok(Some(version)),
        Format::Missing | Format::Damaged(_) => Ok(None),
    }
}

/// Reads the salt of a compacted segment, in any version of the format.
pub(crate) fn compacted_salt(file: &dyn File) -> io::Result<u64> {
    if let Some(offloaded) = file.offloaded() {
        return Ok(offloaded.salt);
    }
    let salts = file.read(SALTS, 32)?;
    let copies = salts.split_at_checked(16).filter(|(first, second)| first == second);
    if let Some(salt) = copies.and_then(|(first, _)| first.first_chunk()) {
        return Ok(u64::from_le_bytes(*salt));
    }
    // An older version has written it without a salt, or the salt is damaged.
    let begin = file.read(0, ENDS as usize)?;
    let end = file.read(file.len()?.saturating_sub(ENDS), ENDS as usize)?;
    Ok(u64::from(crc32c::of(&begin)) << 32 | u64::from(crc32c::of(&end)))
}

fn text_of(version: u64) -> String {
    format!("{PREFIX}{version}\n")
}

/// The refusal of something that a newer build wrote.
fn newer(found: &str) -> OpenError {
    OpenError::Format(format!(
        "{found}, which a newer version of streamkeeper wrote; this version reads \
         `{PREFIX}{OLDEST}` to `{PREFIX}{CURRENT}`. No data was changed. Use the newer version, or \
         restore a backup from before the upgrade"
    ))
}

/// Fails if the encoded state of a stream has a format that this build does not read.
pub(crate) fn expect_known_state(name: &StreamName, state: &[u8]) -> Result<(), OpenError> {
    match codec::unknown_format(state) {
        None => Ok(()),
        Some(format) => {
            Err(newer(&format!("the state of the stream `{name}` has the format {format}")))
        }
    }
}

/// Fails if a newer build wrote a record of a journal segment.
pub(crate) fn expect_known_records(number: u64, scan: &Scan) -> Result<(), OpenError> {
    match scan.newer {
        None => Ok(()),
        Some(offset) => Err(newer(&format!(
            "journal segment {number:x} has a record of an unknown kind at byte {offset}"
        ))),
    }
}

/// Fails if the file at a path is the stub of a compacted segment.
pub(crate) fn expect_whole(file: &dyn File, path: &Path) -> Result<(), OpenError> {
    let is_compacted = path.file_name().and_then(|name| Cover::parse(name.to_str()?)).is_some();
    if !is_compacted || file.read(0, STUB_MAGIC.len())? != STUB_MAGIC {
        return Ok(());
    }
    Err(OpenError::Format(
        "the older history of this log is only in its archive in object storage (--local-bytes). \
         No data was changed. A server needs the --archive URL of this log. To check, export or \
         copy the log, make a complete directory with `streamkeeper restore URL DIR`"
            .to_owned(),
    ))
}

/// Fails if the header of a segment has a version that this build does not read.
fn expect_known_segments(env: &dyn Env, dir: &Path, check: SegmentCheck) -> Result<(), OpenError> {
    type Version = fn(&dyn File) -> io::Result<Option<u8>>;
    for (folder, version) in
        [("journal", journal::unknown_version as Version), ("filed", compacted::unknown_version)]
    {
        let folder = dir.join(folder);
        let names = match env.list(&folder) {
            Err(error) if error.kind() == ErrorKind::NotFound => continue,
            names => names?,
        };
        for name in names {
            let path = folder.join(name);
            let file = match env.open_to_read(&path) {
                // Compaction in a running server may have replaced it.
                Err(error) if error.kind() == ErrorKind::NotFound => continue,
                file => file?,
            };
            check(&*file, &path)?;
            if let Some(version) = version(&*file)? {
                return Err(newer(&format!("{} has the version {version}", path.display())));
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    #[test]
    fn a_version_number_is_distinguished_from_damage() {
        let known = |text: &str| Format::parse(text.as_bytes()).unwrap();
        assert_eq!(known("streamkeeper-log 1\n"), Format::Known(1));
        assert_eq!(known("streamkeeper-log 2\n"), Format::Known(2));
        assert_eq!(known("streamkeeper-log 3\n"), Format::Known(3));
        for number in ["0\n", "\n", "x\n", "2", "02\n"] {
            let damaged = format!("streamkeeper-log {number}");
            assert_eq!(known(&damaged), Format::Damaged(damaged.clone()));
        }
        for damaged in ["", "\n", "streamkeeper-lof 4\n"] {
            assert_eq!(known(damaged), Format::Damaged(damaged.to_owned()));
        }
        for number in ["6\n", "6", "6\r\n", "10\n", "99999999999999999999999\n", "6 with more\n"] {
            let refused = Format::parse(format!("streamkeeper-log {number}").as_bytes());
            assert_matches!(refused, Err(OpenError::Format(_)), "{number:?}");
        }
    }
}
