//! The files of a log at one moment, while a server may write to it.
//!
//! The states in a filed segment may include records from any journal segment of that time. So the
//! filed segments are opened first and then the journal, and both are opened again if compaction
//! has changed the filed segments in between.

use std::fs;
use std::io::{self, ErrorKind};
use std::path::Path;
use std::sync::Arc;

use super::{BackupError, FILED, JOURNAL, remove};
use crate::env::{Env, File, RealEnv};
use crate::files::filed::Cover;
use crate::files::format::expect_whole;
use crate::files::journal::{self, Opened};

/// Maximum number of attempts. Compaction can interrupt each one, but files segments only about
/// once a second.
pub(super) const MAX_TRIES: usize = 100;
/// Maximum number of scans. A frame that is written during a scan can look damaged.
const MAX_SCANS: usize = 5;

/// The files of the log at one moment. Open files stay readable after their removal.
#[derive(Default)]
pub(super) struct Snapshot {
    /// The names of the filed segments; each is open if it could not be linked.
    pub(super) filed: Vec<(String, Option<Arc<dyn File>>)>,
    pub(super) journal: Vec<(u64, Arc<dyn File>)>,
}

/// Opens the filed segments, or links them if there is a directory for the links. Opens the journal
/// so that no segment is overwritten.
pub(super) fn take(log: &Path, links: Option<&Path>) -> Result<Snapshot, BackupError> {
    let (journal, filed) = (log.join(JOURNAL), log.join(FILED));
    for _ in 0..MAX_TRIES {
        let names = segments(&filed)?;
        match try_to_take(&journal, &filed, &names, links) {
            Ok(snapshot) if segments(&filed)? == names => return Ok(snapshot),
            Err(error) if !matches!(error.kind(), ErrorKind::NotFound | ErrorKind::WouldBlock) => {
                return Err(BackupError::on(log)(error));
            }
            // Compaction has changed the files.
            _ => {}
        }
        if let Some(links) = links {
            remove(links)?;
            fs::create_dir(links).map_err(BackupError::on(links))?;
        }
    }
    Err(BackupError::Restless(log.to_owned()))
}

fn try_to_take(
    journal: &Path,
    filed: &Path,
    names: &[String],
    links: Option<&Path>,
) -> io::Result<Snapshot> {
    let mut snapshot = Snapshot::default();
    for name in names {
        let path = filed.join(name);
        let open = match links.map(|links| fs::hard_link(&path, links.join(name))) {
            Some(Ok(())) => None,
            Some(Err(error)) if error.kind() == ErrorKind::NotFound => return Err(error),
            // The links are on another file system, or links are not supported.
            _ => Some(RealEnv.open_to_read(&path)?),
        };
        // The server may have replaced the file by a stub since the format was read.
        let taken = match &open {
            Some(file) => file.clone(),
            None => RealEnv.open_to_read(&links.unwrap_or(filed).join(name))?,
        };
        expect_whole(&*taken, &path).map_err(io::Error::other)?;
        snapshot.filed.push((name.clone(), open));
    }
    for number in journal::list(&RealEnv, journal)? {
        let file = RealEnv.open_to_read(&journal::path(journal, number))?;
        file.hold()?;
        snapshot.journal.push((number, file));
    }
    Ok(snapshot)
}

fn segments(filed: &Path) -> Result<Vec<String>, BackupError> {
    let mut names = RealEnv.list(filed).map_err(BackupError::on(filed))?;
    names.retain(|name| Cover::parse(name).is_some());
    Ok(names)
}

impl Snapshot {
    /// The end of a journal segment in the snapshot; `None` if the segment has not begun. The last
    /// one may be written at the same time.
    pub(super) fn end(&self, number: u64, file: &Arc<dyn File>) -> io::Result<Option<u64>> {
        if self.journal.last().is_some_and(|(last, _)| *last != number) {
            return file.len().map(Some);
        }
        let segment = match journal::recognize(file.clone(), number)? {
            Opened::Segment(segment) => segment,
            Opened::Unfinished => return Ok(None),
            // Copied unchanged: a check of the backup reports the damage.
            Opened::Damaged => return file.len().map(Some),
        };
        let mut scan = journal::scan(&segment, false)?;
        for _ in 1..MAX_SCANS {
            // A frame may have been read before it was written, and a later mark after that.
            if scan.corrupt.is_empty() {
                break;
            }
            scan = journal::scan(&segment, false)?;
        }
        Ok(Some(scan.end))
    }
}
